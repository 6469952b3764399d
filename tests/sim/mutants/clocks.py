"""Planted bugs in the comparison of the nodes' clocks."""

from .mutant import Mutant, edit

AGREEMENT = "quorumlog.node.clocks.agreement:Agreement"

CLOCKS: tuple[Mutant, ...] = (
    Mutant(
        name="expires-by-a-wrong-clock",
        breaks="A node deletes by time only if most clocks agree with its own.",
        needs="A clock that is ahead by more than the retention.",
        edits=(edit(f"{AGREEMENT}.agrees", (" and _has_majority(own_ms, [own_ms, *self._others_ms])", "")),),
        judge="unit",
    ),
    Mutant(
        name="expires-before-it-compares",
        breaks="A node that has just started deletes nothing by time until it has compared its clock.",
        needs="A start with a wrong clock, while the other nodes do not answer.",
        edits=(edit(f"{AGREEMENT}.agrees", ("bool(self._others_ms) and ", "")),),
        judge="unit",
    ),
    Mutant(
        name="appends-by-a-jumped-clock",
        breaks="A jump of the clock makes a leader forget no event id.",
        needs="A duplicate that arrives after the jump.",
        edits=(
            edit(f"{AGREEMENT}.judge", ("CheckedTime(agreed_ms, may_expire=False)", "CheckedTime(wall_ms, may_expire=False)")),
        ),
        judge="unit",
    ),
    Mutant(
        name="waits-for-clocks-for-ever",
        breaks="Nodes that are down do not stop retention for good.",
        needs="A jump of the clock while all other nodes are down.",
        edits=(edit(f"{AGREEMENT}.judge", ("if self._is_unanswered(now):", "if False:")),),
        judge="unit",
    ),
    Mutant(
        name="counts-a-clock-for-each-node",
        breaks="The wrong clock of one machine delivers no delayed record early.",
        needs="Several nodes on that machine.",
        edits=(edit("quorumlog.node.clocks.clocks:Clocks.read_once", ("machine_of(self._cluster.image, node_id)", "node_id")),),
        judge="unit",
    ),
    Mutant(
        name="ages-a-backup-by-the-wall-clock",
        breaks="A restore brings no deleted key back.",
        needs="A clock that is set back, and a tombstone that expires before the next upload.",
        edits=(edit("quorumlog.node.clocks.stopwatch:Stopwatch.elapsed_ms", ("self._clock.now() - self._started_at", "0")),),
        judge="unit",
    ),
)
