"""Tests that the workload's own group members do not cause violations that would be blamed on the cluster."""

import time
from collections import deque
from types import SimpleNamespace

import pytest
from confluent_kafka import TopicPartition

from tests.chaos.workloads import group_members
from tests.chaos.workloads.group_watch import GroupWatch


class QueuedConsumer:
    """A fake consumer that, like librdkafka, has one queue for records and rebalance callbacks.

    `consume` runs the callbacks before it returns its batch.
    """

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
    life = group_members.MemberSession("a", GroupWatch("g", "t", 2, time.monotonic), "t", {})
    consumer.on_assign(consumer, [TopicPartition("t", 0), TopicPartition("t", 1)])
    consumer.queue += [record(0, 0), record(1, 0), record(1, 1), lambda: consumer.on_revoke(consumer, [TopicPartition("t", 1)])]
    life.poll_and_commit()
    assert consumer.commits == [(0, 1)]


@pytest.mark.parametrize("first_assignment", ["looks up the first offset", "reads a record", "has a committed offset"])
def test_only_a_client_that_may_have_fetched_a_revoked_partition_is_replaced(monkeypatch, first_assignment):
    """A member replaces its client only if a partition was revoked during the lookup of its first offset.

    In the other cases, a record below the committed offset is reported as a violation by the cluster.
    """
    consumer, watch, places = QueuedConsumer(), GroupWatch("g", "t", 1, time.monotonic), [TopicPartition("t", 0)]
    monkeypatch.setattr(group_members, "Consumer", lambda _settings: consumer)
    monkeypatch.setattr(group_members, "name_in", lambda _key, _value: "name")

    def another_member_commits(name, offset):
        watch.on_assigned(name, watch.keys)
        watch.processed(name, ("t", 0), [(offset, "name")])
        watch.committed(name, name, {("t", 0): offset + 1}, watch.committing(name, {("t", 0): offset + 1}))
        watch.given_up(name)

    if first_assignment == "has a committed offset":
        another_member_commits("b", 0)
    life = group_members.MemberSession("a", watch, "t", {})
    consumer.on_assign(consumer, places)
    consumer.queue += [record(0, 0)] * (first_assignment == "reads a record") + [lambda: consumer.on_revoke(consumer, places)]
    life.poll_and_commit()
    another_member_commits("c", int(watch.is_committed(("t", 0))))
    consumer.queue += [lambda: consumer.on_assign(consumer, places), record(0, 0)]
    life.poll_and_commit()
    assert life.is_broken == (first_assignment == "looks up the first offset")
    assert any("a begins at offset 0" in one for one in watch.complaints) != life.is_broken
