"""Tests that all replicas give corrupt records up, in turns. A saved plan of the simulator tests that they then agree."""

import asyncio

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.giving_up import in_turns
from quorumlog.partitions.repair import steps
from quorumlog.partitions.repair.segment_patcher import SegmentPatcher
from quorumlog.partitions.repair.surveying import NotPatched
from quorumlog.partitions.repair.work import call
from quorumlog.testing import Cluster
from quorumlog.wire.giving_up import IN_DOUBT_WARNING
from quorumlog.wire.reports import CorruptRecords
from tests.cluster.segments import batches
from tests.support.memory_disks import first_segment, start_all
from tests.support.waiting import wait_until

LACKED = "node 9 lacks them"
STALLED_S = 20


def corrupt(partition, node, start=5, problem=LACKED):
    return CorruptRecords("orders", partition, node, start, start + 1, problem)


def test_a_turn_has_all_ranges_of_one_replica_of_each_partition():
    first, later, second, other = corrupt(0, 1), corrupt(0, 1, start=9), corrupt(0, 2), corrupt(1, 2)
    assert in_turns([first, second, later, other]) == [[[first, later], [other]], [[second]]]


def test_a_replica_that_would_guess_the_outcome_of_a_transaction_comes_last():
    guessing, knowing = corrupt(0, 1, problem=f"{LACKED}; {IN_DOUBT_WARNING}"), corrupt(0, 2)
    assert in_turns([guessing, knowing]) == [[[knowing]], [[guessing]]]


@pytest.fixture
def cluster():
    with Cluster(nodes=3, settings={"journal_bytes": 0}) as running:  # a journal would have another copy
        yield running


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as client:
        yield client


def commit_transactions(cluster, nodes, count):
    """Create `orders` on these nodes, and commit transactions of one record, so that each odd offset has a marker."""
    cluster.create_topic("orders", partitions=1, replicas=len(nodes), configs={"min.insync.replicas": 1})
    cluster.move("orders", to=nodes)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "shop", "log_level": 0})
    producer.init_transactions(30)
    producer.list_topics("orders", 30)
    for number in range(count):
        producer.begin_transaction()
        producer.produce("orders", str(number))
        producer.commit_transaction(30)
    wait_until(lambda: all(len(list(batches(bytes(first_segment(cluster, node, "orders"))))) == 2 * count for node in nodes))
    cluster.advance(2)  # the nodes store their checkpoints, so that damage is not taken for an unfinished write


def zero_batches(cluster, nodes, offsets):
    for node in nodes:
        segment, position = first_segment(cluster, node, "orders"), 0
        for header, _ in list(batches(bytes(segment))):
            if header.base_offset in offsets:
                segment[position : position + header.size] = bytes(header.size)
            position += header.size


def stalled_ranges(admin, count):
    def read():
        ranges = admin.logs.corrupt_records("orders")
        return len(ranges) == count and all(records.problem for records in ranges) and ranges

    return wait_until(read, retry_on=AdminError)


@pytest.mark.slow
def test_a_replica_that_cannot_give_a_range_up_holds_up_no_other(cluster, admin, monkeypatch):
    commit_transactions(cluster, [1, 2, 3], 4)
    zero_batches(cluster, [1, 2, 3], [2])
    admin.logs.verify("orders")
    ranges = stalled_ranges(admin, 3)
    replace = SegmentPatcher._replace_segment

    def fail_on_first_node(patcher, surveyed, patches):
        if surveyed.partition.node_id == 1:
            raise NotPatched("node 1 has no room")
        yield from replace(patcher, surveyed, patches)

    def keep_log(*_):
        yield from ()
        return False

    monkeypatch.setattr(SegmentPatcher, "_replace_segment", fail_on_first_node)
    monkeypatch.setattr(steps.RepairSteps, "_refetch_all", keep_log)
    with pytest.raises(AdminError, match="node 1 cannot give up offsets 2 to 2 of orders-0: node 1 has no room"):
        admin.logs.give_up(ranges, stalled_s=STALLED_S)
    assert [records.node for records in admin.logs.corrupt_records("orders")] == [1]


@pytest.mark.extended
@pytest.mark.slow
def test_a_replica_that_has_moved_away_is_not_awaited(cluster, admin):
    commit_transactions(cluster, [1, 2], 4)
    zero_batches(cluster, [1, 2], [2])
    admin.logs.verify("orders")
    first, second = stalled_ranges(admin, 2)
    admin.logs.give_up([first], stalled_s=STALLED_S)
    cluster.move("orders", to=[1, 3])
    admin.logs.give_up([second], stalled_s=STALLED_S)
    assert admin.logs.corrupt_records("orders") == []


@pytest.mark.slow
def test_all_markers_that_a_start_finds_lost_are_given_up_at_once(cluster, admin, monkeypatch):
    """A replica is opened again after each marker, and knows its other ranges only after a new survey of the segment."""
    commit_transactions(cluster, [1, 2, 3], 12)
    for node in (1, 2, 3):
        cluster.kill(node)
    zero_batches(cluster, [1, 2, 3], [3, 7, 11, 15, 19])
    start_all(cluster, wait=False)
    ranges = stalled_ranges(admin, 15)
    survey = steps.survey_segment

    def survey_large_segment(*arguments):
        yield from call(asyncio.sleep, 0.7)
        return (yield from survey(*arguments))

    monkeypatch.setattr(steps, "survey_segment", survey_large_segment)
    admin.logs.give_up(ranges, stalled_s=STALLED_S)
    for node in (1, 2, 3):
        assert len(list(batches(bytes(first_segment(cluster, node, "orders"))))) == 24
    assert len({bytes(first_segment(cluster, node, "orders")) for node in (1, 2, 3)}) == 1
