"""Tests of the check that the replicas of stopped nodes are identical below the high watermark."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from uuid import UUID

import pytest
from confluent_kafka import Producer

from quorumlog.host.disk import RealDisk
from quorumlog.host.files import LOCK_NAME
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.host.store import RocksStore
from quorumlog.partitions.keys import Checkpoint, CompactionRecord, Keys, put_checkpoint, put_compaction
from quorumlog.partitions.log.directory import directory_name
from quorumlog.partitions.log.segment import file_name
from quorumlog.testing import LocalCluster
from quorumlog.wire.ids import TopicPartition
from tests.chaos.replicas import compare
from tests.partitions.compaction.stage import keyed
from tests.partitions.stage import batch_of, changed
from tests.support.waiting import wait_until

TP = TopicPartition("orders", 0)
TOPIC_ID = UUID(int=7)
LOG = [[b"a", b"b"], [b"c"], [b"d", b"e", b"f"], [b"g"]]  # batches that end at the offsets 2, 3, 6 and 7

Nodes = dict[int, Path]


def batches(values: Sequence[list[bytes]] = LOG) -> list[bytes]:
    """Return a record batch for each list of values, with consecutive offsets and leader epoch 0."""
    stored, offset = [], 0
    for some in values:
        stored.append(changed(batch_of(some), base_offset=offset, leader_epoch=0))
        offset += len(some)
    return stored


def segment_path(data_dir: Path, base_offset: int = 0) -> Path:
    return data_dir / directory_name(TP, TOPIC_ID) / file_name(base_offset)


def put_replica(data_dir: Path, segments: dict[int, list[bytes]], *, high_watermark: int, has_gaps: bool = False) -> None:
    """Create the data directory of a stopped node with one replica. `segments` maps base offsets to batches."""
    data_dir.mkdir()
    for base_offset, stored in segments.items():
        segment_path(data_dir, base_offset).parent.mkdir(parents=True, exist_ok=True)
        segment_path(data_dir, base_offset).write_bytes(b"".join(stored))
    store = RocksStore(str(data_dir / "store"))
    batch = WriteBatch()
    put_checkpoint(batch, Keys(TOPIC_ID, 0), Checkpoint(high_watermark, high_watermark, 0))
    put_compaction(batch, Keys(TOPIC_ID, 0), CompactionRecord(has_gaps))
    store.write(batch)
    store.close()


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("sound")
    put_replica(directory / "1", {0: batches()}, high_watermark=7)
    put_replica(directory / "2", {0: batches()[:2], 3: batches()[2:]}, high_watermark=6)
    return directory


@pytest.fixture
def nodes(sound: Path, tmp_path: Path) -> Nodes:
    """The data directories of two nodes with the same four batches; node 2's high watermark covers only three."""
    return {node_id: Path(shutil.copytree(sound / str(node_id), tmp_path / str(node_id))) for node_id in (1, 2)}


def files_of(nodes: Nodes) -> dict[Path, bytes]:
    """Return the contents of all files of the nodes, except the lock file, which changes whenever a directory is opened."""
    paths = (path for data_dir in nodes.values() for path in data_dir.rglob("*"))
    return {path: path.read_bytes() for path in paths if path.is_file() and path.name != LOCK_NAME}


def test_equal_replicas_pass_and_stay_as_they_are(nodes: Nodes) -> None:
    """Replicas with the same batches but different segment boundaries are equal, and comparing them changes no file."""
    before = files_of(nodes)
    assert compare(nodes) == compare(nodes, in_sync=True) == []
    assert files_of(nodes) == before


@pytest.mark.parametrize("in_sync", [False, True])
def test_batches_above_the_lowest_high_watermark_may_differ_unless_in_sync(nodes: Nodes, in_sync: bool) -> None:
    """A differing batch that only one node knows as committed is reported only if the replicas were in sync."""
    segment_path(nodes[2], 3).write_bytes(b"".join(batches([*LOG[:3], [b"x"]])[2:]))
    found = compare(nodes, in_sync=in_sync)
    assert len(found) == in_sync
    assert all("orders-0: node 1 has the batch 6 to 6" in complaint for complaint in found)


@pytest.mark.parametrize("in_sync", [False, True])
def test_a_replica_that_is_behind_is_reported_only_if_it_was_in_sync(nodes: Nodes, in_sync: bool) -> None:
    segment_path(nodes[2], 3).write_bytes(batches()[2])
    found = compare(nodes, in_sync=in_sync)
    assert [complaint.partition(",")[0] for complaint in found] == ["orders-0 on node 2: the log ends at offset 6"] * in_sync


def test_retention_may_have_come_further_on_one_node(nodes: Nodes) -> None:
    """If retention has deleted more on one node, the common range is still compared, and damage in it is found."""
    segment_path(nodes[2], 0).unlink()
    assert compare(nodes, in_sync=True) == []
    flip_last_byte(segment_path(nodes[2], 3))
    assert len(compare(nodes, in_sync=True)) == 1


def test_replicas_without_a_common_offset_range_pass(tmp_path: Path) -> None:
    """No difference is reported if one replica's log starts at the other replica's high watermark."""
    put_replica(tmp_path / "1", {0: batches()[:2]}, high_watermark=3)
    put_replica(tmp_path / "2", {3: batches()[2:]}, high_watermark=7)
    assert compare({1: tmp_path / "1", 2: tmp_path / "2"}) == []


def flip_last_byte(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(data)


def cut_to_one_batch(path: Path) -> None:
    path.write_bytes(batches()[0])


def put_other_epoch(path: Path) -> None:
    """Rewrite the segment with a different leader epoch, which leaves the batches valid because the CRC excludes it."""
    first, *others = batches()
    path.write_bytes(b"".join([changed(first, leader_epoch=1), *(changed(one, leader_epoch=1) for one in others)]))


def put_other_record(path: Path) -> None:
    path.write_bytes(b"".join(batches([[b"a", b"B"], *LOG[1:]])))


def put_other_boundaries(path: Path) -> None:
    """Rewrite the segment with the same records, split into different batches."""
    path.write_bytes(b"".join(batches([[b"a"], [b"b"], *LOG[1:]])))


def leave_a_gap(path: Path) -> None:
    first, _, *others = batches()
    path.write_bytes(b"".join([first, *others]))


@pytest.mark.parametrize(
    ("damage", "told"),
    [
        (flip_last_byte, "orders-0 on node 1: damaged at"),
        (cut_to_one_batch, "orders-0 on node 1: the log ends at offset 2"),
        (put_other_epoch, "orders-0: node 1 has the batch 0 to 1"),
        (put_other_record, "orders-0: node 1 has the batch 0 to 1"),
        (put_other_boundaries, "orders-0: node 1 has the batch 0 to 0"),
        (leave_a_gap, "orders-0 on node 1: damaged at"),
    ],
)
def test_each_kind_of_replica_damage_is_reported(nodes: Nodes, damage: Callable[[Path], None], told: str) -> None:
    """Each kind of damage to a replica is reported once, with the affected node."""
    damage(segment_path(nodes[1]))
    (complaint,) = compare(nodes, in_sync=True)
    assert complaint.startswith(told)


def test_a_missing_segment_is_damage(nodes: Nodes) -> None:
    """The comparison reports an offset gap between segments, and a missing last segment."""
    segment_path(nodes[2], 3).rename(segment_path(nodes[2], 4))
    assert "the segment before it ends at offset 3" in compare(nodes)[0]
    segment_path(nodes[2], 4).unlink()
    assert "the log ends at offset 3" in compare(nodes)[0]


def test_a_missing_replica_is_reported_if_a_replica_count_is_given(nodes: Nodes) -> None:
    assert compare(nodes, replicas_of={"orders": 2, "others": 3}) == []
    assert compare(nodes, replicas_of={"orders": 3}) == ["orders-0: 3 replicas wanted, there is one on each of the nodes [1, 2]"]


def test_a_running_node_is_refused(nodes: Nodes) -> None:
    """The comparison refuses the directory of a running node, because the log could change while it is read."""
    disk = RealDisk(nodes[1])
    try:
        with pytest.raises(StorageError):
            compare(nodes)
    finally:
        disk.close()


@pytest.mark.parametrize(("kept", "complaints"), [((1, 2, 3), 0), ((3,), 0), ((0, 3), 1), ((1, 2), 1)])
def test_compacted_replicas_are_compared_by_their_last_values(tmp_path: Path, kept: tuple[int, ...], complaints: int) -> None:
    pairs = [(b"deleted", b"1"), (b"changed", b"1"), (b"deleted", None), (b"changed", b"2")]
    log = [changed(keyed([pair]), base_offset=offset, leader_epoch=0) for offset, pair in enumerate(pairs)]
    put_replica(tmp_path / "1", {0: log}, high_watermark=4)
    put_replica(tmp_path / "2", {0: [log[offset] for offset in kept]}, high_watermark=4, has_gaps=True)
    assert len(compare({1: tmp_path / "1", 2: tmp_path / "2"})) == complaints


@pytest.mark.process
def test_the_batches_in_the_journal_of_a_killed_node_count(tmp_path: Path) -> None:
    with LocalCluster(nodes=1, directory=tmp_path / "cluster", settings={"journal_bytes": 1 << 20}) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        cluster.create_topic("orders")
        data_dir = cluster.nodes[0].data_dir

        def send() -> None:
            producer.produce("orders", b"order", partition=0)
            assert producer.flush(30) == 0

        def starts_journal() -> bool:
            send()
            return (data_dir / "journal").exists()

        wait_until(starts_journal, "the node has a journal", pause_s=0)
        for _ in range(5):
            send()
        cluster.kill(1)
        killed = Path(shutil.copytree(data_dir, tmp_path / "killed"))
        cluster.start(1)
        cluster.stop(1)
        assert compare({1: data_dir, 2: killed}, in_sync=True) == []
