"""The chaos workload of share groups with dead-letter topics, which the checker verifies from the history."""

import contextlib
import random
import time
from collections import Counter
from collections.abc import Iterable

from quorumlog.chaos.load.isolated import prepare
from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.load.values import name_in
from quorumlog.checker.history import Operation, Outcome, Queued
from tests.cluster.group_settings import configure_group
from tests.cluster.libraries import Confluent, Message
from tests.cluster.raw import RawConnection
from tests.support.events import create_topic

from .queue_members import QueueMember
from .share_clients import Subscription

QUEUED = "queued"  # the kind whose topic they read
LIFE_S = 10.0
LOOK_EVERY_S = 0.2
STALL_S = 20.0  # a group that still advances gets more time: a quarter of the real order lines have one key


class Queue:
    """A share group under test, with a dead-letter topic that the constructor creates."""

    def __init__(self, bootstrap: str, topic: str, record: Ledger, *, partitions: int, replicas: int, is_ordered: bool) -> None:
        group = f"{'ordered' if is_ordered else 'unordered'}-{topic}"
        self.subscription = Subscription(bootstrap, topic, group, is_ordered)
        self.threads: list[QueueMember] = []
        self._ledger, self._partitions, self._letters = record, partitions, f"dlq.{group}"
        config = {"errors.deadletterqueue.group.enable": "true", "retention.ms": "-1"}
        create_topic(bootstrap, self._letters, partitions=1, replicas=replicas, config=config)
        settings = {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "15000", "share.backoff.ms": "20"}
        settings |= {"errors.deadletterqueue.topic.name": self._letters, "errors.deadletterqueue.copy.record.enable": "true"}
        configure_group(bootstrap, group, settings | ({"share.ordering": "key"} if is_ordered else {}))

    def add_members(self, rng: random.Random) -> None:
        """Add two members to the group: a permanent one with default settings, and one that periodically reconnects."""
        prepare()
        record = self._ledger
        for traits in ({"has_defaults": True}, {"life_s": LIFE_S}):
            own = random.Random(rng.getrandbits(64))
            self.threads.append(
                QueueMember(self.subscription, record.write, record.now, process=record.new_process(), rng=own, **traits)
            )

    def read_to_the_end(self, deadline: float) -> list[str]:
        """Wait until the share group has no lag, add its dead-letter records to the history, and return any failure messages.

        `deadline` is a value of `time.monotonic`, and is extended while the lag shrinks.
        """
        invoked, group, topic = self._ledger.now(), self.subscription.group, self.subscription.topic
        least = float("inf")
        while (lags := self.lags()) != [0] * self._partitions:
            if lags and min(lags) >= 0 and sum(lags) < least:
                least, deadline = sum(lags), max(deadline, time.monotonic() + STALL_S)
            if time.monotonic() > deadline:
                return [f"share group {group} does not finish: its lags are {lags}"]
            time.sleep(LOOK_EVERY_S)
        keys, process = tuple(f"{topic}-{number}" for number in range(self._partitions)), self._ledger.new_process()
        self._ledger.write(Operation(process, "drained", invoked, self._ledger.now(), Outcome.OK, keys=keys, group=group))
        invoked, client = self._ledger.now(), Confluent(self.subscription.bootstrap)
        letters = tuple(
            _original_record(message) for _, message in client.consume(self._letters, 0, client.ends(self._letters, 0)[1], 0)
        )
        self._ledger.write(Operation(process, "dead", invoked, self._ledger.now(), Outcome.OK, group=group, records=letters))
        return []

    def leave(self) -> None:
        for thread in self.threads:
            thread.finish()

    def lags(self) -> list[int]:
        """Return the group's lag in each partition, or an empty list if no node responds as its coordinator."""
        topics = [{"topic_name": self.subscription.topic, "partitions": list(range(self._partitions))}]
        groups = [{"group_id": self.subscription.group, "topics": topics}]
        for address in self.subscription.bootstrap.split(","):
            with contextlib.suppress(OSError), RawConnection(address) as node:
                (description,) = node.ask("describe_share_group_offsets", 1, groups=groups).groups
                if not description.error_code:
                    return [
                        -1 if partition.error_code else partition.lag
                        for topic in description.topics
                        for partition in topic.partitions
                    ]
        return []


def _original_record(letter: Message) -> Queued:
    origin = {name.removeprefix("__dlq.errors."): value.decode() for name, value in letter.headers}
    key = f"{origin['topic']}-{origin['partition']}"
    return Queued(key, int(origin["offset"]), name_in(letter.key, letter.value), int(origin["delivery.count"]))


def queue_counts(operations: Iterable[Operation]) -> dict[str, dict[str, int]]:
    """Count the records in successful operations by operation kind, for the "ordered" and the "unordered" share group."""
    counts: dict[str, Counter[str]] = {}
    for operation in operations:
        if operation.group is not None and operation.records and operation.outcome is Outcome.OK:
            counts.setdefault(operation.group.partition("-")[0], Counter())[operation.kind] += len(operation.records)
    return {name: dict(sorted(counted.items())) for name, counted in sorted(counts.items())}
