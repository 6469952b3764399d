"""Tests that webhook ids stay the same after a mirror is promoted, so that receivers can deduplicate."""

from uuid import uuid4

import pytest

from quorumlog.admin.subscriptions.identity import read_origins
from quorumlog.web.gateway.push import AllowList, Pusher
from quorumlog.wire.lineage import STILL_COPIED, Fork, origin
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve
from tests.mirror.operating import create, run


@pytest.mark.extended
def test_records_keep_their_ids_after_a_promotion(old, new):
    with Hook() as hook:
        run(old, "subscriptions", "create", "billing", "--topic", "orders", "--url", hook.url, "--from", "earliest")
        create(new, "move", old, "--topics", ".*", "--groups", ".*")
        run(new, "mirror", "promote", "move")
        run(new, "subscriptions", "resume", "billing")
        for cluster, count in ((old, 3), (new, 6)):
            with Pusher(cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1):
                hook.wait_for(count)
        assert len({one.headers["webhook-id"] for one in hook.requests}) == 3
    first, second = (str(one.client.topics.describe("orders").id) for one in (old, new))
    origins = read_origins(new.client, "billing")
    assert [origins.original_topic_id(one, (0, offset)) for one in (first, second) for offset in (2, 3)] == [
        first,
        first,
        first,
        second,
    ]


def test_an_offset_that_a_restore_has_freed_is_no_longer_the_ancestors():
    first, second, third = uuid4(), uuid4(), uuid4()
    forks = [Fork(first, False, (9,), (0,)), Fork(second, True, (5,), (1,)), Fork(second, False, (STILL_COPIED,), (-1,))]
    assert [origin(forks, third, *place) for place in ((0, 4), (0, 5), (1, 0))] == [first, second, third]
