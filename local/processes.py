"""Starts, finds, signals and waits for processes on this machine.

A node process is known by the words of its command line, never by a remembered pid: a pid may belong to a stranger by now.
"""

import contextlib
import ctypes
import functools
import os
import queue
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path

import psutil

from quorumlog.host.waiting import attempts
from quorumlog.local.layout import LocalClusterError

LAUNCHER = Path(__file__).with_name("die_with_parent.py")
EXIT_TIMEOUT_S = 5.0  # for the kernel to close the files of a process

Process = subprocess.Popen[bytes]


def spawn(
    command: Sequence[str],
    log_file: Path | None,
    environment: Mapping[str, str],
    *,
    die_with_parent: bool,
    cores: Collection[int] = (),
    blocked: Collection[signal.Signals] = (),
) -> Process:
    """Start a command in a session of its own (a Ctrl-C of ours does not reach it), its output appended to `log_file` or to ours.

    With `die_with_parent` it is killed when this process ends, however it ends; the program is an absolute path then.
    With `cores` it runs on these processor cores only. The signals in `blocked` stay pending until it unblocks them.
    """
    if not die_with_parent:
        return _popen(command, log_file, environment, cores, blocked)
    killer = "kernel" if hasattr(ctypes.CDLL(None), "prctl") else "reaper"
    bound = [sys.executable, "-I", "-S", str(LAUNCHER), killer, str(os.getpid()), *command]
    return _spawner(os.getpid()).run(lambda: _popen(bound, log_file, environment, cores, blocked))


def _popen(
    command: Sequence[str],
    log_file: Path | None,
    environment: Mapping[str, str],
    cores: Collection[int],
    blocked: Collection[signal.Signals],
) -> Process:
    with contextlib.ExitStack() as stack:
        if log_file is not None:
            log_file.touch(0o600)
        log = None if log_file is None else stack.enter_context(log_file.open("ab"))
        if cores:  # the child inherits them from this thread
            stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
            os.sched_setaffinity(0, cores)
        if blocked:
            stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, blocked))
        return subprocess.Popen(
            command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )


class _Spawner:
    """The long-lived thread that starts every child process that must die with this process.

    The kernel sends the death signal when the *thread* that started the child ends (prctl(2)), so a test that starts its
    cluster from a short-lived thread would lose it. Daemonic: it must not keep the interpreter from exiting.
    """

    def __init__(self) -> None:
        self._requests: queue.SimpleQueue[tuple[Callable[[], Process], Future[Process]]] = queue.SimpleQueue()
        threading.Thread(target=self._serve, name="quorumlog-spawner", daemon=True).start()

    def run(self, start: Callable[[], Process]) -> Process:
        future: Future[Process] = Future()
        self._requests.put((start, future))
        return future.result(timeout=30)

    def _serve(self) -> None:
        while True:
            start, future = self._requests.get()
            try:
                future.set_result(start())
            except BaseException as error:
                future.set_exception(error)


@functools.lru_cache(maxsize=1)
def _spawner(_pid: int) -> _Spawner:
    """Return the spawner of this process. A forked child inherits no thread, and gets its own spawner."""
    return _Spawner()


def find_process(arguments: Sequence[str]) -> int | None:
    """Return the pid of the running process whose command line contains `arguments` in sequence, or None.

    Children of a matching process are ignored.
    """
    matches = {pid for pid in psutil.pids() if _contains(command_line(pid), arguments)}
    return min((pid for pid in matches if parent_of(pid) not in matches), default=None)


def usable_cores() -> set[int]:
    """Return the CPU cores that this process may run on. Raises LocalClusterError if the system has no CPU affinity."""
    if not hasattr(os, "sched_getaffinity"):
        raise LocalClusterError("pin_cores needs Linux: this system cannot bind a process to cores")
    return os.sched_getaffinity(0)


def _contains(line: Sequence[str], words: Sequence[str]) -> bool:
    return any(
        all(map(_is_same, line[start : start + len(words)], words, strict=True)) for start in range(len(line) - len(words) + 1)
    )


def _is_same(word: str, wanted: str) -> bool:
    """Return whether two command-line arguments are equal, or are paths to one file that differ only in case.

    That happens on macOS, where `Path.resolve` keeps the case that the user typed.
    """
    try:
        return word == wanted or (word.casefold() == wanted.casefold() and os.path.samefile(word, wanted))
    except OSError:
        return False


def command_line(pid: int) -> list[str]:
    """Return a process's command line, or an empty list if the process is gone, a zombie, or not readable."""
    return _ask(pid, psutil.Process.cmdline) or []


def parent_of(pid: int) -> int | None:
    return _ask(pid, psutil.Process.ppid)


def is_paused(pid: int) -> bool:
    """Return whether a process is stopped by SIGSTOP."""
    return _ask(pid, psutil.Process.status) == psutil.STATUS_STOPPED


def _ask[T](pid: int, query: Callable[[psutil.Process], T]) -> T | None:
    """Return the result of a psutil query about a process, or None if the process is gone or not readable.

    On macOS, psutil raises SystemError for some exiting processes.
    """
    try:
        return query(psutil.Process(pid))
    except psutil.Error, OSError, SystemError:
        return None


def send_signal(pid: int, number: signal.Signals) -> None:
    """Signal a process that `spawn` started; KILL, STOP and CONT also reach what it started itself. Fine if it is gone."""
    try:
        if number == signal.SIGTERM:
            os.kill(pid, number)  # the process stops its own children, in its own order
        else:
            os.killpg(pid, number)
    except ProcessLookupError:
        return
    except PermissionError:  # macOS says so about a group that has only zombies and exiting processes
        if not wait_gone(pid, EXIT_TIMEOUT_S):
            raise


def wait_for_effect(pid: int, number: signal.Signals, timeout_s: float) -> bool:
    """Wait until a signal has ended, paused or resumed the process. Return False if that takes longer than `timeout_s`."""
    if number in (signal.SIGKILL, signal.SIGTERM):
        return wait_gone(pid, timeout_s)
    return any(is_paused(pid) == (number == signal.SIGSTOP) for _ in attempts(timeout_s, pause_s=0.001))


def wait_gone(pid: int, timeout_s: float) -> bool:
    """Wait for the end of a process, child of ours or not. False if it is still there after `timeout_s`."""
    try:
        descriptor = os.pidfd_open(pid)
    except ProcessLookupError:
        return True
    except AttributeError, OSError:  # macOS, Linux before 5.3, some containers and the Pythons of conda-forge lack the call
        return any(_has_ended(pid) for _ in attempts(timeout_s, pause_s=0.005))
    try:
        poller = select.poll()
        poller.register(descriptor, select.POLLIN)
        return bool(poller.poll(timeout_s * 1000))
    finally:
        os.close(descriptor)


def _has_ended(pid: int) -> bool:
    """Return whether a process has ended completely. A zombie holds its ports and locks until all its threads have ended."""
    status = _ask(pid, psutil.Process.status)
    return status is None or (status == psutil.STATUS_ZOMBIE and (_ask(pid, psutil.Process.num_threads) or 0) <= 1)
