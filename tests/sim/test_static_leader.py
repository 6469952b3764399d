"""Tests of a static group leader that restarts without a rebalance."""

import pytest

from tests.sim.clients.group_plan import COOPERATIVE, EAGER, MIXED, GroupOp, GroupPlan, GroupsPlan
from tests.sim.clients.plan import ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.plan import Options, Plan
from tests.sim.world import SimulatedCluster

RESTARTS_S = (1.5, 2.0)  # falls silent, and is back
LASTS_S = 2.8
SETTINGS = {"offsets_topic_num_partitions": 1, "group_initial_rebalance_delay_ms": 0, "group_min_session_timeout_ms": 100}


def plan_of(protocol: str, *, grows_at_s: float) -> Plan:
    """Return a plan in which a group's only member restarts within its session, and its topic gains partitions."""
    stops_at, returns_at = RESTARTS_S
    group = GroupPlan("g", protocol, ("t",), 1, 1, 4.0, 3.0, 0.1, 0.1)
    lives = (GroupOp(0.5, 0, 0, "join"), GroupOp(stops_at, 0, 0, "crash"), GroupOp(returns_at, 0, 0, "join"))
    clients = (ClientPlan("idempotent"), ClientPlan("reader", topics=("t",)), ClientPlan("admin"))
    ops = (
        Op(0.6, 0, "send", "t", 0, value="before"),
        Op(grows_at_s, 2, "create-partitions", "t", count=3),
        Op(grows_at_s + 0.4, 0, "send", "t", 2, value="after"),
    )
    workload = WorkloadPlan((TopicPlan("t", 1, 3),), clients, ops)
    return Plan(1, Options(settings=SETTINGS), (), LASTS_S, workload, groups=GroupsPlan((group,), lives))


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("protocol", [EAGER, COOPERATIVE])
def test_a_returning_leader_assigns_partitions_that_came_while_it_was_away(protocol: str) -> None:
    """A restarted static member learns that it still leads (KIP-814), and assigns the partitions added meanwhile.

    Its old assignment shows how many partitions there were. Without KIP-814, the new ones would have no owner.
    """
    SimulatedCluster(plan_of(protocol, grows_at_s=1.7)).run()


@pytest.mark.extended
def test_a_group_that_went_back_to_the_classic_protocol_has_a_leader() -> None:
    """New partitions get an owner after a group's last static KIP-848 member returns with the classic protocol."""
    SimulatedCluster(plan_of(MIXED, grows_at_s=2.3)).run()
