"""Tests that nodes in memory need no library that Windows lacks. `make weekly JOB=windows` tries a Python for Windows."""

import subprocess
import sys

import pytest

PROGRAM = """
import ctypes, sys

def open_by_name(library, name, *arguments, real=ctypes.CDLL.__init__, **options):
    has_branch_for_windows = sys._getframe(1).f_globals["__name__"] == "quorumlog.local.memory.real_time"
    assert name is not None or has_branch_for_windows, "Windows has no C library without a name"
    real(library, name, *arguments, **options)

ctypes.CDLL.__init__ = open_by_name
sys.modules.update(dict.fromkeys(["fcntl", "grp", "termios", "uvloop"]))
import quorumlog.cli.main, quorumlog.testing.sharing
"""


@pytest.mark.slow
def test_the_test_kit_imports_without_posix_libraries():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stderr
