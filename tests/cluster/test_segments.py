"""Tests of real nodes' segment files: Kafka's format, identical replicas, recovery and retention."""

import itertools
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import confluent_kafka
import cramjam
import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from crc32c import crc32c
from kafka.record import MemoryRecords
from kio.records.readers import read_batch

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import in_sync_of, wait_in_sync
from tests.cluster.production import Client, ConfluentClient, KafkaPythonClient, produce_with_faults
from tests.cluster.segments import batches, log_bytes, segment_files, segment_sizes, wait_equal
from tests.support.events import StoredEvent, create_topic, number_of, numbered, produce_all, read_all, synthetic_events
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"
PARTITIONS = 2
COUNT = 10_000
COMPRESSIONS = ("none", "gzip", "snappy", "lz4", "zstd")
SETTINGS = {"segment_bytes": 16 << 10, "retention_check_interval_ms": 200, "index_interval_bytes": 1024}
RETAINED_BYTES = 60_000
COMPRESSION_BITS = 0x07
RECOVERED = "after a crash"  # with or without the number of partitions


def fill(cluster: LocalCluster, topic: str, **config: str) -> list[StoredEvent]:
    """Create a topic, write batches of various sizes in every compression, and return what a consumer reads."""
    create_topic(cluster.bootstrap_servers, topic, partitions=PARTITIONS, config={"min.insync.replicas": "2", **config})
    events = numbered(synthetic_events(COUNT, size=60))
    for number, compression in enumerate(COMPRESSIONS):
        client = client_for(cluster, topic, compression, batch_size=3_000 * (number + 1))
        part = itertools.islice(events, COUNT // len(COMPRESSIONS))
        assert produce_with_faults(client, part, COUNT // len(COMPRESSIONS), []).failed == {}
    return read(cluster, topic)


def client_for(cluster: LocalCluster, topic: str, compression: str, *, batch_size: int) -> Client:
    """Return a producer with this compression: kafka-python for lz4, and librdkafka otherwise.

    librdkafka uses lz4 only with brokers that support FindCoordinator, and otherwise sends uncompressed batches.
    """
    if compression == "lz4":
        return KafkaPythonClient(cluster.bootstrap_servers, topic, compression_type=compression, batch_size=batch_size)
    return ConfluentClient(cluster.bootstrap_servers, topic, compression_type=compression, batch_size=batch_size)


def read(cluster: LocalCluster, topic: str) -> list[StoredEvent]:
    return sorted(read_all(cluster.bootstrap_servers, topic), key=lambda one: (one.partition, one.offset))


@pytest.fixture(scope="module")
def stopped(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, list[StoredEvent]]:
    """The directory of a cleanly stopped cluster, and its topic's records. Tests that start it must leave it so."""
    directory = tmp_path_factory.mktemp("segments")
    with LocalCluster(nodes=3, directory=directory, settings=SETTINGS) as cluster:
        found = fill(cluster, TOPIC)
        wait_equal(cluster, TOPIC, range(PARTITIONS))
    assert len(found) == COUNT
    return directory, found


def replicas(directory: Path, partition: int) -> list[bytes]:
    return [log_bytes(directory / f"node-{node}", TOPIC, partition) for node in (1, 2, 3)]


OffsetKeyValue = tuple[int, bytes | None, bytes | None]
"""Offset, key and value of a record."""


def by_kafka_python(log: bytes) -> Iterator[OffsetKeyValue]:
    """Yield each record's offset, key and value, using kafka-python to check CRCs and decompress."""
    reader = MemoryRecords(log)
    assert reader.valid_bytes() == len(log)
    while (batch := reader.next_batch()) is not None:
        assert batch.validate_crc()
        for record in batch:
            yield record.offset, record.key, record.value


def by_kio(log: bytes) -> Iterator[OffsetKeyValue]:
    """Yield each record's offset, key and value, using kio. Batches are decompressed first, since kio cannot do so."""
    for _, batch in batches(log):
        plain = unpacked(batch)
        parsed, size = read_batch(plain, 0)
        assert size == len(plain)
        for record in parsed.records:
            yield record.offset, record.key, record.value


def unpacked(batch: bytes) -> bytes:
    """Rebuild a record batch without compression, following Kafka's protocol guide."""
    attributes = int.from_bytes(batch[21:23], "big")
    undo: dict[int, Callable[[bytes], bytes]] = {
        0: lambda data: data,
        1: lambda data: bytes(cramjam.gzip.decompress(data)),
        2: unpacked_snappy,
        3: lambda data: bytes(cramjam.lz4.decompress(data)),
        4: lambda data: bytes(cramjam.zstd.decompress(data)),
    }
    records = undo[attributes & COMPRESSION_BITS](batch[61:])
    body = (attributes & ~COMPRESSION_BITS).to_bytes(2, "big") + batch[23:61] + records
    length = (len(body) + 9).to_bytes(4, "big")
    return batch[:8] + length + batch[12:17] + crc32c(body).to_bytes(4, "big") + body


def unpacked_snappy(data: bytes) -> bytes:
    """Decompress raw snappy data as librdkafka writes it, without xerial framing."""
    return bytes(cramjam.snappy.decompress_raw(data))


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("parse", [by_kafka_python, by_kio])
def test_other_readers_find_every_record(
    stopped: tuple[Path, list[StoredEvent]], parse: Callable[[bytes], Iterator[OffsetKeyValue]]
) -> None:
    """kafka-python and kio parse the segment files, and find exactly the records and offsets that a consumer got."""
    directory, found = stopped
    for partition in range(PARTITIONS):
        expected = [(one.offset, one.key, one.number) for one in found if one.partition == partition]
        places = [(offset, key, number_of(value)) for offset, key, value in parse(replicas(directory, partition)[0])]
        assert places == expected


def test_segments_are_equal_and_without_gaps(stopped: tuple[Path, list[StoredEvent]]) -> None:
    """All replicas have identical bytes and contiguous offsets, and each segment is named after its first offset."""
    directory, _ = stopped
    seen = set()
    for partition in range(PARTITIONS):
        logs = replicas(directory, partition)
        assert logs[0] == logs[1] == logs[2]
        for node in (1, 2, 3):
            files = segment_files(directory / f"node-{node}", TOPIC, partition)
            assert len(files) > 5
            expected = 0
            for path in files:
                assert path.name == f"{expected:020d}.log"
                headers = [header for header, _ in batches(path.read_bytes())]
                for header in headers:
                    assert header.base_offset == expected
                    seen.add(header.compression)
                    expected = header.next_offset
                assert path.stat().st_size <= SETTINGS["segment_bytes"] or len(headers) == 1
    assert seen == {0, 1, 2, 3, 4}, "the run must have stored every compression"


def new_log(directory: Path, start: dict[int, int]) -> str:
    """Return the text that the nodes have logged after the positions in `start`."""
    return "".join((directory / f"node-{node}.log").read_text()[start[node] :] for node in (1, 2, 3))


def log_sizes(directory: Path) -> dict[int, int]:
    return {node: len((directory / f"node-{node}.log").read_text()) for node in (1, 2, 3)}


@pytest.mark.extended
def test_a_start_after_a_clean_stop_scans_nothing(stopped: tuple[Path, list[StoredEvent]]) -> None:
    """A node skips log recovery after a clean stop, but runs it after kill -9."""
    directory, found = stopped
    before = log_sizes(directory)
    with LocalCluster(directory=directory, settings=SETTINGS) as cluster:
        assert read(cluster, TOPIC) == found
        assert RECOVERED not in new_log(directory, before)
        produce_all(cluster.bootstrap_servers, "more", numbered(synthetic_events(1000)))
        cluster.kill(2)
        cluster.start(2)
        wait_in_sync(cluster.bootstrap_servers, "more")
        assert RECOVERED in new_log(directory, before)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        admin.delete_topics(["more"])["more"].result(10)


def test_rebuild_recreates_what_the_store_holds(stopped: tuple[Path, list[StoredEvent]]) -> None:
    """After `rebuild` recreates the indexes from the segments, nodes serve the same records without a recovery scan."""
    directory, found = stopped
    times = {partition: timestamp_in_the_middle(replicas(directory, partition)[0]) for partition in range(PARTITIONS)}
    with LocalCluster(directory=directory, settings=SETTINGS) as cluster:
        expected = offsets_by_time(cluster, times)
    for node in (1, 2, 3):
        done = subprocess.run(
            [sys.executable, "-m", "quorumlog.node", "rebuild", "--data-dir", str(directory / f"node-{node}")],
            check=False, capture_output=True, text=True, timeout=60,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        held = len(list((directory / f"node-{node}" / "logs").iterdir()))  # those of groups are there as well
        assert f"rebuilt the indexes of {held} partition" in done.stdout
    before = log_sizes(directory)
    with LocalCluster(directory=directory, settings=SETTINGS) as cluster:
        assert read(cluster, TOPIC) == found
        assert offsets_by_time(cluster, times) == expected
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        assert RECOVERED not in new_log(directory, before)
        wait_equal(cluster, TOPIC, range(PARTITIONS))


def timestamp_in_the_middle(log: bytes) -> int:
    headers = [header for header, _ in batches(log)]
    return headers[len(headers) // 2].max_timestamp


def offsets_by_time(cluster: LocalCluster, times: dict[int, int]) -> dict[int, int]:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "times"})
    try:
        wanted = [TopicPartition(TOPIC, partition, time_ms) for partition, time_ms in times.items()]
        return {one.partition: one.offset for one in consumer.offsets_for_times(wanted, timeout=10)}
    finally:
        consumer.close()


# --- deleting


def log_starts(cluster: LocalCluster, topic: str) -> list[dict[int, int]]:
    """Return each node's log start offsets for the topic by partition, from its metrics."""
    return [_log_starts(node.http, topic) for node in cluster.nodes]


def _log_starts(http: str, topic: str) -> dict[int, int]:
    starts = {}
    with urllib.request.urlopen(f"http://{http}/metrics", timeout=20) as response:
        for line in response.read().decode().splitlines():
            if line.startswith("quorumlog_partition_log_start_offset{") and f'topic="{topic}"' in line:
                labels = dict(label.split("=") for label in line[line.index("{") + 1 : line.index("}")].split(","))
                starts[int(labels["partition"].strip('"'))] = int(float(line.rpartition(" ")[2]))
    return starts


def all_files(cluster: LocalCluster, topic: str) -> list[list[Path]]:
    return [segment_files(node.data_dir, topic, partition) for node in cluster.nodes for partition in range(PARTITIONS)]


def all_sizes(cluster: LocalCluster, topic: str) -> list[list[int]]:
    return [segment_sizes(node.data_dir, topic, partition) for node in cluster.nodes for partition in range(PARTITIONS)]


@pytest.mark.extended
def test_retention_and_delete_records_remove_segments_on_every_replica() -> None:
    """Retention by size or time and DeleteRecords remove segments on every replica, and the result survives a crash."""
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        by_size = fill(cluster, "by-size", **{"retention.bytes": str(RETAINED_BYTES)})
        wait_until(  # until retention has finished: no replica can spare its oldest segment
            lambda: all(sum(sizes[1:]) < RETAINED_BYTES for sizes in all_sizes(cluster, "by-size")),
            lambda: all_sizes(cluster, "by-size"),
        )
        assert all(sum(sizes) < 100_000 for sizes in all_sizes(cluster, "by-size"))
        check_tail(cluster, "by-size", by_size)

        fill(cluster, "by-time", **{"retention.ms": "1000"})
        wait_until(lambda: not any(map(sum, all_sizes(cluster, "by-time"))), lambda: all_sizes(cluster, "by-time"))
        assert read(cluster, "by-time") == []

        asked = fill(cluster, "on-demand")
        delete_records(cluster, "on-demand", {0: 3001, 1: 50})
        wait_until(
            lambda: all(starts == {0: 3001, 1: 50} for starts in log_starts(cluster, "on-demand")),
            lambda: log_starts(cluster, "on-demand"),
        )

        def first_two():
            return [[int(file.stem) for file in files[:2]] for files in all_files(cluster, "on-demand")[::PARTITIONS]]

        # The files are deleted when the new start is durable.
        wait_until(lambda: all(0 < first <= 3001 < second for first, second in first_two()), first_two)
        remaining = [one for one in asked if one.offset >= {0: 3001, 1: 50}[one.partition]]
        assert read(cluster, "on-demand") == remaining
        for node in (1, 2, 3):
            cluster.kill(node)
        for node in (1, 2, 3):
            cluster.start(node, wait=False)
        cluster.wait_ready()
        wait_in_sync(cluster.bootstrap_servers, "on-demand")
        assert all(starts == {0: 3001, 1: 50} for starts in log_starts(cluster, "on-demand"))
        assert read(cluster, "on-demand") == remaining
        check_tail(cluster, "by-size", by_size)
        assert set(in_sync_of(cluster.bootstrap_servers, "by-time")) == {0, 1}


def check_tail(cluster: LocalCluster, topic: str, once_there: list[StoredEvent]) -> None:
    """Assert that all replicas share an advanced log start, and that exactly the records from there on remain."""
    starts = log_starts(cluster, topic)
    assert starts[0] == starts[1] == starts[2]
    assert all(start > 0 for start in starts[0].values())
    left = read(cluster, topic)
    assert left == [record for record in once_there if record.offset >= starts[0][record.partition]]


def delete_records(cluster: LocalCluster, topic: str, before: dict[int, int]) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    answers = admin.delete_records([TopicPartition(topic, partition, offset) for partition, offset in before.items()])
    for place, answer in answers.items():
        assert answer.result(10).low_watermark == before[place.partition]
