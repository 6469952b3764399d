"""Writes the lines of the fronts to the standard output and the standard error."""

import os
import sys


def say(*lines: str) -> None:
    """Print lines on the standard output. If its reader has left, as `grep -q` does, they are dropped, as in Java."""
    write("".join(f"{line}\n" for line in lines).encode(errors="surrogateescape"))


def write(data: bytes) -> bool:
    """Write bytes to the standard output at once, and return False if its reader has just left."""
    try:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # the flush at the exit would fail again
        return False
    return True


def warn(*lines: str) -> None:
    """Print lines on the standard error."""
    sys.stderr.write("".join(f"{line}\n" for line in lines))
    sys.stderr.flush()
