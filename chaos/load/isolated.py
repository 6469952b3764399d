"""A client of librdkafka in a process of its own, which the library may abort or block for ever.

librdkafka 2.16 fails an assertion if an error for an earlier transaction arrives after the next one has begun. That is a crash
of the client: a commit has an unknown outcome, and the caller makes a new instance. Any other end of the process raises Died.
"""

import contextlib
import functools
import multiprocessing
import os
import resource
import signal
import tempfile
import threading
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from quorumlog.checker.history import Outcome

from . import hanging
from .producing import Answer, OnAnswer
from .transacting import ConfluentTransactions, Offsets, Unusable

ASSERTION = "rk->rk_eos.txn_req_cnt > 0"
HANGS_S = 15.0  # more than offsets take that are accepted in the end

crashed: list[int | None] = []
"""The ids of the processes that a known assertion has aborted in this round."""

_context = multiprocessing.get_context("forkserver")
_statuses = threading.Lock()  # each start polls all other children, and a status can be read only once


def preload(*modules: str) -> None:
    """Name the modules of the main program, which each new process would otherwise import again."""
    _context.set_forkserver_preload([__name__, *modules])


def prepare() -> None:
    """Wait until the server that forks the processes has imported its modules. Beside working clients, that would take long."""
    process = _context.Process()
    with _statuses:
        process.start()
        process.join()


class Died(Exception):
    """The process has ended for another reason than the known assertion."""


class IsolatedClient:
    """A proxy for the client that `connect` makes in a new process, which `known_assertion` may abort. `leave` kills it."""

    def __init__(self, connect: Callable[[], object], known_assertion: str) -> None:
        self._known_assertion = known_assertion
        self._awaited: dict[int, OnAnswer] = {}
        self._stderr = tempfile.NamedTemporaryFile(prefix="quorumlog-client-")  # noqa: SIM115  `leave` closes it
        self._pipe, other_end = _context.Pipe()
        self._process = _context.Process(target=_run, args=(connect, other_end, self._stderr.name), daemon=True)
        with _statuses, other_end:
            self._process.start()
        try:
            self._result()
        except Unusable:
            self.leave()
            raise

    def leave(self) -> None:
        self._end(is_killed=True)

    def _call(self, method: str, *arguments: object) -> Any:
        self._request(method, *arguments)
        return self._result()

    def _request(self, *words: object) -> None:
        with contextlib.suppress(OSError):  # `_result` notices that the process has ended
            self._pipe.send(words)

    def _result(self) -> Any:
        """Raises Unusable if the client does, or if it has crashed."""
        try:
            answers, result = self._pipe.recv()
        except (EOFError, OSError) as error:
            self._end(is_killed=False)
            raise Unusable("the client has crashed") from error
        for number, answer in answers:
            self._awaited.pop(number)(answer)
        if isinstance(result, Unusable):
            raise result
        return result

    def _end(self, *, is_killed: bool) -> None:
        if self._pipe.closed:
            return
        with self._stderr, self._pipe, _statuses:
            if is_killed := is_killed and self._process.is_alive():
                self._process.kill()
            self._process.join()
            status, said = self._process.exitcode, Path(self._stderr.name).read_text(errors="replace")
        if status == -signal.SIGABRT and self._known_assertion in said:
            crashed.append(self._process.pid)
        elif not (is_killed and status == -signal.SIGKILL):
            raise Died(f"the process of a client has ended with status {status}: {said[-2000:]}")


class IsolatedTransactions(IsolatedClient):
    """Implements `Transactions` with a producer in a process of its own."""

    def __init__(self, connect: Callable[[], ConfluentTransactions]) -> None:
        self._sent_count = 0
        super().__init__(connect, ASSERTION)

    def begin(self) -> None:
        self._call("begin")

    def send(self, partition: int, value: bytes, answered: OnAnswer) -> None:
        """Does not wait for the process. The answer comes with the result of a later call."""
        self._sent_count += 1
        self._awaited[self._sent_count] = answered
        self._request("send", partition, value, self._sent_count)

    def flush(self) -> None:
        with contextlib.suppress(Unusable):
            self._call("flush")

    def commit_offsets(self, offsets: Offsets, group: bytes) -> bool:
        self._request("commit_offsets", offsets, group)
        if not self._pipe.closed and not self._pipe.poll(HANGS_S):
            hanging.abandoned.append("send_offsets_to_transaction")
            self.leave()
        return bool(self._result())

    def commit(self) -> Outcome:
        try:
            return Outcome(self._call("commit"))
        except Unusable:
            return Outcome.UNKNOWN

    def abort(self) -> bool:
        try:
            return bool(self._call("abort"))
        except Unusable:
            return False


def _run(connect: Callable[[], object], pipe: Connection, stderr: str) -> None:
    """The life of the process. It ends without closing the client, because that may block."""
    os.dup2(os.open(stderr, os.O_WRONLY), 2)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    try:
        _serve(connect, pipe)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


def _serve(connect: Callable[[], object], pipe: Connection) -> None:
    answers: list[tuple[int, Answer]] = []

    def note(number: int, answer: Answer) -> None:
        answers.append((number, answer))

    client = _attempted(connect)
    pipe.send((answers, client if isinstance(client, Unusable) else None))
    while True:
        match pipe.recv():
            case "send", partition, value, number:
                client.send(partition, value, functools.partial(note, number))
            case method, *arguments:
                result = _attempted(getattr(client, method), *arguments)
                pipe.send((answers, result))
                answers.clear()


def _attempted(call: Callable[..., Any], *arguments: object) -> Any:
    try:
        return call(*arguments)
    except Unusable as error:
        return error
