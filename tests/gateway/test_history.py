"""Tests of resuming the gateway's event streams and paged reads after a mirror failover or a restore."""

import json
import re

import pytest

from quorumlog.admin import Servers
from quorumlog.testing import Cluster, MemoryObjects
from tests.gateway.client import events, serving
from tests.support.losing import fail_over, restored, send, transact
from tests.tiering.shop import QUICK, TIERED

STREAM, PAGE = "/topics/orders/events", "/topics/orders/partitions/0/records"
ID_OF_996E0CD2 = re.compile(r"(?:([0-9a-f]{8})/)?([0-9]{1,9}:[0-9]{1,18}(?:,[0-9]{1,9}:[0-9]{1,18})*)")


def event_after(rest, last):
    with rest.http.stream("GET", f"{STREAM}?format=json", headers={"Last-Event-ID": last}) as response:
        event = next(one for one in events(response) if "data" in one)
    return event["id"], json.loads(event["data"])["value"]


def positions_around_a_loss(old):
    """Append two records that will be lost, and return the gateway position before them and two positions among them.

    The topic must already have one record, which survives.
    """
    transact(old, "orders", "2", "3")
    with serving(Servers(old.bootstrap_servers)) as rest:
        kept, _ = event_after(rest, "0:0")
        assert rest.get(PAGE, position="", count=1)["next_position"] == kept
        return kept, [event_after(rest, kept)[0], rest.get(PAGE, position=kept)["next_position"]]


def check_positions(new, kept, lost):
    send(new, "orders", "7", "8", "9", "10")
    topic_id, pairs = ID_OF_996E0CD2.fullmatch(kept).groups()
    assert dict(pair.split(":") for pair in pairs.split(",")) == {"0": "1"}
    with serving(Servers(new.bootstrap_servers)) as rest:
        for position in (kept, f"{topic_id}/0:1", "0:1"):
            last, value = event_after(rest, position)
            assert (value, rest.values("orders", position=last)) == (7, [8, 9, 10])
        for position in lost:
            assert "from offset 1" in rest.get(STREAM, headers={"Last-Event-ID": position}, fails=41601)
            assert "from offset 1" in rest.get(PAGE, position=position, fails=41601)
        rest.get(PAGE, position="0:99999999999,0:1", fails=422)
        rest.get(PAGE, position="00000001/5:1", fails=40401)


@pytest.mark.slow
def test_positions_after_a_failover(cluster):
    send(cluster, cluster.create_topic("orders"), "1")
    with Cluster(nodes=1) as new:
        fail_over(new, cluster, "orders")
        check_positions(new, *positions_around_a_loss(cluster))


@pytest.mark.slow
def test_positions_after_a_restore():
    with Cluster(1, settings=QUICK, object_store=(store := MemoryObjects())) as old:
        send(old, old.create_topic("orders", configs=TIERED), "1")
        new = restored(old, store, "orders")
        kept, lost = positions_around_a_loss(old)
    with new:
        check_positions(new, kept, lost)
