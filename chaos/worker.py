"""The process that has all clients of a run. It runs on the user's machine, or in a pod beside the nodes.

A request is a line of JSON with a name and an argument. When the input ends, the worker deletes its topics and its group.
"""

import contextlib
import multiprocessing
import os
import sys
import tempfile
import threading
from typing import Any

import msgspec

from quorumlog.admin import Admin, AdminError, Servers
from quorumlog.admin.settings.choice import choose
from quorumlog.admin.settings.servers import Security
from quorumlog.checker.history import HistoryWriter

from .child import outlive_signals, reply
from .errors import ChaosError
from .load.isolated import preload
from .load.ledger import Ledger
from .load.settings import CLIENT_ID
from .load.standard import StandardLoad
from .messages import PREFIX, ComparedReplicas, LoadPlan, LoadStatus
from .replicas import compare_replicas
from .survey import survey
from .watch import Watch

HISTORY_CHUNK_BYTES = 4 << 20


class Worker:
    """The state of the worker. The requests come in this order: connect, start, finish, clean."""

    def __init__(self) -> None:
        self._load: StandardLoad | None = None
        self._topics: list[str] = []  # to be deleted
        self._complaints: list[str] | None = None
        self._replicas: ComparedReplicas | None = None
        self._partial_line = b""
        self._of_hosts = False  # whole hosts are to fail

    def handle(self, request: str, argument: Any) -> object:
        """Perform a request, and return the reply. Raises AdminError."""
        match request:
            case "hosts":
                self._of_hosts = True
            case "connect":
                self._admin = Admin(_servers(argument), client_id=CLIENT_ID)
                return survey(self._admin, with_details=True, of_hosts=self._of_hosts)
            case "survey":
                return survey(self._admin, with_details=False, of_hosts=self._of_hosts)
            case "check":
                self._check(msgspec.convert(argument, LoadPlan))
            case "start":
                self._start(msgspec.convert(argument, LoadPlan))
            case "status":
                return self._status()
            case "finish":
                threading.Thread(target=self._finish, args=(argument,), daemon=True).start()
            case "keep":
                self._topics.clear()
            case "clean":
                self.clean()
            case _:
                raise ChaosError(f"the load does not know the request {request!r}: use the same version on both sides")
        return None

    def _check(self, plan: LoadPlan) -> None:
        try:
            self._admin.topics.check_create(
                plan.topics[0], partitions=plan.partitions, replication_factor=plan.replicas, configs=plan.topic_settings
            )
        except AdminError as error:
            if error.is_not_permitted:
                raise ChaosError(f"{error}. The user needs all operations on names that begin with {PREFIX}") from error
            raise

    def _start(self, plan: LoadPlan) -> None:
        self._plan = plan
        for topic, settings in plan.settings_by_topic.items():
            if not plan.keeps_topics:
                self._topics.append(topic)
            self._admin.topics.create(topic, partitions=plan.partitions, replication_factor=plan.replicas, configs=settings)
        with tempfile.NamedTemporaryFile(prefix=PREFIX) as file:  # it is used without its name, so a kill leaves nothing
            self._ledger = Ledger(HistoryWriter(file.name))
            self._history = os.open(file.name, os.O_RDONLY)
        load = StandardLoad(self._admin.servers, plan, self._ledger)
        self._watch = Watch(self._admin.servers, self._admin.metadata(()).brokers, plan.topics[0], self._ledger.now)
        load.start()
        self._load = load

    def _status(self) -> LoadStatus:
        assert self._load is not None
        complaints = self._complaints  # first: once they are set, the history is complete
        replicas = self._replicas
        chunk = os.read(self._history, HISTORY_CHUNK_BYTES)
        lines, newline, self._partial_line = (self._partial_line + chunk).rpartition(b"\n")
        waiting_for = self._load.waiting_for
        if waiting_for and self._ledger.last_error:
            waiting_for += f" (last error: {self._ledger.last_error})"
        return LoadStatus(
            self._ledger.now(),
            self._ledger.counts,
            self._watch.outages(),
            (lines + newline).decode(),
            waiting_for,
            complaints if len(chunk) < HISTORY_CHUNK_BYTES else None,
            self._watch.leaders(),
            is_comparing=complaints is not None and replicas is None,
            replicas=replicas,
        )

    def _finish(self, timeout_s: float) -> None:
        assert self._load is not None
        try:
            self._complaints = self._load.finish(timeout_s)
        except Exception as error:  # the command waits for this thread
            self._complaints = [f"the load could not be ended: {error!r}"]
        try:
            with contextlib.closing(Admin(self._admin.servers, client_id=CLIENT_ID)) as admin:
                self._replicas = compare_replicas(admin, list(self._plan.settings_by_topic))
        except Exception as error:
            self._replicas = ComparedReplicas(uncompared=[f"the comparison has failed: {error!r}"])

    def clean(self) -> None:
        """End the load, and delete its topics and its group unless they are kept. Raises AdminError."""
        load, self._load = self._load, None
        topics, self._topics = self._topics, []
        if load is not None:
            load.abandon()
            self._watch.close()
        for topic in topics:
            if self._admin.topics.find(topic):
                self._admin.topics.delete(topic)
        if topics and load is not None:
            with contextlib.suppress(AdminError):  # it has no offsets any more, so it also expires by itself
                self._admin.groups.delete(load.group)


def _servers(fields: dict[str, Any] | None) -> Servers:
    """Return the cluster that the command has named, or else that of the environment."""
    if fields is None:
        return choose(os.environ["QUORUMLOG_BOOTSTRAP_SERVER"], are_given=True, source=None)
    security = fields["security"]
    return Servers(fields["addresses"], Security(**security | {"extensions": tuple(map(tuple, security["extensions"]))}))


def main() -> None:
    outlive_signals()
    preload(StandardLoad.__module__, survey.__module__)
    worker = Worker()
    try:
        for line in sys.stdin.buffer:
            try:
                reply(worker.handle(*msgspec.json.decode(line)))
            except AdminError as error:
                reply(error=" ".join([str(error), *error.details]))
    finally:
        try:
            worker.clean()
        finally:
            for process in multiprocessing.active_children():
                process.kill()


if __name__ == "__main__":
    main()
