"""Writes the lines of the wrappers to the standard output and the standard error."""

import os
import sys
from collections.abc import Sequence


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


def aligned(rows: Sequence[Sequence[object]], widths: Sequence[int]) -> list[str]:
    """Return the lines of a table whose columns have at least these widths. A column of width 0 is not padded. None is a dash."""
    texts = [["-" if cell is None else str(cell) for cell in row] for row in rows]
    widths = [width and max(width, *(len(row[index]) for row in texts)) for index, width in enumerate(widths)]
    return [" ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) for row in texts]


def warn(*lines: str) -> None:
    """Print lines on the standard error."""
    sys.stderr.write("".join(f"{line}\n" for line in lines))
    sys.stderr.flush()
