"""Tests of how the controller puts a slow node on probation, which removes the node from ISRs."""

from dataclasses import replace

import pytest

from quorumlog.metadata.events import HistoryEntry, events_of
from quorumlog.metadata.image import Evidence, Symptom
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.old_levels import PROBATIONS
from quorumlog.metadata.probations import FIRST_S, FORGOTTEN_AFTER_S, excluded_nodes
from quorumlog.metadata.records import LevelRecord
from quorumlog.metadata.replay import replay
from quorumlog.metadata.requests import AlterIsr, BrokerHeartbeat, IsrProposal, ReportSlowNode
from quorumlog.wire.errors import ClusterError

from .given import TOPIC_ID, broker_record, image_of, state

SPREAD = [state((1, 2, 3)), state((2, 3, 1), partition=1), state((3, 1, 2), partition=2)]


def cluster(partitions=SPREAD, brokers=(1, 2, 3), min_isr=2):
    return image_of(brokers, partitions, min_isr=min_isr)


def report(controller, node, now, reporter=1):
    evidence = Evidence(reporter, Symptom.SYNCS if node == reporter else Symptom.ACKNOWLEDGMENTS, 250, 50)
    return controller.decide(ReportSlowNode(node, reporter, evidence), now)


def tick(controller, now):
    for node in controller.image.brokers:
        controller.decide(BrokerHeartbeat(node, node, caught_up=True, want_shutdown=False), now)
    return controller.tick(now)


def sets(controller):
    return [(one.leader, one.isr) for _, one in sorted(controller.image.topics["events"].partitions.items())]


def test_a_slow_node_stops_following_at_once_and_leading_after_a_session_timeout(controller_of):
    controller = controller_of(cluster())
    report(controller, 3, 0.1)
    assert sets(controller) == [(1, (1, 2)), (2, (1, 2)), (3, (1, 2, 3))]
    assert report(controller, 3, 1.0).records == report(controller, 3, 2.0).records == ()
    report(controller, 3, 2.1)
    assert sets(controller) == [(1, (1, 2)), (2, (1, 2)), (1, (1, 2))]


@pytest.mark.parametrize(
    ("partition", "min_isr"),
    [
        (state((1, 2, 3)), 3),
        (state((1, 2, 3), (1, 3)), 2),
        (state((1, 2, 3), (1, 3)), 1),  # a majority stays, whatever the minimum
        (state((1, 3)), 1),
        (replace(state((1, 2, 3, 4), (1, 2, 3)), adding=(4,), removing=(2,)), 2),  # the move would never end
    ],
)
def test_an_isr_that_needs_the_slow_node_keeps_it(controller_of, partition, min_isr):
    controller = controller_of(cluster([partition], (1, 2, 3, 4), min_isr))
    for now in (0.1, 1.1, 2.1):
        report(controller, 3, now)
    assert excluded_nodes(controller.image) == {3}
    assert sets(controller) == [(1, partition.isr)]


def test_the_slow_node_leaves_an_isr_once_the_isr_has_grown(controller_of):
    controller = controller_of(cluster([state((1, 2, 3), (1, 3))]))
    report(controller, 3, 0.1)
    controller.decide(AlterIsr(1, 1, (IsrProposal(TOPIC_ID, 0, 0, 0, (1, 2, 3)),)), 0.2)
    tick(controller, 0.7)
    assert sets(controller) == [(1, (1, 2))]


def test_the_probation_grows_with_each_relapse_up_to_a_limit(controller_of):
    controller, now, lengths = controller_of(cluster()), 0.0, []
    for pause_s in (0, 0, 0, 0, FORGOTTEN_AFTER_S):
        began = now = now + pause_s
        report(controller, 3, now)
        while excluded_nodes(controller.image):
            now += 0.25
            tick(controller, now)
        lengths.append(now - began)
    assert lengths == [1.5, 3.0, 6.0, 6.0, 1.5]


def test_a_node_on_probation_cannot_report_others(controller_of):
    """Reports from a node on probation are ignored, because each end of a slow link sees the other as slow."""
    controller = controller_of(cluster())
    report(controller, 3, 0.1)
    assert report(controller, 1, 0.2, reporter=3).records == ()


def test_no_node_is_excluded_if_most_are_slow(controller_of):
    controller = controller_of(cluster())
    report(controller, 1, 0.1, reporter=1)
    report(controller, 2, 0.1, reporter=2)
    assert excluded_nodes(controller.image) == set()


def test_one_node_cannot_put_two_others_on_probation(controller_of):
    """A node with slow links to two peers ends up alone on probation, even if it reports the peers first."""
    controller = controller_of(cluster(brokers=range(1, 6)))
    for now in (0.1, 0.6, 1.1, 1.6, 2.1):
        for node, reporter in ((1, 3), (2, 3), (3, 1), (3, 2)):
            report(controller, node, now, reporter)
        tick(controller, now)
    assert excluded_nodes(controller.image) == {3}


@pytest.mark.parametrize(("pause_ms", "last_led_at"), [(850, 1.2), (5000, 1.0)])
def test_the_first_reported_pause_counts_towards_the_time_that_a_leader_gets(controller_of, pause_ms, last_led_at):
    controller = controller_of(cluster([state((1, 2, 3))]))
    for now, leader in ((0.1, 1), (last_led_at, 1), (last_led_at + 0.2, 2)):
        controller.decide(ReportSlowNode(1, 1, Evidence(1, Symptom.PAUSES, pause_ms, 0)), now)
        assert sets(controller)[0][0] == leader


def test_pauses_of_a_shared_machine_change_no_isr(controller_of):
    controller = controller_of(cluster())
    before = sets(controller)
    for now in (0.0, 0.8, 1.6, 2.4):
        for node in (1, 2, 3):
            controller.decide(ReportSlowNode(node, node, Evidence(node, Symptom.PAUSES, 800, 0)), now + node / 10)
    for step in range(28, 60):
        tick(controller, step / 10)
    assert sets(controller) == before and not any(map(controller.image.is_on_probation, (1, 2, 3)))


@pytest.mark.parametrize(
    ("nodes", "with_cpu", "now", "is_accepted"),
    [
        (3, (2, 3), 1.0, True),
        (3, (2, 3), 1.1, False),  # their next heartbeats are late
        (3, (), 0.2, False),  # one overloaded machine, or nodes of an older version
        (3, (1, 2), 0.2, False),
        (4, (3, 4), 0.2, False),
        (5, (3, 4, 5), 0.2, True),
    ],
)
def test_a_lack_of_cpu_leads_to_probation_only_if_most_nodes_have_enough(controller_of, nodes, with_cpu, now, is_accepted):
    controller = controller_of(cluster(brokers=range(1, nodes + 1)))
    for node in range(1, nodes + 1):
        controller.decide(BrokerHeartbeat(node, node, caught_up=True, has_cpu=True), 0.1)
        controller.decide(BrokerHeartbeat(node, node, caught_up=True, has_cpu=node in with_cpu), 0.1)
    controller.decide(ReportSlowNode(1, 1, Evidence(1, Symptom.PAUSES, 800, 0), lacks_cpu=True), now)
    assert controller.image.is_on_probation(1) == is_accepted


def test_a_node_that_copies_many_records_is_busy_until_its_heartbeats_end(controller_of):
    controller = controller_of(cluster())
    controller.decide(BrokerHeartbeat(3, 3, caught_up=True, is_busy=True), 0.1)
    assert report(controller, 3, 0.7).records == ()
    assert report(controller, 3, 0.8).records != ()


def test_fenced_members_that_are_still_in_a_set_do_not_count(controller_of):
    brokers = (broker_record(1, 1, fenced=True), broker_record(2, 2, fenced=True), 3, 4, 5)
    controller = controller_of(cluster([state((3, 1, 2))], brokers))
    for now in (0.1, 1.1, 2.1):
        report(controller, 3, now, reporter=4)
    assert sets(controller) == [(3, (1, 2, 3))]


def test_a_new_controller_ends_the_probation_of_the_last_one(controller_of):
    first = controller_of(cluster())
    report(first, 3, 0.1)
    second = controller_of(load_image(dump_image(first.image)))
    assert second.image == first.image
    tick(second, FIRST_S - 0.1)
    assert excluded_nodes(second.image) == {3}
    tick(second, FIRST_S)
    assert excluded_nodes(second.image) == set()


def test_fencing_and_a_stored_downgrade_end_a_probation(controller_of):
    controller = controller_of(cluster())
    report(controller, 3, 0.1)
    assert replay(controller.image, LevelRecord(PROBATIONS - 1)).brokers[3].probation is None
    controller.on_process_gone(3, 0.2)
    assert controller.image.brokers[3].probation is None
    assert report(controller, 3, 0.3).records == ()


def test_a_report_of_an_earlier_process_is_refused(controller_of):
    with pytest.raises(ClusterError, match="sent epoch 9"):
        controller_of(cluster()).decide(ReportSlowNode(3, 9, Evidence(1, Symptom.ACKNOWLEDGMENTS, 250, 50)), 0.1)


def test_many_partitions_are_changed_in_parts(controller_of):
    controller = controller_of(cluster([state((1, 2, 3), partition=number) for number in range(25)]), changes_at_once_max=10)
    sizes = [len(report(controller, 3, 0.1).records), *(len(controller.continue_sweep().records) for _ in range(3))]
    assert sizes == [1 + 10, 10, 5, 0]
    assert set(sets(controller)) == {(1, (1, 2))}


def test_the_events_give_the_evidence(controller_of):
    before = cluster([state((1, 2, 3))])
    records = report(controller_of(before), 3, 0.1).records
    assert [(event.what, event.reason) for event in events_of(HistoryEntry(2, 0, before, records))] == [
        (
            "on probation",
            "node 1 waited at least 250 ms for it to acknowledge records, "
            "and a majority of the replicas had them after less than 50 ms",
        ),
        ("1, 2 instead of 1, 2, 3", "node 3 is slow"),
    ]
