"""Creates the topics of a chaos run, and starts and stops its clients."""

import functools
import random
import secrets
import time
from collections.abc import Sequence

from confluent_kafka.admin import AdminClient

from quorumlog.chaos.load.ledger import Counts, Ledger, Marks, Waits
from quorumlog.chaos.load.movers import Mover
from quorumlog.chaos.load.readers import Reader
from quorumlog.chaos.load.senders import Sender
from quorumlog.chaos.load.threads import join
from quorumlog.chaos.load.transactions import MOVED, TRANSACTIONAL, TransactionalWork, isolated_writer
from quorumlog.chaos.load.transactors import Transactor
from quorumlog.checker.history import HistoryWriter, Operation
from tests.support.events import create_topic
from tests.support.waiting import wait_until

from .group_members import CommittedOffsetPoller, GroupMember
from .group_watch import GroupCounts
from .groups import GROUPS, Group, GroupKind
from .kinds import KINDS, Kind
from .other_consumers import CONSUMERS
from .other_producers import PRODUCERS
from .other_transactions import AiokafkaTransactions
from .queue_members import QueueMember
from .queues import QUEUED, Queue

RECORDS_PER_S = 900.0
SEGMENT_BYTES = 1 << 20  # the least that Kafka takes: segments end within a short run
LED_WITHIN_S = 30.0
CLOSE_S = 10.0
SENDING_SHARE = 0.6  # of the time that finish has

WRITERS = (isolated_writer, isolated_writer, AiokafkaTransactions)
READERS = {
    TRANSACTIONAL: (CONSUMERS["confluent-kafka"], CONSUMERS["aiokafka"]),
    MOVED: (CONSUMERS["kafka-python"], CONSUMERS["confluent-kafka"]),
}
WORKLOADS = (*KINDS, TRANSACTIONAL)

Client = Sender | Reader | GroupMember | CommittedOffsetPoller | Transactor | Mover | QueueMember

__all__ = ["KINDS", "WORKLOADS", "Running", "WorkloadError", "start"]


class WorkloadError(Exception):
    """A workload failure: the healed cluster did not respond or could not be read to the end, or a test client crashed."""


def start(
    bootstrap: str,
    *,
    history: HistoryWriter,
    seed: int,
    partitions: int = 6,
    replication_factor: int = 3,
    kinds: Sequence[str] | None = None,
    groups: Sequence[GroupKind] = GROUPS,
    records_per_s: float = RECORDS_PER_S,
) -> Running:
    """Create the topics of the given workload kinds on a healthy cluster, and start their clients and groups.

    `kinds` defaults to all of WORKLOADS. Each kind has one topic, except `transactional`, which has two. `seed` determines the
    records, their timing and the readers' seeks; topic names are new each time. `records_per_s` is the total for all kinds.

    Raises TimeoutError if a partition has no leader within 30 s, and confluent-kafka's error if the cluster refuses a topic.
    """
    names = kinds or WORKLOADS
    suffix = secrets.token_hex(3)
    topics = {f"{name}-{suffix}": KINDS[name] for name in names if name in KINDS}
    transactional = {name: f"{name}-{suffix}" for name in (TRANSACTIONAL, MOVED) if TRANSACTIONAL in names}
    all_topics = [*topics, *transactional.values()]
    for topic in all_topics:
        config = {"min.insync.replicas": str(min(2, replication_factor)), "segment.bytes": str(SEGMENT_BYTES)}
        config |= {"retention.ms": "-1", "retention.bytes": "-1"}
        create_topic(bootstrap, topic, partitions=partitions, replicas=replication_factor, config=config)
    _wait_led(bootstrap, all_topics, partitions)
    timed = [f"{topic}-{number}" for topic, kind in topics.items() if kind.is_timed for number in range(partitions)]
    running = Running(Ledger(history, timed=timed), all_topics)
    for topic, kind in topics.items():
        running.add(kind, topic, bootstrap=bootstrap, partitions=partitions, seed=seed, records_per_s=records_per_s / len(topics))
    for group in groups:
        for topic in (topic for topic, kind in topics.items() if kind.name == group.reads):
            running.add_group(group, topic, bootstrap=bootstrap, partitions=partitions, seed=seed)
    for topic in (topic for topic, kind in topics.items() if kind.name == QUEUED):
        running.add_queues(topic, bootstrap=bootstrap, partitions=partitions, replicas=replication_factor, seed=seed)
    if transactional:
        running.add_transactions(transactional, bootstrap=bootstrap, partitions=partitions, seed=seed)
    running.begin()
    return running


def _wait_led(bootstrap: str, topics: list[str], partitions: int) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})

    def all_have_leaders() -> bool:
        known = admin.list_topics(timeout=LED_WITHIN_S).topics
        leaders = [partition.leader for topic in topics if topic in known for partition in known[topic].partitions.values()]
        return len(leaders) == partitions * len(topics) and min(leaders) >= 0

    wait_until(all_have_leaders, f"all partitions of {topics} have a leader", timeout_s=LED_WITHIN_S, raises=TimeoutError)


class Running:
    """The running clients of a chaos workload. The caller of `start` must end them with `finish`."""

    def __init__(self, record: Ledger, topics: list[str]) -> None:
        self.topics = topics
        self._ledger = record
        self._senders: list[Sender] = []
        self._readers: list[Reader] = []
        self._groups: list[Group] = []
        self._queues: list[Queue] = []
        self._transactions: TransactionalWork | None = None

    def add(self, kind: Kind, topic: str, *, bootstrap: str, partitions: int, seed: int, records_per_s: float) -> None:
        """Create the producers and readers of one workload kind; `begin` starts them."""
        sources = [
            sending.sources(partitions, random.Random(f"{seed} {kind.name} {index}"))
            for index, sending in enumerate(kind.sending)
        ]
        processes = sum(len(some) for some in sources)
        for sending, pieces in zip(kind.sending, sources, strict=True):
            self._senders.append(
                Sender(
                    f"{topic} sent by {sending.library}",
                    self._ledger,
                    functools.partial(PRODUCERS[sending.library], bootstrap, topic, idempotent=sending.idempotent),
                    topic=topic,
                    pieces=pieces,
                    records_per_s=records_per_s * len(pieces) / processes,
                    rng=random.Random(f"{seed} {kind.name} {sending.library}"),
                )
            )
        for library, wanders in ((kind.tail_reader, False), (kind.wandering_reader, True)):
            self._readers.append(
                Reader(
                    f"{topic} read by {library}",
                    self._ledger,
                    functools.partial(CONSUMERS[library], bootstrap, topic),
                    topic=topic,
                    partitions=partitions,
                    wanders=wanders,
                    rng=random.Random(f"{seed} {kind.name} {library} reads"),
                )
            )

    def add_group(self, kind: GroupKind, topic: str, *, bootstrap: str, partitions: int, seed: int) -> None:
        """Create the members of a consumer group that reads the topic; `begin` starts them."""
        rng = random.Random(f"{seed} {kind.protocol} group")
        self._groups.append(Group(kind, topic, bootstrap=bootstrap, partitions=partitions, rng=rng, now=self._ledger.now))

    def add_queues(self, topic: str, *, bootstrap: str, partitions: int, replicas: int, seed: int) -> None:
        """Create an ordered and an unordered share group that read the topic; `begin` starts their members."""
        for is_ordered in (False, True):
            queue = Queue(bootstrap, topic, self._ledger, partitions=partitions, replicas=replicas, is_ordered=is_ordered)
            queue.add_members(random.Random(f"{seed} queue {is_ordered}"))
            self._queues.append(queue)

    def add_transactions(self, topics: dict[str, str], *, bootstrap: str, partitions: int, seed: int) -> None:
        """Create the clients that write, copy and read the two transactional topics; `begin` starts them."""
        work = TransactionalWork(
            topics, self._ledger, bootstrap=bootstrap, partitions=partitions, seed=seed, writers=WRITERS, readers=READERS
        )
        self._transactions = work
        self._readers += work.readers

    def begin(self) -> None:
        for thread in self._threads:
            thread.start()

    @property
    def started(self) -> float:
        """The value of `time.monotonic` that corresponds to time 0 in the history."""
        return self._ledger.started

    @property
    def counts(self) -> Counts:
        """The numbers of records sent, acknowledged, failed and read in the operations completed so far."""
        return self._ledger.counts

    @property
    def acks(self) -> Marks:
        """The acknowledgment times, on the history's clock, for each partition of the timed workloads (`kinds.py`)."""
        return self._ledger.acks

    @property
    def reads(self) -> Marks:
        """The times at which records were read, for each partition of the timed workloads."""
        return self._ledger.reads

    @property
    def waits(self) -> Waits:
        """The send latencies for each partition of the timed workloads."""
        return self._ledger.waits

    def finish(self, timeout_s: float) -> None:
        """Stop sending, wait for all responses, and let the readers reread all records and the groups reach the log end.

        Takes at most `timeout_s`, plus a few seconds to close the clients. Raises WorkloadError, but leaves the history as
        complete as possible even then.
        """
        now = time.monotonic()
        sent_by, read_by = now + timeout_s * SENDING_SHARE, now + timeout_s
        for sender in self._senders:
            sender.finish(sent_by)
        complaints = self._transactions.end(sent_by) if self._transactions is not None else []
        complaints += join(self._senders, sent_by + CLOSE_S)
        for reader in self._readers:
            reader.finish(read_by)
        for group in self._all_groups:
            complaints += group.read_to_the_end(read_by)
        read_by = max(read_by, time.monotonic())  # a queue that advances may take longer
        complaints += join(self._readers, read_by + CLOSE_S)
        for group in self._all_groups:
            group.leave()
        complaints += join([thread for group in self._all_groups for thread in group.threads], read_by + CLOSE_S)
        complaints += [complaint for group in self._groups for complaint in group.watch.finish()]
        complaints += [
            f"{client.name}: {client.unanswered} records had no answer" for client in self._senders if client.unanswered
        ]
        complaints += [f"{client.name}: behind the end by {client.missing}" for client in self._readers if client.missing]
        complaints += [f"{client.name}: {client.fallen}" for client in self._readers if client.fallen]
        if complaints:
            raise WorkloadError("; ".join(complaints))

    def unprocessed(self, operations: Sequence[Operation]) -> list[str]:
        """Return failure messages for acknowledged records that a group never processed, or that were not copied exactly once."""
        unprocessed = [complaint for group in self._groups for complaint in group.watch.unprocessed(operations)]
        return unprocessed + (self._transactions.unmoved(operations) if self._transactions is not None else [])

    @property
    def group_counts(self) -> dict[str, GroupCounts]:
        """Each consumer group's counts of assignments, processed records and commits, by group protocol."""
        return {group.protocol: group.watch.counts for group in self._groups}

    @property
    def _all_groups(self) -> list[Group | Queue]:
        return [*self._groups, *self._queues]

    @property
    def _threads(self) -> list[Client]:
        others = self._transactions.threads if self._transactions is not None else []
        return [*self._readers, *self._senders, *(thread for group in self._all_groups for thread in group.threads), *others]
