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
        judge="model",
        case="lost-request",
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
        edits=(edit(f"{PLANNER}._worth", ("(difference - fraction)", "difference")),),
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
    Mutant(
        name="keeps-an-old-level",
        breaks="After a stop of all nodes, an old level rises by itself.",
        needs="Data of an old level.",
        edits=(edit("quorumlog.metadata.controller:Controller._new_draft", ("self.image.level <", "1 == self.image.level <")),),
        seeds=4,
        judge="old-data",
    ),
)
