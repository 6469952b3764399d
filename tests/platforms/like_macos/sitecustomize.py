"""A startup hook that makes Python on Linux resemble macOS by removing the Linux-only functions.

It detects the use of a missing function, but does not simulate Apple's kernel.
"""

import ctypes
import errno
import fcntl
import os
import socket
import sys

F_FULLFSYNC = 51
LINUX_ONLY = ("fdatasync", "pidfd_open", "posix_fadvise", "RWF_NOWAIT", "SCHED_IDLE", "sched_getaffinity", "sched_setaffinity")
OF_GLIBC = ("prctl", "syncfs", "malloc_trim")

for name in LINUX_ONLY:
    if hasattr(os, name):
        delattr(os, name)


def _fcntl(fd, command, *arguments, real=fcntl.fcntl):
    return os.fsync(fd) if command == F_FULLFSYNC else real(fd, command, *arguments)


def _find(library, name, real=ctypes.CDLL.__getattr__):
    if name in OF_GLIBC:
        raise AttributeError(name)
    return real(library, name)


def _audit(event, arguments):
    """Block /proc and abstract Unix sockets, which macOS lacks.

    psutil and prometheus_client may still read /proc, because they do not depend on it on macOS.
    """
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc"):
        frame = sys._getframe(1)
        while frame and "psutil" not in frame.f_code.co_filename and "prometheus_client" not in frame.f_code.co_filename:
            frame = frame.f_back
        if frame is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(arguments[0]))
    if event == "socket.bind" and arguments[0].family == socket.AF_UNIX and arguments[1][:1] in ("\0", b"\0"):
        raise FileNotFoundError(errno.ENOENT, "there are no abstract sockets")


fcntl.F_FULLFSYNC, fcntl.fcntl = F_FULLFSYNC, _fcntl
ctypes.CDLL.__getattr__ = _find
sys.addaudithook(_audit)
