"""Generators that write logs with long runs of offsets without records. At each `yield`, consumers read to the end."""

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
from quorumlog.node.offline.bucket_restore import restoration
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
    """The address and end offset of a single-partition topic, with its committed and aborted values by offset."""

    servers: str
    topic: str
    end: int = 0
    committed: dict[int, bytes] = field(default_factory=dict)
    aborted: dict[int, bytes] = field(default_factory=dict)


class Writer:
    """A raw producer that creates a single-partition topic, and writes one hand-built batch at a time."""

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
        """Produce one batch with `copies` copies of a record, and return its base offset.

        Each idempotent batch has its own producer id, so that compaction keeps its header.
        """
        self._producer_id += 1
        producer = {"producer_id": self._producer_id, "producer_epoch": 0, "base_sequence": 0} if is_idempotent else {}
        records = [Record(number, int(time.time() * 1000), key, value, headers) for number in range(copies)]
        batch = build_batch(records, compression=Compression.GZIP if copies > 1 else Compression.NONE, **producer)
        response = produce(self.node, self.log.topic, batch)
        assert not response.error_code, response
        self.note_end()
        return response.base_offset

    def keep(self, value: bytes, *headers: tuple[str, bytes], key: bytes = b"kept", copies: int = 1) -> Log:
        """Write a record, and add it to the values that consumers must receive. Any further copies must be deduplicated."""
        self.log.committed[self.write(value, *headers, key=key, copies=copies)] = value
        return self.log

    def note_end(self) -> Log:
        self.log.end = fetch(self.node, self.log.topic, 0, max_bytes=1).high_watermark
        return self.log


Steps = Iterator[Log]


@contextmanager
def own_node() -> Iterator[str]:
    """Start an in-memory node with an object store and fast compaction, and yield its address."""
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
    """Write a log in which deduplication leaves a long run of empty batches, yielding after each batch.

    The empty batches span one to three offsets. The first and the last batch end with offsets that have no records.
    """
    writer = Writer(servers, "duplicates", DEDUP, stack)
    yield writer.keep(b"first", SAME_EVENT, copies=3)
    for number in range(RESPONSES):
        writer.write(b"first", SAME_EVENT, key=b"kept", copies=1 + number % 3)
        yield writer.log
    yield writer.keep(b"last", ("event-id", b"another"), copies=3)


def compacted(servers: str, stack: ExitStack) -> Steps:
    writer = Writer(servers, "compacted", COMPACTED, stack)
    _write_and_compact(writer, [True] * RESPONSES)
    yield writer.log


def fillers(servers: str, stack: ExitStack) -> Steps:
    """Write a mirrored log in which filler batches alternate with batches that the source's compaction has emptied."""
    writer = Writer(stack.enter_context(own_node()), "fillers", COMPACTED, stack)
    _write_and_compact(writer, [False, True] * RESPONSES)
    _mirror(writer, servers, stack)
    yield writer.log
    yield writer.keep(b"last")


def _mirror(writer: Writer, servers: str, stack: ExitStack) -> None:
    """Mirror the writer's topic to the cluster at `servers`, and direct the consumers to that copy."""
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
    """Write a mirrored log with transaction markers emptied as by Kafka's compaction, some inside open transactions."""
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
    """Wrap a mirror's append function so that it turns placeholder batches into emptied transaction markers.

    This imitates a Kafka source, because quorumlog never empties a marker.
    """

    def as_from_kafka(copy: PartitionMirror, records: bytes, **how: object) -> object:
        batches = [(header, bytes(records[at : at + header.size])) for at, header in iterate_headers(records)]
        marker = {"attributes": CONTROL | TRANSACTIONAL, "base_sequence": -1}
        changed = [emptied(header._replace(**marker)) if STANDS_FOR_MARKER in batch else batch for header, batch in batches]
        return take(copy, b"".join(changed), **how)

    return as_from_kafka


def aborted(servers: str, stack: ExitStack, topic: str = "aborted", settings: dict[str, str] | None = None) -> Steps:
    """Write a log of overlapping aborted transactions of two producers, followed by a committed pair."""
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
    """Write transactions to a tiered topic, whose commit markers have a longer value than Kafka's."""
    return aborted(servers, stack, "noted", {"remote.storage.enable": "true"})


def restored(_servers: str, stack: ExitStack) -> Steps:
    """Yield a log with an offset gap, restored from a bucket that has lost all objects between the first and the last."""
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
    """Write a log whose deduplicated, empty batches exist only in the object store.

    The deduplication window is shortened, because batches stay on the local disk for that long.
    """
    writer = Writer(servers, "tiered", TIERED | DEDUP, stack)
    writer.keep(b"first", SAME_EVENT)
    for _ in range(RESPONSES):
        writer.write(b"first", SAME_EVENT, key=b"kept")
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
