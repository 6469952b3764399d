"""Tests of the object store backups of compacted topics, and of the tier status in commands and the console."""

import json

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.settings.servers import Servers
from quorumlog.partitions.remote.backup import decode_backup
from quorumlog.partitions.replication.replica import ReplicaCore
from quorumlog.testing import Cluster, MemoryObjects, ObjectFaults
from quorumlog.web.console import Console, ConsoleSettings
from tests.cli.conftest import run
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, TIMEOUT_S, is_backed_up, read, wait_uploaded, write
from tests.web.conftest import Api

__all__ = ["run"]

COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": 0}


@pytest.fixture
def store():
    return MemoryObjects()


@pytest.fixture
def cluster(store):
    with Cluster(settings=QUICK, object_store=store) as running:
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers, timeout_s=60) as client:
        yield client


def compact(admin):
    admin.logs.wait_for_compaction("prices", admin.logs.compact("prices"))


def copy_of(admin, store):
    if admin.topics.find("__consumer_offsets"):  # a consumer creates it, and a restore needs its first backup
        wait_until(lambda: is_backed_up(admin, store, "__consumer_offsets"), "the backup of the groups", timeout_s=TIMEOUT_S)
    wait_until(
        lambda: any(b"prices" in store.objects.get(key, b"") for key in keys_in(store, "metadata/")),
        "the metadata",
        timeout_s=TIMEOUT_S,
    )
    old = MemoryObjects()
    old.objects = dict(store.objects)
    return old


def restored_prices(admin, store):
    with Cluster(1, object_store=MemoryObjects(), restore_from=copy_of(admin, store)) as cluster:
        return {key: value for *_, key, value in read(cluster, "prices") if value is not None}


def keys_in(store, folder):
    return [key for key in dict(store.objects) if key.startswith(folder)]


def test_a_deleted_key_stays_deleted_if_its_tombstone_was_never_saved(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    write(cluster, "prices", [(b"gone", b"1"), (b"kept", b"2")])
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the first backup", timeout_s=TIMEOUT_S)
    cluster.fail_store()
    write(cluster, "prices", [(b"gone", None)])
    for _ in range(3):
        write(cluster, "prices", [(b"other", b"3")])
        compact(admin)
    assert b"gone" not in [one[3] for one in read(cluster, "prices")]
    cluster.heal()
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the second backup", timeout_s=TIMEOUT_S)
    assert restored_prices(admin, store) == {b"kept": b"2", b"other": b"3"}


@pytest.mark.slow
def test_backups_survive_lost_and_late_requests_and_new_leaders(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    store.faults = ObjectFaults(failing=0.1, lost_responses=0.2, late_writes=0.2, late_s=0.3, stale_listings_s=0.2)
    for number in range(6):
        write(cluster, "prices", [(b"%d" % key, b"%d" % number) for key in range(number, 9)])
        wait_until(lambda: is_backed_up(admin, store, "prices"), "a backup", timeout_s=TIMEOUT_S)
        if number % 2:
            cluster.move("prices", to=cluster.leader("prices") % 3 + 1)
    assert restored_prices(admin, store) == {b"%d" % key: b"%d" % min(key, 5) for key in range(9)}


@pytest.mark.extended
def test_replaced_objects_and_deleted_topics_leave_the_bucket(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    for _ in range(3):
        write(cluster, "prices", [(b"key", bytes(100_000))] * 2)
        wait_until(lambda: is_backed_up(admin, store, "prices"), "a backup", timeout_s=TIMEOUT_S)
    compact(admin)
    folder = f"backups/{admin.topics.describe('prices').id.hex}"
    wait_until(
        lambda: sum(len(store.objects.get(key, b"")) for key in keys_in(store, folder)) < 101_000,
        "a smaller backup",
        timeout_s=TIMEOUT_S,
    )
    cluster.delete_topic("prices")
    wait_until(lambda: not keys_in(store, folder) and len(keys_in(store, "metadata/")) == 1, "the deletion", timeout_s=TIMEOUT_S)
    puts = store.requests["put"]
    cluster.advance(3600)
    assert store.requests["put"] <= puts + 3, "an idle cluster writes only its metadata, after the elections of the jump"


@pytest.mark.slow
def test_a_new_leader_keeps_the_old_backup_until_it_knows_what_is_committed(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    write(cluster, "prices", [(b"key", b"1")])
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the backup", timeout_s=TIMEOUT_S)
    old, new, ends = copy_of(admin, store), MemoryObjects(), []
    put = new.put

    async def noting(key, data, **options):
        if key.endswith(".list"):
            ends.append(decode_backup(data).end_offset)
        await put(key, data, **options)

    new.put = noting
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ReplicaCore, "knows_committed", False)
        with Cluster(settings=QUICK, object_store=new, restore_from=old) as restored:
            restored.advance(5)
            assert ends == []
            patch.undo()
            wait_until(lambda: ends, "the first backup", timeout_s=TIMEOUT_S)
    assert set(ends) == {1}


def test_a_piece_that_was_lost_is_written_again(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    write(cluster, "prices", [(b"large", bytes(300_000))])
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the backup", timeout_s=TIMEOUT_S)
    (piece,) = [key for key in keys_in(store, "backups/") if key.endswith(".piece")]
    del store.objects[piece]
    write(cluster, "prices", [(b"small", b"1")])
    wait_until(lambda: any(len(data) > 300_000 for data in dict(store.objects).values()), "a new piece", timeout_s=TIMEOUT_S)
    wait_until(
        lambda: is_backed_up(admin, store, "prices") and len(keys_in(store, "backups/")) == 2, "its list", timeout_s=TIMEOUT_S
    )
    assert restored_prices(admin, store) == {b"large": bytes(300_000), b"small": b"1"}


def test_a_topic_that_is_no_longer_compacted_has_no_backup(cluster, admin, store):
    cluster.create_topic("prices", configs=COMPACTED)
    write(cluster, "prices", [(b"key", b"1")])
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the backup", timeout_s=TIMEOUT_S)
    admin.configs.alter(Resource.topic("prices"), {"cleanup.policy": "delete"})
    wait_until(lambda: not keys_in(store, "backups/"), "its deletion", timeout_s=TIMEOUT_S)
    admin.configs.alter(Resource.topic("prices"), {"cleanup.policy": "compact"})
    wait_until(lambda: is_backed_up(admin, store, "prices"), "a new backup", timeout_s=TIMEOUT_S)


@pytest.mark.extended
def test_a_delayed_record_of_a_compacted_topic_is_delivered_after_a_restore(cluster, admin, store):
    cluster.create_topic("prices", configs={**COMPACTED, "quorumlog.delay.enable": "true"})
    write(cluster, "prices", [(b"key", b"later")], headers={"deliver-after-ms": "3600000"})
    wait_until(lambda: is_backed_up(admin, store, "prices"), "the backup", timeout_s=TIMEOUT_S)
    with Cluster(1, object_store=MemoryObjects(), restore_from=copy_of(admin, store)) as restored:
        assert read(restored, "prices") == []
        restored.advance(3601)
        assert [one[4] for one in wait_until(lambda: read(restored, "prices"), "the delivery", timeout_s=TIMEOUT_S)] == [b"later"]


@pytest.mark.extended
def test_the_commands_and_the_console_show_sizes_the_lag_and_a_failing_store(cluster, admin, store, run):
    at = ("-b", cluster.bootstrap_servers)
    cluster.create_topic("orders", configs=TIERED)
    write(cluster, "orders", [(None, bytes(1000))] * 10)
    wait_uploaded(admin, "orders", is_deleted_locally=True)
    wait_until(lambda: check_health(admin).healthy, "health", timeout_s=TIMEOUT_S)
    cluster.fail_store()
    write(cluster, "orders", [(None, bytes(1000))] * 5)
    wait_until(lambda: "the upload fails" in run("topics", "describe", "orders", *at).stderr, "the failure", timeout_s=TIMEOUT_S)
    health = run("cluster", "health", *at)
    assert (health.exit_code, "cannot use the object store" in health.stdout) == (1, True)

    tier = json.loads(run("topics", "describe", "orders", "--output=json", *at).stdout)["partitions"][0]["tier"]
    assert (tier["local_start_offset"], tier["remote_bytes"] // 1000, tier["lag_bytes"] // 1000) == (10, 10, 5)
    reads = store.requests["get"]
    usage = json.loads(run("disk", "usage", "--output=json", *at).stdout)["topics"][0]
    assert (usage["topic"], usage["size"] // 1000, usage["tiers"]["remote_bytes"]) == ("orders", 15, tier["remote_bytes"])
    assert (usage["oldest_s"], store.requests["get"]) == (None, reads), "it does not wait for the store"
    assert "remote" in run("disk", "usage", *at).stdout.lower()
    with Console(ConsoleSettings(Servers(cluster.bootstrap_servers), port=0)) as console, (api := Api(console)).http:
        shown = api.get("topic/tiers", name="orders")
    assert (shown["remote_bytes"], shown["lag_bytes"]) == (tier["remote_bytes"], tier["lag_bytes"])
    cluster.heal()
    wait_until(lambda: check_health(admin).healthy, "health", timeout_s=TIMEOUT_S)


def test_capacity_counts_the_local_retention_for_disks(run):
    words = ("capacity", "--rate=10MB/s", "--partitions=60", "--output=json")
    tiered = json.loads(run(*words, "--retention=365d", "--local-retention=1d").stdout)
    assert tiered["disk_per_machine"] == json.loads(run(*words, "--retention=1d").stdout)["disk_per_machine"]
    assert tiered["object_store"] == 10**7 * 365 * 86_400
    assert run(*words, "--retention=1d", "--local-retention=2d").exit_code == 2
