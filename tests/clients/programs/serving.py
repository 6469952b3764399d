"""Shared code of the Python client programs: the JSON line protocol, and group members that poll in threads."""

import base64
import json
import os
import queue
import sys
import threading
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Protocol

from tests.cluster.libraries import Library, Message, Refused

Record = dict[str, Any]
_writing = threading.Lock()


class Unsupported(Exception):
    """The error for an operation that the client library does not support, regardless of the cluster."""


def say(message: dict[str, Any]) -> None:
    with _writing:
        sys.stdout.write(json.dumps(message) + "\n")
        sys.stdout.flush()


def text_of(value: bytes | None) -> str | None:
    return None if value is None else base64.b64encode(value).decode()


def bytes_of(text: str | None) -> bytes | None:
    return None if text is None else base64.b64decode(text)


def record_of(offset: int, message: Message) -> Record:
    return {
        "partition": message.partition,
        "offset": offset,
        "timestamp": message.timestamp_ms,
        "key": text_of(message.key),
        "value": text_of(message.value),
        "headers": [[name, text_of(value)] for name, value in message.headers],
    }


def message_of(record: Record) -> Message:
    headers = tuple((name, bytes_of(value) or b"") for name, value in record.get("headers", ()))
    return Message(
        bytes_of(record.get("value")), bytes_of(record.get("key")), headers, record.get("timestamp"), record.get("partition", 0)
    )


class Consumer(Protocol):
    """The interface that each client library's adapter implements for a consumer in a group."""

    def poll(self) -> Sequence[tuple[int, Message]]:
        """Wait up to one second for records, and return each with its offset."""
        ...

    def assignment(self) -> Sequence[tuple[str, int]]: ...
    def commit(self, metadata: str) -> None: ...
    def seek(self, topic: str, partition: int, offset: int) -> None: ...
    def close(self) -> None: ...


class Transactor(Protocol):
    """The interface of a client library's transactional producer, which has fenced earlier producers with the same id."""

    def begin(self) -> None: ...

    def send(self, topic: str, message: Message) -> None:
        """Send a record in the open transaction. It counts as stored only once the transaction commits."""
        ...

    def send_offset(self, group: str, topic: str, partition: int, offset: int) -> None: ...
    def end(self, *, commit: bool) -> None: ...


class Member:
    """A group member that polls in its own thread, and reports its assignments and records to the driver.

    Commits and seeks run in that thread between polls, because consumers are not thread-safe.
    """

    def __init__(self, name: str, make: Callable[[], Consumer]) -> None:
        self._name = name
        self._make = make
        self._orders: queue.SimpleQueue[tuple[Callable[[Consumer], None], Future[None]]] = queue.SimpleQueue()
        self._left = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def order(self, action: Callable[[Consumer], None]) -> None:
        done: Future[None] = Future()
        self._orders.put((action, done))
        done.result(60)

    def leave(self) -> None:
        self._left.set()
        self._thread.join(60)

    def _run(self) -> None:
        try:
            consumer = self._make()
            try:
                self._poll(consumer)
            finally:
                consumer.close()
        except Exception as error:
            say({"member": self._name, "event": "error", "text": f"{type(error).__name__}: {error}"})

    def _poll(self, consumer: Consumer) -> None:
        previous: list[tuple[str, int]] | None = None
        while not self._left.is_set():
            records = consumer.poll()
            assigned = sorted(consumer.assignment())
            if assigned != previous:
                say({"member": self._name, "event": "assigned", "partitions": assigned})
                previous = assigned
            if records:
                say({"member": self._name, "event": "records", "records": [record_of(*record) for record in records]})
            while not self._orders.empty():
                self._perform(consumer, *self._orders.get())

    @staticmethod
    def _perform(consumer: Consumer, action: Callable[[Consumer], None], done: Future[None]) -> None:
        try:
            action(consumer)
            done.set_result(None)
        except Exception as error:
            done.set_exception(error)


class Program:
    """The base class of the Python client programs, with one method for each operation that the driver can request.

    Subclasses add library-specific operations. A missing method is reported as unsupported.
    """

    library: Library

    def __init__(self) -> None:
        self._members: dict[str, Member] = {}
        self._transactors: dict[str, Transactor] = {}
        self._begun: set[str] = set()

    def consumer(self, group: str, topics: Sequence[str], **how: Any) -> Consumer:
        """Create a consumer in the group. `how` may set `protocol`, `assignor`, `instance` and `session_ms`."""
        raise NotImplementedError

    def default_consumer(self, name: str, topic: str, bootstrap: str, isolation: str) -> Consumer:
        """Create a consumer with the library's defaults that starts at the earliest offset, and raises every error.

        `name` is both its group id and its client id.
        """
        raise NotImplementedError

    def make_transactor(self, transactional_id: str) -> Transactor:
        raise NotImplementedError

    def produce(self, topic: str, records: Sequence[Record], **how: Any) -> Any:
        return self.library.produce(topic, [message_of(record) for record in records], **how)

    def read(self, topic: str, partition: int, steps: Sequence[tuple[int | str, int]]) -> Any:
        records_by_step = [self.library.consume(topic, start, count, partition) for start, count in steps]
        return [[record_of(*record) for record in step] for step in records_by_step]

    def offset(self, topic: str, partition: int, at: int | str) -> int | None:
        if isinstance(at, int):
            return self.library.offset_at(topic, at, partition)
        return self.library.ends(topic, partition)[at == "latest"]

    def join(self, member: str, **how: Any) -> None:
        self._members[member] = Member(member, lambda: self.consumer(**how))

    def tail(self, member: str, topic: str, bootstrap: str, *, committed: bool, **how: Any) -> None:
        isolation = "read_committed" if committed else "read_uncommitted"
        self._members[member] = Member(member, lambda: self.default_consumer(member, topic, bootstrap, isolation, **how))

    def commit(self, member: str, metadata: str) -> None:
        self._members[member].order(lambda consumer: consumer.commit(metadata))

    def seek(self, member: str, topic: str, partition: int, offset: int) -> None:
        self._members[member].order(lambda consumer: consumer.seek(topic, partition, offset))

    def leave(self, member: str) -> None:
        self._members.pop(member).leave()

    def transactor(self, transactor: str, transactional_id: str) -> None:
        self._transactors[transactor] = self.make_transactor(transactional_id)

    def transact(self, transactor: str, topic: str, records: Sequence[Record], offset: Any, end: str | None) -> None:
        producer = self._transactors[transactor]
        if transactor not in self._begun:
            producer.begin()
            self._begun.add(transactor)
        for record in records:
            producer.send(topic, message_of(record))
        if offset is not None:
            producer.send_offset(*offset)
        if end is not None:
            self._begun.remove(transactor)
            producer.end(commit=end == "commit")

    def topics(self) -> dict[str, int]:
        return self.library.topics()

    def create_topic(self, name: str, partitions: int, replicas: int, configs: dict[str, str]) -> None:
        self.library.create_topic(name, partitions, replicas, configs)

    def delete_topic(self, name: str) -> None:
        self.library.delete_topic(name)

    def grow_topic(self, name: str, partitions: int) -> None:
        self.library.grow_topic(name, partitions)

    def cluster(self) -> Any:
        return self.library.cluster()

    def delete_records(self, topic: str, partition: int, before: int) -> int:
        return self.library.delete_records(topic, before, partition)


def serve(version: str, program: Program) -> None:
    """Handle JSON requests from standard input concurrently, and exit the process when the input ends."""
    say({"ready": version})
    pool = ThreadPoolExecutor(32)
    for line in sys.stdin:
        pool.submit(_answer, program, json.loads(line))
    os._exit(0)  # the driver is gone, so do not wait for running operations


def _answer(program: Program, request: dict[str, Any]) -> None:
    number, name = request.pop("id"), request.pop("op")
    try:
        say({"id": number, "result": getattr(program, name)(**request)})
    except (AttributeError, Unsupported, NotImplementedError) as error:
        if isinstance(error, AttributeError) and hasattr(program, name):
            say({"id": number, "error": {"code": None, "text": traceback.format_exc(limit=-3)}})
        else:
            say(
                {
                    "id": number,
                    "unsupported": f"the library has nothing for {name}" if isinstance(error, AttributeError) else str(error),
                }
            )
    except Refused as error:
        say({"id": number, "error": {"code": error.code, "text": str(error)}})
    except Exception as error:
        say({"id": number, "error": {"code": None, "text": f"{type(error).__name__}: {error}"}})
