"""Tests of cluster identities, which keep a mirror from following a source that was reformatted."""

from contextlib import ExitStack

import pytest

from quorumlog.admin.identity import read_identity
from quorumlog.admin.mirrors.status import status_of
from quorumlog.local.layout import ReservedPorts
from quorumlog.node.features.mirror.sync import Sync
from quorumlog.testing import Cluster
from quorumlog.wire.identity import why_another_cluster
from tests.mirror.conftest import SETTINGS
from tests.mirror.operating import TIMEOUT_S, acl, create, run, values, wait_for, write
from tests.mirror.other_sources import KAFKA, report_level
from tests.support.waiting import wait_until


def test_an_identity_needs_no_permission_and_is_new_after_formatting(start):
    first, second = (start({"authorization": "acl", "super_users": "User:root", "cluster_id": "prod"}) for _ in range(2))
    assert why_another_cluster(read_identity(first.client), read_identity(second.client)) == "it was formatted again"


def test_a_mirror_stops_at_a_source_of_an_old_level_and_continues_after_its_upgrade(old, new, monkeypatch):
    create(new, "copy", old, "--topic", "orders")
    wait_for(new, "copy", high_watermark=3)
    run(new, "mirror", "pause", "copy")
    write(old, "orders", "d")
    with monkeypatch.context() as patch:
        report_level(patch, old, 5)
        assert "stop all nodes" in create(new, "other", old, "--topic", "orders", status=1).output
        run(new, "mirror", "resume", "copy")
        wait_until(lambda: "the source has level 5" in run(new, "mirror", "describe", "copy").output, timeout_s=TIMEOUT_S)
        assert len(values(new, "orders")) == 3
    wait_for(new, "copy", high_watermark=4)


@pytest.fixture
def rebuild():
    """A function that replaces the source with an empty cluster that has the same address and id."""
    ports = ReservedPorts(1)
    with ExitStack() as running:

        def rebuild():
            running.close()
            return running.enter_context(Cluster(1, settings=SETTINGS | {"cluster_id": "prod"}, base_port=ports.base_port))

        yield rebuild
    ports.release()


@pytest.mark.sampled(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("is_kafka", [False, True])
def test_a_source_that_returns_empty_changes_nothing_until_it_is_accepted(rebuild, new, is_kafka, monkeypatch):
    async def only_connect(sync, _cycle):
        await sync._source.topics(())

    monkeypatch.setattr(Sync, "_refresh_pin", only_connect)  # as if the source were replaced in the middle of each cycle
    source = rebuild()
    if is_kafka:
        report_level(monkeypatch, source, KAFKA)
    write(source, source.create_topic("orders"), "a")
    acl(source, "bob", "read", "topic:orders")
    create(new, "copy", source, "--topics", ".*", "--rules")
    wait_for(new, "copy", high_watermark=1)
    run(new, "mirror", "pause", "copy")
    source = rebuild()
    source.create_topic("carts")
    run(new, "mirror", "resume", "copy")

    wait_until(
        lambda: status_of(new.client, "copy").source_change or not new.client.acls.describe(), "a round", timeout_s=TIMEOUT_S
    )
    assert (len(new.client.acls.describe()), values(new, "orders"), "carts" in new.topics()) == (1, [(0, "a")], False)
    assert "--accept-new-source" in run(new, "cluster", "health", status=1).output
    run(new, "mirror", "alter", "copy", "--source", source.bootstrap_servers, "--accept-new-source", "--yes")
    wait_until(lambda: "carts" in new.topics() and not new.client.acls.describe(), "the new source", timeout_s=TIMEOUT_S)
