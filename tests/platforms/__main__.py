"""Test the package on other operating systems and Python versions. docs/reference/install.md states the limits.

python -m tests.platforms wheels         each system and version finds wheels for all dependencies
python -m tests.platforms tools          pipx and `uv tool` install a command that runs the demo
python -m tests.platforms next-python    the README's test and trial.py on a Python that has no rocksdict yet
python -m tests.platforms windows        the same, and the tests of the kit, with a Python for Windows under Wine
python -m tests.platforms here           the README's test and trial.py with this interpreter, for a real macOS or Windows
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.docs.blocks import ROOT, blocks

SYSTEMS = ("x86_64-manylinux_2_28", "aarch64-manylinux_2_28", "aarch64-apple-darwin", "x86_64-pc-windows-msvc")
VERSIONS = ("3.14",)
NEXT_VERSION = "3.15"
TIMEOUT_S = 1200
PYTEST = ("-m", "pytest", "-q", "-p", "no:cacheprovider", "test_readme.py", "test_trial.py")
KIT_TESTS = (
    *("-m", "pytest", "-q", "-p", "no:cacheprovider", "-m", "not process"),
    "tests/local/memory",  # first: some of its tests need a process in which the shared cluster has not started
    "tests/testing",
    "--ignore=tests/local/memory/test_storage.py",  # it shares code with the tests of the real disk and of RocksDB
)
OF_KIT_TESTS = ("aiokafka", "httpx2", "hypothesis", "kafka-python", "matplotlib", "pytest-timeout", "sqlalchemy", "time-machine")


def run(*command, cwd, **environment):
    """Run a command and return its standard output, or exit if the command fails.

    All standard streams are pipes, which Python under Wine needs.
    """
    words = list(map(str, command))
    done = subprocess.run(
        words,
        cwd=cwd,
        env=os.environ | environment,
        input="",
        capture_output=True,
        errors="replace",
        timeout=TIMEOUT_S,
        check=False,
    )
    if done.returncode:
        sys.exit(f"{' '.join(words)}: exit status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def wheels(directory):
    for system in SYSTEMS:
        for version in VERSIONS:
            target = ("--python-platform", system, "--python-version", version)
            only_wheels = ("--only-binary", ":all:", "--no-binary", "pysyncobj")  # pure Python, without a wheel
            project = (ROOT / "pyproject.toml", "--extra", "testing")
            run("uv", "pip", "compile", *project, *target, *only_wheels, cwd=directory, MACOSX_DEPLOYMENT_TARGET="15.0")
            print(f"{system}, Python {version}: no compiler is needed", flush=True)


def tools(directory):
    for name, install in (("uv", ("uv", "tool", "install")), ("pipx", ("uv", "tool", "run", "pipx", "install"))):
        home = directory / f"{name} für tools"
        places = {"UV_TOOL_DIR": home, "UV_TOOL_BIN_DIR": home / "bin", "PIPX_HOME": home, "PIPX_BIN_DIR": home / "bin"}
        environment = {variable: str(path) for variable, path in (places | {"PIPX_MAN_DIR": home / "man"}).items()}
        run(*install, "--python", sys.executable, source(directory / name), cwd=directory, **environment)
        print(name, run(home / "bin" / "quorumlog", "demo", "--records", 1000, cwd=directory), flush=True)


def next_python(directory):
    python = conda(directory, f"python={NEXT_VERSION}") / "bin" / "python"
    run("uv", "pip", "install", "--python", python, f"{source(directory)}[testing]", cwd=directory)
    print(run(python, *PYTEST, cwd=directory))


def windows(directory):
    home = conda(directory, "--platform", "win-64", f"python={VERSIONS[-1]}")
    target = ("--python-platform", "windows", "--python-version", VERSIONS[-1], "--target", home / "Lib" / "site-packages")
    run(
        "uv", "pip", "install", "--python", sys.executable, *target, f"{source(directory)}[testing]", *OF_KIT_TESTS, cwd=directory
    )
    adapt_to_wine(home)
    libraries = "ucrtbase=n,b;mscoree,mshtml,winedbg.exe="  # after a crash, the debugger would wait for a person
    wine = {"WINEPREFIX": str(directory / "wine"), "WINEDEBUG": "-all", "WINEDLLOVERRIDES": libraries}
    wine["PYTHONDONTWRITEBYTECODE"] = ""  # otherwise each command compiles all its modules
    wine["PYTHONUNBUFFERED"] = ""  # as for users: a closed pipe fails in another way with a buffer
    try:
        print(run("wine", home / "python.exe", *PYTEST, cwd=directory, **wine), flush=True)
        print(run("wine", home / "python.exe", *KIT_TESTS, cwd=ROOT, **wine))
    finally:
        subprocess.run(["wineserver", "-k"], env=os.environ | wine, timeout=60, check=False)


def here(directory):
    print(run(sys.executable, *PYTEST, cwd=directory))


def conda(directory, *words):
    run(
        "micromamba", "create", "--quiet", "--yes", "--prefix", directory / "python", "--channel", "conda-forge", *words, cwd=ROOT
    )
    return directory / "python"


def source(directory):
    """Copy the sources into `directory` so that a build leaves the working tree clean, and return the copy's path."""
    for folder in [ROOT / "deploy", *(marker.parent for marker in ROOT.glob("*/py.typed"))]:
        shutil.copytree(folder, directory / "source" / folder.name, ignore=shutil.ignore_patterns("__pycache__"))
    for file in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / file, directory / "source")
    return directory / "source"


def adapt_to_wine(home):
    """Patch a Windows installation of Python so that it runs under Wine 8.

    Wine 8 hangs in WMI, which Python does not need. It also lacks the DLL from which Rust takes random numbers.
    """
    (home / "DLLs" / "_wmi.pyd").unlink()
    (home / "forward.def").write_text("LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
    run("ld", "-m", "i386pep", "--shared", "--entry", "0", "-o", "bcryptprimitives.dll", "forward.def", cwd=home)


TRIALS = {"wheels": wheels, "tools": tools, "next-python": next_python, "windows": windows, "here": here}

if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in TRIALS:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(prefix="quorumlog-platform-") as name:
        Path(name, "test_readme.py").write_text(*[one for one in blocks("README.md", "python") if "(quorumlog)" in one])
        shutil.copy(Path(__file__).with_name("trial.py"), Path(name, "test_trial.py"))
        TRIALS[sys.argv[1]](Path(name))
