"""Tests that the controller's work follows what it changes, and that long work is divided. They count calls, not time."""

from collections.abc import Callable

import pytest

from quorumlog.metadata.configs.balance import LEADERS_ENABLE, MOVES_MAX, RUN
from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.records import PartitionChange
from quorumlog.metadata.replicas import balance, balancing, evacuation
from quorumlog.metadata.replicas.requests import DescribeBalance
from quorumlog.metadata.requests import AlterReassignments, CreateTopics, DeleteTopics, NewTopic, Reassignment, TopicReference

from .broker_requests import beat, registration
from .given import uuid
from .large import all_states, cluster, counted, isr_change, moving_states, report_loads, setting, settled

SOME, OTHERS = (1, 2, 3, 4), (5, 6, 7)
SMALL_PARTS = 20  # changes at once, and ten times as many visits


def restart(controller: Controller) -> None:
    controller.on_process_gone(1, 0.1)
    controller.decide(registration(1, 999), 0.1)
    assert not beat(controller, 1, 0.1).fenced


def decommission(controller: Controller) -> None:
    controller.decide(setting(DECOMMISSIONED_NODES, "1"), 0.1)
    controller.tick(0.1)
    assert moving_states(controller.image)


JOBS: dict[str, Callable[[Controller], object]] = {
    "fence": lambda controller: controller.on_process_gone(1, 0.1),
    "restart": restart,
    "stop": lambda controller: beat(controller, 1, 0.1, want_shutdown=True),
    "drain": lambda controller: [controller.decide(setting(DRAINED_NODES, nodes), 0.1) for nodes in ("1", None)],
    "decommission": decommission,
    "create": lambda controller: controller.decide(CreateTopics((NewTopic("new", 1, 3),)), 0.1),
    "delete": lambda controller: controller.decide(DeleteTopics((TopicReference("group0.00000"),)), 0.1),
}


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("job", JOBS.values(), ids=JOBS)
def test_a_job_costs_the_same_beside_many_other_partitions(job: Callable[[Controller], object]) -> None:
    job(settled(cluster(7, (40, SOME))))  # fills the caches
    few, many = (counted(job, settled(cluster(7, (40, SOME), (others, OTHERS))))[0] for others in (700, 3000))
    assert many < 1.1 * few


def test_a_second_failover_does_not_end_the_first() -> None:
    controller = settled(cluster(7, (100, SOME), (100, OTHERS)), changes_at_once_max=SMALL_PARTS)
    controller.on_process_gone(1, 0.1)
    controller.on_process_gone(5, 0.1)
    while controller.continue_sweep().records:
        pass
    assert {node for held in all_states(controller.image) for node in held.isr} == {2, 3, 4, 6, 7}


def test_a_new_controller_searches_in_parts_and_finds_the_last_partition() -> None:
    first = settled(cluster(7, (1000, OTHERS), (40, SOME)), changes_at_once_max=1)
    first.on_process_gone(1, 0.1)
    config = ControllerConfig(changes_at_once_max=SMALL_PARTS)
    controller = Controller(first.image, now=0.0, config=config, new_uuid=lambda: uuid(1))
    empty_ticks = 0
    while not controller.tick(0.0).records:
        empty_ticks += 1
        assert controller.next_deadline() == 0.0
    while controller.continue_sweep().records:
        pass
    assert empty_ticks == 1000 // config.visits_at_once_max
    assert not any(1 in held.isr for held in all_states(controller.image))


def test_the_search_for_preferred_leaders_is_divided_and_keeps_its_pace() -> None:
    image = cluster(7, (1000, OTHERS), (40, SOME))
    controller = settled(image)
    controller.on_process_gone(1, 0.1)
    beat(controller, 1, 0.1)
    for held in all_states(controller.image):
        if 1 in held.replicas:
            controller.decide(isr_change(controller.image, held, held.replicas), 0.1)
    controller = settled(controller.image, changes_at_once_max=SMALL_PARTS, leader_moves_max=4)
    ticks = [(now := controller.next_deadline(), len(controller.tick(now).records)) for _ in range(8)]
    assert ticks == [*[(300.0, 0)] * 5, (300.0, 4), (301.0, 4), (302.0, 2)]
    assert controller.next_deadline() == 602.0


# --- drains


def part_sizes(controller: Controller, nodes: str | None) -> list[int]:
    parts = [
        controller.decide(setting(DRAINED_NODES, nodes), 0.1).records,
        *iter(lambda: controller.continue_sweep().records, ()),
    ]
    return [sum(isinstance(record, PartitionChange) for record in part) for part in parts]


def test_a_drain_and_its_end_have_parts() -> None:
    image = cluster(4, (100, SOME))
    controller = settled(image, changes_at_once_max=SMALL_PARTS)
    assert part_sizes(controller, "1,2") == [20, 20, 10]
    assert {held.leader for held in all_states(controller.image)} == {3, 4}
    assert part_sizes(controller, None) == [20, 20, 10]
    assert [held.leader for held in all_states(controller.image)] == [held.leader for held in all_states(image)]


def test_the_end_of_a_drain_is_one_decision_if_no_rebalance_would_complete_it() -> None:
    controller = settled(cluster(4, (100, SOME)), changes_at_once_max=SMALL_PARTS, leader_rebalance_interval_s=0)
    part_sizes(controller, "1,2")
    assert part_sizes(controller, None) == [50]


def test_the_next_controller_completes_a_drain() -> None:
    first = settled(cluster(4, (100, SOME)), changes_at_once_max=SMALL_PARTS)
    first.decide(setting(DRAINED_NODES, "1,2"), 0.1)
    assert {held.leader for held in all_states(settled(first.image).image)} == {3, 4}


# --- moves


def moving_cluster(partitions: int, key: str, value: str, **config: int) -> Controller:
    """Return a controller that has begun as many moves as it may, from four full nodes to two empty ones."""
    controller = settled(cluster(6, (partitions, SOME)), **config)
    report_loads(controller)
    controller.decide(setting(key, value), 0.1)
    while controller.next_deadline() <= 0.1:
        controller.tick(0.1)
    return controller


def end_one_move(controller: Controller, now: float) -> None:
    held = moving_states(controller.image)[0]
    controller.decide(isr_change(controller.image, held, held.replicas), now)


@pytest.mark.extended
@pytest.mark.parametrize(("key", "value", "at_once"), [(DECOMMISSIONED_NODES, "1", 10), (RUN, "true", 5)])
def test_a_move_begins_when_another_ends_and_costs_the_same_in_a_large_cluster(key: str, value: str, at_once: int) -> None:
    def cost_of_moves(partitions: int) -> int:
        controller = moving_cluster(partitions, key, value)
        costs = []
        for _ in range(9):
            end_one_move(controller, 0.2)
            assert controller.next_deadline() == 0.2
            costs.append(counted(controller.tick, 0.2)[0])
            assert len(moving_states(controller.image)) == at_once
        assert controller.next_deadline() == pytest.approx(0.7)
        return sorted(costs)[4]  # the first move from each node sorts its partitions

    assert cost_of_moves(4000) < 1.5 * cost_of_moves(1200)


def test_a_decommission_that_cannot_move_anything_tries_in_parts_and_then_rests() -> None:
    controller = settled(cluster(4, (1000, (1, 2, 3))))
    controller.on_process_gone(4, 0.1)
    controller.decide(setting(DECOMMISSIONED_NODES, "1"), 0.1)
    ticks = 0
    while controller.next_deadline() <= 0.1:
        controller.tick(0.1)
        ticks += 1
    assert ticks >= 1000 // evacuation.ATTEMPTS_AT_ONCE_MAX
    assert not moving_states(controller.image) and controller.next_deadline() == 5.1
    beat(controller, 4, 1.0)
    controller.tick(5.1)
    assert len(moving_states(controller.image)) == 10


def test_a_round_stops_when_any_partition_loses_an_in_sync_replica() -> None:
    controller = moving_cluster(200, RUN, "true")
    last = all_states(controller.image)[-1]
    controller.decide(isr_change(controller.image, last, last.replicas[:2]), 0.2)
    end_one_move(controller, 0.2)
    controller.tick(0.2)
    assert len(moving_states(controller.image)) == 4


def test_a_round_does_not_override_a_move_that_an_administrator_has_begun_since_its_plan() -> None:
    controller = moving_cluster(40, RUN, "true")
    names = controller.image.topic_names
    resting = [held for held in all_states(controller.image) if not held.is_moving]
    moves = tuple(Reassignment(names[held.topic_id], held.partition, (*held.replicas, 6)) for held in resting)
    first = moving_states(controller.image)[0]
    controller.decide(AlterReassignments(moves), 0.2)
    controller.decide(isr_change(controller.image, first, first.replicas), 0.2)
    controller.tick(0.2)
    assert all(controller.image.partition(move.topic, move.partition).replicas == move.target for move in moves)


@pytest.mark.slow
def test_a_round_that_compares_only_samples_evens_out_a_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(balance, "SAMPLE_MAX", 8)
    controller = moving_cluster(400, RUN, "true", changes_at_once_max=SMALL_PARTS)
    controller.decide(setting(MOVES_MAX, "20"), 0.1)
    now = 0.1
    while RUN in controller.image.broker_configs[""]:
        while moving_states(controller.image):
            end_one_move(controller, now)
        now = max(now, controller.next_deadline())
        assert now < 30
        controller.tick(now)
    replicas = [load.replicas for load in controller.decide(DescribeBalance(), now).reply.before]
    assert max(replicas) - min(replicas) <= 0.06 * 200


def test_leaders_are_spread_over_several_ticks() -> None:
    controller = settled(cluster(3, *[(1, (1, 2, 3))] * 300), changes_at_once_max=SMALL_PARTS, leader_moves_max=30)
    controller.decide(setting(LEADERS_ENABLE, "true"), 0.1)
    sizes = []
    while controller.next_deadline() <= 300.0:
        sizes.append(len(controller.tick(300.0).records))
    assert sum(sizes) == 30 and len(sizes) > 5


# --- descriptions


def test_no_step_of_a_description_grows_with_the_cluster() -> None:
    def largest_step(partitions: int) -> int:
        controller = settled(cluster(4, (partitions, SOME)), changes_at_once_max=SMALL_PARTS)
        report_loads(controller)
        steps = controller.describe_balance()
        costs = []
        while (step := counted(next, steps, "end"))[1] is None:
            costs.append(step[0])
        return max(costs)

    assert largest_step(3000) < 1.1 * largest_step(600)


def busy_cluster() -> Controller:
    controller = settled(cluster(12, (2400, tuple(range(1, 13)))))
    report_loads(controller, lambda held: 10**7 if held.topic_id.int == 1 and held.partition < 3 else 1000)
    return controller


def test_a_description_ends_at_its_effort_also_between_two_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    evaluations = []
    monkeypatch.setattr(balance.Planner, "_may_move", lambda *_: evaluations.append(1))  # no pair has a move
    monkeypatch.setattr(balancing, "EFFORT_MAX", 2000)
    reply = busy_cluster().decide(DescribeBalance(), 0.0).reply
    assert not reply.moves and not reply.is_complete
    assert 0 < len(evaluations) <= 2000 + 2 * balance.SAMPLE_MAX


def test_a_round_ends_if_it_finds_no_move_within_its_effort(monkeypatch: pytest.MonkeyPatch) -> None:
    evaluations = []
    monkeypatch.setattr(balance.Planner, "_may_move", lambda *_: evaluations.append(1))
    monkeypatch.setattr(balance, "SEARCH_EFFORT_MAX", 2000)
    controller = busy_cluster()
    controller.decide(setting(RUN, "true"), 0.1)
    while controller.next_deadline() <= 0.1:
        controller.tick(0.1)
    assert RUN not in controller.image.broker_configs[""]
    assert 0 < len(evaluations) <= 2000 + 2 * balance.SAMPLE_MAX
