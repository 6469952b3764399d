"""The limit on open files. Its default is 1,024 on Linux and 256 on macOS, and a process may raise it up to a hard limit."""

import sys
from contextlib import suppress

from quorumlog.host.support import optional_module

OPEN_FILES = 10_240  # OPEN_MAX of macOS, which refuses more
USUAL_OPEN_FILES = 1024
OPEN_FILES_MAX = 1 << 20  # some container engines allow a billion


def allow_enough_open_files() -> None:
    """Raise the process's soft limit on open files to OPEN_FILES, if it is below the usual 1024.

    A higher one stays, because the process may be a user's program.
    """
    resource = optional_module("resource")
    if resource is None:
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < USUAL_OPEN_FILES:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, OPEN_FILES) if hard >= 0 else OPEN_FILES, hard))


def allow_all_open_files() -> int:
    """Raise the soft limit on open files to the hard one, as Java and Go do, and return it. 0: there is no known limit."""
    resource = optional_module("resource")
    if resource is None:
        return 0
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    # Recent versions of macOS may accept a higher limit than they grant.
    for wanted in (OPEN_FILES,) if sys.platform == "darwin" else (OPEN_FILES_MAX, OPEN_FILES):
        allowed = min(wanted, hard) if hard >= 0 else wanted
        if 0 <= soft < allowed:
            with suppress(ValueError, OSError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
                return int(allowed)
    return max(0, int(soft))
