"""Finds the faults that a target has commands for, but that are not safe on its nodes."""

from collections.abc import Collection
from dataclasses import replace

from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.programs import run_program

from .target import Action, Target


def with_obstacles(target: Target, kinds: Collection[str]) -> Target:
    """Run the checks of these kinds of faults, and return the target without each kind that some node cannot have."""
    obstacles = {}
    for kind in (kind for kind in target.kinds if kind in kinds):
        for node, actions in target.actions.items():
            if reason := _obstacle(actions[kind]):
                obstacles[kind] = f"node {node}: {reason}"
                break
    return replace(target, obstacles=obstacles)


def _obstacle(action: Action) -> str:
    try:
        return run_program(action.check, name="its check").strip() if action.check else ""
    except ChaosError as error:
        return str(error)
