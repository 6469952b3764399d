"""Tests of cluster identities, which keep a mirror from following a source that was reformatted."""

from contextlib import ExitStack

import pytest

from quorumlog.admin.features import Direction
from quorumlog.admin.identity import read_identity
from quorumlog.admin.mirrors.status import status_of
from quorumlog.local.layout import ReservedPorts
from quorumlog.node.features.mirror.sync import Sync
from quorumlog.testing import Cluster
from quorumlog.wire.identity import why_another_cluster
from tests.mirror.conftest import SETTINGS
from tests.mirror.operating import TIMEOUT_S, acl, create, run, values, wait_for, write
from tests.support.waiting import wait_until


def test_an_identity_needs_no_permission_and_is_new_after_formatting(start):
    first, second = (start({"authorization": "acl", "super_users": "User:root", "cluster_id": "prod"}) for _ in range(2))
    assert why_another_cluster(read_identity(first.client), read_identity(second.client)) == "it was formatted again"


def test_an_identity_outlasts_a_downgrade_and_an_upgrade(old):
    pinned = read_identity(old.client)
    for level, direction in ((4, Direction.SAFE_DOWNGRADE), (5, Direction.UPGRADE)):
        old.client.features.update(level, direction)
        seen = read_identity(old.client)
        assert bool(seen.incarnation) == (level == 5)
        assert why_another_cluster(pinned, seen) is None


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


@pytest.mark.slow
@pytest.mark.parametrize("at_level_4", ["neither", "source", "destination"])
def test_a_source_that_returns_empty_changes_nothing_until_it_is_accepted(rebuild, new, at_level_4, monkeypatch):
    async def only_connect(sync, _round):
        await sync._source.topics(())

    monkeypatch.setattr(Sync, "_refresh_pin", only_connect)  # as if the source were replaced in the middle of each round
    source = rebuild()
    if at_level_4 != "neither":
        run(source if at_level_4 == "source" else new, "features", "downgrade", 4, "--yes")
    write(source, source.create_topic("orders"), "a")
    acl(source, "bob", "read", "topic:orders")
    create(new, "copy", source, "--topics", ".*", "--rules")
    wait_for(new, "copy", high_watermark=1)
    run(new, "mirror", "pause", "copy")
    source = rebuild()
    source.create_topic("carts")
    if at_level_4 == "destination":
        run(new, "features", "upgrade", "--yes")
    run(new, "mirror", "resume", "copy")

    wait_until(
        lambda: status_of(new.client, "copy").source_change or not new.client.acls.describe(), "a round", timeout_s=TIMEOUT_S
    )
    assert (len(new.client.acls.describe()), values(new, "orders"), "carts" in new.topics()) == (1, [(0, "a")], False)
    assert "--accept-new-source" in run(new, "cluster", "health", status=1).output
    run(new, "mirror", "alter", "copy", "--source", source.bootstrap_servers, "--accept-new-source")
    wait_until(lambda: "carts" in new.topics() and not new.client.acls.describe(), "the new source", timeout_s=TIMEOUT_S)
