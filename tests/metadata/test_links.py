"""Tests of how the controller learns of broken links, and moves leaders and ISRs around them."""

from collections import Counter
from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.events import HistoryEntry, events_of
from quorumlog.metadata.links.broken import BrokenLink, Links, ReportLinks
from quorumlog.metadata.links.groups import Demand, QuorumMembers, arrange
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.old_levels import LINKS
from quorumlog.metadata.records import LevelRecord
from quorumlog.metadata.replay import replay
from quorumlog.metadata.replicas.placement import Placer
from quorumlog.metadata.requests import AlterReassignments, BrokerHeartbeat, Reassignment

from .given import image_of, state

SPREAD = [state((1, 2, 3)), state((2, 3, 1), partition=1), state((3, 1, 2), partition=2)]
QUORUM = QuorumMembers(1, frozenset({1, 2, 3}))


def cluster(partitions=SPREAD, brokers=(1, 2, 3)):
    return image_of(brokers, partitions, min_isr=2)


def link(source, target, **fields):
    return BrokenLink(source, target, f"peer{target}:9192", "no answer", **fields)


def live(controller, broken, *, since=0.0, until=3.0, silent=()):
    """Let all nodes except the silent ones send heartbeats that name their broken links. Return the records of the ticks."""
    records = []
    for step in range(round(4 * since), round(4 * until)):
        for node in sorted(controller.image.brokers.keys() - set(silent)):
            own = tuple(one for one in broken if one.source == node)
            controller.decide(BrokerHeartbeat(node, node, caught_up=True, broken_links=own), step / 4)
        records += controller.tick(step / 4, QUORUM).records
    return records


def sets(controller):
    return [(one.leader, one.isr) for _, one in sorted(controller.image.topics["events"].partitions.items())]


def test_one_end_of_a_broken_link_gives_up_its_leaderships_and_then_nothing_changes(controller_of):
    controller = controller_of(cluster(), leader_rebalance_interval_s=1)
    broken = [link(2, 3), link(3, 2)]
    live(controller, broken)
    assert controller.image.links == Links(tuple(broken), avoided=(3,))
    assert sets(controller) == [(1, (1, 2, 3)), (2, (1, 2)), (1, (1, 2, 3))]
    assert live(controller, broken, since=3, until=60) == []
    live(controller, [], since=60, until=63)
    assert controller.image.links == Links()
    assert sets(controller)[2] == (3, (1, 2, 3))


def test_a_leader_that_has_already_ejected_its_followers_is_replaced_by_one_of_them(controller_of):
    controller = controller_of(cluster([state((3, 1, 2), (3,), elr=(2,))]))
    live(controller, [link(1, 3), link(2, 3)])
    assert sets(controller) == [(2, (2,))], "node 1 may lack committed records"


def test_a_drained_node_leads_if_no_follower_reaches_the_other_replica(controller_of):
    image = image_of((1, 2, 3), [state((3, 2))], min_isr=2, broker_configs={"quorumlog.drained.nodes": "2"})
    controller = controller_of(image)
    live(controller, [link(1, 3), link(2, 3)])
    assert sets(controller) == [(2, (2, 3))]
    assert live(controller, [link(1, 3), link(2, 3)], since=3, until=10) == []


def test_a_move_onto_both_ends_of_a_broken_link_keeps_the_old_replica_until_the_repair(controller_of):
    controller = controller_of(cluster([state((2, 1, 3))]))
    broken = [link(1, 3), link(3, 1)]
    live(controller, broken)
    controller.decide(AlterReassignments((Reassignment("events", 0, (1, 3)),)), 3)
    live(controller, broken, since=3, until=30)
    assert sets(controller) == [(2, (1, 2, 3))]
    live(controller, [], since=30, until=33)
    controller.continue_sweep()
    assert sets(controller) == [(1, (1, 3))]


def test_a_moving_partition_gets_a_leader_that_all_its_new_replicas_reach(controller_of):
    controller = controller_of(cluster([replace(state((2, 1, 3), (1, 2), leader=1), adding=(2,))]))
    live(controller, [link(1, 3), link(3, 1)])
    assert controller.image.links.avoided == (3,)
    assert sets(controller) == [(2, (1, 2))]


def test_a_follower_with_an_older_stream_stays_in_sync(controller_of):
    controller = controller_of(cluster([state((2, 3, 1))]))
    live(controller, [link(2, 3), link(3, 2, is_following=True)])
    assert sets(controller) == [(2, (1, 2, 3))]


def test_the_link_to_a_dead_node_does_not_count(controller_of):
    controller = controller_of(cluster())
    live(controller, [], until=1)
    records = live(controller, [link(1, 3), link(2, 3)], since=1, until=20, silent=[3])
    assert "LinksRecord" not in {type(record).__name__ for record in records}


def test_a_report_from_before_a_node_has_returned_does_not_count(controller_of):
    controller = controller_of(cluster(), session_timeout_s=2)
    live(controller, [], until=1)
    live(controller, [link(2, 3)], since=1, until=4, silent=[3])
    live(controller, [link(2, 3)], since=4, until=4.75)
    assert controller.image.links == Links()


def test_a_forwarded_report_shows_that_a_fenced_node_runs(controller_of):
    controller = controller_of(cluster())
    for second in range(1, 16):
        controller.decide(ReportLinks(3, (link(3, 1),)), second / 2)
        live(controller, [link(1, 3)], since=second / 2, until=second / 2 + 0.5, silent=[3])
    assert not controller.image.is_live(3)
    assert (controller.image.links.broken, controller.successor) == ((link(1, 3), link(3, 1)), None)
    live(controller, [link(1, 3)], since=8, until=16, silent=[3])
    assert controller.image.links == Links()


def test_a_new_controller_keeps_the_choice_of_the_last_one(controller_of):
    broken = (link(2, 3), link(3, 2))
    controller = controller_of(replace(cluster([state((3, 1, 2), (1, 3))]), links=Links(broken, avoided=(2,))))
    assert live(controller, broken) == []


def test_an_avoided_node_gets_no_new_partition_unless_it_is_needed():
    image = replace(cluster([], brokers=(1, 2, 3, 4)), links=Links((link(1, 4),), avoided=(4,)))
    assert all(4 not in replicas for replicas in Placer(image).place([], 8, 3))
    assert all(replicas[0] != 4 for replicas in Placer(image).place([], 8, 4))


def test_links_are_in_snapshots_and_events_until_a_stored_downgrade(controller_of):
    controller = controller_of(before := cluster())
    records = live(controller, [link(2, 3)])
    assert load_image(dump_image(controller.image)).links == controller.image.links != Links()
    assert replay(controller.image, LevelRecord(LINKS - 1)).links == Links()
    first, *later = events_of(HistoryEntry(2, 0, before, tuple(records)))
    assert (first.node, first.what, first.reason) == (2, "cannot reach node 3 at peer3:9192", "no answer")
    assert "node 3 has a broken link" in [event.reason for event in later]


def arranged(pairs, *, racks="aaa", replicas=((1, 2, 3),), quorum=QUORUM):
    demands = Counter(Demand(frozenset(nodes), 2) for nodes in replicas)
    arrangement = arrange(dict(enumerate(racks, 1)), [link(*pair) for pair in pairs], quorum, demands, ())
    return arrangement.avoided, arrangement.successor


@pytest.mark.parametrize(
    ("pairs", "options", "expected"),
    [
        ([(3, 2)], {}, ((2,), None)),  # the node that cannot be dialled
        ([(1, 2), (2, 1)], {}, ((2,), None)),  # not the controller
        ([(2, 1), (3, 1)], {}, ((1,), 2)),
        ([(1, 2), (2, 3), (3, 1)], {}, ((), None)),  # no node is to blame
        ([(1, 3)], {"replicas": [(1, 2), (2, 3)]}, ((3,), 2)),  # node 2 reaches both
        ([(4, 5), (5, 4)], {"racks": "abbbc"}, ((4,), None)),  # the only node of a rack stays
        ([(4, 5), (5, 4)], {"racks": "aaaaa", "replicas": [(1, 5)]}, ((4,), None)),
    ],
)
def test_the_choice_of_nodes(pairs, options, expected):
    assert arranged(pairs, **options) == expected


@given(
    st.sets(st.sampled_from(list(combinations(range(1, 8), 2))), max_size=9),
    st.lists(st.frozensets(st.integers(1, 7), min_size=3, max_size=3), max_size=6),
)
def test_no_other_group_serves_more_partitions(pairs, replicas):
    def served(nodes):
        return sum(len(nodes & partition) >= 2 for partition in replicas)

    subsets = (set(nodes) for size in range(2, 8) for nodes in combinations(range(1, 8), size))
    groups = [nodes for nodes in subsets if len(nodes & QUORUM.voters) >= 2 and not any(map(nodes.issuperset, pairs))]
    kept = set(range(1, 8)).difference(arranged(pairs, racks="a" * 7, replicas=replicas)[0])
    if groups:
        assert kept in groups
        assert served(kept) == max(map(served, groups))
    else:
        assert len(kept) == 7
