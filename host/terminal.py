"""Portable handling of a command's standard streams and timer."""

import ctypes
import errno
import io
import os
import select
import signal
import sys
import threading
from collections.abc import Callable
from typing import IO, Any

from quorumlog.host.support import optional_module
from quorumlog.host.waiting import attempts

POLL_S = 0.01
_msvcrt = optional_module("msvcrt")


def prepare_output() -> None:
    """On Windows, switch stdout and stderr to UTF-8 and LF, which other programs expect.

    By default, Windows writes to pipes and files in a national code page and with CRLF.
    """
    if _msvcrt:
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper) and not (stream.isatty() and stream.encoding == "utf-8"):  # NUL is a tty
                stream.reconfigure(encoding="utf-8", errors=stream.errors, newline="\n")


def is_closed_pipe(error: OSError) -> bool:
    """Return whether a write failed because the reader closed the pipe. Windows reports that as an invalid argument."""
    return error.filename is None and error.errno == (errno.EINVAL if _msvcrt else errno.EPIPE)


def wait_readable(file: IO[Any], timeout_s: float) -> bool:
    """Wait until a pipe or terminal is readable; return False after the timeout.

    Raises OSError or ValueError for a file in memory.
    """
    if not _msvcrt:
        return bool(select.select([file], [], [], timeout_s)[0])
    # The select of Windows accepts only sockets.
    return any(_has_input_on_windows(file.fileno()) for _ in attempts(timeout_s, pause_s=POLL_S))


def _has_input_on_windows(fd: int) -> bool:
    if os.isatty(fd):
        return bool(_msvcrt.kbhit())
    handle = ctypes.c_void_p(_msvcrt.get_osfhandle(fd))
    count = ctypes.c_ulong()
    is_open_pipe = vars(ctypes)["windll"].kernel32.PeekNamedPipe(handle, None, 0, None, ctypes.byref(count), None)
    return not is_open_pipe or count.value > 0  # a read of a file or of a closed pipe does not wait


def call_later(seconds: float, function: Callable[[], None]) -> Callable[[], None]:
    """Call `function` after `seconds` by a signal that interrupts this thread, which must be the main one.

    Returns a function that cancels the call.
    """
    if hasattr(signal, "setitimer"):
        previous_handler = signal.signal(signal.SIGALRM, lambda _number, _frame: function())
        signal.setitimer(signal.ITIMER_REAL, seconds)

        def cancel() -> None:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.signal(signal.SIGALRM, previous_handler)

        return cancel
    return _call_later_by_thread(seconds, function)


def _call_later_by_thread(seconds: float, function: Callable[[], None]) -> Callable[[], None]:
    """Implement `call_later` without `setitimer`: a timer thread raises SIGABRT, which commands do not handle themselves."""
    signal_number = signal.SIGABRT
    previous_handler = signal.signal(signal_number, lambda _number, _frame: function())
    timer = threading.Timer(seconds, signal.raise_signal, (signal_number,))
    timer.daemon = True
    timer.start()

    def cancel() -> None:
        timer.cancel()
        timer.join()
        signal.signal(signal_number, previous_handler)

    return cancel
