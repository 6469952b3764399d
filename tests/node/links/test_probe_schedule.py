"""Tests that probes stay few in a large cluster, and reach every node in turn."""

from quorumlog.node.links.probe_schedule import ProbeSchedule, neighbours_of
from quorumlog.node.links.reachability import Reachability

OTHERS = list(range(2, 51))


def ticks(count, *, fenced=(), unreachable=(), has_controller=True):
    reachability = Reachability(patience_s=1)
    for node_id in unreachable:
        for second in range(2):
            reachability.on_failed(node_id, "no answer", began_at=second, now=second + 1)
    schedule = ProbeSchedule(1, reachability)
    return [schedule.next_tick(OTHERS, fenced=set(fenced), voters=[1, 2, 3], has_controller=has_controller) for _ in range(count)]


def test_a_node_without_a_controller_probes_the_voters_and_four_others_in_turn():
    probed = ticks(12, has_controller=False)
    assert all(len(nodes) == 6 and nodes > {2, 3} for nodes in probed)
    assert set().union(*probed) == set(OTHERS)


def test_a_dead_node_is_probed_less_often_than_a_broken_link_or_a_fenced_node_that_runs():
    assert ticks(10, fenced=[7, 8], unreachable=[8, 9]) == [{7, 9}] * 9 + [{7, 8, 9}]


def test_a_healthy_cluster_has_one_probe_in_twenty_ticks():
    assert [len(nodes) for nodes in ticks(20)] == [0] * 19 + [1]


def test_the_nodes_of_a_dead_host_are_probed_in_turn():
    dead = range(10, 26)
    probed = [nodes.intersection(dead) for nodes in ticks(40, fenced=dead, unreachable=dead)]
    assert max(map(len, probed)) == 4
    assert set().union(*probed) == set(dead)


def test_a_node_that_enters_service_checks_a_link_to_each_of_three_hosts_and_all_links_of_a_small_cluster():
    nodes = [100 * host + index for host in (1, 2, 3) for index in range(1, 17)]
    for node_id in nodes:
        neighbours = neighbours_of(node_id, [other for other in nodes if other != node_id])
        assert len(neighbours) == 4
        assert {other // 100 for other in (node_id, *neighbours)} == {1, 2, 3}
    assert [neighbours_of(1, others) for others in ([], [2], [2, 3], [2, 3, 4, 5])] == [set(), {2}, {2, 3}, {2, 3, 4, 5}]
