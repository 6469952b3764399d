"""Tests of the findings about share groups: deleted jobs, and partitions that wait for one busy member."""

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.diagnosis.groups import Description
from quorumlog.admin.diagnosis.groups_explained import explain_group
from quorumlog.admin.diagnosis.groups_findings import TimedLag, TimedOwner
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.diagnosis.shares import share_reasons
from quorumlog.admin.shares import Deliveries
from quorumlog.testing import Cluster
from tests.cli.queueing import send


@pytest.mark.slow
def test_jobs_that_are_deleted_without_workers_are_a_warning_for_a_day():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.queues.create("jobs", partitions=1)
        send(cluster, "jobs", "a", "b", "c")
        assert check_health(admin).warnings == []
        admin.topics.delete_records({TopicPartition("jobs", 0): 2})
        (warning,) = check_health(admin).warnings
        assert "jobs (up to 2 records of jobs)" in warning
        (reason,) = [one for one in explain_group(admin, "jobs").reasons if one.kind == "deleted"]
        assert "up to 2 records were deleted unfinished: jobs-0" in reason.text
        cluster.advance(86_401)
        health = check_health(admin)
        assert (health.healthy, health.warnings) == (True, [])


def busy_members(*, lags=(5, 0), waiting_s=30, in_flight=1, for_key=0, of_other=("jobs:1",)):
    rows = [TimedLag("jobs", index, 0, lag, lag, None, 0, lag, waiting_s, None, True) for index, lag in enumerate(lags)]
    members = [TimedOwner(name, None, "", "", own, 0, None, None) for name, own in (("a", ("jobs:0",)), ("b", of_other))]
    group = Description("workers", "stable", "share", "simple", 1, sum(lags), members, rows)
    deliveries = [Deliveries("jobs", 0, in_flight, 0, for_key, 0, 0, 0, None, None, None, [])]
    return [one for one in share_reasons(group, deliveries) if one.kind == "busy_member"]


@pytest.mark.parametrize("in_flight", [0, 1])
def test_a_member_that_alone_has_a_waiting_partition_is_named(in_flight):
    (reason,) = busy_members(in_flight=in_flight)
    assert (reason.members, reason.partitions) == (["a"], [("jobs", 0)])
    assert "share.assignor=all" in reason.text


@pytest.mark.parametrize(
    "lookalike",
    [{"lags": (5, 5)}, {"waiting_s": 1}, {"in_flight": 5}, {"for_key": 2}, {"of_other": ("jobs:0", "jobs:1")}, {"of_other": ()}],
)
def test_no_member_is_named_if_another_assignor_would_not_help(lookalike):
    assert busy_members(**lookalike) == []
