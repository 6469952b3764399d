"""Tests of restoring a cluster from nothing but its bucket."""

import asyncio
import json
import os
import time
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.schemas.registry import Registry
from quorumlog.host.object_directory import DirectoryObjects
from quorumlog.host.objects import ObjectStoreError
from quorumlog.local.certificates import make_certificates, node_pair
from quorumlog.local.memory.storage import Medium, MemoryDisk, MemoryStore
from quorumlog.node.__main__ import main
from quorumlog.node.config import load_config
from quorumlog.node.offline.bucket_restore import completion, restoration
from quorumlog.node.offline.bucket_restore.report import RestoreReport
from quorumlog.testing import Cluster, LocalClusterError, MemoryObjects, ObjectFaults
from tests.fakes.s3 import FakeS3, serving
from tests.sorting import slow_except
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, RULE, TIERED, TIMEOUT_S, is_backed_up, read, transaction, wait_uploaded, write

SETTINGS = {**QUICK, "remote_object_bytes": 1000, "authorization": "none"}
ORDERS, PRICES, SCRATCH = (TopicPartition(name, 0) for name in ("orders", "prices", "scratch"))
HOUR_MS = 3_600_000


@dataclass
class LostCluster:
    """The bucket of a destroyed cluster, with the records and topic ids that a restore should reproduce."""

    objects: dict[str, bytes] = field(default_factory=dict)
    records: dict[str, list] = field(default_factory=dict)
    ids: dict[str, str] = field(default_factory=dict)

    def bucket(self, objects=None):
        store = MemoryObjects("memory://old")
        store.objects, store.faults = dict(objects or self.objects), ObjectFaults(read_only=True)
        return store

    def keys(self, topic, kind):
        return sorted(key for key in self.objects if self.ids[topic] in key and kind in key)


def contents(cluster, topic):
    """Return the records of a topic. For the compacted topic `prices`, return only the last one of each key.

    A restored cluster compacts that topic again.
    """
    records = read(cluster, topic)
    return sorted({one[3]: one for one in records}.values()) if topic == "prices" else records


@pytest.fixture(scope="module")
def lost():
    store, remains = MemoryObjects(), LostCluster()
    with Cluster(settings=SETTINGS, object_store=store) as cluster, Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        cluster.create_topic("orders", partitions=2, configs=TIERED)
        cluster.create_topic("aged", configs={**TIERED, "retention.ms": HOUR_MS, "local.retention.ms": -2})
        cluster.create_topic("prices", configs={"cleanup.policy": "compact"})
        cluster.create_topic("scratch", configs={"max.message.bytes": 5000})
        write(cluster, "scratch", [(None, b"lost")] * 5)
        write(cluster, "aged", [(None, b"old")], timestamp=int(time.time() * 1000) - HOUR_MS + 600_000)
        for number in range(6):
            write(cluster, "orders", [(b"key %d" % key, b"%d" % number * 100) for key in range(20)])
            write(cluster, "prices", [(b"key %d" % key, None if key == number else b"%d" % number) for key in range(9)])
            if number == 2:
                cluster.move("orders", 0, to=cluster.leader("orders") % 3 + 1)
                admin.logs.wait_for_compaction("prices", admin.logs.compact("prices"))
                transaction(cluster, "aborted", "orders", "prices").abort_transaction(TIMEOUT_S)
                transaction(cluster, "committed", "orders", "prices").commit_transaction(TIMEOUT_S)
        admin.topics.delete_records({TopicPartition("orders", 1): 3})
        remains.records = {topic: contents(cluster, topic) for topic in ("orders", "prices", "aged")}
        # The second transaction holds back the upload of the first one's marker.
        first = transaction(cluster, "cut", "orders")
        second = transaction(cluster, "open", "orders", "prices")
        first.commit_transaction(TIMEOUT_S)
        Registry(cluster.schema_registry_url.split(",")).send("POST", "subjects", "other", "versions", body={"schema": '"int"'})
        Registry(cluster.schema_registry_url.split(",")).send(
            "POST", "subjects", "orders-value", "versions", body={"schema": '"string"'}
        )
        admin.users.create("ann", "secret")
        admin.acls.create([RULE])
        admin.quotas.alter({"user": "ann"}, {"producer_byte_rate": 1000})
        admin.groups.commit("billing", {ORDERS: 17, PRICES: 5})
        admin.groups.commit("ahead", {ORDERS: 10_000, SCRATCH: 5})
        admin.shares.reset("workers", {ORDERS: 17, SCRATCH: 5})
        write(cluster, cluster.create_topic("grown", configs=TIERED), [(None, b"uploaded")] * 3)
        admin.topics.add_partitions("grown", 4)
        admin.configs.alter(Resource.topic("grown"), {"quorumlog.growth": "1>2:2;2>4:5,1"})
        admin.configs.alter(Resource.topic("orders"), {"max.message.bytes": 77_777})
        for topic in ("orders", "aged", "grown"):
            wait_uploaded(admin, topic)
        for topic in ("prices", "_schemas", "__consumer_offsets"):
            wait_until(lambda topic=topic: is_backed_up(admin, store, topic), topic, timeout_s=TIMEOUT_S)
        wait_until(
            lambda: any(b"77777" in data for key, data in dict(store.objects).items() if "metadata" in key),
            "metadata",
            timeout_s=TIMEOUT_S,
        )
        remains.objects = dict(store.objects)
        remains.ids = {name: topic.id.hex for name, topic in admin.topics.all().items()}
        second.abort_transaction(TIMEOUT_S)
    return remains


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("nodes", slow_except([3], [3, 1, 4]))
def test_a_restored_cluster_has_everything_at_its_offsets(lost, nodes):
    old = lost.bucket()
    with (
        Cluster(nodes, settings=SETTINGS, object_store=MemoryObjects(), restore_from=old) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        assert {topic: contents(cluster, topic) for topic in lost.records} == lost.records
        assert read(cluster, "scratch") == []
        assert admin.configs.of_topic("scratch")["max.message.bytes"] == "5000"
        assert (admin.acls.describe(), list(admin.users.all())) == ([RULE], ["ann"])
        assert [one.value for one in admin.quotas.describe({"user": "ann"})] == [1000]
        assert Registry(cluster.schema_registry_url.split(",")).get("subjects", "orders-value", "versions", 1)["id"] == 2
        registry = Registry(cluster.schema_registry_url.split(","))
        ids = [registry.send("POST", "subjects", one, "versions", body={"schema": f'"{one}"'})["id"] for one in ("int", "long")]
        assert ids == [1, 10_003], "restored records may name the ids after the last one that was saved"
        assert admin.groups.offsets("billing") == {ORDERS: 17, PRICES: 5}
        uploaded = [one for one in read(cluster, "orders", isolation="read_uncommitted") if one[0] == 0][-1]
        assert (uploaded[4][:3], admin.groups.offsets("ahead")) == (b"cut", {ORDERS: uploaded[1] + 1, SCRATCH: 0})
        assert [admin.shares.starts(["workers"])["workers"][place].offset for place in (ORDERS, SCRATCH)] == [17, 0]
        assert admin.configs.of_topic("grown")["quorumlog.growth"] == "1>2:2;2>4:3,0"
        # An open transaction would hide these records, and so would the id of an aborted producer.
        transaction(cluster, "open", "orders", "prices").commit_transaction(TIMEOUT_S)
        for topic in ("orders", "prices"):
            assert [one[4] for one in contents(cluster, topic) if one not in lost.records[topic]] == [b"open" * 300]
    assert (old.objects, old.requests["put"], old.requests["delete"]) == (lost.objects, 0, 0)


@pytest.mark.extended
@pytest.mark.slow
def test_a_restored_cluster_can_lose_a_node_and_be_restored_again(lost):
    second = MemoryObjects()
    with (
        Cluster(settings=SETTINGS, object_store=second, restore_from=lost.bucket()) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        cluster.settled()
        cluster.stop(cluster.leader("orders"))
        write(cluster, "orders", [(b"key 1", b"later")])
        wait_uploaded(admin, "orders")
        for topic in ("prices", "_schemas", "__consumer_offsets"):
            wait_until(lambda topic=topic: is_backed_up(admin, second, topic), topic, timeout_s=TIMEOUT_S)
        expected, objects = read(cluster, "orders"), dict(second.objects)
    assert not [key for key in objects if key.startswith("restore/pieces/")]
    with Cluster(settings=SETTINGS, object_store=MemoryObjects(), restore_from=lost.bucket(objects)) as cluster:
        assert (read(cluster, "orders"), contents(cluster, "prices")) == (expected, lost.records["prices"])


@pytest.mark.extended
def test_lost_replicas_are_named_until_they_return_or_are_given_up(lost):
    second = MemoryObjects()
    with (
        Cluster(1, settings=SETTINGS, object_store=second, restore_from=lost.bucket()) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        assert "prices (it had 3)" in cluster.log(1)
        for topic in admin.topics.all().keys() - {"orders"}:
            admin.configs.alter(Resource.topic(topic), {"quorumlog.original.replicas": None})
        admin.logs.flush()
        (warning,) = check_health(admin).warnings
        assert warning.startswith("topics have lost replicas in a restore: orders (it had 3). ")
    with (
        Cluster(3, settings=SETTINGS, object_store=MemoryObjects(), restore_from=lost.bucket(second.objects)) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        assert [admin.topics.describe(topic).replication_factor for topic in ("orders", "prices")] == [3, 1]
        admin.configs.alter(Resource.topic("prices"), {"quorumlog.original.replicas": "2"})
        wait_until(
            lambda: any("restore: prices (it had 2)." in one for one in check_health(admin).warnings),
            "the warning",
            timeout_s=TIMEOUT_S,
        )
        cluster.move("prices", to=[1, 2])
        wait_until(lambda: not any("prices" in one for one in check_health(admin).warnings), "its end", timeout_s=TIMEOUT_S)


def test_a_cluster_in_memory_is_not_restored_from_an_empty_store():
    with pytest.raises(LocalClusterError, match="has no metadata/"):
        Cluster(1, object_store=MemoryObjects(), restore_from=MemoryObjects()).__enter__()


# --- the command


@pytest.fixture
def restore(lost, tmp_path):
    for key, data in lost.objects.items():
        (tmp_path / "old" / key).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "old" / key).write_bytes(data)

    def run(*words, **settings):
        config = {"node_id": 1, "cluster_id": "new", "voters": "1@127.0.0.1:1", "data_dir": tmp_path / "data"}
        config |= {"remote_storage_url": tmp_path / "new", **settings}
        options = [f"--set={name}={value}" for name, value in config.items()]
        return CliRunner().invoke(main, ["restore", f"--from={tmp_path}/old", *options, *words], catch_exceptions=False)

    return run


def files(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_the_report_shows_how_far_the_records_reach(restore, lost):
    topics = {one["topic"]: one["partitions"] for one in json.loads(restore("--dry-run", "-o", "json").stdout)["topics"]}
    assert [one["newest_ms"] for one in topics["aged"]] == [lost.records["aged"][0][2]]
    partitions = [{"newest_ms": ms, "start_offset": 0, "end_offset": 1} for ms in (1 << 62, None, 86_400_000)]
    topic = {"topic": "orders", "from": "tiered", "bytes": 0, "partitions": partitions}
    *_, row = RestoreReport("old", "a", "b", [1], 0, 0, 0, 0, [topic], [], [], []).lines()
    assert row.endswith(f"1970-01-02T00:00:00Z to {1 << 62} ms; none in 1")


def test_the_topics_that_the_copy_has_changed_get_a_table_of_their_own():
    def report(ends, notes):
        logs = {name: [{"newest_ms": None, "start_offset": 0, "end_offset": end}] for name, end in ends.items()}
        topics = [{"topic": name, "from": "tiered", "bytes": 0, "partitions": log} for name, log in logs.items()]
        return RestoreReport("old", "a", "b", [1], 0, 0, 0, 0, topics, notes, [], [])

    before = report({"orders": 5, "prices": 5}, ["old"])
    _, heading, row, note = report({"orders": 3, "prices": 5}, ["old", "new"]).changes(before)
    assert (heading.split()[0], row.split()[:4], note) == ("TOPIC", ["orders", "tiered", "1", "3"], "note: new")
    assert not list(before.changes(before))


@pytest.mark.parametrize("cluster_id", ["old", "new"])
def test_certificates_of_another_cluster_are_named(restore, tmp_path, cluster_id):
    make_certificates(tmp_path / "certs", cluster_id=cluster_id, specs=[node_pair(cluster_id, 1, [])], validity=timedelta(days=1))
    result = restore("--dry-run", certs_dir=tmp_path / "certs")
    assert ("certs --dir NEW --cluster-id new" in result.stderr) == (cluster_id == "old")


def test_a_dry_run_reports_and_writes_nothing(restore, tmp_path):
    result = restore("--dry-run", "--output=json")
    report = json.loads(result.stdout)
    assert (result.exit_code, report["complete"], report["users"], report["acls"], report["damage"]) == (3, False, 1, 1, [])
    assert report["left_out"] == ["the records of topic scratch, which was neither tiered nor compacted"]
    assert {one["topic"]: one["from"] for one in report["topics"] if one["topic"][0] != "_"} == {
        "aged": "tiered",
        "grown": "tiered",
        "orders": "tiered",
        "prices": "back-up",
        "scratch": "none",
    }
    assert [path.name for path in tmp_path.iterdir()] == ["old"]


@pytest.mark.parametrize(
    ("words", "note"), [((), "gets retention.ms=-1"), (("--allow-deletion",), "will delete restored records")]
)
def test_retention_deletes_nothing_without_a_warning(restore, monkeypatch, words, note):
    assert "topic aged" not in restore("--dry-run", *words).stdout
    later_ns = time.time_ns() + HOUR_MS * 10**6
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)
    assert any(line.startswith("note: topic aged") and note in line for line in restore("--dry-run", *words).stdout.splitlines())


def test_each_prefix_gets_its_own_credentials(restore, monkeypatch):
    for prefix, name in (("", "writer"), ("RESTORE_FROM_", "reader")):
        monkeypatch.setenv(f"{prefix}AWS_ACCESS_KEY_ID", name)
        monkeypatch.setenv(f"{prefix}AWS_SECRET_ACCESS_KEY", "made-up")
    old, new = FakeS3(), FakeS3()
    with serving(old.respond) as old.endpoint, serving(new.respond) as new.endpoint:
        assert "has no metadata/" in restore(f"--from={old.url('old')}", remote_storage_url=new.url("new")).stderr
    for server, name in ((old, "reader"), (new, "writer")):
        assert {f"Credential={name}/" in one.headers["authorization"] for one in server.requests} == {True}


def test_a_target_that_is_not_new_is_refused(restore, tmp_path, lost):
    def refusal(*words, **settings):
        result = restore(*words, **settings)
        assert result.exit_code == 1
        return result.stderr

    (tmp_path / "link").symlink_to(tmp_path / "old")
    assert "overlaps" in refusal(remote_storage_url=tmp_path / "link")
    (tmp_path / "new" / "lost+found").mkdir(parents=True)
    assert "set remote_storage_url" in refusal(remote_storage_url="")
    for url in (tmp_path / "old", tmp_path / "old" / "below", f"file://{tmp_path}"):
        assert "overlaps" in refusal(remote_storage_url=url)
    (tmp_path / "used").mkdir()
    (tmp_path / "used" / "file").touch()
    assert "is not empty" in refusal(remote_storage_url=tmp_path / "used")
    assert "needs an empty directory" in refusal(data_dir=tmp_path / "used")
    CliRunner().invoke(main, ["format", f"--data-dir={tmp_path}/formatted", "--cluster-id=new", "--node-id=1"])
    assert "is formatted already" in refusal(data_dir=tmp_path / "formatted")
    assert "another cluster_id" in refusal(cluster_id=json.loads(restore("--dry-run", "-o", "json").stdout)["source_cluster_id"])
    assert "--nodes" in refusal("--nodes=2,3")
    assert [restore().exit_code, restore().exit_code] == [3, 3]
    assert "already restored into another directory" in refusal(data_dir=tmp_path / "second")
    assert "was begun with cluster_id new" in refusal(cluster_id="other")
    assert "restore into another prefix" in refusal(remote_storage_url=tmp_path / "third")
    assert files(tmp_path / "old") == lost.objects


@pytest.mark.slow
def test_a_restore_can_resume_after_an_interruption_at_any_write(restore, tmp_path, monkeypatch):
    put, left = DirectoryObjects.put, -1

    async def counted(store, key, data, **options):
        nonlocal left
        await put(store, key, data, **options)
        if (left := left - 1) == 0:
            raise ObjectStoreError("interrupted")

    def run(name):
        return restore(data_dir=tmp_path / f"data-{name}", remote_storage_url=tmp_path / f"new-{name}").exit_code

    def result(name):
        sizes = {key: len(data) for key, data in files(tmp_path / f"new-{name}" / "topics").items()}
        return sizes, {key: len(data) for key, data in files(tmp_path / f"data-{name}" / "logs").items()}

    monkeypatch.setattr(DirectoryObjects, "put", counted)
    monkeypatch.setattr(DirectoryObjects, "put_verified", counted)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    assert run("whole") == 3
    refused = None
    for count in range(1, -left):
        left = count
        assert run(count) == 1
        if (tmp_path / f"new-{count}" / "topics").exists() and not refused:
            refused = CliRunner().invoke(
                main, ["format", f"--data-dir={tmp_path}/data-{count}", "--cluster-id=new", "--node-id=1"]
            )
            assert "incomplete restore" in refused.stderr
        assert (run(count), result(count)) == (3, result("whole"))
    assert count > 20 and refused


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("harm", ["missing", "cut", "flipped"])
@pytest.mark.parametrize(("topic", "kind"), [("orders", "/0/segments/"), ("prices", ".piece")])
def test_damage_is_named_and_stops_the_restore(restore, lost, tmp_path, topic, kind, harm):
    key = lost.keys(topic, kind)[0 if kind != ".piece" else -1]
    path, data = tmp_path / "old" / key, lost.objects[key]
    path.unlink()
    if harm != "missing":
        path.write_bytes(data[:-1] if harm == "cut" else data[:70] + bytes([data[70] ^ 1]) + data[71:])
    result = restore()
    assert (result.exit_code, result.stderr.count(str(path)), f"of {topic}-0" in result.stderr) == (1, 1, True)
    if harm == "flipped":
        path.write_bytes(data)
        assert str(path) not in restore().output
    else:
        result = restore("--skip-damaged")
        assert (result.exit_code, f"not restored: {path}" in result.stdout) == (3, True)


@pytest.mark.slow
def test_the_records_around_skipped_objects_can_be_read(lost, monkeypatch):
    choice = restoration.RestoreOptions
    monkeypatch.setattr(restoration, "RestoreOptions", lambda nodes: choice(nodes, skip_damaged=True))
    old, keys = lost.bucket(), lost.keys("orders", "/1/segments/")
    start, end = (int(key.rpartition("/")[2][:20]) for key in keys[1:3])
    del old.objects[keys[1]], old.objects[lost.keys("prices", ".piece")[-1]]
    with Cluster(1, settings=SETTINGS, object_store=MemoryObjects(), restore_from=old) as cluster:
        assert read(cluster, "orders") == [one for one in lost.records["orders"] if one[0] == 0 or not start <= one[1] < end]
        write(cluster, "prices", [(b"key", b"new")])
        assert read(cluster, "prices")[-1][1] > lost.records["prices"][-1][1]


@pytest.mark.parametrize(
    ("topic", "kind", "status", "loss"), [("orders", "/0/manifests/", 3, "possibly"), ("prices", ".list", 1, "all")]
)
@pytest.mark.parametrize("data", [None, b"damaged"])
def test_a_lost_manifest_or_list_is_named(restore, lost, tmp_path, monkeypatch, topic, kind, status, loss, data):
    monkeypatch.setattr(restoration, "SETTLING_S", 0)
    for key in lost.keys(topic, kind):
        (tmp_path / "old" / key).write_bytes(data) if data else (tmp_path / "old" / key).unlink()
    result = restore("--dry-run")
    assert (result.exit_code, f"{loss} records of {topic}-0" in result.stdout) == (status, True)


@pytest.mark.extended
@pytest.mark.slow
def test_a_manifest_with_pages_is_restored_twice(lost, monkeypatch):
    monkeypatch.setattr(completion, "PAGE_ENTRIES", 2)
    bucket = lost.bucket()
    for _ in range(2):
        old, bucket = lost.bucket(bucket.objects), MemoryObjects()
        with Cluster(1, settings=SETTINGS, object_store=bucket, restore_from=old) as cluster:
            assert read(cluster, "orders") == lost.records["orders"]
            with Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
                for topic in ("prices", "_schemas", "__consumer_offsets"):
                    wait_until(
                        lambda topic=topic, bucket=bucket, admin=admin: is_backed_up(admin, bucket, topic),
                        topic,
                        timeout_s=TIMEOUT_S,
                    )
            wait_until(
                lambda bucket=bucket: any("metadata/" in key for key in dict(bucket.objects)), "the metadata", timeout_s=TIMEOUT_S
            )
        assert any("/pages/" in key for key in bucket.objects)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("seed", slow_except([0], range(5)))
def test_nodes_that_are_restored_at_once_through_a_failing_store_get_the_same_state(lost, seed):
    old, new = lost.bucket(), MemoryObjects(seed=seed)
    new.faults = ObjectFaults(jitter_s=0.001, failing=0.005, lost_responses=0.01, late_writes=0.01, late_s=0.01)

    async def restored(node_id):
        voters = "1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3"
        config = load_config(
            environment={}, overrides={"node_id": str(node_id), "cluster_id": "new", "voters": voters, "data_dir": "x"}
        )
        disk, store = MemoryDisk(medium := Medium()), MemoryStore(medium)
        for _ in range(100):
            with suppress(ObjectStoreError):
                run = restoration.BucketRestore(config, restoration.RestoreOptions(), old=old, new=new)
                await run.prepare(store, wall_ms=node_id)
                await run.run(disk, store, lambda *_: lambda _: None)
                paths = [f"logs/{log}/{name}" for log in disk.list("logs") for name in disk.list(f"logs/{log}")]
                return {path: disk.read_file(path) for path in ("raft/snapshot", *paths)}
        raise AssertionError("the restore fails again and again")

    async def all_nodes():
        return await asyncio.gather(*map(restored, (1, 2, 3)))

    first, second, third = asyncio.run(all_nodes())
    assert first == second == third and len(first) > 3
