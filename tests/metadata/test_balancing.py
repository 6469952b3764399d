"""Tests of the controller's automatic balancing: its pace, its preconditions, and controller failover."""

from collections.abc import Iterable
from itertools import count

import pytest

from quorumlog.metadata.configs.balance import DATA_ENABLE, LEADERS_ENABLE, MOVES_MAX, MOVING, RUN
from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.records import BrokerRecord, ResourceKind
from quorumlog.metadata.replicas.requests import DescribeBalance, DescribeBalanceReply, ReportLoads, TopicLoads
from quorumlog.metadata.requests import (
    AlterConfigs,
    AlterConfigsReply,
    AlterIsr,
    AlterReassignments,
    ConfigChange,
    ConfigOperation,
    IsrProposal,
    Reassignment,
    ResourceChanges,
)
from quorumlog.wire.errors import ClusterError, ErrorCode

from .conftest import ControllerOf
from .given import TOPIC_ID, broker_record, image_of, state

SIZE = 1 << 20


def alter(controller: Controller, **values: str | None) -> None:
    """Alter settings of all brokers. In setting names `_` stands for `.`, and None deletes."""
    changes = tuple(
        ConfigChange(name.replace("_", "."), ConfigOperation.DELETE if value is None else ConfigOperation.SET, value)
        for name, value in values.items()
    )
    reply = controller.decide(AlterConfigs((ResourceChanges(ResourceKind.BROKER, "", changes),)), 0.1).reply
    assert isinstance(reply, AlterConfigsReply) and reply.resources[0].error_code is ErrorCode.none, reply


def report(controller: Controller, nodes: Iterable[int] = (1, 2, 3, 4)) -> None:
    """Send a load report from each node, with 1 MiB for each partition that the node leads."""
    for node in nodes:
        led = tuple(held.partition for held in states(controller.image) if held.leader == node)
        loads = TopicLoads(TOPIC_ID, led, (SIZE,) * len(led), (0,) * len(led))
        controller.decide(ReportLoads(node, controller.image.brokers[node].broker_epoch, (loads,)), 0.1)


def describe(controller: Controller) -> DescribeBalanceReply:
    decision = controller.decide(DescribeBalance(), 0.1)
    assert isinstance(decision.reply, DescribeBalanceReply) and not decision.records
    return decision.reply


def states(image: Image) -> list[PartitionState]:
    return [held for _, held in sorted(image.topics["events"].partitions.items())]


def moving(controller: Controller) -> list[PartitionState]:
    return [held for held in states(controller.image) if held.is_moving]


def complete_one_move(controller: Controller) -> None:
    """Complete the first running move by reporting all of its partition's replicas as in sync."""
    held = moving(controller)[0]
    proposal = IsrProposal(TOPIC_ID, held.partition, held.leader_epoch, held.partition_epoch, held.replicas)
    controller.decide(AlterIsr(held.leader, controller.image.brokers[held.leader].broker_epoch, (proposal,)), 0.1)


def tick(controller: Controller) -> None:
    controller.tick(controller.next_deadline())


def grown(**brokers: str) -> Image:
    """Build an image with twelve partitions on three nodes, and an empty fourth node."""
    held = [state((1 + number % 3, 1 + (number + 1) % 3), partition=number) for number in range(12)]
    return image_of([1, 2, 3, 4], held, broker_configs={name.replace("_", "."): value for name, value in brokers.items()})


def settings(image: Image) -> dict[str, str]:
    return dict(image.broker_configs.get("", {}))


def test_a_new_node_fills_up_by_itself(controller_of: ControllerOf) -> None:
    """Automatic balancing fills a new node, two moves at a time, and continues across controller failovers."""
    controller = controller_of(grown(**{DATA_ENABLE: "true", MOVES_MAX: "2"}), session_timeout_s=1e9)
    for _ in range(40):
        report(controller)
        controller.tick(1.0)
        assert len(moving(controller)) <= 2
        if not moving(controller):
            break
        assert settings(controller.image)[RUN] == "true"
        complete_one_move(controller)
        controller = controller_of(controller.image, session_timeout_s=1e9)
    held = {load.node_id: load for load in describe(controller).before}
    assert (held[4].replicas, held[4].leaders, held[4].disk_bytes) == (6, 3, 6 * SIZE)
    assert settings(controller.image).keys() == {DATA_ENABLE, MOVES_MAX}, "the round is over"
    assert describe(controller).moves == ()


def test_the_balancer_moves_nothing_until_a_round_is_requested(controller_of: ControllerOf) -> None:
    """By default the balancer only shows a plan. A requested round carries out that plan and then ends."""
    controller = controller_of(grown(), session_timeout_s=1e9)
    report(controller)
    controller.tick(1.0)
    plan = describe(controller)
    assert not moving(controller) and not plan.is_running and plan.is_complete
    assert plan.after == tuple(sorted(plan.after, key=lambda load: load.node_id)) and len(plan.moves) >= 6
    alter(controller, quorumlog_balance_run="true")
    now = count(2)
    for _ in range(40):
        controller.tick(float(next(now)))
        if not moving(controller):
            break
        complete_one_move(controller)
    assert describe(controller).before == plan.after, "as planned"
    assert not settings(controller.image)


@pytest.mark.parametrize("key", [RUN, DATA_ENABLE])
def test_a_stop_cancels_its_own_moves(controller_of: ControllerOf, key: str) -> None:
    """Stopping the balancer cancels its moves, but not an administrator's move that replaced one of them."""
    controller = controller_of(grown(**{key: "true"}), session_timeout_s=1e9)
    report(controller)
    controller.tick(1.0)
    first, second, *_ = begun = moving(controller)
    assert len(begun) == 5 == len(settings(controller.image)[MOVING].split(","))
    other = next(node for node in (1, 2, 3) if node not in second.original)
    controller.decide(AlterReassignments((Reassignment("events", second.partition, (other,)),)), 1.0)
    alter(controller, **{key.replace(".", "_"): None})
    assert [held.partition for held in moving(controller)] == [second.partition]
    assert controller.image.topics["events"].partitions[first.partition].replicas == first.original
    assert not settings(controller.image)
    controller.tick(5.0)
    assert len(moving(controller)) == 1


def test_the_balancer_waits_for_a_healthy_cluster(controller_of: ControllerOf) -> None:
    """The balancer waits, and reports why, while load reports are missing or the cluster is degraded."""
    held = [state((1, 2), partition=number) for number in range(6)]
    on = {DATA_ENABLE: "true"}
    controller = controller_of(image_of([1, 2, 3], held, broker_configs=on), session_timeout_s=1e9)
    report(controller, (1, 2))
    assert describe(controller).waits_for == "node 3 has not reported the sizes of its partitions yet"
    controller.tick(1.0)
    assert not moving(controller)
    report(controller, (3,))
    controller.tick(10.0)
    assert moving(controller)
    fenced: list[int | BrokerRecord] = [1, 2, 3, broker_record(4, 4, fenced=True)]
    lacking = [*held[:5], state((1, 2), (1,), partition=5)]
    for image, reason in (
        (image_of(fenced, held, broker_configs=on), "node 4 is down"),
        (image_of([1, 2, 3], lacking, broker_configs=on), "events-5 is under-replicated"),
        (image_of([1, 2, 3], held, broker_configs=on | {"quorumlog.decommissioned.nodes": "2"}), "is leaving a decommissioned"),
    ):
        controller = controller_of(image, session_timeout_s=1e9, evacuation_moves_max=0)
        report(controller, (1, 2, 3))
        controller.tick(1.0)
        assert reason in describe(controller).waits_for and describe(controller).moves == ()
        assert not moving(controller)


def test_leaders_are_spread_without_a_copy(controller_of: ControllerOf) -> None:
    """Leader balancing runs at the interval of preferred elections, and only if enabled.

    An administrator may have chosen the order of the replicas.
    """
    held = [state((1, 2, 3), partition=number) for number in range(6)]
    for value, expected in (("true", [1, 1, 2, 2, 3, 3]), ("false", [1] * 6)):
        controller = controller_of(image_of([1, 2, 3], held, broker_configs={LEADERS_ENABLE: value}), session_timeout_s=1e9)
        controller.tick(1.0)
        assert [one.leader for one in states(controller.image)] == [1] * 6
        controller.tick(301.0)
        assert sorted(one.leader for one in states(controller.image)) == expected
        assert all(one.leader == one.replicas[0] and not one.is_moving for one in states(controller.image))


def test_reports_of_another_registration_are_refused(controller_of: ControllerOf) -> None:
    """A load report with a stale broker epoch is refused."""
    controller = controller_of(grown())
    with pytest.raises(ClusterError) as refused:
        controller.decide(ReportLoads(1, 77, ()), 0.1)
    assert refused.value.code is ErrorCode.stale_broker_epoch


def test_a_partition_moves_one_replica_at_a_time(controller_of: ControllerOf) -> None:
    """The balancer moves only one replica of a partition at a time, even if both of its nodes are overloaded."""
    held = [state((1, 2), partition=number) for number in range(2)]
    controller = controller_of(image_of([1, 2, 3, 4], held, broker_configs={RUN: "true"}), session_timeout_s=1e9)
    report(controller)
    controller.tick(1.0)
    assert [len(one.adding) for one in states(controller.image)] == [1, 1]


def test_a_node_has_reported_only_with_its_last_part(controller_of: ControllerOf) -> None:
    controller = controller_of(grown())
    report(controller, (2, 3, 4))
    controller.decide(ReportLoads(1, 1, (), has_more=True), 0.1)
    assert describe(controller).waits_for.startswith("node 1 has not reported")
    report(controller, (1,))
    assert describe(controller).waits_for == ""
