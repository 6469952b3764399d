"""Waits until a decommissioned node has no replicas, or until it is clear that they cannot move."""

import sys
import time
from collections.abc import Callable

import click

from quorumlog.cli.cluster.state import State
from quorumlog.cli.output import listed

CHECK_S = 0.5
BLOCKED_S = 45.0  # a node that restarts is back by then
SLOW_S = 6 * 3600.0  # for the copy of one replica
HINT_AFTER_S = 60.0
NAMED_MAX = 10
SLOW = "`quorumlog topics moves` shows what is copied, and `quorumlog cluster health` what is missing"

Reading = tuple[State, int]  # with the number of replicas that are left


def wait_until_empty(read: Callable[[], Reading], node_id: int, held: int, *, is_patient: bool) -> None:
    """Raises ClickException if no replica leaves for too long, unless it `is_patient`: the caller has a time limit."""
    left, said = held, ""
    progress_at = copying_at = time.monotonic()
    with click.progressbar(length=max(held, 1), label=f"moving {held} replicas", show_eta=False, file=sys.stderr) as bar:
        while (reading := read())[1]:
            now, reason = time.monotonic(), obstacle(reading[0], node_id)
            bar.update(max(0, held - reading[1] - bar.pos))
            if reading[1] != left:
                left, progress_at, copying_at = reading[1], now, now
            elif reason is None:
                copying_at = now
            if not is_patient and (now - copying_at > BLOCKED_S or now - progress_at > SLOW_S):
                raise click.ClickException(
                    f"node {node_id} still has {left} of {held} replicas: {reason or SLOW}. The controller continues when it "
                    f"can, and a throttle stays. `quorumlog nodes undrain {node_id}` ends the decommission"
                )
            if now - progress_at > HINT_AFTER_S and said != (reason or SLOW):
                said = reason or SLOW
                click.echo(f"\nno replica has arrived for {now - progress_at:.0f} s; {said}", err=True)
            time.sleep(CHECK_S)
        bar.update(bar.length - bar.pos if bar.length else 0)


def obstacle(state: State, node_id: int) -> str | None:
    """Why no replica of the node is being copied. None if one is."""
    up = {node["id"] for node in state.summary["nodes"] if node["state"] == "up"}
    rows = [row for row in state.summary["not_whole"] if node_id in row["replicas"]]  # a replica that is copied is not in sync
    targets = [set(move.adding) for row in rows if row["leader"] is not None and (move := state.moves.get(row["partition"]))]
    if any(adding <= up for adding in targets):
        return None
    if leaderless := without_leader(state, node_id):
        return leaderless
    if targets:
        return f"the moves wait for nodes that are down: {', '.join(map(str, sorted(set().union(*targets) - up)))}"
    return "no other node that is up and in service can take them; start or add one"


def without_leader(state: State, node_id: int) -> str | None:
    """A sentence about the partitions of the node that cannot be copied, if there are any."""
    names = [row["partition"] for row in state.summary["not_whole"] if node_id in row["replicas"] and row["leader"] is None]
    if not names:
        return None
    return (
        f"partitions without a leader cannot be copied ({listed(names, NAMED_MAX)}); start a node that has their records, "
        "or delete their topics"
    )
