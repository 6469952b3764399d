"""The loops that run for each record. They are plain Python, which `setup.py` compiles with mypyc if there is a C compiler.

Their build is in a folder whose name has a checksum of the sources and the platform. So after an edit, Python finds no build, and
runs the sources until the next installation. QUORUMLOG_INTERPRETED=yes has the same effect.

The modules import nothing from other folders, so that they build in seconds. A test cannot patch them.

Change here: how the fields of a record are parsed, the cleaner's map of keys, and the check of Avro data.
"""

import os
import sysconfig
from zlib import crc32

MODULES = ("avro", "offset_map", "walk")
FOLDER = os.path.dirname(__file__)


def build_name() -> str:
    """Return the name of the folder for the build of the present sources on this platform."""
    checksum = crc32(sysconfig.get_platform().encode())
    for module in MODULES:
        with open(os.path.join(FOLDER, f"{module}.py"), "rb") as source:
            checksum = crc32(source.read(), checksum)
    return f"build.{checksum:08x}"  # with a dot, setuptools does not take it for a package


def is_compiled() -> bool:
    """Return whether this process uses the build. That of another version of Python does not count."""
    from . import walk

    return not walk.__file__.endswith(".py")


if os.environ.get("QUORUMLOG_INTERPRETED") != "yes":
    __path__.insert(0, os.path.join(FOLDER, build_name()))
