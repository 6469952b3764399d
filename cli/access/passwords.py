"""Reads a password, but never from the command line, which other users of the machine can see."""

import sys
from typing import BinaryIO

import click

from quorumlog.admin.text import lines

PASSWORD_BYTES_MAX = 1 << 16


def read_password(file: BinaryIO | None = None, *, twice: bool = False) -> str:
    """Read a password from the first line of `file`, or else from a prompt or the piped standard input.

    With `twice`, the prompt asks for it a second time. Raises UsageError if the first line is empty.
    """
    if file is None and sys.stdin.isatty():
        return str(click.prompt("Password", hide_input=True, confirmation_prompt=twice))
    name = getattr(file, "name", "the standard input")
    if password := next(lines(file or sys.stdin.buffer, name, bytes_max=PASSWORD_BYTES_MAX), "").removesuffix("\n"):
        return password
    raise click.UsageError("the password is empty")
