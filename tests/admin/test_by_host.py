"""Tests that findings about several nodes of one host become one."""

import pytest

from quorumlog.admin.diagnosis.by_host import grouped_by_host, links_by_host
from quorumlog.admin.nodes import BrokenLinkReport, Host
from quorumlog.admin.wording import ranges_text

A, B, ALONE = Host("a", tuple(range(101, 117))), Host("b", tuple(range(201, 217))), Host("c", (3,))
HOSTS = [A, B, ALONE]


@pytest.mark.parametrize(("nodes", "text"), [([1], "1"), ([2, 1], "1, 2"), ([2, 202, 203, 204, 206], "2, 202 to 204, 206")])
def test_consecutive_ids_are_a_range(nodes, text):
    assert ranges_text(nodes) == text


def test_the_same_finding_about_nodes_of_one_host_is_given_once_in_its_place():
    messages = [
        "no quorum",
        *(f"node {node} ([::1]:{node}) is down" for node in (3, *B.nodes, 4, 101)),
        *(f"the clock of node {node} is 90 s ahead" for node in (102, 103, 104, 110)),
        "the clock of node 105 is 70 s behind",
    ]
    assert grouped_by_host(messages, HOSTS) == [
        "no quorum",
        "node 3 ([::1]:3) is down",
        "host b (nodes 201 to 216) is down",
        "node 4 ([::1]:4) is down",
        "node 101 ([::1]:101) is down",
        "the clock of each of the nodes 102 to 104, 110 of host a is 90 s ahead",
        "the clock of node 105 is 70 s behind",
    ]
    assert grouped_by_host(messages, []) == messages


def test_the_broken_links_between_two_hosts_are_one_finding():
    links = [BrokenLinkReport(source, target, "b:1", "timeout") for source in A.nodes for target in B.nodes]
    assert links_by_host([*links, BrokenLinkReport(3, 4, "d:1", "refused")], HOSTS) == [
        ("256 links from host a to host b are broken; for example, node 101 cannot reach node 201 at b:1: timeout", 256),
        ("node 3 cannot reach node 4 at d:1: refused", 1),
    ]
