"""Runs the wrappers of Kafka's tools in the test's process."""

import io
import shlex
import sys
from collections.abc import Sequence
from contextlib import redirect_stderr, redirect_stdout
from typing import NamedTuple
from unittest import mock

from quorumlog.cli.kafka_tools.main import run

COMMAND = (sys.executable, "-P", "-m", "quorumlog.cli.kafka_tools")


class Result(NamedTuple):
    status: int
    out: str
    err: str


def run_wrapper(words: Sequence[str], stdin: str = "") -> Result:
    """Run the wrapper that the first word names."""
    out, err, given = (io.TextIOWrapper(io.BytesIO(data), "utf-8", newline="") for data in (b"", b"", stdin.encode()))
    with redirect_stdout(out), redirect_stderr(err), mock.patch.object(sys, "stdin", given):
        status = run(words)
    return Result(status, *(stream.detach().getvalue().decode() for stream in (out, err)))


def words_of(line: str, servers: str) -> list[str]:
    """Split a command line as a shell does. `ADDRESS` stands for the servers, and `@` for `--bootstrap-server ADDRESS`."""
    return shlex.split(line.replace(" @", " --bootstrap-server ADDRESS").replace("ADDRESS", servers))
