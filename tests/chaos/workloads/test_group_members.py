"""A member of the chaos test's groups must not itself break what the watch demands of the cluster."""

import time
from collections import deque
from types import SimpleNamespace

from confluent_kafka import TopicPartition

from tests.chaos.workloads import group_members
from tests.chaos.workloads.group_watch import GroupWatch


class QueuedConsumer:
    """Like librdkafka, it has records and rebalances in one queue, and `consume` runs callbacks before it returns its batch."""

    def __init__(self):
        self.queue = deque()
        self.commits = []

    def subscribe(self, _topics, *, on_assign, on_revoke, on_lost):
        self.on_assign, self.on_revoke = on_assign, on_revoke

    def poll(self, timeout):
        return next(iter(self.consume(1, timeout)), None)

    def consume(self, count, _timeout):
        batch = []
        while self.queue and len(batch) < count:
            event = self.queue.popleft()
            event() if callable(event) else batch.append(event)
        return batch

    def commit(self, *, offsets, asynchronous):
        self.commits += [(place.partition, place.offset) for place in offsets]


def record(partition, offset):
    fields = {"error": None, "topic": "t", "partition": partition, "offset": offset, "key": None, "value": b""}
    return SimpleNamespace(**{name: lambda value=value: value for name, value in fields.items()})


def test_a_partition_that_is_revoked_behind_its_records_is_not_committed(monkeypatch):
    consumer = QueuedConsumer()
    monkeypatch.setattr(group_members, "Consumer", lambda _settings: consumer)
    monkeypatch.setattr(group_members, "name_in", lambda _key, _value: "name")
    life = group_members.Life("a", GroupWatch("g", "t", 2, time.monotonic), "t", {})
    consumer.on_assign(consumer, [TopicPartition("t", 0), TopicPartition("t", 1)])
    consumer.queue += [record(0, 0), record(1, 0), record(1, 1), lambda: consumer.on_revoke(consumer, [TopicPartition("t", 1)])]
    life.turn()
    assert consumer.commits == [(0, 1)]
