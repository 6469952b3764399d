"""The consumer, producer and transaction workloads of the dead-machine test, and the checks of their results."""

import itertools
import threading
import time
from dataclasses import dataclass

from tests.clients.dead_machine.scene import DEAD, FEED, GROUP, HEALTHY, PARTITIONS, TRANSACTION
from tests.clients.driver import wire_record
from tests.cluster.libraries import Message

WORK_S = 25  # of a producer; the machine dies in its first seconds
TRANSACTION_PAUSE_S = 0.3
LATE_APPENDS_S = 1.0  # a batch that was sent before the failure may be appended this much later
LATE_RECORDS_S = 15.0  # what a client has received before the failure may reach its application this much later


@dataclass(frozen=True)
class Result:
    """A client's longest pauses after the machine failure, in seconds, and any harm such as errors or duplicates."""

    dead_s: float | None  # of the victim's partition; None: it was not used, infinite: it did not continue
    healthy_s: float
    harms: list[str]

    def worst(self, other):
        """Combine two results into one with the longer pauses and the harms of both."""
        dead_s = None if self.dead_s is None else max(self.dead_s, other.dead_s)
        return Result(dead_s, max(self.healthy_s, other.healthy_s), sorted({*self.harms, *other.harms}))


def longest_pause(times, struck_at, late_s=LATE_APPENDS_S):
    """Return the longest gap between records after the failure at `struck_at`, or infinity if records never resumed."""
    later = [at for at in times if at > struck_at]
    if not later or later[-1] < struck_at + late_s:
        return float("inf")
    return max(second - first for first, second in itertools.pairwise([struck_at, *later]))


def differences(numbers, expected):
    """Return which of "duplicates", "reordered" and "missing" apply to `numbers`, compared with `expected`."""
    unique = list(dict.fromkeys(numbers))
    checks = {"duplicates": unique != numbers, "reordered": unique != sorted(unique), "missing": set(expected) - set(numbers)}
    return [name for name, has_failed in checks.items() if has_failed]


class ConsumerTrial:
    """A trial in which a consumer with default settings reads all partitions, in its own group if it uses groups."""

    def __init__(self, scene, client, **how):
        self._scene = scene
        self._group = scene.new_id(GROUP)
        self._member = client.tail(self._group, FEED, scene.address, committed=False, **how)
        self._generation = None

    def is_running(self):
        assert not self._member.errors, self._member.errors
        if not all(self._times(partition) for partition in PARTITIONS):
            return False
        self._generation = self._scene.generation(self._group)
        return True

    def is_done(self, struck_at):
        return bool(self._member.errors) or self._times(DEAD)[-1] > struck_at + LATE_RECORDS_S

    def result(self, struck_at):
        harms = [f"error: {text}" for text in self._member.errors]
        for partition in PARTITIONS:
            offsets = [offset for index, offset in self._member.places if index == partition]
            harms += differences(offsets, range(max(offsets)))
        if self._scene.generation(self._group) != self._generation:
            harms.append("rebalance")
        healthy_s = max(longest_pause([*self._times(partition), time.monotonic()], struck_at) for partition in HEALTHY)
        return Result(longest_pause(self._times(DEAD), struck_at, LATE_RECORDS_S), healthy_s, harms)

    def _times(self, partition):
        return [at for (index, _), at in zip(self._member.places, self._member.received_at, strict=False) if index == partition]


class ProducerTrial:
    """A trial in which a producer sends numbered records round-robin, with idempotence unless `settings` are given."""

    def __init__(self, scene, client, pause_ms=50, is_transactional=False, **how):
        self._scene = scene
        self._topic = scene.create_topic()
        self._count = WORK_S * 1000 // pause_ms
        if is_transactional:
            how["settings"] = {"transactional.id": scene.new_id(TRANSACTION)}
        is_idempotent = is_transactional or "settings" not in how or "enable.idempotence" in how["settings"]
        self._checked = PARTITIONS if is_idempotent else HEALTHY  # any failover can store a batch without a sequence twice
        self._flow = client.start("flow", topic=self._topic, partitions=3, count=self._count, pause_ms=pause_ms, **how)

    def is_running(self):
        assert not self._flow.done(), f"a producer has ended before the failure: {self._flow.exception()}"
        return self._scene.has_records(self._topic)

    def is_done(self, struck_at):
        return self._flow.done()

    def result(self, struck_at):
        stored = self._scene.stored(self._topic)
        harms = []
        if self._flow.done() and self._flow.exception():
            harms.append(f"error: {self._flow.exception()}")
        for partition in self._checked:
            expected = range(partition, self._count, len(PARTITIONS)) if self._flow.done() and not self._flow.exception() else ()
            harms += differences([number for number, _ in stored[partition]], expected)
        pauses = [longest_pause([at for _, at in stored[partition]], struck_at) for partition in PARTITIONS]
        return Result(pauses[DEAD], max(pauses[partition] for partition in HEALTHY), harms)


class TransactionTrial:
    """A trial in which a producer commits consecutive transactions on the healthy partitions, all of which must succeed."""

    def __init__(self, scene, client):
        self._scene = scene
        self._topic = scene.create_topic()
        self._committed = 0
        self._errors = []
        self._thread = threading.Thread(target=self._transact, args=(client, scene.new_id(TRANSACTION)), daemon=True)
        self._thread.start()

    def _transact(self, client, name):
        deadline = time.monotonic() + WORK_S
        try:
            client.call("transactor", transactor=name, transactional_id=name)
            while time.monotonic() < deadline:
                records = [wire_record(Message(b"%d" % self._committed, partition=partition)) for partition in HEALTHY]
                client.call("transact", transactor=name, topic=self._topic, records=records, offset=None, end="commit")
                self._committed += 1
                time.sleep(TRANSACTION_PAUSE_S)
        except Exception as error:
            self._errors.append(f"error: {error}")

    def is_running(self):
        assert self._thread.is_alive(), f"transactions have ended before the failure: {self._errors}"
        return self._committed > 0

    def is_done(self, struck_at):
        return not self._thread.is_alive()

    def result(self, struck_at):
        harms = ["unfinished"] if self._thread.is_alive() else list(self._errors)
        expected = range(self._committed)
        stored = self._scene.stored(self._topic)
        for partition in HEALTHY:
            harms += differences([number for number, _ in stored[partition]], expected)
        return Result(None, max(longest_pause([at for _, at in stored[partition]], struck_at) for partition in HEALTHY), harms)
