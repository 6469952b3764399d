"""Tests of when a leader redirects a consumer to a replica in the consumer's rack."""

from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.metadata.image import Endpoint
from quorumlog.node.config import LEADER_SELECTOR, RACK_AWARE_SELECTOR
from quorumlog.node.handlers.shared.closest_replica import ClosestReplica
from quorumlog.wire.fetch import FetchPartition

RACKS = {1: "a", 2: "b", 3: "c", 4: "b"}


class FakeLeader:
    """A fake leader on node 1 with the offsets 10 to 19. Follower 4 has all of them, and follower 2 lacks the last."""

    node_id = 1
    replicated_from = 10
    high_watermark = 19

    @property
    def leader(self) -> FakeLeader:
        return self

    status = replica = leader

    def read_replicas(self, offset: int) -> tuple[int, ...]:
        return (4, 2) if offset < 19 else (4,)


def chosen(rack: str, offset: int = 15, *, fenced: int | None = None, selector: str = RACK_AWARE_SELECTOR) -> int | None:
    place = Endpoint("localhost", 9092)
    brokers = {
        node: SimpleNamespace(rack=name, fenced=node == fenced, endpoint=lambda _listener: place) for node, name in RACKS.items()
    }
    image = SimpleNamespace(brokers=brokers)
    services: Any = SimpleNamespace(image=image, config=SimpleNamespace(replica_selector_class=selector))
    closest = ClosestReplica.of(services, rack, "PLAINTEXT")
    leader: Any = FakeLeader()
    return closest.replica_for(leader, FetchPartition(0, offset, 1000)) if closest is not None else None


@pytest.mark.parametrize(
    ("rack", "node"),
    [("b", 4), ("a", None), ("c", None), ("elsewhere", None), ("", None)],
    ids=["the furthest there", "the leader's own", "nobody in sync there", "nobody there", "untold"],
)
def test_a_consumer_is_redirected_to_a_replica_in_its_rack(rack: str, node: int | None) -> None:
    """A consumer is redirected to an in-sync follower in its rack, and otherwise stays with the leader."""
    assert chosen(rack) == node


def test_a_fenced_broker_is_no_choice() -> None:
    """A consumer is redirected to another replica in its rack if the best replica's broker is fenced."""
    assert chosen("b", fenced=4) == 2


@pytest.mark.parametrize("offset", [9, 20])
def test_an_offset_out_of_range_stays_with_the_leader(offset: int) -> None:
    """A fetch with an out-of-range offset is not redirected, since only the leader knows the log's true range."""
    assert chosen("b", offset) is None


@pytest.mark.parametrize("selector", ["", LEADER_SELECTOR])
def test_by_default_no_consumer_is_redirected(selector: str) -> None:
    """Without the rack-aware replica selector, all consumers read from the leader, as in Kafka."""
    assert chosen("b", selector=selector) is None
