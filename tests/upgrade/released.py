"""The last released version of quorumlog as a program beside the working tree.

`wheels/` contains its wheel; `make release` replaces it. Its dependencies are those of the running environment, with the
extra `node`.
"""

import sysconfig
import venv
import zipfile
from collections.abc import Sequence
from pathlib import Path

WHEELS = Path(__file__).with_name("wheels")


def released_wheel() -> Path:
    """There is exactly one."""
    [wheel] = WHEELS.glob("quorumlog-*.whl")
    return wheel


def released_version() -> str:
    return released_wheel().name.split("-")[1]


def install_released(directory: Path) -> Sequence[str]:
    """Install the released wheel into a virtual environment of its own; returns the command of its nodes.

    To extract a wheel of pure Python is to install it (PEP 427). A `.pth` file in a folder that a `.pth` file names is not read:
    the environment has the dependencies, but not the editable installation of the working tree.
    """
    venv.create(directory, with_pip=False, symlinks=True)
    [packages] = (directory / "lib").glob("python*/site-packages")
    with zipfile.ZipFile(released_wheel()) as wheel:
        wheel.extractall(packages)
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return str(directory / "bin" / "python"), "-P", "-m", "quorumlog.node"
