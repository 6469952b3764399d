"""The limit on open files, which macOS sets to 256: too few for a node, or for a test with a cluster in its process."""

from contextlib import suppress

from quorumlog.host.support import optional_module

OPEN_FILES = 10_240  # OPEN_MAX of macOS, which refuses more
USUAL_OPEN_FILES = 1024  # a limit of at least this is the system's default or the operator's choice, and stays


def allow_enough_open_files() -> None:
    """Raise the process's soft limit on open files to OPEN_FILES, if it is below the usual 1024."""
    resource = optional_module("resource")
    if resource is None:
        return
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < USUAL_OPEN_FILES:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, OPEN_FILES) if hard >= 0 else OPEN_FILES, hard))
