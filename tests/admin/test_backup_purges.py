"""Tests that the backup of an application that deletes its consumed records is consistent, or is not listed as complete."""

import json
from unittest import mock

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup import create
from quorumlog.admin.backup.cutting import Cut, take_cut
from quorumlog.admin.backup.purges import missed_records
from quorumlog.admin.groups import Commit
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster
from tests.admin.backing_up import ask, send, values
from tests.support.waiting import wait_until

REPARTITION = TopicPartition("app-by-repartition", 0)


@pytest.mark.parametrize(
    ("at_cut", "later", "log_start", "expected"),
    [
        (12, 30, 0, [range(12, 18)]),
        (18, 30, 0, []),  # the group had read the whole cut
        (5, 5, 20, []),  # retention had overtaken the group before the cut
        (None, 30, 0, [range(10, 18)]),  # its first commit came after the cut
        (None, None, 0, []),
    ],
)
def test_only_deleted_offsets_that_a_group_of_the_cut_needs_are_missed(at_cut, later, log_start, expected):
    def commits(offset):
        return {"app": {} if offset is None else {REPARTITION: Commit(offset)}}

    cut, deleted = Cut({REPARTITION: 18}, commits(at_cut)), {REPARTITION: [range(10, 20)]}
    missed = missed_records(cut, deleted, log_starts={REPARTITION: log_start}, later_commits=commits(later))
    assert [records.offsets for records in missed] == expected


def back_up_with_purges(directory, purges, status):
    """Back up an application that passes on a record before each cut, and counts and purges it after the first `purges` cuts."""
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        for topic in (REPARTITION.topic, "counted"):
            cluster.create_topic(topic)
        admin.groups.commit("app", {REPARTITION: 0})
        sent = []

        def cut_and_purge(*arguments):
            sent.append(str(len(sent)))
            send(cluster, REPARTITION.topic, sent[-1])
            cut = take_cut(*arguments)
            if len(sent) <= purges:
                send(cluster, "counted", sent[-1])
                admin.groups.commit("app", {REPARTITION: len(sent)})
                admin.topics.delete_records({REPARTITION: len(sent)})
            return cut

        with mock.patch.object(create, "take_cut", cut_and_purge):
            return ask(cluster, f"backup create {directory}", status)


def completeness(directory):
    rows = json.loads(CliRunner().invoke(quorumlog, ["backup", "list", str(directory), "--output", "json"]).stdout)
    return [row["is_complete"] for row in rows]


def test_a_purge_after_the_cut_leads_to_another_cut(tmp_path):
    back_up_with_purges(tmp_path, purges=1, status=0)
    assert completeness(tmp_path) == [True]
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        ask(cluster, f"backup restore {tmp_path} --generation 1")
        waiting = values(cluster, REPARTITION.topic)[admin.groups.offsets("app")[REPARTITION] :]
        assert (values(cluster, "counted"), waiting) == ("0", "1")


@pytest.mark.slow
def test_a_purge_after_each_cut_makes_the_generation_incomplete_and_the_restore_says_so(tmp_path):
    assert "the generation is not complete" in back_up_with_purges(tmp_path, purges=create.CUTS_MAX, status=1).output
    assert completeness(tmp_path) == [False]
    with Cluster(nodes=1) as cluster:
        for choice in ("--generation 1", ""):
            output = ask(cluster, f"backup restore {tmp_path} {choice} --dry-run", 1).output
            assert "deleted offsets 4 to 4 during the run, so group 'app' would skip them" in output


@pytest.mark.extended
@pytest.mark.slow
def test_an_uncertain_cut_is_listed_as_complete_only_while_the_application_is_stopped(tmp_path):
    def uncertain_cut(*arguments):
        cut = take_cut(*arguments)
        return Cut(cut.ends, cut.commits, doubt="the cluster hides __transaction_state")

    with Cluster(nodes=1) as cluster, mock.patch.object(create, "take_cut", uncertain_cut):
        cluster.create_topic(REPARTITION.topic)
        with Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "app"}) as member:
            member.subscribe([REPARTITION.topic])
            wait_until(lambda: member.poll(0.1) or member.assignment(), "the application runs")
            ask(cluster, f"backup create {tmp_path}", status=1)
        ask(cluster, f"backup create {tmp_path}")
        assert completeness(tmp_path) == [False, True]
        output = ask(cluster, f"backup restore {tmp_path} --generation 1 --prefix new- --dry-run", status=1).output
        assert "the state of app may not match its offsets" in output
