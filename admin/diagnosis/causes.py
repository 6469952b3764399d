"""Explains why a partition has no leader, is damaged, is under-replicated or does not finish its move, and what to do."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from quorumlog.admin.moves import Move
from quorumlog.admin.units import size_text
from quorumlog.admin.wording import amount, ids_text, with_hyphen
from quorumlog.wire.reports import BrokenLinkReport, CorruptRecords, Difference

from .findings import Finding, Severity
from .health import NODE_STATES


@dataclass(frozen=True, slots=True)
class Replica:
    """The size, lag and copy rate of one replica, from two reports of its node about a second apart."""

    size: int
    behind: int  # how many records it lacks up to the high watermark
    bytes_per_s: float = 0.0
    error: str | None = None  # why its log directory is out of service


@dataclass(frozen=True, slots=True)
class Facts:
    """The observed state of one partition and its nodes, from which findings are derived. `explain.read_facts` gathers it."""

    name: str  # TOPIC:PARTITION
    leader: int | None
    replicas: Sequence[int]
    in_sync: Sequence[int]
    nodes: Mapping[int, str]  # their states, as in `cluster status`
    complaint: str | None = None  # why there is no quorum; None if there is one
    move: Move | None = None
    found: Mapping[int, Replica] = field(default_factory=dict)  # by node id, for the nodes that respond
    throttles: Mapping[int, int] = field(default_factory=dict)  # bytes per second for this partition
    min_in_sync: int = 1
    slow: Mapping[int, str] = field(default_factory=dict)  # nodes on probation, with the evidence
    corrupt: Sequence[CorruptRecords] = ()  # the ranges that replicas cannot read
    stalled_repairs: Sequence[int] = ()  # nodes that cannot repair their replica now; not all of them know a corrupt range
    difference: Difference | None = None  # what the last comparison of the replicas has found
    broken_links: Sequence[BrokenLinkReport] = ()
    full: Sequence[int] = ()  # nodes whose disks refuse its records

    @property
    def damaged(self) -> list[int]:
        """The nodes that report damage in their replica."""
        return sorted({*self.stalled_repairs, *(records.node for records in self.corrupt)})

    @property
    def place(self) -> str:
        """The partition's name as messages show it: TOPIC-NUMBER."""
        return with_hyphen(self.name)


def causes(facts: Facts) -> list[str]:
    """Return the text of each finding about a partition, the most important first."""
    return [finding.text for finding in partition_findings(facts)]


def partition_findings(facts: Facts) -> list[Finding]:
    """Diagnose a partition's leader, replicas and move, and return the findings, the most important first."""
    findings = [Finding("no_quorum", "error", f"Nothing can change: {facts.complaint}")] if facts.complaint else []
    findings += _no_leader(facts) if facts.leader is None else ()
    findings += _full_leader(facts)
    findings += [*(_damage(facts, node) for node in facts.damaged), *_give_up(facts), *_difference(facts)]
    findings += [_replica(facts, node) for node in facts.replicas if node not in facts.in_sync]
    findings += [*_move(facts), *_min_in_sync(facts), *_preferred(facts)]
    has_fault = facts.complaint or facts.damaged or facts.difference or facts.leader in facts.full
    if facts.leader is not None and set(facts.in_sync) == set(facts.replicas) and not has_fault:
        observed = (
            f"{facts.place} is whole: node {facts.leader} leads, and all replicas ({ids_text(facts.replicas)}) are in sync."
        )
        findings.insert(0, Finding("whole", "ok", observed))
    return findings


def _full_leader(facts: Facts) -> Iterator[Finding]:
    if facts.leader in facts.full:
        observed = f"{facts.place} refuses records, because the disk of node {facts.leader} is full."
        yield Finding("disk_full", "error", observed, advice="Find out what fills it.", command="quorumlog disk usage")


def _difference(facts: Facts) -> Iterator[Finding]:
    if facts.difference is not None:
        observed = f"The replicas of {facts.place} differ: {facts.difference}."
        yield Finding("replicas_differ", "error", observed, advice="See ReplicasDiffer in the runbook.")


def _no_leader(facts: Facts) -> Iterator[Finding]:
    """Yield findings that explain why the partition has no leader, and how it can get one."""

    def no_leader(rest: str, guess: str | None = None) -> Finding:
        return Finding("no_leader", "error", f"{facts.place} has no leader{rest}", guess=guess)

    in_sync_text = f"node{'s' * (len(facts.in_sync) != 1)} {ids_text(facts.in_sync)}"
    if facts.complaint:
        yield no_leader(f". With a quorum, one of its in-sync replicas would be elected: {in_sync_text}.")
        return
    absent = [node for node in facts.in_sync if facts.nodes.get(node) != "up"]
    if facts.in_sync and not absent:
        yield no_leader(f", but an in-sync replica is up: {in_sync_text}.", "the controller is about to elect one.")
        return
    if len(absent) < len(facts.in_sync):
        yield from _torn_tails(facts, absent)
        return
    if facts.in_sync:
        yield no_leader(f": a complete log is known to be on {in_sync_text} only.")
    else:
        yield no_leader(
            ": no replica counts as whole.", "the last one was damaged or lost its disk, or its node was unregistered."
        )
    for node in facts.in_sync:
        yield Finding("node_down", "error", f"Start node {node}: it {_state(facts, node)}.", nodes=[node])
    if set(facts.replicas) <= set(facts.in_sync):
        yield Finding("last_replica", "warning", "There is no other replica: if this disk is lost, the records are, too.")
        return
    yield Finding(
        "unclean_election",
        "warning",
        "The other replicas are not in sync.",
        advice="If no complete replica can return, elect one of them. RECORDS CAN BE LOST. "
        "If the elected replica is damaged, it may accept no records until you run "
        f"`quorumlog partitions give-up {facts.name}`.",
        command=f"quorumlog topics elect {facts.name} --unclean",
    )


def _torn_tails(facts: Facts, absent: Sequence[int]) -> Iterator[Finding]:
    """Yield findings for a partition that waits for the `absent` complete replicas, although other complete ones are up."""
    running = [node for node in facts.in_sync if node not in absent]
    yield Finding(
        "no_leader",
        "error",
        f"{facts.place} has no leader, but an in-sync replica is up: node{'s' * (len(running) != 1)} {ids_text(running)}.",
        guess="a power failure has left the end of its log invalid, so a replica that is down may have more committed records.",
    )
    for node in absent:
        yield Finding("node_down", "error", f"Start node {node}: it {_state(facts, node)}.", nodes=[node])
    yield Finding(
        "unclean_election",
        "warning",
        "Two such replicas continue by themselves after about ten seconds. A single one waits.",
        advice="If no other complete replica can return, elect it. RECORDS CAN BE LOST.",
        command=f"quorumlog topics elect {facts.name} --unclean",
    )


def _damage(facts: Facts, node: int) -> Finding:
    """Describe the damage of the replica on `node`, and the state of its repair."""
    subject = f"The {'leader' if node == facts.leader else 'replica'} on node {node} is damaged"
    ranges = [records for records in facts.corrupt if records.node == node]
    if not ranges:
        advice = "Repair the leader first." if node != facts.leader and facts.leader in facts.damaged else "Check the node's log."
        return Finding("damaged", "error", f"{subject}, and cannot be repaired now.", advice=advice, nodes=[node])
    first, *others = ranges
    more = f" and {amount(len(others), 'other range')}" if others else ""
    progress = f"cannot be repaired: {first.problem}" if first.problem else "are being repaired"
    observed = f"{subject}: {first}{more} are corrupt, and {progress}."
    return Finding("damaged", "error" if first.problem else "warning", observed, nodes=[node])


def _give_up(facts: Facts) -> Iterator[Finding]:
    """Yield the next step if no corrupt range can be repaired. `partitions give-up` refuses while a repair makes progress."""
    if not facts.corrupt or not all(records.problem for records in facts.corrupt):
        return
    absent = [node for node in facts.replicas if facts.nodes.get(node) != "up"]
    first_step = f"First start node {ids_text(absent)}, which may have them. " if absent else ""
    yield Finding(
        "give_up",
        "warning",
        "The corrupt records stay until they are repaired or given up.",
        advice=f"{first_step}If no copy is left, give them up. THEY CANNOT BE RESTORED.",
        command=f"quorumlog partitions give-up {facts.name} --dry-run",
        nodes=absent,
    )


def _replica(facts: Facts, node: int) -> Finding:
    """Explain why the replica on `node` is not in sync. A new replica of a move is expected to lag while it copies."""

    def behind(rest: str, severity: Severity = "warning", *, guess: str | None = None, advice: str | None = None) -> Finding:
        observed = f"The replica on node {node} is not in sync{rest}"
        return Finding("out_of_sync", severity, observed, guess=guess, advice=advice, nodes=[node])

    for link in facts.broken_links:
        if link.source == node and (link.target == facts.leader or facts.nodes.get(node) != "up"):
            return behind(f", because {link}.", advice="Check the network and the firewalls between the two nodes.")
    if facts.nodes.get(node) != "up":
        return behind(f": the node {_state(facts, node)}.")
    if node in facts.damaged:
        return behind(": its log is damaged.")
    if facts.leader is None:
        return behind(": the node is up, but records may be missing.")
    if node in facts.full:
        return behind(": its disk is full.", advice="See `quorumlog disk usage`.")
    if node in facts.slow:
        return behind(f", because the node is slow: {facts.slow[node]}.", advice="Check its machine.")
    copying: Severity = "info" if facts.move and node in facts.move.adding else "warning"
    replica = facts.found.get(node)
    if replica is None:
        return behind(", and the node does not list it.", copying)
    if replica.error:
        return behind(f": its directory is out of service ({replica.error}).", "error", advice="Check the disk.")
    complete_size = max((other.size for other_node, other in facts.found.items() if other_node in facts.in_sync), default=0)
    missing = max(0, complete_size - replica.size)
    lacks = f": it lacks {size_text(missing) if missing else amount(replica.behind, 'record')}, and has not grown in a second."
    if replica.bytes_per_s > 0:
        guess = f"about {missing / replica.bytes_per_s:,.0f} s are left." if missing else None
        finding = behind(f": it copies {size_text(replica.bytes_per_s)}/s.", copying, guess=guess)
    elif facts.leader in facts.damaged:
        guess = "it cannot copy past the damage in the leader's log."
        return behind(": it has not grown in a second.", guess=guess, advice="Repair the leader first.")
    elif not replica.behind and 0 < complete_size < replica.size:
        sizes = f": it is larger than the in-sync replicas by {size_text(replica.size - complete_size)}."
        finding = behind(sizes, copying, advice="If it stays out of sync, check the node's log.")
    elif not replica.behind and not missing:
        finding = behind(": it is as large as the others.", copying, guess="the leader will admit it soon.")
    elif node in facts.throttles:
        finding = behind(lacks, copying)
    else:
        finding = behind(
            lacks, guess="its disk is full or slow, or its link to the leader is slow or broken.", advice="Check the node's log."
        )
    if node not in facts.throttles:
        return finding
    observed = f"{finding.observed} A throttle limits it to {size_text(facts.throttles[node])}/s."
    if facts.move:  # only the throttles of topics that do not move can be lifted
        return replace(finding, kind="throttled", observed=observed)
    command = "quorumlog topics reassignments --lift-throttles"
    return replace(finding, kind="throttled", observed=observed, advice="Lift the throttle.", command=command)


def _move(facts: Facts) -> Iterator[Finding]:
    if facts.move is None:
        return
    waits_for = [node for node in facts.move.to if node not in facts.in_sync]
    until = f"the old replicas stay until {ids_text(waits_for)} {'are' if len(waits_for) > 1 else 'is'} in sync"
    state = until if waits_for else "all new replicas are in sync"
    yield Finding("moving", "info", f"{facts.place} moves to {ids_text(facts.move.to)}: {state}.")
    if links := [link for link in facts.broken_links if {link.source, link.target} <= set(facts.move.to)]:
        observed = f"The move may wait for the link between two of its new replicas: {links[0]}."
        advice = "Repair the link, select other nodes, or cancel the move."
        yield Finding(
            "move_waits", "warning", observed, advice=advice, command=f"quorumlog topics reassign {facts.name} --cancel"
        )
    if stopped := [node for node in waits_for if facts.nodes.get(node) != "up"]:
        yield Finding(
            "move_waits",
            "warning",
            f"The move waits for node {ids_text(stopped)}.",
            advice="Start it, select other nodes, or cancel the move.",
            command=f"quorumlog topics reassign {facts.name} --cancel",
            nodes=stopped,
        )


def _min_in_sync(facts: Facts) -> Iterator[Finding]:
    """Yield an error if too few replicas are in sync for writes.

    A topic with fewer replicas than `min.insync.replicas` needs all of them. New replicas of a move do not count yet.
    """
    replica_count = len(facts.replicas) - (len(facts.move.adding) if facts.move else 0)
    needed = min(facts.min_in_sync, replica_count)
    in_sync_count = len(facts.in_sync)
    if in_sync_count < needed and facts.leader is not None:
        state = f"{in_sync_count} of the needed {needed} replicas are in sync (min.insync.replicas)"
        yield Finding("min_in_sync", "error", f"Producers are refused: {state}.")


def _preferred(facts: Facts) -> Iterator[Finding]:
    """Yield a finding if the preferred replica is in sync, but another one leads."""
    preferred = facts.replicas[0]
    if facts.leader in (None, preferred) or preferred not in facts.in_sync or facts.move is not None:
        return
    observed = f"The preferred leader is node {preferred}, not {facts.leader}."
    if links := [link for link in facts.broken_links if preferred in (link.source, link.target)]:
        yield Finding("not_preferred", "info", observed, advice=f"Repair its link first: {links[0]}.")
    else:
        yield Finding("not_preferred", "info", observed, command=f"quorumlog topics elect {facts.name}")


def _state(facts: Facts, node: int) -> str:
    """Describe the condition of a node as the end of a sentence, such as "is down"."""
    return NODE_STATES.get(facts.nodes.get(node, ""), "is in service" if facts.nodes.get(node) == "up" else "is not in service")
