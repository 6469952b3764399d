"""Tests of managing consumer groups through `Admin`, with the classic and the consumer protocol."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import Admin, AdminError, NotFound, PartialFailure
from quorumlog.admin.diagnosis.groups import Summary, summaries
from quorumlog.admin.groups import Commit, assigned_in
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def admin():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("orders", partitions=2)
        yield admin


def test_offsets_are_committed_listed_and_deleted(admin):
    first, second = admin.topics.describe("orders").places()
    assert admin.groups.offsets("billing") == {} and admin.groups.find("billing") is None
    admin.groups.commit("billing", {first: 0, second: Commit(7, "note")})
    assert admin.groups.commits(["billing"]) == {"billing": {first: Commit(0), second: Commit(7, "note")}}
    assert Summary("billing", "classic", "empty", members=0, lag=0) in summaries(admin)
    admin.groups.delete_offsets("billing", [first])
    assert admin.groups.offsets("billing") == {second: 7}
    with pytest.raises(NotFound, match="did you mean 'billing'"):
        admin.groups.delete("biling")
    admin.groups.delete("billing")
    assert "billing" not in admin.groups.all()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_in_use_is_described_and_protected(admin, protocol):
    places = admin.topics.describe("orders").places()
    settings = {"bootstrap.servers": admin.servers.addresses, "group.id": protocol, "group.protocol": protocol, "client.id": "a"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])

        def has_both_partitions():
            consumer.poll(0.05)
            return len(consumer.assignment()) >= 2

        wait_until(has_both_partitions, lambda: f"two assigned partitions, not {consumer.assignment()}", pause_s=0)
        group = admin.groups.describe(protocol)
        assert (group.type, [(one.client, list(one.assigned)) for one in group.members]) == (protocol, [("a", places)])
        with pytest.raises(AdminError, match="is in use"):
            admin.groups.delete(protocol)
        with pytest.raises(PartialFailure, match="orders-0: group subscribed to topic"):
            admin.groups.delete_offsets(protocol, places)


@pytest.mark.parametrize("data", [b"", b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\1\0\1a\xff\xff\xff\xff"])
def test_a_malformed_assignment_has_no_partitions(data):
    assert assigned_in(data) == ()
