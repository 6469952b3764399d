"""Tests of `quorumlog rebuild` with a damaged or missing store.

The records must survive, and the node must not claim state that it cannot verify.
"""

import random
import shutil
from contextlib import closing
from pathlib import Path
from uuid import UUID

import pytest
from click.testing import CliRunner

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.host.store import RocksStore
from quorumlog.metadata.image import Bucket, Image
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import ConfigRecord, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.node.__main__ import main as node_program
from quorumlog.node.data_directory import open_storage
from quorumlog.node.offline.store_rebuild.lone_metadata import with_found_topics
from quorumlog.node.offline.store_rebuild.remains import FoundTopic
from quorumlog.node.offline.store_rebuild.shard_counts import fitting_count
from quorumlog.partitions.keys import (
    Keys,
    put_log_start,
    put_swap,
    put_uncompared_epoch,
    read_log_start,
    read_torn_tail,
    read_uncompared_epoch,
)
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition
from quorumlog.raft.identity import format_quorum, read_identity
from quorumlog.raft.journal import RaftJournal
from quorumlog.raft.snapshots import RaftSnapshot, SnapshotStore
from tests.node.offline.store_rebuild.store_damage import DAMAGES, flip
from tests.partitions.stage import SETTINGS, TINY, TOPIC_ID, TP, Host, send

pytestmark = pytest.mark.slow

KEYS = Keys(TOPIC_ID, 0)
IDS = ("--cluster-id", "c", "--node-id", "1")
LEADER_EPOCH = 5000


def crashed_node(tmp_path, voters, change=None):
    """Create the data directory of a crashed node, and return its path.

    A table of the store describes a log of 60 records that starts at offset 1. The write-ahead log holds a vote.
    """
    running = tmp_path / "running"
    with open_storage(str(running), create=True) as (disk, store):
        format_quorum(store, cluster_id="c", node_id=1, storage_id="old", voters=voters, generation=2)
        SnapshotStore(disk).save(RaftSnapshot(1, 0, dump_image(Image("c"))))
        partition = Partition.open(TP, TOPIC_ID, node_id=1, disk=disk, store=store, config=TINY, settings=SETTINGS, wall_ms=1000)
        Host().lead(partition, leader_epoch=LEADER_EPOCH)
        for number in range(60):
            send(partition, [b"value %d" % number])
        partition.close()
        batch = WriteBatch([("put", b"other/%d" % number, random.Random(number).randbytes(5000)) for number in range(8)])
        put_log_start(batch, KEYS, 1)
        if change:
            change(batch)
        store.write(batch)
    with open_storage(str(running)) as (_, store):
        journal = RaftJournal(store)
        for term in range(1, 8):
            journal.set_vote(term, 1)
            journal.barrier()
        return Path(shutil.copytree(running, tmp_path / "node"))


def run(*words):
    return CliRunner().invoke(node_program, list(map(str, words)), catch_exceptions=False)


def rebuilt(data_dir, *options):
    result = run("rebuild", "--data-dir", data_dir, "--yes", *options)
    assert result.exit_code == 0, result.output
    return result.output


def files(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.parent != folder}


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kind", DAMAGES)
def test_a_voter_that_may_have_lost_its_vote_returns_as_a_new_disk(tmp_path, kind):
    data_dir = crashed_node(tmp_path, [1, 2, 3])
    DAMAGES[kind](data_dir / "store")
    before = files(data_dir)
    old_store = contents(data_dir / "store")
    segments = contents(data_dir / "logs")
    assert "new storage id" in rebuilt(data_dir, *IDS, "--voters", "1,2,3", "--dry-run")
    assert files(data_dir) == before
    assert "deleted records may return" in rebuilt(data_dir, *IDS, "--voters", "1,2,3")
    assert contents(data_dir / "logs") == segments
    assert contents(data_dir / "damaged-store-1/store") == old_store
    with open_storage(str(data_dir)) as (disk, store):
        assert read_identity(store).storage_id != "old"
        assert RaftJournal(store).is_blank
        assert SnapshotStore(disk).load() is None
    assert run("doctor", data_dir).exit_code == 0


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("kind", DAMAGES)
def test_a_rebuild_restores_the_topics_of_a_lone_node_only_with_single_node(tmp_path, kind):
    data_dir = crashed_node(tmp_path, [1])
    DAMAGES[kind](data_dir / "store")
    assert f"quorumlog rebuild --data-dir {data_dir}" in run("doctor", data_dir).output
    before = files(data_dir)
    refusal = run("rebuild", "--data-dir", data_dir)
    assert (refusal.exit_code, "--single-node" in refusal.output) == (1, True)
    assert files(data_dir) == before
    rebuilt(data_dir, *IDS, "--single-node")
    with open_storage(str(data_dir)) as (disk, store):
        image = load_image(SnapshotStore(disk).load().body)
        assert str(image.brokers[1].storage_id) == read_identity(store).storage_id
    state = image.partition(TP.topic, 0)
    assert (state.topic_id, state.elr) == (TOPIC_ID, (1,))
    assert state.leader_epoch > LEADER_EPOCH
    assert image.next_producer_id > 1 << 32
    assert image.topic_configs[TP.topic]["retention.ms"] == "-1"


def test_intact_keys_of_the_quorum_are_kept_and_the_ends_of_logs_are_in_doubt(tmp_path):
    data_dir = crashed_node(tmp_path, [1, 2, 3])
    flip("*.sst", 0.25)(data_dir / "store")
    assert "keeps its storage id" in rebuilt(data_dir)
    with open_storage(str(data_dir)) as (disk, store):
        assert (read_identity(store).storage_id, RaftJournal(store).term) == ("old", 7)
        assert SnapshotStore(disk).load() is not None
        assert read_log_start(store, KEYS) == 1
        assert read_torn_tail(store, KEYS) is not None


def test_readable_keys_are_salvaged_without_a_manifest(tmp_path):
    data_dir = crashed_node(tmp_path, [1, 2, 3])
    DAMAGES["manifest"](data_dir / "store")
    rebuilt(data_dir)
    with open_storage(str(data_dir)) as (_, store):
        assert (read_identity(store).voters, read_identity(store).generation) == ((1, 2, 3), 2)
        assert read_log_start(store, KEYS) == 1


def test_a_rebuild_salvages_the_uncompared_epoch(tmp_path):
    data_dir = crashed_node(tmp_path, [1, 2, 3], lambda batch: put_uncompared_epoch(batch, KEYS, LEADER_EPOCH + 1))
    DAMAGES["manifest"](data_dir / "store")
    rebuilt(data_dir)
    with open_storage(str(data_dir)) as (_, store):
        assert read_uncompared_epoch(store, KEYS) == LEADER_EPOCH + 1


def test_keys_that_may_be_outdated_delete_no_segment(tmp_path):
    data_dir = crashed_node(tmp_path, [1, 2, 3], lambda batch: (put_swap(batch, KEYS, 0, 60), put_log_start(batch, KEYS, 59)))
    DAMAGES["manifest"](data_dir / "store")
    segments = contents(data_dir / "logs")
    rebuilt(data_dir)
    assert contents(data_dir / "logs") == segments


@pytest.mark.parametrize(
    ("options", "reason"), [(["--single-node"], "also has the nodes 2"), (["--node-id", "2"], "belongs to node 1")]
)
def test_options_that_contradict_the_store_are_refused(tmp_path, options, reason):
    data_dir = crashed_node(tmp_path, [1, 2, 3])
    DAMAGES["log"](data_dir / "store")
    before = files(data_dir)
    result = run("rebuild", "--data-dir", data_dir, *options)
    assert (result.exit_code, reason in result.output) == (1, True)
    assert files(data_dir) == before


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("renames", range(6))
def test_an_interrupted_replacement_is_finished_by_the_next_run(tmp_path, monkeypatch, renames):
    data_dir = crashed_node(tmp_path, [1])
    DAMAGES["manifest"](data_dir / "store")
    old_snapshot = (data_dir / "raft/snapshot").read_bytes()
    allowed = iter(range(renames))
    rename = RealDisk.rename

    def rename_or_fail(disk, old, new):
        if next(allowed, None) is None:
            raise StorageError("interrupted")
        rename(disk, old, new)

    with monkeypatch.context() as patch:
        patch.setattr(RealDisk, "rename", rename_or_fail)
        assert run("rebuild", "--data-dir", data_dir, "--single-node", "--yes").exit_code == 1
    with pytest.raises(StorageError), open_storage(str(data_dir)):
        pass
    rebuilt(data_dir, "--single-node")
    assert (data_dir / "damaged-store-1/raft/snapshot").read_bytes() == old_snapshot
    with open_storage(str(data_dir)) as (disk, store):
        assert SnapshotStore(disk).load().admitted.storage_of(1) == read_identity(store).storage_id


def test_a_refused_start_keeps_the_damaged_write_ahead_log(tmp_path):
    store = crashed_node(tmp_path, [1]) / "store"
    DAMAGES["log"](store)
    logs = {path: path.read_bytes() for path in store.glob("*.log")}
    with pytest.raises(StorageError, match="damaged"), closing(RocksStore(str(store))):
        pass
    assert {path: path.read_bytes() for path in store.glob("*.log")} == logs


def test_directories_complete_older_metadata():
    """A rebuild adds what the log directories show to stale metadata: a grown, a recreated and an unknown topic."""
    grown, old, new, offsets = (UUID(int=number) for number in range(1, 5))
    records = [TopicRecord("a", grown), ConfigRecord(ResourceKind.TOPIC, "a", "retention.ms", "5"), TopicRecord("b", old)]
    found = [FoundTopic("a", grown, 3), FoundTopic("b", new, 1), FoundTopic("__consumer_offsets", offsets, 8)]
    image, notes = with_found_topics(replay_all(Image("c"), records, 2), found, 1, lambda topic: topic.partition_count)
    assert {topic.topic_id: len(topic.partitions) for topic in image.topics.values()} == {grown: 3, new: 1, offsets: 8}
    assert dict(image.topic_configs["__consumer_offsets"]) == {"cleanup.policy": "compact"}
    assert any("retention.ms=-1 instead of 5" in note for note in notes)


def test_a_single_node_with_older_metadata_leaves_its_bucket_alone():
    """A rebuild marks the metadata as behind the bucket, or the node would delete newer objects as orphans."""
    image, notes = with_found_topics(Image("c", bucket=Bucket(UUID(int=1), is_claimed=True)), [], 1, lambda _: 1)
    assert image.bucket.is_behind
    assert any("ObjectStoreFails" in note for note in notes)


def test_the_configured_voters_replace_those_of_the_damaged_store(tmp_path):
    data_dir = crashed_node(tmp_path, [1, 2, 3])
    DAMAGES["log"](data_dir / "store")
    config = tmp_path / "node.toml"
    voters = "1@127.0.0.1:9193,2@127.0.0.1:9293,4@127.0.0.1:9493"
    config.write_text(f'cluster_id = "c"\nnode_id = 1\ndata_dir = "{data_dir}"\nvoters = "{voters}"\n')
    rebuilt(data_dir, "--config", config)
    with open_storage(str(data_dir)) as (_, store):
        assert read_identity(store).voters == (1, 2, 4)


@pytest.mark.parametrize(("partition", "count"), [(3, 50), (0, 1), (5, 7)])
def test_a_group_stays_in_its_partition_whatever_is_configured(partition, count):
    """A rebuild chooses a partition count that maps a group to the partition that holds it.

    The group id "g" has the hash 103.
    """
    assert fitting_count([("g", partition)], configured=50, least=partition + 1) == count


def test_the_log_start_is_in_the_store_after_every_write_of_a_rebuild(monkeypatch):
    """The store holds the log start offset after each write of a rebuild, so an interruption cannot lose it."""
    host = Host()
    partition = host.leader()
    for number in range(40):
        send(partition, [b"x%d" % number])
    host.flush(partition)
    partition.appender.delete_records(3)
    partition.close()
    starts = []
    write = host.store.write

    def write_and_look(batch):
        write(batch)
        starts.append(read_log_start(host.store, KEYS))

    monkeypatch.setattr(host.store, "write", write_and_look)
    rebuild(host.disk, host.store, wall_ms=1000, config=TINY)
    assert set(starts) == {3}
