"""A process that exchanges lines of JSON with the command, and cleans up when its input ends."""

import contextlib
import os
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from typing import Any

import msgspec

from .errors import ChaosError
from .programs import kill_group, tail


class Child:
    """The command's side of such a process. It has its own session, so the terminal's signals do not reach it."""

    def __init__(self, name: str, command: Sequence[str]) -> None:
        self._name = name
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115  `close` closes it
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, start_new_session=True
        )
        assert self._process.stdin is not None and self._process.stdout is not None
        self._input = self._process.stdin
        self._output = self._process.stdout
        self._received = b""
        self._failure = ""

    def send(self, message: object) -> None:
        with contextlib.suppress(OSError):  # `receive` reports that the process has ended
            self._input.write(msgspec.json.encode(message) + b"\n")
            self._input.flush()

    def receive[Reply](self, kind: type[Reply], timeout_s: float) -> Reply:
        """Return the next reply. Raises ChaosError if it is an error, and always once the process has ended or hung."""
        deadline = time.monotonic() + timeout_s
        while not self._failure and b"\n" not in self._received:
            if not select.select([self._output], [], [], max(0, deadline - time.monotonic()))[0]:
                self._failure = f"{self._name} did not respond within {timeout_s:g} s"
            elif chunk := os.read(self._output.fileno(), 1 << 20):
                self._received += chunk
            else:
                self._failure = f"{self._name} has ended: {tail(self._errors) or 'no output'}"
        if self._failure:
            raise ChaosError(self._failure)
        line, _, self._received = self._received.partition(b"\n")
        try:
            error, value = msgspec.json.decode(line, type=tuple[str, Any])
            if error:
                raise ChaosError(error)
            return msgspec.convert(value, kind, str_keys=True)
        except msgspec.DecodeError as mistake:
            raise ChaosError(f"{self._name} sent an invalid reply ({mistake}): use the same version on both sides") from mistake

    @property
    def is_lost(self) -> bool:
        return bool(self._failure)

    def end_input(self) -> None:
        with contextlib.suppress(OSError):
            self._input.close()

    def close(self, timeout_s: float) -> None:
        """Let the process clean up and exit, and kill it after `timeout_s`."""
        self.end_input()
        self._output.close()
        try:
            self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            kill_group(self._process)
        self._errors.close()


def outlive_signals() -> None:
    """Let this child process survive the signals that a supervisor sends to all processes of the command."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)  # a restarted node would inherit SIG_IGN


def reply(value: object = None, *, error: str = "") -> None:
    """Send a reply from this child process to the command, which may be gone."""
    with contextlib.suppress(OSError), open(1, "wb", closefd=False) as output:
        output.write(msgspec.json.encode([error, value]) + b"\n")
