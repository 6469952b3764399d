"""Planted bugs in the controller: elections, ISR changes, metadata snapshots and balancing."""

from .mutant import Mutant, edit

BROKERS = "quorumlog.metadata.brokers"
ELECTIONS = "quorumlog.metadata.elections"
REPLAY = "quorumlog.metadata.replay"
PLANNER = "quorumlog.metadata.replicas.balance:Planner"

CONTROLLER: tuple[Mutant, ...] = (
    Mutant(
        name="takes-an-old-proposal",
        breaks="The controller accepts a change of the ISR only with the right partition epoch.",
        needs="A proposal that reaches the controller after it has itself taken a member out, who was only fenced, not "
        "restarted (a pause or a cut of a follower beyond the session timeout, a slow way from the leader to the "
        "controller).",
        edits=(
            edit(
                "quorumlog.metadata.replicas.isr:_check_epochs",
                ("if proposal.partition_epoch != state.partition_epoch:", "if proposal.partition_epoch > state.partition_epoch:"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="elects-anyone",
        breaks="Only a complete replica is elected where unclean elections are off.",
        needs="The ISR dies while a replica outside it lives: one node lags or restarts, then the others go.",
        edits=(edit(f"{ELECTIONS}:with_elected_leader", ("if unclean and candidates:", "if candidates:")),),
        seeds=100,
    ),
    Mutant(
        name="keeps-the-eligible",
        breaks="Eligible replicas are no longer eligible once the ISR is large enough to commit without them (KIP-966).",
        needs="A node that is away while the two others commit; then those two go and it comes back.",
        edits=(
            edit(f"{ELECTIONS}:with_isr", ("set() if len(isr) >= min_isr else ", "")),
            edit(f"{ELECTIONS}:failovers", ("len(isr) >= min_isr[topic]", "False")),  # this shortcut has the rule, too
        ),
        seeds=40,
    ),
    Mutant(
        name="keeps-a-lost-disk-in-sync",
        breaks="A broker that comes back with another disk leaves every ISR before it may serve.",
        needs="A disk wiped and replaced under a broker that stays eligible while it is away.",
        edits=(
            edit(
                f"{ELECTIONS}:remove_from_isrs_and_elrs",
                ("without_disk(state, node_id)", "replace(state, leader=NO_LEADER) if state.leader == node_id else state"),
            ),
        ),
        seeds=500,
        judge="wiped-disks",
    ),
    Mutant(
        name="restarted-leader-goes-on",
        breaks="A broker that registers again leads nothing in its old epochs.",
        needs="A leader that loses power with unsynced records that followers have, and is back before it is fenced.",
        edits=(edit(f"{BROKERS}:register", ("elections.remove_from_isrs if", "(lambda *_: None) if")),),
        seeds=40,
    ),
    Mutant(
        name="registers-before-the-last-part",
        breaks="A new process is registered only when all partitions of the old one are released.",
        needs="Small parts, and a leader of several partitions that is back before it is fenced.",
        edits=(edit(f"{BROKERS}:_replace_process", ("if trial.leftovers.failing:", "if False:")),),
        seeds=40,
    ),
    Mutant(
        name="forgets-the-failover",
        breaks="A new controller completes the failover that the last one has begun.",
        needs="A controller that goes between two parts of a failover.",
        edits=(
            edit(
                "quorumlog.metadata.controller:Controller.__init__",
                ("self._sweep.begin(image, Leftovers(is_anywhere=True))", "pass"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="index-keeps-deleted-topics",
        breaks="The index of partitions by node equals a search of all partitions.",
        needs="A topic that is deleted.",
        edits=(edit(f"{REPLAY}:_remove_topic", ("update.remove(name, topic.partitions.values())", "pass")),),
        seeds=40,
    ),
    Mutant(
        name="index-misses-moves",
        breaks="The index of partitions by node follows a reassignment.",
        needs="A replica that moves.",
        edits=(edit(f"{REPLAY}:_change_partitions", ("update.add(name, [new])", "update.add(name, [old])")),),
        seeds=10,
        judge="balance",
    ),
    Mutant(
        name="sweep-forgets-earlier-nodes",
        breaks="A failover is completed, also if another one begins meanwhile.",
        needs="Two nodes with different partitions, of which the second fails between two parts of the first one's failover.",
        edits=(
            edit(
                "quorumlog.metadata.sweep:Sweep.begin",
                ("self._failing |= leftovers.failing", "self._failing = leftovers.failing"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="plain-failover-ignores-the-minimum",
        breaks="A replica that leaves an ISR which is then too small stays eligible.",
        needs="A node that fails while another replica is out of sync.",
        edits=(edit(f"{ELECTIONS}:failovers", ("len(isr) >= min_isr[topic]", "isr")),),
        judge="unit",
    ),
    Mutant(
        name="balances-by-an-outdated-plan",
        breaks="No replica begins to move while a partition is under-replicated.",
        needs="A follower that falls behind during a round of the balancer.",
        edits=(
            edit("quorumlog.metadata.replicas.balancing:Balancer.on_decision", ("self._round = self._leaders = None", "pass")),
        ),
        judge="unit",
    ),
    Mutant(
        name="shared-snapshot-lacks-changes",
        breaks="An observer that shares an older snapshot gets the changes since then.",
        needs="Two observers that connect while a snapshot is serialized, and a change between them.",
        edits=(
            edit(
                "quorumlog.node.controller.metadata_stream:MetadataPublisher._updates_after",
                ("return [snapshot, *missed]", "return [snapshot]"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="gives-producer-ids-twice",
        breaks="No two producers have one id.",
        needs="Two producers that got their ids from two nodes and write to one partition.",
        edits=(
            edit(
                f"{BROKERS}:allocate_producer_ids", ("draft.add(ProducerIds(first + PRODUCER_ID_BLOCK, request.node_id))", "pass")
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="snapshot-drops-producer-ids",
        breaks="A snapshot of the metadata holds all that the image holds.",
        needs="Metadata snapshots every few entries, and a node that starts from one, or takes one from the leader, and "
        "then becomes the controller while producers ask for ids.",
        edits=(
            edit(
                "quorumlog.metadata.machine:records_that_make", ("if image.next_producer_id:", "if image.next_producer_id < 0:")
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="drained-leaders-stay",
        breaks="A drained node leads nothing that another in-sync replica can lead.",
        needs="A node that is drained while it leads, and stays so until the end.",
        edits=(edit(f"{ELECTIONS}:_candidates", ("return undrained if is_enough else", "return")),),
        seeds=40,
    ),
    Mutant(
        name="forgets-the-evacuation",
        breaks="A new controller continues the moves away from decommissioned nodes.",
        needs="A controller that goes while a node that is decommissioned has replicas.",
        edits=(
            edit("quorumlog.metadata.controller:Controller.__init__", ("self._evacuate_at = now", "self._evacuate_at = NEVER")),
        ),
        judge="unit",
    ),
    Mutant(
        name="balances-into-one-rack",
        breaks="Two replicas of a partition share no rack while another one is free, whatever the load of the nodes.",
        needs="Replicas that move by themselves, and racks with different numbers of nodes.",
        edits=(
            edit(
                f"{PLANNER}._keeps_apart",
                (
                    "return self._places.is_apart(destination, [node for node in candidate.replicas if node != source])",
                    "return True",
                ),
            ),
        ),
        seeds=10,
        judge="balance",
    ),
    Mutant(
        name="balances-back-and-forth",
        breaks="A replica moves only if the nodes differ less afterwards.",
        needs="Replicas that move by themselves, and partitions whose number cannot be divided by that of the nodes.",
        edits=(edit(f"{PLANNER}._worth", ("(difference - share)", "difference")),),
        seeds=10,
        judge="balance",
    ),
    Mutant(
        name="forgets-the-old-node",
        breaks="The level of the cluster rises only if every node supports it.",
        needs="An operator who raises the level while a node runs the old version.",
        edits=(edit(f"{BROKERS}:_why_not", ("if wanted not in levels:", "if wanted < levels.least:")),),
        seeds=10,
        judge="levels",
    ),
)
