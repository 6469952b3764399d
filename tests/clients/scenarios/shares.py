"""Client scenarios for share groups, whose members accept, release or reject individual records."""

import base64
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from tests.clients.scenarios import Scenario
from tests.clients.scenarios.transactions import PARTITIONS, Transactor
from tests.clients.stage import WAIT_S, ClientScenario
from tests.cluster.group_settings import configure_group
from tests.cluster.libraries import Message
from tests.support.waiting import wait_until

SECTION = "share group"
SHORT_LOCK_MS = 4_000
INVALID_RECORD_STATE = 121


class Delivery(NamedTuple):
    value: str
    number: int  # the delivery count


class Worker:
    """A share group member in the client program, which polls only when the scenario calls `poll`."""

    def __init__(self, at: ClientScenario, name: str) -> None:
        self._client, self._name = at.client, name

    def poll(self) -> list[Delivery]:
        polled = self._client.call("share_poll", member=self._name)
        return [Delivery(base64.b64decode(value).decode(), number) for value, number in polled]

    def take(self) -> list[Delivery]:
        """Poll until records arrive, and return their deliveries."""
        return wait_until(self.poll, f"{self._name} gets records", timeout_s=WAIT_S)

    def acknowledge(self, verdicts: Sequence[str]) -> list[int]:
        """Acknowledge each record of the last poll with its entry in `verdicts`, and return the error codes."""
        codes: list[int] = self._client.call("share_acknowledge", member=self._name, verdicts=verdicts)
        return codes

    def work(self, count: int, verdicts: Mapping[str, str] | None = None) -> list[Delivery]:
        """Receive and acknowledge at least `count` deliveries, and return them.

        `verdicts` maps record values to acknowledgment types. Other records are accepted.
        """
        deliveries: list[Delivery] = []
        while len(deliveries) < count:
            taken = self.take()
            assert self.acknowledge([(verdicts or {}).get(delivery.value, "accept") for delivery in taken]) == []
            deliveries += taken
        return deliveries


class Queue:
    """A new topic, and a share group that reads it from the earliest offset."""

    def __init__(self, at: ClientScenario, settings: Mapping[str, str] | None = None, partitions: int = 1) -> None:
        self._at, self.topic, self._group = at, at.topic(partitions), at.name("g")
        configure_group(at.peer.bootstrap_servers, self._group, {"share.auto.offset.reset": "earliest", **(settings or {})})

    def send(self, values: str) -> None:
        """Produce one record to the queue's topic for each character of `values`."""
        self._at.reference().produce(self.topic, [Message(value.encode()) for value in values])

    @contextmanager
    def worker(self, name: str, mode: str = "explicit", limit: int | None = None) -> Iterator[Worker]:
        member = self._at.name(name)
        self._at.client.call("share_join", member=member, group=self._group, topic=self.topic, mode=mode, limit=limit)
        try:
            yield Worker(self._at, member)
        finally:
            self._at.client.call("share_leave", member=member)


def times(number: int, values: Sequence[str]) -> list[Delivery]:
    return [Delivery(value, number) for value in values]


def implicit(at: ClientScenario) -> None:
    """Check that a commit in implicit mode accepts the last poll's records, so that the next member gets only newer ones."""
    queue = Queue(at)
    queue.send("abc")
    with queue.worker("first", "implicit") as worker:
        deliveries: list[Delivery] = []
        while len(deliveries) < 3:
            deliveries += worker.take()
        assert deliveries == times(1, "abc")
        assert worker.acknowledge([]) == []
    queue.send("d")
    with queue.worker("second", "implicit") as worker:
        assert worker.take() == times(1, "d")


def explicit(at: ClientScenario) -> None:
    """Check that a released record is redelivered up to the delivery limit, and that accepted and rejected ones are not."""
    queue = Queue(at, {"share.delivery.count.limit": "3"})
    queue.send("abc")
    with queue.worker("w") as worker:
        assert sorted(worker.work(5, {"b": "release", "c": "reject"})) == [("a", 1), ("b", 1), ("b", 2), ("b", 3), ("c", 1)]
        queue.send("d")
        assert worker.work(1) == times(1, "d")


def closed(at: ClientScenario) -> None:
    """Check that closing a share consumer releases its records, long before their locks would expire."""
    queue = Queue(at, {"share.record.lock.duration.ms": "300000"})
    queue.send("a")
    with queue.worker("first") as worker:
        assert worker.take() == times(1, "a")
    with queue.worker("second") as worker:
        assert worker.work(1) == times(2, "a")


def limited(at: ClientScenario) -> None:
    """Check that two share group members with record limits each get a part of one batch."""
    queue = Queue(at)
    with queue.worker("first", limit=2) as first, queue.worker("second", limit=3) as second:
        queue.send("abcde")
        assert first.take() == times(1, "ab")
        assert second.take() == times(1, "cde")
        assert first.acknowledge(["accept"] * 2) == second.acknowledge(["accept"] * 3) == []


def renewed(at: ClientScenario) -> None:
    """Check that a member can hold a record beyond the lock duration by renewing the lock."""
    queue = Queue(at, {"share.record.lock.duration.ms": str(SHORT_LOCK_MS)})
    queue.send("a")
    with queue.worker("w") as worker:
        assert worker.take() == times(1, "a")
        until = time.monotonic() + SHORT_LOCK_MS / 1000 + 1
        while time.monotonic() < until:
            assert worker.acknowledge(["renew"]) == []
            assert worker.take() == times(1, "a")  # the client returns a renewed record again
            time.sleep(0.2)
        assert worker.acknowledge(["accept"]) == []


def expired(at: ClientScenario) -> None:
    """Check that a record whose lock expires goes to another member, and that the first can no longer acknowledge it."""
    queue = Queue(at, {"share.record.lock.duration.ms": "2000"})
    queue.send("a")
    with queue.worker("slow") as slow, queue.worker("other") as other:
        assert slow.take() == times(1, "a")
        assert other.take() == times(2, "a")
        assert slow.acknowledge(["accept"]) == [INVALID_RECORD_STATE]


def committed(at: ClientScenario) -> None:
    queue = Queue(at, {"share.isolation.level": "read_committed"}, PARTITIONS)
    with queue.worker("w") as worker:
        producer = Transactor(at, "p", queue.topic, at.name("id"))
        for values, end in (("ab", "commit"), ("cd", "abort"), ("e", "commit")):
            producer.transact(values, end)
        assert sorted(worker.work(3 * PARTITIONS)) == times(1, sorted("abe" * PARTITIONS))


SCENARIOS = [
    Scenario(SECTION, "implicit acknowledgments", implicit),
    Scenario(SECTION, "accept, release, reject; the delivery limit", explicit),
    Scenario(SECTION, "closing releases the records", closed),
    Scenario(SECTION, "record_limit divides a batch", limited),
    Scenario(SECTION, "a lock is renewed", renewed),
    Scenario(SECTION, "a lock expires", expired),
    Scenario(SECTION, "read_committed omits an aborted transaction", committed),
]
