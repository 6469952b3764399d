"""The first process of the container: runs `quorumlog chaos --compose` as the owner of the project's directory."""

import os
import shlex
import signal
import socket
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from quorumlog.chaos.programs import PYTHON_MODULE

from . import OWN_CONTAINER, SOCKET, docker

SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD}
SI_KERNEL = 0x80  # the origin of a terminal's Ctrl-C, which the command receives directly


def become_owner(directory: Path) -> None:
    """Change from root to the owner of a directory, so that the report is theirs, and join the group of Docker's socket."""
    owner = directory.stat()
    os.setgroups([os.stat(SOCKET).st_gid] if os.path.exists(SOCKET) else [])
    os.setgid(owner.st_gid)
    os.setuid(owner.st_uid)


def install_docker(directory: Path) -> None:
    """Write a program `docker` into a directory. Plans and errors then show commands that also work on the host."""
    program = directory / "docker"
    program.write_text(f'#!/bin/sh\nexec {shlex.join([*PYTHON_MODULE, docker.__name__])} "$@"\n', encoding="utf-8")
    program.chmod(0o700)


def supervise(command: Sequence[str]) -> int:
    """Run a command, forward signals to it, and return its status when its orphans have ended too.

    The container ends with this process. If the command is killed, its guards must first undo their faults. They have timeouts.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    child = os.posix_spawn(command[0], list(command), os.environ, setsigmask=())
    status: int | None = None
    while True:
        try:
            ended, wait_status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            assert status is not None
            return status if status >= 0 else 128 - status
        if ended == child:
            status = os.waitstatus_to_exitcode(wait_status)
        elif not ended:
            received = signal.sigwaitinfo(SIGNALS)
            if status is None and received.si_signo != signal.SIGCHLD and received.si_code != SI_KERNEL:
                os.kill(child, received.si_signo)


def main() -> None:
    if os.getuid() == 0:
        become_owner(Path.cwd())
    with tempfile.TemporaryDirectory() as home:
        install_docker(Path(home))
        os.environ.update({"HOME": home, "PATH": f"{home}:{os.environ['PATH']}", OWN_CONTAINER: socket.gethostname()})
        sys.exit(supervise([*PYTHON_MODULE, "quorumlog", "chaos", "--compose", "", *sys.argv[1:]]))


if __name__ == "__main__":
    main()
