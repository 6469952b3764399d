"""Tests of choosing the nodes that share the fewest hosts and racks with other nodes."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.replicas.failure_domains import FailureDomains
from tests.metadata.given import broker_record, image_of

HOSTS = st.one_of(st.none(), st.sampled_from("123"))
RACKS = st.one_of(st.none(), st.sampled_from("ab"))


@given(st.lists(st.tuples(HOSTS, RACKS), min_size=1, max_size=8), st.data())
def test_the_farthest_nodes_avoid_shared_hosts_before_shared_racks(
    drawn: list[tuple[str | None, str | None]], data: st.DataObject
) -> None:
    """`farthest_from` avoids a shared host first and a shared rack second, even if a host claims several racks."""
    image = image_of([broker_record(node, node + 1, host=host, rack=rack) for node, (host, rack) in enumerate(drawn)])
    places, nodes = FailureDomains(image.brokers), list(range(len(drawn)))
    chosen = data.draw(st.sets(st.sampled_from(nodes)))

    def shared(node: int) -> tuple[bool, bool]:
        host, rack = drawn[node]
        return host is not None and host in {drawn[one][0] for one in chosen}, rack in {drawn[one][1] for one in chosen}

    others = [node for node in nodes if node not in chosen]
    if others:
        least = min(map(shared, others))
        assert places.farthest_from(others, chosen) == [node for node in others if shared(node) == least]
        assert places.farthest_from(others, chosen) == [node for node in others if places.is_apart(node, chosen)]


def test_a_registered_host_outlives_a_snapshot() -> None:
    """The host of each broker is preserved in a metadata snapshot."""
    image = image_of([broker_record(1, 1, host="m1", rack="a"), broker_record(2, 2)])
    again = load_image(dump_image(image))
    assert [broker.host for _, broker in sorted(again.brokers.items())] == ["m1", None]
