"""Tests of how a share group client divides its job slots between queues and nodes."""

from collections import Counter, defaultdict
from itertools import count
from uuid import UUID

from quorumlog.admin.sharing.locked import ACCEPT, GIVE_BACK, LockedRecord, Record, RecordPosition
from quorumlog.admin.sharing.schedule import POLL_S, RESERVATION_S, STOCKED_INTERVAL_S, NodeLimits, Schedule
from quorumlog.admin.sharing.session import ShareFetchResult

TOPIC = UUID(int=1)
offsets = count()


def schedule_with(capacity, linger_s=0.0, **leaders):
    schedule = Schedule(0, linger_s)
    for group, node in leaders.items():
        schedule.assign(group, TOPIC, {0: node})
        respond(schedule, schedule.begin_exchange(node, 0))
    schedule.capacity = capacity
    return schedule


def respond(schedule, exchange, is_empty=False):
    positions = [RecordPosition(0, next(offsets)) for _ in range(0 if is_empty else exchange.records_max)]
    locked = [LockedRecord(position, 1, Record(), exchange.source.group, TOPIC) for position in positions]
    return schedule.on_result(exchange, ShareFetchResult(900, locked), exchange.began_at)[0]


def test_full_queues_take_turns_even_if_one_node_is_always_quicker():
    schedule, served = schedule_with(1, a="quick", b="quick", c="slow"), Counter()
    while served.total() < 30:
        exchange = schedule.begin_exchange("quick", 0) or schedule.begin_exchange("slow", 0)
        for locked in respond(schedule, exchange):
            served[locked.group] += 1
            assert schedule.held_count == 1
            schedule.locks_of(locked).queue_acknowledgment(locked, ACCEPT)
    assert served == {"a": 10, "b": 10, "c": 10}


def test_a_silent_node_loses_its_slot_and_its_late_record_goes_back():
    schedule = schedule_with(1, a="silent", b="other")
    hanging = schedule.begin_exchange("silent", 0)
    assert schedule.begin_exchange("other", 0) is None
    assert len(respond(schedule, schedule.begin_exchange("other", RESERVATION_S))) == 1
    assert respond(schedule, hanging) == []
    assert list(schedule.begin_exchange("silent", RESERVATION_S).acknowledgments[0].values()) == [GIVE_BACK]


def test_an_empty_queue_is_polled_only_without_a_watch():
    schedule = schedule_with(1, a="node")
    respond(schedule, schedule.begin_exchange("node", 0), is_empty=True)
    assert schedule.begin_exchange("node", 0) is None
    respond(schedule, schedule.begin_exchange("node", POLL_S), is_empty=True)
    assert schedule.begin_watch("node") == ["a"]
    assert schedule.begin_exchange("node", 5) is None
    schedule.end_watch("node", [TOPIC])
    assert schedule.begin_exchange("node", POLL_S).records_max == 1


def test_after_the_last_record_its_acknowledgment_and_the_next_fetch_linger_for_one_request():
    schedule = schedule_with(8, linger_s=0.01, a="node")
    locked = LockedRecord(RecordPosition(0, 0), 1, Record(), "a", TOPIC)
    schedule.on_result(schedule.begin_exchange("node", 0), ShareFetchResult(900, [locked]), 0)
    schedule.locks_of(locked).queue_acknowledgment(locked, ACCEPT)
    assert schedule.begin_exchange("node", 0) is None
    assert schedule.idle_s("node", 0) == 0.01
    exchange = schedule.begin_exchange("node", 0.01)
    assert (exchange.acknowledgments, exchange.records_max) == ({0: {locked.position: ACCEPT}}, 8)
    assert schedule.idle_s("node", 0.01) == POLL_S


def test_neither_the_first_record_nor_a_backlog_lingers():
    schedule = schedule_with(8, linger_s=0.01, a="node")
    respond(schedule, schedule.begin_exchange("node", 0), is_empty=True)
    schedule.end_watch("node", [TOPIC])
    for locked in respond(schedule, schedule.begin_exchange("node", 0)):
        schedule.locks_of(locked).queue_acknowledgment(locked, ACCEPT)
    assert schedule.begin_exchange("node", 0).records_max == 8


def test_an_acknowledgment_goes_to_the_next_leader():
    schedule = schedule_with(1, a="old")
    [locked] = respond(schedule, schedule.begin_exchange("old", 0))
    schedule.locks_of(locked).queue_acknowledgment(locked, ACCEPT)
    schedule.on_failure(schedule.begin_exchange("old", 0), 0, is_connection_lost=True)
    schedule.assign("a", TOPIC, {0: "new"})
    respond(schedule, schedule.begin_exchange("new", 1))
    assert schedule.begin_exchange("new", 1).acknowledgments == {0: {locked.position: ACCEPT}}


def test_acknowledgments_are_batched_while_records_are_prefetched():
    schedule = schedule_with(100, a="node")
    schedule.node_limits = NodeLimits(defaultdict(lambda: 3), held_max=100, held_bytes_max=100)
    for locked in respond(schedule, schedule.begin_exchange("node", 0)):
        schedule.locks_of(locked).queue_acknowledgment(locked, ACCEPT)
        assert schedule.begin_exchange("node", 0) is None
    assert schedule.idle_s("node", 0) == STOCKED_INTERVAL_S
    assert len(schedule.begin_exchange("node", STOCKED_INTERVAL_S).acknowledgments[0]) == 3


def test_prefetched_records_do_not_delay_the_renewal_of_uncertain_locks():
    schedule = schedule_with(100, a="node")
    schedule.node_limits = NodeLimits(defaultdict(lambda: 3), held_max=100, held_bytes_max=100)
    locked, *_ = respond(schedule, schedule.begin_exchange("node", 0))
    schedule.locks_of(locked).mark_locks_uncertain()
    assert len(schedule.begin_exchange("node", 0).acknowledgments[0]) == 3


def test_an_acknowledgment_affects_other_nodes_only_if_they_can_get_its_slot():
    schedule = schedule_with(2, a="one", b="two")
    locked, *_ = respond(schedule, schedule.begin_exchange("one", 0))
    assert schedule.nodes_affected_by(schedule.locks_of(locked)) == {"one", "two"}
    schedule.node_limits = NodeLimits(defaultdict(lambda: 3), held_max=100, held_bytes_max=100)
    assert schedule.nodes_affected_by(schedule.locks_of(locked)) == {"one"}
