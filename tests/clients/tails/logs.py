"""The unusual logs. Each is a generator: at each `yield`, the consumers read to the end of the log, and it then continues."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from unittest.mock import patch

from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.mirrors import control
from quorumlog.admin.mirrors.plan import MirrorSpec, plan_mirror
from quorumlog.node.recovery import restoration
from quorumlog.partitions.mirroring import PartitionMirror
from quorumlog.testing import Cluster, MemoryObjects
from quorumlog.wire.batches import CONTROL, TRANSACTIONAL, iterate_headers, read_header
from quorumlog.wire.records import Compression, Record, build_batch
from quorumlog.wire.records.rewriting import emptied
from tests.clients.stage import WAIT_S
from tests.cluster.raw import RawConnection, fetch, produce
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, wait_uploaded

RESPONSES = 50  # in a row, without a record for the consumer
DELAYS, DEDUP = {"quorumlog.delay.enable": "true"}, {"quorumlog.dedup.window.ms": "3600000"}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"}
LATER, SAME_EVENT = ("deliver-after-ms", b"3600000"), ("event-id", b"the same")
STANDS_FOR_MARKER = b"stands for an emptied marker"
SETTINGS = {**QUICK, "remote_object_bytes": 256, "log_cleaner_backoff_ms": 100}


@dataclass(slots=True)
class Log:
    """One partition, and the values that consumers must get from it."""

    servers: str
    topic: str
    end: int = 0
    committed: dict[int, bytes] = field(default_factory=dict)
    aborted: dict[int, bytes] = field(default_factory=dict)


class Writer:
    """Creates a topic, and writes one batch at a time."""

    def __init__(self, servers: str, topic: str, configs: dict[str, str], stack: ExitStack) -> None:
        self.log = Log(servers, topic)
        self.admin = stack.enter_context(Admin(servers, timeout_s=WAIT_S))
        self.admin.topics.create(topic, partitions=1, configs=configs)
        leader = wait_until(
            lambda: max(0, self.admin.topics.describe(topic).partitions[0].leader), f"{topic} has a leader", timeout_s=WAIT_S
        )
        self.node = stack.enter_context(RawConnection(servers.split(",")[leader - 1]))
        wait_until(lambda: not fetch(self.node, topic, 0).error_code, f"node {leader} leads {topic}", timeout_s=WAIT_S)
        self._producer_id = 1_000_000

    def write(
        self, value: bytes, *headers: tuple[str, bytes], key: bytes = b"key", is_idempotent: bool = True, copies: int = 1
    ) -> int:
        """Each batch has a producer of its own, so that a compaction keeps its header."""
        self._producer_id += 1
        producer = {"producer_id": self._producer_id, "producer_epoch": 0, "base_sequence": 0} if is_idempotent else {}
        records = [Record(number, int(time.time() * 1000), key, value, headers) for number in range(copies)]
        batch = build_batch(records, compression=Compression.GZIP if copies > 1 else Compression.NONE, **producer)
        answer = produce(self.node, self.log.topic, batch)
        assert not answer.error_code, answer
        self.note_end()
        return answer.base_offset

    def keep(self, value: bytes, *headers: tuple[str, bytes], key: bytes = b"kept", copies: int = 1) -> Log:
        """Write a record that consumers must get. Its further copies in the batch must be duplicates."""
        self.log.committed[self.write(value, *headers, key=key, copies=copies)] = value
        return self.log

    def note_end(self) -> Log:
        self.log.end = fetch(self.node, self.log.topic, 0, max_bytes=1).high_watermark
        return self.log


Steps = Iterator[Log]


@contextmanager
def own_node() -> Iterator[str]:
    """The address of a node that can have all these logs."""
    with Cluster(1, settings=SETTINGS, object_store=MemoryObjects()) as cluster:
        yield cluster.bootstrap_servers


def delayed(servers: str, stack: ExitStack) -> Steps:
    writer = Writer(servers, "delayed", DELAYS, stack)
    yield writer.keep(b"first")
    for number in range(RESPONSES):
        writer.write(b"delayed", LATER, is_idempotent=number % 2 == 0)
        yield writer.log
    yield writer.keep(b"last")


def duplicates(servers: str, stack: ExitStack) -> Steps:
    """The empty batches have one to three offsets. The first batch and the last one end with offsets that have no records."""
    writer = Writer(servers, "duplicates", DEDUP, stack)
    yield writer.keep(b"first", SAME_EVENT, copies=3)
    for number in range(RESPONSES):
        writer.write(b"duplicate", SAME_EVENT, copies=1 + number % 3)
        yield writer.log
    yield writer.keep(b"last", ("event-id", b"another"), copies=3)


def compacted(servers: str, stack: ExitStack) -> Steps:
    writer = Writer(servers, "compacted", COMPACTED, stack)
    _write_and_compact(writer, [True] * RESPONSES)
    yield writer.log


def fillers(servers: str, stack: ExitStack) -> Steps:
    """The source's compaction removes each second batch, and the mirror has a filler for it. The others are emptied."""
    writer = Writer(stack.enter_context(own_node()), "fillers", COMPACTED, stack)
    _write_and_compact(writer, [False, True] * RESPONSES)
    _mirror(writer, servers, stack)
    yield writer.log
    yield writer.keep(b"last")


def _mirror(writer: Writer, servers: str, stack: ExitStack) -> None:
    """Consumers read a copy of the writer's topic at `servers`."""
    admin, topic = stack.enter_context(Admin(servers, timeout_s=WAIT_S)), writer.log.topic
    control.create(admin, writer.admin, plan_mirror(admin, writer.admin, topic, MirrorSpec(topics=(topic,))))
    stack.callback(control.pause, admin, topic)
    writer.log.servers = servers


def _write_and_compact(writer: Writer, are_idempotent: list[bool]) -> None:
    writer.keep(b"first", key=b"first")
    replaced = [writer.write(b"replaced", is_idempotent=is_idempotent) for is_idempotent in are_idempotent]
    writer.keep(b"newest", key=b"key")
    writer.admin.configs.alter(Resource.topic(writer.log.topic), {"segment.ms": "100"})

    def is_compacted() -> bool:
        writer.keep(b"rolls the segment", key=b"%d" % writer.log.end)
        time.sleep(0.2)
        return not read_header(fetch(writer.node, writer.log.topic, replaced[-1], min_bytes=0).records).record_count

    wait_until(is_compacted, "the log is compacted", timeout_s=WAIT_S)


def emptied_markers(servers: str, stack: ExitStack) -> Steps:
    """A mirror copies markers that Kafka has emptied, also between the records of an aborted transaction and its marker."""
    source = stack.enter_context(own_node())
    writer = Writer(source, "markers", {}, stack)
    producer = Producer({"bootstrap.servers": source, "transactional.id": "markers", "linger.ms": 0})
    producer.init_transactions(WAIT_S)
    producer.list_topics("markers", WAIT_S)

    def transact(values: dict[int, bytes], value: bytes, end: Callable[[float], None]) -> Log:
        producer.begin_transaction()
        for _ in range(2):
            producer.produce("markers", value, on_delivery=lambda _, sent: values.update({sent.offset(): value}))
            assert producer.flush(WAIT_S) == 0
            writer.write(STANDS_FOR_MARKER)
        marker_offset = writer.log.end
        end(WAIT_S)
        wait_until(lambda: writer.note_end().end > marker_offset, "the transaction has ended", timeout_s=WAIT_S)
        return writer.log

    stack.enter_context(patch.object(PartitionMirror, "append_fetched", _emptying(PartitionMirror.append_fetched)))
    _mirror(writer, servers, stack)
    yield writer.keep(b"first")
    for _ in range(RESPONSES):
        writer.write(STANDS_FOR_MARKER)
    yield writer.log
    yield transact(writer.log.aborted, b"aborted", producer.abort_transaction)
    yield transact(writer.log.committed, b"committed", producer.commit_transaction)


def _emptying(take: Callable[..., object]) -> Callable[..., object]:
    """quorumlog empties no marker, so some batches of the source become emptied markers on their way to the mirror."""

    def as_from_kafka(copy: PartitionMirror, records: bytes, **how: object) -> object:
        batches = [(header, bytes(records[at : at + header.size])) for at, header in iterate_headers(records)]
        marker = {"attributes": CONTROL | TRANSACTIONAL, "base_sequence": -1}
        changed = [emptied(header._replace(**marker)) if STANDS_FOR_MARKER in batch else batch for header, batch in batches]
        return take(copy, b"".join(changed), **how)

    return as_from_kafka


def aborted(servers: str, stack: ExitStack, topic: str = "aborted", settings: dict[str, str] | None = None) -> Steps:
    """The transactions of two producers overlap, and end in either order. The last ones are committed."""
    writer = Writer(servers, topic, settings or {}, stack)
    producers = [Producer({"bootstrap.servers": servers, "transactional.id": topic + name, "linger.ms": 0}) for name in "ab"]
    for producer in producers:
        producer.init_transactions(WAIT_S)
        producer.list_topics(topic, WAIT_S)

    def transact(values: dict[int, bytes], value: bytes, end: Callable[[Producer, float], None], order: int) -> Log:
        for producer in producers:
            producer.begin_transaction()
            producer.produce(topic, value, on_delivery=lambda _, sent: values.update({sent.offset(): value}))
            assert producer.flush(WAIT_S) == 0
        for producer in producers[::order]:
            end(producer, WAIT_S)
        writer.log.end += 2 * len(producers)
        return writer.log

    yield writer.keep(b"first")
    for number in range(RESPONSES // 4 + 1):
        yield transact(writer.log.aborted, b"aborted", Producer.abort_transaction, 1 if number % 2 else -1)
    yield transact(writer.log.committed, b"committed", Producer.commit_transaction, 1)


def noted_commits(servers: str, stack: ExitStack) -> Steps:
    """On a tiered topic, the value of a commit marker is longer than in Kafka."""
    return aborted(servers, stack, "noted", {"remote.storage.enable": "true"})


def restored(_servers: str, stack: ExitStack) -> Steps:
    """The objects between the first and the last one are lost."""
    bucket = MemoryObjects()
    with Cluster(1, settings=SETTINGS, object_store=bucket) as old, ExitStack() as of_old:
        writer = Writer(old.bootstrap_servers, "restored", TIERED, of_old)
        writer.keep(b"first" * 60)
        lost = [writer.write(b"lost" * 70) for _ in range(RESPONSES)]
        writer.keep(b"last" * 70)
        wait_uploaded(writer.admin, "restored")
        wait_until(
            lambda: any("metadata/" in key and b"restored" in data for key, data in dict(bucket.objects).items()),
            "a backup",
            timeout_s=WAIT_S,
        )
    for offset in lost:
        for key in [key for key in bucket.objects if f"/segments/{offset:020}" in key]:
            del bucket.objects[key]
    with patch.object(restoration, "RestoreOptions", partial(restoration.RestoreOptions, skip_damaged=True)):
        new = stack.enter_context(Cluster(1, settings=SETTINGS, object_store=MemoryObjects(), restore_from=bucket))
    writer.log.servers = new.bootstrap_servers
    yield writer.log


def tiered(servers: str, stack: ExitStack) -> Steps:
    """Only the object store has the duplicates. They stay on the disk for as long as the window, so that is shortened."""
    writer = Writer(servers, "tiered", TIERED | DEDUP, stack)
    writer.keep(b"first", SAME_EVENT)
    for _ in range(RESPONSES):
        writer.write(b"duplicate", SAME_EVENT)
    writer.admin.configs.alter(Resource.topic("tiered"), dict.fromkeys(DEDUP, "1"))
    wait_uploaded(writer.admin, "tiered", is_deleted_locally=True)
    yield writer.log
    yield writer.keep(b"last")


LOGS: dict[str, Callable[[str, ExitStack], Steps]] = {
    "delayed records": delayed,
    "duplicates": duplicates,
    "a mirror's fillers": fillers,
    "batches that compaction has emptied": compacted,
    "markers that Kafka has emptied": emptied_markers,
    "overlapping aborted transactions": aborted,
    "gaps after a restore": restored,
    "duplicates in the object store": tiered,
    "commit markers with notes": noted_commits,
}
ON_KAFKA = (compacted, aborted)
WITH_TRANSACTIONS = (noted_commits, emptied_markers, aborted)
