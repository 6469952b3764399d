"""A program that imports the node's modules once, and then forks a node process for each request. forked_nodes.py starts it.

Each line of its input is a request in JSON, and gets one line of output:

    {"command": [...], "log": ..., "environment": {...}, "directory": ...}    ->  the pid of the new process
    {"poll": PID}                                                             ->  its return code, or null while it runs

It ends with its input, and the kernel then kills its nodes. It imports nothing of tests/, because it also runs released versions.
"""

import contextlib
import ctypes
import gc
import io
import json
import os
import runpy
import signal
import sys
from pathlib import Path

NODE_MODULE = "quorumlog.node"
PR_SET_PDEATHSIG = 1


def main() -> None:
    gc.disable()
    for command in ("format", "run"):
        with contextlib.suppress(SystemExit), contextlib.redirect_stdout(io.StringIO()):
            run_node_program([command, "--help"])  # this imports the modules of the command
    gc.freeze()
    gc.enable()
    server_pid = os.getpid()
    for line in sys.stdin:
        request = json.loads(line)
        if "poll" in request:
            pid, status = os.waitpid(request["poll"], os.WNOHANG)
            print(json.dumps(os.waitstatus_to_exitcode(status) if pid else None), flush=True)
        elif os.fork() == 0:
            become_node(server_pid, **request)
            return


def become_node(server_pid: int, command: list[str], log: str, environment: dict[str, str], directory: str) -> None:
    """Give this forked process what `quorumlog.local.processes.spawn` gives a new one, report its pid, and run the command."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != server_pid:
        return
    os.setsid()
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    set_command_line(command)
    with open(os.devnull, "rb") as nothing, open(log, "ab") as output:
        print(os.getpid(), flush=True)
        os.dup2(nothing.fileno(), sys.stdin.fileno())
        os.dup2(output.fileno(), sys.stdout.fileno())
        os.dup2(output.fileno(), sys.stderr.fileno())
    run_node_program(command[command.index(NODE_MODULE) + 1 :])


def set_command_line(command: list[str]) -> None:
    """Replace the command line that other processes see, because local clusters find their nodes by it.

    Fields 48 and 49 of /proc/self/stat are its addresses (proc(5)). Its size is fixed, so a last word of blanks fills it.
    """
    fields_from_third = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    start, end = int(fields_from_third[48 - 3]), int(fields_from_third[49 - 3])
    words = b"".join(os.fsencode(word) + b"\0" for word in command)
    assert len(words) < end - start, f"the command is too long: {command}"
    ctypes.memmove(start, words.ljust(end - start - 1), end - start - 1)
    sys.orig_argv = command  # a node that restarts itself executes this


def run_node_program(arguments: list[str]) -> None:
    sys.argv[1:] = arguments
    runpy.run_module(NODE_MODULE, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
