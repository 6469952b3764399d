"""The programs and data that jobs need, and how a machine gets them. Debian's packages are installed only for root."""

import glob
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from tools.jobs.catalogue import ROOT

PROGRAMS = Path("/var/tmp")  # not in a home directory: the user postgres must be able to read them
INSTALL_TIMEOUT_S = 900
STAND_IN_IMAGE = "quorumlog-base:bookworm"  # an engine's script builds it from Debian's packages, without an image registry
PYTHON_IMAGE = "quorumlog-base:python"  # the same with the project's Python, which Debian lacks
PYTHON_HOME = "/usr/local/python"
PYTHON_DOCKERFILE = f"""
FROM {STAND_IN_IMAGE}
COPY python {PYTHON_HOME}
RUN ln -sf /etc/ssl/certs/ca-certificates.crt {PYTHON_HOME}/ssl/cert.pem
ENV PATH={PYTHON_HOME}/bin:$PATH
"""
Environment = dict[str, str]


class Lacking(Exception):
    """The machine lacks a need, and cannot get it."""


class Need(Protocol):
    def provide(self, environment: Environment) -> None:
        """Install what is missing, and add to the job's environment how to find it. Raises Lacking."""


@dataclass(frozen=True, slots=True)
class Debian:
    """Maps each command, or pattern of paths, to the package that has it."""

    packages: Mapping[str, str]

    def provide(self, environment: Environment) -> None:
        if not all(_exists(program, environment) for program in self.packages):
            # All of them, because one package can replace another product that had the other commands.
            _apt(list(self.packages.values()), "install", "-y", "--no-install-recommends")


@dataclass(frozen=True, slots=True)
class OutOfDebian:
    """One command of a package whose server must not be installed and started."""

    command: str
    package: str

    def provide(self, environment: Environment) -> None:
        home = PROGRAMS / f"quorumlog-{self.package}"
        environment["PATH"] += f"{os.pathsep}{home}/usr/bin"
        if not _exists(self.command, environment):
            with tempfile.TemporaryDirectory() as directory:
                os.chmod(directory, 0o755)
                _apt([self.package], "download", cwd=directory)
                _run("dpkg", "--extract", *Path(directory).glob("*.deb"), home)
        if not _exists(self.command, environment):
            raise Lacking(f"{self.command}, which this system's package {self.package} does not contain")


@dataclass(frozen=True, slots=True)
class CondaForge:
    """A program that Debian lacks. With `overrides`, the machine's command of that name is another version or product."""

    command: str
    package: str
    overrides: bool = False
    other_commands: Sequence[str] = ()

    def provide(self, environment: Environment) -> None:
        if not self.overrides and _exists(self.command, environment):
            return
        home = PROGRAMS / f"quorumlog-{self.package.replace('=', '-')}"
        if not (home / "bin" / self.command).exists():
            if not _exists("micromamba", environment):
                raise Lacking(f"micromamba, which installs conda-forge's {self.package}")
            _run("micromamba", "create", "--quiet", "--yes", "--prefix", home, "--channel", "conda-forge", self.package)
        for command in (self.command, *self.other_commands):
            _link(home, command, environment)


@dataclass(frozen=True, slots=True)
class PyPI:
    """A Python program with an environment of its own."""

    command: str
    version: str

    def provide(self, environment: Environment) -> None:
        home = PROGRAMS / f"quorumlog-{self.command}-{self.version}"
        if not (home / "bin" / self.command).exists():
            _run(sys.executable, "-m", "venv", home)
            _run(home / "bin" / "pip", "install", "--quiet", f"{self.command}=={self.version}")
        _link(home, self.command, environment)


@dataclass(frozen=True, slots=True)
class Npm:
    """A program for Node.js. A job names the need `node` before it."""

    command: str
    package: str
    version: str

    def provide(self, environment: Environment) -> None:
        home = PROGRAMS / f"quorumlog-{self.package}-{self.version}"
        if not (home / "bin" / self.command).exists():
            _run(
                "npm", "install", "--global", "--ignore-scripts", "--no-audit", "--prefix", home, f"{self.package}@{self.version}"
            )
        _link(home, self.command, environment)


@dataclass(frozen=True, slots=True)
class GoModule:
    """A program that is built from its source. A job names the need `go` before it."""

    module: str
    version: str

    def provide(self, environment: Environment) -> None:
        command = self.module.rpartition("/")[2]
        home = PROGRAMS / f"quorumlog-{command}-{self.version}"
        if not (home / "bin" / command).exists():
            go = shutil.which("go", path=environment["PATH"]) or "go"
            _run("env", f"GOBIN={home}/bin", "CGO_ENABLED=0", go, "install", f"{self.module}@{self.version}")
        _link(home, command, environment)


class RealEvents:
    def provide(self, environment: Environment) -> None:
        path = Path(environment.get("QUORUMLOG_REAL_EVENTS", ""))
        if not path.is_file():
            raise Lacking("real order lines: QUORUMLOG_REAL_EVENTS names no file")
        environment["QUORUMLOG_REAL_EVENTS"] = str(path.resolve())


class ContainerEngine:
    def provide(self, environment: Environment) -> None:
        script = environment.get("QUORUMLOG_DOCKER_ENGINE")
        if script:  # also if an engine runs: the script adds only what is missing, such as the base image
            _run("env", f"BASE_IMAGE={STAND_IN_IMAGE}", script)
        _run("sh", "-c", "docker info >/dev/null")
        if script and "BASE_IMAGE" not in environment:
            environment["BASE_IMAGE"] = self._build_python_image()

    def _build_python_image(self) -> str:
        """Add conda-forge's build of the project's Python to the stand-in image, and return the name of the result."""
        version = (ROOT / ".python-version").read_text().strip()
        context = PROGRAMS / f"quorumlog-image-python-{version}"
        if not (context / "Dockerfile").exists():
            shutil.rmtree(context, ignore_errors=True)
            places = ("--prefix", context / "python", "--relocate-prefix", PYTHON_HOME)
            _run("micromamba", "create", "--quiet", "--yes", *places, "--channel", "conda-forge", f"python={version}", "pip")
        (context / "Dockerfile").write_text(PYTHON_DOCKERFILE)
        _run("docker", "build", "--quiet", "--network", "none", "--tag", f"{PYTHON_IMAGE}-{version}", context)
        return f"{PYTHON_IMAGE}-{version}"


class Kubernetes:
    def provide(self, environment: Environment) -> None:
        if missing := [name for name in ("KUBECONFIG", "QUORUMLOG_IMAGE", "QUORUMLOG_OLD_IMAGE") if not environment.get(name)]:
            raise Lacking(f"a Kubernetes for tests, with two images: set {', '.join(missing)} (tests/kubernetes/__init__.py)")
        CondaForge("kubectl", "kubernetes-client").provide(environment)


NEEDS: Mapping[str, Need] = {
    "actionlint": CondaForge("actionlint", "actionlint"),
    "azurite": Npm("azurite-blob", "azurite", "3.37.0"),
    "cc": Debian({"cc": "gcc", "/usr/include/stdio.h": "libc6-dev"}),
    "chromium": Debian({"chromium": "chromium"}),
    "compose-v1": Debian({"/usr/bin/docker-compose": "docker-compose"}),
    "compose-v2": CondaForge("docker-compose", "docker-compose=2", overrides=True),
    "deployment": Debian({"kubectl": "kubernetes-client", "systemd-analyze": "systemd", "openssl": "openssl"}),
    "disks": Debian({"mkfs.ext4": "e2fsprogs"}),
    "docker": ContainerEngine(),
    "events": RealEvents(),
    "fake-gcs": GoModule("github.com/fsouza/fake-gcs-server", "v1.56.1"),
    "go": CondaForge("go", "go=1.27"),
    "helm": CondaForge("helm", "kubernetes-helm"),
    "java": CondaForge("javac", "openjdk=25", other_commands=("java", "keytool")),
    "kcat": Debian({"kcat": "kcat"}),
    "kubernetes": Kubernetes(),
    "mariadb": Debian({"mariadbd": "mariadb-server-core", "my_print_defaults": "mariadb-client-core"}),
    "minio": CondaForge("minio", "minio-server"),
    "mongodb": CondaForge("mongod", "mongodb"),
    "mysql": CondaForge("mysqld", "mysql-server", overrides=True),
    "networks": Debian({"ip": "iproute2", "iptables": "iptables"}),
    "node": CondaForge("node", "nodejs=26", other_commands=("npm",)),
    "postgres": Debian({"/usr/lib/postgresql/*/bin/initdb": "postgresql"}),
    "postgres-18": CondaForge("initdb", "postgresql=18", overrides=True),
    "promtool": OutOfDebian("promtool", "prometheus"),
    "python-3.11": CondaForge("python3.11", "python=3.11", overrides=True),
    "redis": Debian({"redis-server": "redis-server"}),
    "schemathesis": PyPI("schemathesis", "4.32.5"),
    "seaweedfs": CondaForge("weed", "seaweedfs"),
    "shell": Debian({"curl": "curl", "jq": "jq"}),
    "uv": CondaForge("uv", "uv"),
    "wine": Debian({"wine": "wine", "/usr/lib/wine/wine64": "wine64", "ld": "binutils"}),
}


def provide(names: Sequence[str], environment: Environment) -> list[str]:
    """Provide each of these needs. Returns what the machine still lacks."""
    lacking = []
    for name in names:
        try:
            NEEDS[name].provide(environment)
        except Lacking as error:
            lacking.append(str(error))
    return lacking


def _exists(program: str, environment: Environment) -> bool:
    return bool(glob.glob(program) if program.startswith("/") else shutil.which(program, path=environment["PATH"]))


def _link(home: Path, command: str, environment: Environment) -> None:
    """Put only this command into the PATH: its environment also has a Python and other programs that would hide the machine's."""
    link = home / "only" / command
    if not link.is_symlink():
        link.parent.mkdir(exist_ok=True)
        link.symlink_to(home / "bin" / command)
    environment["PATH"] = f"{link.parent}{os.pathsep}{environment['PATH']}"


def _apt(packages: Sequence[str], *action: str, cwd: str | None = None) -> None:
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        raise Lacking(f"the Debian packages {' '.join(packages)} (install them, or run as root)")
    _run("apt-get", "-qq", "update")
    _run("env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq", *action, *packages, cwd=cwd)


def _run(*command: str | Path, cwd: str | None = None) -> None:
    shown = " ".join(map(str, command))
    print(f"+ {shown}", file=sys.stderr, flush=True)
    try:
        subprocess.run(
            command, cwd=cwd, check=True, timeout=INSTALL_TIMEOUT_S, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
    except (OSError, subprocess.SubprocessError) as error:
        raise Lacking(f"what `{shown}` provides ({error})") from error
