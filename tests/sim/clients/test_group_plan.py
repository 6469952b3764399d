"""Tests of the random plan generator for the consumer group workload."""

import random

from tests.sim.run import draw_groups_plan

from .group_plan import draw_groups


def test_removing_an_operation_keeps_the_order() -> None:
    """A group plan is sorted by time, and `without` removes an operation while keeping the order."""
    plan = draw_groups(random.Random(1), ("a", "b"), 6.0)
    assert plan.without({0}).ops == plan.ops[1:]
    assert [op.at for op in plan.ops] == sorted(op.at for op in plan.ops)


def test_random_group_plans_cover_all_protocols_and_actions() -> None:
    """Across 60 seeds, group plans cover every protocol and action, with members that rejoin or stay to the end."""
    plans = [draw_groups_plan(seed).groups for seed in range(60)]
    groups = [group for plan in plans if plan is not None for group in plan.groups]
    ops = [op for plan in plans if plan is not None for op in plan.ops]
    assert {group.protocol for group in groups} == {"eager", "cooperative", "consumer", "mixed", "simple", "streams"}
    assert {op.action for op in ops} == {"join", "leave", "crash", "stall", "fetch", "commit"}
    assert any(group.statics for group in groups)
    joins = sum(op.action == "join" for op in ops)
    assert joins > sum(group.members for group in groups)
    assert joins - sum(op.action in ("leave", "crash") for op in ops) > len(plans)


def test_only_absent_members_join_and_only_present_members_leave() -> None:
    """In a group plan, only an absent member joins, and only a present member leaves, crashes or stalls."""
    for seed in range(60):
        plan = draw_groups_plan(seed).groups
        assert plan is not None
        present = set()
        for op in plan.ops:
            place = (op.group, op.member)
            if op.action == "join":
                assert place not in present
                present.add(place)
            elif op.action in ("leave", "crash"):
                present.remove(place)
            elif op.action == "stall":
                assert place in present
