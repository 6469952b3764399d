"""Tests that a pinned cluster identity survives ordinary changes, and rejects another cluster at the same address."""

from uuid import UUID

import pytest

from quorumlog.wire.identity import PINNED_TOPICS_MAX, ClusterIdentity, parse_identity, updated_pin, why_another_cluster


def cluster(incarnation="", cluster_id="prod", **topics):
    return ClusterIdentity(cluster_id, incarnation, {name: UUID(int=number) for name, number in topics.items()})


SAME = {
    "all topics deleted": (cluster("formatted-1", orders=1), cluster("formatted-1")),
    "downgrade": (cluster("formatted-1", orders=1), cluster(orders=1)),
    "downgrade and upgrade": (cluster("formatted-1", orders=1), cluster("upgraded-2", orders=1)),
    "pinned from topics alone": (cluster(cluster_id="", orders=1), cluster("formatted-1", orders=1)),
    "topic created again": (cluster(orders=1, __consumer_offsets=2), cluster(orders=3, __consumer_offsets=2)),
    "upgrade to Kafka 2.8": (cluster(orders=0), cluster(orders=1)),
    "nothing pinned": (ClusterIdentity(), cluster(orders=1)),
}
OTHER = {
    "formatted": (cluster("formatted-1"), cluster("formatted-2")),
    "restored": (cluster("upgraded-1", orders=1), cluster("restored-2", orders=1)),
    "formatted by an old version": (cluster("formatted-1", orders=1), cluster("upgraded-2", orders=2)),
    "other cluster id": (cluster(orders=1), cluster(cluster_id="test", orders=1)),
    "Kafka with the same names": (cluster(orders=1, __consumer_offsets=2), cluster(orders=3, __consumer_offsets=4)),
    "empty Kafka 2.7": (cluster(orders=0, __consumer_offsets=0), cluster(__consumer_offsets=0)),
}


@pytest.mark.parametrize("case", [*SAME, *OTHER])
def test_only_the_pinned_cluster_is_accepted(case):
    pinned, seen = (SAME | OTHER)[case]
    assert (why_another_cluster(parse_identity(pinned.as_text()), seen) is None) == (case in SAME)


def test_a_pin_is_bounded_and_keeps_the_topics_that_have_lasted():
    seen = cluster(old=1, __consumer_offsets=2, **{f"A{number}": number for number in range(3, 100)})
    pin = updated_pin(cluster(old=1, deleted=200), seen)
    assert len(pin.topic_ids) == PINNED_TOPICS_MAX
    assert {"old", "__consumer_offsets"} <= pin.topic_ids.keys() <= seen.topic_ids.keys()
