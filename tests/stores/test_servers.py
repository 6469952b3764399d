"""Tests of tiered storage and its error messages against real object store servers."""

from asyncio import run
from contextlib import closing

import pytest

from quorumlog.admin import Admin
from quorumlog.host import object_bucket
from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStoreError
from quorumlog.testing import LocalCluster
from tests.stores.servers import SERVERS
from tests.support.events import numbered, produce_all, synthetic_events
from tests.support.waiting import wait_until
from tests.tiering.shop import TIERED, TIMEOUT_S, is_backed_up, read, wait_uploaded

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300)]

SETTINGS = {"remote_upload_interval_ms": 500, "remote_object_bytes": 1 << 20, "retention_check_interval_ms": 500}


def on(name, *values):
    return pytest.param(name, *values, marks=pytest.mark.needs(name))


@pytest.mark.process
@pytest.mark.parametrize("name", [on(name) for name in SERVERS])
def test_a_node_tiers_reads_back_and_is_restored(servers, name, monkeypatch):
    server = servers(name)
    for variable, value in server.variables.items():
        monkeypatch.setenv(variable, value)
    with (
        LocalCluster(1, settings={**SETTINGS, "remote_storage_url": server.url("old")}) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
        closing(server.open("old")) as bucket,
    ):
        cluster.create_topic("orders", configs=TIERED)
        promises = produce_all(cluster.bootstrap_servers, "orders", numbered(synthetic_events(5000, size=1000)))
        wait_uploaded(admin, "orders", is_deleted_locally=True)
        before = read(cluster, "orders")
        assert {int(one[4][:12]): one[:2] for one in before} == promises.acknowledged
        cluster.coordinator("reader")
        wait_until(lambda: is_backed_up(admin, bucket, "__consumer_offsets"), "the backup of the groups", timeout_s=TIMEOUT_S)
    with LocalCluster(1, settings={"remote_storage_url": server.url("new")}, restore_from=server.url("old")) as cluster:
        assert (len(before), read(cluster, "orders")) == (5000, before)


@pytest.mark.parametrize(
    ("name", "right", "wrong", "cause"),
    [
        on("minio", "eu-west-1", "us-west-2", "another region"),
        on("minio", "ca_file", "sse_kms_key_id", "no trusted CA"),
        *(on(name, "//logs", "//other", "the bucket does not exist") for name in ("seaweedfs", "minio", "azurite")),
    ],
)
def test_a_mistake_in_the_url_is_named(servers, name, right, wrong, cause):
    store = open_object_store(servers(name).url("p").replace(right, wrong), servers(name).keys)
    for call in (store.size, store.get):
        with pytest.raises(ObjectStoreError, match=cause):
            run(call("key"))


@pytest.mark.parametrize(("name", "reads"), [on("seaweedfs", 1), on("minio", 0), on("azurite", 1), on("fake-gcs", 1)])
def test_an_upload_is_read_back_unless_the_server_checks_it(servers, name, reads, monkeypatch):
    checks = []
    monkeypatch.setattr(object_bucket, "check_upload", lambda *_: checks.append(name))
    run(servers(name).open("checked").put_verified("key", bytes(100_000)))
    assert len(checks) == reads
