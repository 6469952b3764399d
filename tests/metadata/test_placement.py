"""Tests that replica placement spreads leaders and replicas over brokers, hosts and racks."""

from collections import Counter
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from quorumlog.metadata.image import Image
from quorumlog.metadata.replicas.placement import BrokerLoad, Placer, Replicas
from tests.metadata.given import broker_record, image_of, state


def image_with_racks(racks: list[str | None]) -> Image:
    return image_of([broker_record(node, node + 1, rack=rack) for node, rack in enumerate(racks)])


def spread(counts: Counter[int], nodes: int) -> int:
    held = [counts[node] for node in range(nodes)]
    return max(held) - min(held)


def leaders_of(placed: list[Replicas]) -> Counter[int]:
    return Counter(replicas[0] for replicas in placed)


def holders_of(placed: list[Replicas]) -> Counter[int]:
    return Counter(node for replicas in placed for node in replicas)


@given(st.data(), st.integers(1, 9), st.integers(1, 40))
def test_without_racks_everything_is_even(data: st.DataObject, nodes: int, count: int) -> None:
    """Leaders of a topic differ by at most one between brokers, replicas by at most two."""
    replication_factor = data.draw(st.integers(1, min(nodes, 4)))
    placed = Placer(image_with_racks([None] * nodes)).place((), count, replication_factor)
    assert all(len(set(replicas)) == replication_factor for replicas in placed)
    assert spread(leaders_of(placed), nodes) <= 1
    assert spread(holders_of(placed), nodes) <= 2


@given(st.lists(st.sampled_from(["a", "b", "c"]), min_size=1, max_size=9), st.data(), st.integers(1, 20))
def test_replicas_stand_on_as_many_racks_as_there_are(racks: list[str | None], data: st.DataObject, count: int) -> None:
    """No two replicas share a rack while another rack is unused, and leaders stay even, for any rack sizes."""
    replication_factor = data.draw(st.integers(1, min(len(racks), 4)))
    placed = Placer(image_with_racks(racks)).place((), count, replication_factor)
    for replicas in placed:
        assert len({racks[node] for node in replicas}) == min(replication_factor, len(set(racks)))
    assert spread(leaders_of(placed), len(racks)) <= 1


@given(st.lists(st.sampled_from(["a1", "a2", "b1", "b2", None]), min_size=1, max_size=9), st.data(), st.integers(1, 20))
def test_replicas_stand_on_as_many_hosts_as_there_are(hosts: list[str | None], data: st.DataObject, count: int) -> None:
    """Replicas use as many hosts and racks as possible, and a replacement replica also prefers an unused host.

    A node without a host counts as its own host.
    """
    image = image_of([broker_record(node, node + 1, rack=host and host[0], host=host) for node, host in enumerate(hosts)])
    places = {node: (host or node, host and host[0]) for node, host in enumerate(hosts)}
    replication_factor = data.draw(st.integers(1, min(len(hosts), 4)))

    def check(replicas: Replicas, nodes: set[int]) -> None:
        for kind in (0, 1):
            free = {places[node][kind] for node in nodes}
            assert len({places[node][kind] for node in replicas}) == min(replication_factor, len(free))

    placer = Placer(image)
    placed = placer.place((), count, replication_factor)
    gone = data.draw(st.sampled_from(range(len(hosts))))
    for replicas in placed:
        check(replicas, set(places))
        if gone in replicas and replication_factor < len(hosts):
            substituted = placer.substitute(BrokerLoad(), replicas, {gone})
            assert substituted is not None
            kept = {places[node][0] for node in replicas if node != gone}
            (new,) = set(substituted) - set(replicas)
            others = {places[node][0] for node in places if node not in (*replicas, gone)}
            assert places[new][0] not in kept or others <= kept


@given(st.lists(st.sampled_from(["a", "b", None]), min_size=1, max_size=5), st.data(), st.integers(1, 80))
def test_the_placement_fast_path_matches_placing_each_partition(racks: list[str | None], data: st.DataObject, count: int) -> None:
    """The fast path that repeats a placement pattern gives the same result as placing each partition separately."""
    factors = st.integers(1, len(racks))
    topics = [(data.draw(st.integers(1, 4)), data.draw(factors)), (count, data.draw(factors)), (5, data.draw(factors))]
    quick, simple = Placer(image_with_racks(racks)), Placer(image_with_racks(racks))
    for partitions, replication_factor in topics:
        placed = quick.place((), partitions, replication_factor)
        with patch.object(BrokerLoad, "is_even", return_value=False):
            assert placed == simple.place((), partitions, replication_factor)


def test_the_failover_targets_of_a_broker_are_spread_evenly() -> None:
    """The partitions that one broker leads have their second replicas spread evenly over all other brokers."""
    placed = Placer(image_with_racks([None] * 6)).place((), 30, 2)
    for leader in range(6):
        seconds = Counter(replicas[1] for replicas in placed if replicas[0] == leader)
        assert seconds == Counter({node: 1 for node in range(6) if node != leader})


def test_both_survivors_of_three_take_over_what_the_third_led() -> None:
    """With three brokers and three replicas, the replica order splits a failover evenly between both survivors."""
    placed = Placer(image_with_racks([None] * 3)).place((), 50, 3)
    heirs = Counter(replicas[:2] for replicas in placed)
    assert len(heirs) == 6
    assert max(heirs.values()) - min(heirs.values()) <= 1


def test_small_topics_share_the_cluster() -> None:
    """Many single-partition topics get their leaders and replicas spread evenly over the brokers."""
    placer = Placer(image_with_racks([None] * 3))
    placed = [placer.place((), 1, 2)[0] for _ in range(9)]
    assert spread(leaders_of(placed), 3) == 0 and spread(holders_of(placed), 3) == 0


def test_more_partitions_keep_the_balance_of_the_topic() -> None:
    """New partitions are placed so that the topic's leaders are even, counting its existing partitions."""
    existing = [(0, 1), (0, 2)]
    placed = Placer(image_with_racks([None] * 3)).place(existing, 4, 2)
    assert spread(leaders_of(existing + placed), 3) == 0


def test_the_load_of_other_topics_only_breaks_ties() -> None:
    """A newly added, empty broker does not get all leaders of the next topic."""
    image = image_of([1, 2, 3], [state((1, 2), partition=index) for index in range(6)])
    assert leaders_of(Placer(image).place((), 3, 1)) == Counter({1: 1, 2: 1, 3: 1})
    assert Placer(image).place((), 1, 1) == [(3,)]


def test_fenced_brokers_follow_where_live_ones_are_too_few() -> None:
    """Fenced brokers get follower replicas only if there are too few live brokers, as in Kafka."""
    placer = Placer(image_of([broker_record(1, 1), broker_record(2, 2, fenced=True), broker_record(3, 3)]))
    assert placer.broker_count == 3
    assert set(holders_of(placer.place((), 4, 2))) == {1, 3}
    assert all(replicas[2] == 2 and {1, 3} == set(replicas[:2]) for replicas in placer.place((), 4, 3))


def test_rack_diversity_takes_priority_over_liveness() -> None:
    """Placement prefers a fenced broker in an unused rack to a live broker in the leader's rack."""
    image = image_of([broker_record(1, 1, rack="a"), broker_record(2, 2, rack="a"), broker_record(3, 3, rack="b", fenced=True)])
    assert all(replicas[1] == 3 for replicas in Placer(image).place((), 4, 2))


def test_without_a_live_broker_nothing_can_be_placed() -> None:
    """The placer counts no brokers if none is live, and does not count a broker that is shutting down."""
    assert Placer(image_of([broker_record(1, 1, fenced=True)])).broker_count == 0
    leaving = structs.replace(broker_record(2, 2), in_shutdown=True)
    assert Placer(image_of([broker_record(1, 1), leaving])).broker_count == 1


def three_hosts(configs: dict[str, str], **of_third: bool) -> Image:
    records = [broker_record(node, node, host=f"h{node // 100}") for node in (101, 102, 103, 201, 301, 302)]
    return image_of([structs.replace(one, **of_third) if one.host == "h3" else one for one in records], broker_configs=configs)


@pytest.mark.parametrize(
    "image", [three_hosts({}, fenced=True), three_hosts({}, in_shutdown=True), three_hosts({DRAINED_NODES: "301,302"})]
)
def test_a_host_that_restarts_still_gets_its_replicas(image: Image) -> None:
    """A fenced, stopping or drained host gets follower replicas only if they would otherwise share a host.

    A decommission that needs this host waits until it is up.
    """
    placed = Placer(image).place((), 12, 3)
    assert all({node // 100 for node in replicas} == {1, 2, 3} and replicas[2] > 300 for replicas in placed)
    assert max(holders_of(Placer(image).place((), 12, 2))) == 201
    is_up = not (image.brokers[302].fenced or image.brokers[302].in_shutdown)
    assert Placer(image).substitute(BrokerLoad(), (101, 201, 301), {301}) == ((101, 201, 302) if is_up else None)


@pytest.mark.parametrize(("configs", "last_node"), [({DRAINED_NODES: "4"}, 4), ({DECOMMISSIONED_NODES: "4"}, 3)])
def test_a_drained_rack_gets_followers_if_two_replicas_would_otherwise_share_a_rack(configs, last_node) -> None:
    records = [broker_record(node, node, rack=rack) for node, rack in enumerate("aabc", 1)]
    image = image_of(records, broker_configs=configs)
    placed = Placer(image).place((), 6, 3)
    assert all(max(replicas) == last_node and replicas[0] != 4 for replicas in placed)
    assert max(holders_of(Placer(image).place((), 6, 2))) == 3


def test_a_decommissioned_host_gets_nothing() -> None:
    placer = Placer(three_hosts({DECOMMISSIONED_NODES: "301,302"}))
    assert placer.substitute(BrokerLoad(), (101, 201, 301), {301, 302}) == (101, 201, 102)
    assert max(holders_of(placer.place((), 12, 3))) == 201


def on_hosts(sizes: list[int], racks: int = 1, down: int = 0) -> Image:
    """Build an image with so many nodes on each host. The first hosts are in the first rack, and so on."""
    nodes = [(100 * host + number, host) for host, size in enumerate(sizes, start=1) for number in range(1, size + 1)]
    return image_of(
        broker_record(node, node, host=f"h{host}", rack=f"r{(host - 1) * racks // len(sizes)}", fenced=node == down)
        for node, host in nodes
    )


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("hosts", "per_host", "racks"), [(3, 16, 1), (3, 4, 3), (4, 5, 1), (12, 2, 3), (6, 3, 2), (2, 6, 1)])
@pytest.mark.parametrize("per_topic", [1, 7, 50, 192])
def test_on_equal_hosts_a_leader_has_few_followers_and_the_load_is_even(
    hosts: int, per_host: int, racks: int, per_topic: int
) -> None:
    image = on_hosts([per_host] * hosts, racks)
    placer = Placer(image)
    placed = [replicas for _ in range(24 * len(image.brokers) // per_topic) for replicas in placer.place((), per_topic, 3)]
    for replicas in placed:
        assert len({image.brokers[node].host for node in replicas}) == min(3, hosts)
        assert len({image.brokers[node].rack for node in replicas}) == min(3, racks)
    followers = Counter(leader for leader, _ in {(replicas[0], node) for replicas in placed for node in replicas[1:]})
    assert max(followers.values()) <= 4
    held = Counter(node for replicas in placed for node in replicas)
    assert max(held.values()) - min(held[node] for node in image.brokers) <= 4
    heirs = Counter(replicas[:2] for replicas in placed)
    assert max(heirs.values()) <= 0.6 * len(placed) / len(image.brokers)


def test_on_unequal_hosts_followers_are_spread_over_all_nodes() -> None:
    image = on_hosts([8, 8, 2])
    assert Placer(image).place((), 180, 3) == Placer(image, nearest_max=1000).place((), 180, 3)


def test_a_near_node_that_is_down_gets_no_replica() -> None:
    placed = Placer(on_hosts([4, 4, 4], down=202)).place((), 110, 3)
    assert not any(202 in replicas for replicas in placed)
