"""A download and build cache for third-party clients: Kafka's jars, compiled Java, kafkajs, Go and Python packages.

~/.cache/quorumlog-clients/jars/          from Maven Central, as java/jars.sha256 pins them
~/.cache/quorumlog-clients/classes-HASH/  java/*.java compiled
~/.cache/quorumlog-clients/npm-HASH/      `npm ci` on kafkajs/package-lock.json
~/.cache/quorumlog-clients/venv-HASH/     a virtual environment with what a requirements.txt pins
~/.cache/quorumlog-clients/go-HASH/       programs of a Go module, as its go.sum pins them
~/.cache/quorumlog-clients/source-HASH/   a source archive from PyPI or Debian
"""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import urllib.error
import urllib.request
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).parent
JAVA = HERE / "java"  # *.java, and the jars.sha256 that pins their dependencies
MAVEN_CENTRAL = "https://repo1.maven.org/maven2"
DOWNLOAD_TIMEOUT_S = 60
BUILD_TIMEOUT_S = 900  # Go's first build also compiles its standard library
JAVA_VERSION_MIN = 25
APT_HELPER = "/usr/lib/apt/apt-helper"
DEBIAN_POOL = "http://deb.debian.org/debian/pool/main"


class LackingError(Exception):
    """The error for a client that this machine cannot run; the message names the missing tool or download."""


def cache_directory() -> Path:
    return Path(os.environ.get("QUORUMLOG_CLIENTS_CACHE") or "~/.cache/quorumlog-clients").expanduser()


def pinned_jars(*sources: Path) -> dict[str, str]:
    """Return the SHA-256 of each jar that Kafka and the given Java source directories need, by Maven coordinates.

    Coordinates are group:artifact:version[:classifier]. If the sources pin their own Kafka client or Spark, only their pins are
    returned, so that an engine runs with the versions that it declares.
    """
    added = _pins(sources)
    return added if any(":kafka-clients:" in name or ":spark-core" in name for name in added) else _pins([JAVA]) | added


def _pins(sources: Sequence[Path]) -> dict[str, str]:
    lines = [line for source in sources for line in (source / "jars.sha256").read_text().splitlines()]
    return {name: digest for digest, name in (line.split() for line in lines)}


def kafka_version() -> str:
    return next(name.split(":")[2] for name in pinned_jars() if ":kafka-clients:" in name)


def classpath(*sources: Path) -> str:
    """Download and verify the pinned jars, and return them as a Java classpath. Raises LackingError."""
    directory = cache_directory() / "jars"
    directory.mkdir(parents=True, exist_ok=True)
    with ThreadPoolExecutor(8) as pool:
        paths = list(pool.map(lambda jar: _jar(directory, *jar), pinned_jars(*sources).items()))
    return os.pathsep.join(map(str, paths))


def _jar(directory: Path, name: str, digest: str) -> Path:
    group, artifact, version, *classifier = name.split(":")
    path = directory / f"{'-'.join((artifact, version, *classifier))}.jar"
    if not (path.exists() and _sha256(path.read_bytes()) == digest):
        content = _download(f"{MAVEN_CENTRAL}/{group.replace('.', '/')}/{artifact}/{version}/{path.name}")
        if _sha256(content) != digest:
            raise LackingError(f"{name} has sha256 {_sha256(content)} on Maven Central, pinned is {digest}")
        _write(path, content)
    return path


def _download(url: str) -> bytes:
    try:
        with urllib.request.urlopen(url, timeout=DOWNLOAD_TIMEOUT_S) as answer:
            return bytes(answer.read())
    except OSError as error:
        raise LackingError(f"cannot download {url}: {error}") from error


def _write(path: Path, content: bytes) -> None:
    """Write the file atomically, because a concurrent test run may write it too."""
    with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
        file.write(content)
    os.replace(file.name, path)


def _sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def java() -> str:
    """Return the path of the `java` executable. Raises LackingError if Java is missing or too old."""
    path = shutil.which("java")
    if path is None:
        raise LackingError("there is no java (conda-forge has openjdk)")
    properties = subprocess.run(
        [path, "-XshowSettings:properties", "-version"], capture_output=True, text=True, check=False
    ).stderr
    version = next(
        (line.split("=")[1].strip() for line in properties.splitlines() if "java.specification.version =" in line), "?"
    )
    if not version.isdigit() or int(version) < JAVA_VERSION_MIN:
        raise LackingError(f"{path} is Java {version}; needed is {JAVA_VERSION_MIN} (conda-forge has openjdk)")
    return path


def java_classes(source: Path = JAVA) -> Path:
    """Compile the Java sources in `source` unless they are cached, and return the class directory. Raises LackingError."""
    compiler = shutil.which("javac")
    if compiler is None:
        raise LackingError("there is no javac (conda-forge has openjdk)")
    files = sorted(source.glob("*.java"))
    pins = "".join(f"{name} {digest}\n" for name, digest in pinned_jars(source).items())
    directory = cache_directory() / f"classes-{_sha256(b''.join(file.read_bytes() for file in files) + pins.encode())[:16]}"
    if not directory.exists():
        command = [compiler, "-nowarn", "-cp", classpath(source), "-d"]
        _build(directory, lambda target: [*command, str(target), *map(str, files)])
    return directory


def python(requirements: Path) -> str:
    """Return the interpreter of a separate, cached virtual environment with these requirements. Raises LackingError.

    A `.python-version` beside them names an older Python, for an old client that has no wheel for ours.
    """
    version_file = requirements.with_name(".python-version")
    version = version_file.read_text().strip() if version_file.exists() else sysconfig.get_python_version()
    base = f"python{version}" if version_file.exists() else sys.executable
    directory = cache_directory() / f"venv-{version}-{_sha256(requirements.read_bytes())[:16]}"

    def install(target: Path) -> list[str]:
        try:
            subprocess.run([base, "-m", "venv", target], capture_output=True, timeout=BUILD_TIMEOUT_S, check=True)
        except (OSError, subprocess.CalledProcessError) as error:
            raise LackingError(f"{requirements} needs a working {base}: {error}") from error
        interpreter = str(target / "bin" / "python")
        return [interpreter, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r", str(requirements)]

    if not directory.exists():
        _build(directory, install)
    return str(directory / "bin" / "python")


def node() -> str:
    path = shutil.which("node")
    if path is None:
        raise LackingError("there is no node (conda-forge has nodejs)")
    return path


def node_modules() -> Path:
    """Install kafkajs from package-lock.json unless it is cached, and return the node_modules path. Raises LackingError."""
    npm = shutil.which("npm")
    if npm is None:
        raise LackingError("there is no npm (conda-forge has nodejs)")
    sources = [HERE / "kafkajs" / name for name in ("package.json", "package-lock.json")]
    directory = cache_directory() / f"npm-{_sha256(b''.join(source.read_bytes() for source in sources))[:16]}"

    def install(target: Path) -> list[str]:
        for source in sources:
            shutil.copy(source, target)
        return [npm, "ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(target)]

    if not directory.exists():
        _build(directory, install)
    return directory / "node_modules"


def go_programs(module: Path) -> Path:
    """Build a Go module's program and tools unless they are cached, and return their directory. Raises LackingError."""
    sources = b"".join(file.read_bytes() for file in sorted(module.iterdir()) if file.suffix in (".go", ".mod", ".sum"))
    directory = cache_directory() / f"go-{_sha256(sources)[:16]}"
    if not directory.exists():
        go = shutil.which("go")
        if go is None:
            raise LackingError(f"there is no go (https://go.dev/doc/install); {module / 'go.mod'} names the version")
        _build(directory, lambda target: [go, "-C", str(module), "build", "-buildvcs=false", "-o", f"{target}/", ".", "tool"])
    return directory


def pypi_source(requirement: str, digest: str) -> Path:
    """Download the PyPI source archive of `name==version`, verify its SHA-256, and return its path. Raises LackingError."""

    def download(target: Path) -> list[str]:
        pin = target / "pin.txt"
        pin.write_text(f"{requirement} --hash=sha256:{digest}\n")
        only_source = ["--no-deps", "--no-binary", requirement.partition("==")[0]]
        return [sys.executable, "-m", "pip", "download", "--quiet", *only_source, "-r", str(pin), "--dest", str(target)]

    return _source(digest, download)


def debian_source(path: str, digest: str) -> Path:
    """Download an archive from Debian's pool, verify its SHA-256, and return its path. Raises LackingError."""

    def download(target: Path) -> list[str]:
        if not Path(APT_HELPER).exists():
            raise LackingError(f"there is no {APT_HELPER} to download {path}; Debian and Ubuntu have it")
        return [APT_HELPER, "download-file", f"{DEBIAN_POOL}/{path}", str(target / Path(path).name), f"SHA256:{digest}"]

    return _source(digest, download)


def _source(digest: str, download: Callable[[Path], list[str]]) -> Path:
    directory = cache_directory() / f"source-{digest[:16]}"
    if not directory.exists():
        _build(directory, download)
    [archive] = directory.glob("*.tar.*")
    return archive


def _build(directory: Path, command: Callable[[Path], list[str]]) -> None:
    """Run a build command in a temporary directory, and rename that to `directory` only if the command succeeds."""
    directory.parent.mkdir(parents=True, exist_ok=True)
    target = Path(tempfile.mkdtemp(dir=directory.parent))
    try:
        words = command(target)
        done = subprocess.run(words, capture_output=True, text=True, timeout=BUILD_TIMEOUT_S, check=False)
        if done.returncode != 0:
            raise LackingError(f"{words[0]} failed: {(done.stderr or done.stdout).strip()[-2000:]}")
        if not directory.exists():
            target.rename(directory)
    finally:
        shutil.rmtree(target, ignore_errors=True)


if __name__ == "__main__":
    wanted: dict[str, Callable[[], object]] = {"classpath": classpath, "classes": java_classes, "node_modules": node_modules}
    print(wanted[sys.argv[1]]())
