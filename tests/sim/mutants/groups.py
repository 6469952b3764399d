"""Planted bugs in the group coordinator, such as early responses, stale shards and partitions with two owners.

Two checks have no mutant, because others back them up. One is the epoch check of a KIP-848 commit: an expelled member is unknown,
and a member with an old epoch still owns what it commits. The other is the fencing of a static member's previous process: its
member id has left the group.
"""

from .mutant import Mutant, edit

COORDINATOR = "quorumlog.node.coordination.groups:GroupCoordinator"
LED = "quorumlog.node.coordination.led_shard:LedShard"
REPLIES = "quorumlog.node.coordination.replies:Replies"
CLASSIC_GROUP = "quorumlog.coordinators.groups.classic.group:ClassicGroup"
SNAPSHOTS = "quorumlog.node.coordination.snapshots"

GROUPS: tuple[Mutant, ...] = (
    Mutant(
        name="snapshot-keeps-aborted-offsets",
        breaks="A coordinator's snapshot has only committed records.",
        needs="An aborted transaction with offsets.",
        edits=(edit("quorumlog.node.coordination.shard_log:add_committed", (" or read.is_aborted(header)", "")),),
        seeds=40,
        judge="transactions",
    ),
    Mutant(
        name="snapshot-passes-open-transactions",
        breaks="A coordinator's snapshot ends before the first open transaction.",
        needs="A transaction with offsets that is open during a snapshot.",
        edits=(edit(f"{SNAPSHOTS}:_Builder.__init__", ("partition.last_stable_offset", "partition.high_watermark")),),
        seeds=40,
        judge="transactions",
    ),
    Mutant(
        name="snapshot-of-another-history",
        breaks="A coordinator uses a snapshot only if its log has the last record from which that was made.",
        needs="A log that has lost committed records, and has got others.",
        edits=(edit(f"{SNAPSHOTS}:_belongs_to", (" and has_last_record", "")),),
        judge="unit",
    ),
    Mutant(
        name="snapshot-misses-purged-deletions",
        breaks="A coordinator uses no snapshot after which compaction has purged deletions.",
        needs="A deletion shortly after a snapshot, and a quiet day.",
        edits=(edit(f"{SNAPSHOTS}:_belongs_to", (" and log.compaction.purged_to <= origin.end_offset", "")),),
        judge="unit",
    ),
    Mutant(
        name="answers-groups-at-append",
        breaks="What a group is told waits until everything that it rests on is committed.",
        needs="A commit that is answered by a coordinator whose successor does not have it.",
        edits=(edit(f"{REPLIES}.hold", ("if end_offset <= high_watermark:", "if end_offset:")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="keeps-the-shard-of-a-lost-leadership",
        breaks="A coordinator that leads its partition no more forgets its groups, and reads the log when it leads again.",
        needs="A coordinator that is deposed and elected again in one life, with commits at another one in between.",
        edits=(
            edit(
                "quorumlog.node.leading.partition_tasks:PartitionTasks.reconcile",
                (
                    "if (purpose, partition.role) == (old_purpose, role) and",
                    "if hasattr(task, 'require_loaded') and not partition.status.is_retired "
                    "or (purpose, partition.role) == (old_purpose, role) and",
                ),
            ),
        ),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="loads-up-to-the-mark",
        breaks="A new coordinator reads its log to the end: what lies above the high watermark may be committed already.",
        needs="A leadership that moves right after a commit, to a follower that has not heard of the new high watermark.",
        edits=(edit(f"{LED}.load", ("self.partition.log_end_offset", "self.partition.high_watermark")),),
        judge="unit",
    ),
    Mutant(
        name="tells-offsets-when-deposed",
        breaks="A coordinator that has lost touch with the controller tells no offsets: another may have stored newer ones.",
        needs="A coordinator that is cut off from the nodes and not from clients, and somebody who asks it meanwhile.",
        edits=(edit(f"{COORDINATOR}._may_read", ("return self._is_fresh() and", "return")),),
        judge="unit",
    ),
    Mutant(
        name="takes-commits-of-old-generations",
        breaks="A classic member commits in the generation that it is in.",
        needs="A static member that stalls through a rebalance, is waited for, and commits before it hears of the new one.",
        edits=(edit(f"{CLASSIC_GROUP}.check_commit", ("self.check_generation(generation)", "pass")),),
        judge="unit",
    ),
    Mutant(
        name="forgets-the-rebalance-of-a-downgrade",
        breaks="The partitions of the last member of KIP-848 go to the classic members, also after a failover.",
        needs="A coordinator that fails after a downgrade, before a member in the group's epoch has sent its next heartbeat.",
        edits=(edit(f"{CLASSIC_GROUP}.may_lack_rebalance", ("self.state_since_ms < 0", "False")),),
        judge="unit",
    ),
    Mutant(
        name="stays-in-its-generation",
        breaks="A rebalance that all have joined begins a new generation.",
        needs="A second rebalance of a classic group.",
        edits=(edit(f"{CLASSIC_GROUP}.begin_generation", ("self.generation += 1", "self.generation = max(self.generation, 1)")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="an-empty-group-begins-anew",
        breaks="The generations of a group go on when nobody is left in it.",
        needs="A classic group whose last member leaves, and that somebody joins again.",
        edits=(edit(f"{CLASSIC_GROUP}.saved_empty", ("self.generation + 1", "0")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="static-members-come-back-to-nothing",
        breaks="An instance that restarts inherits the assignment of its last process.",
        needs="A static classic member that restarts within its session while its group is stable.",
        edits=(edit(f"{CLASSIC_GROUP}.replace_static", ("old.assignment", 'b""')),),
        judge="unit",
    ),
    Mutant(
        name="hides-the-lead-from-a-returning-leader",
        breaks="A static leader that restarts is told that it still leads, and that it has nothing to assign (KIP-814).",
        needs="A static classic member that leads, restarts within its session, and a topic that grows meanwhile.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.classic.replies:static_rejoin_response",
                ("request.version >= SKIP_ASSIGNMENT_VERSION", "request.version > 99"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="gives-what-another-has",
        breaks="A partition is given to a member only when nobody else owns it (KIP-848).",
        needs="A group of KIP-848 of two members, of which the first was alone.",
        edits=(edit("quorumlog.coordinators.groups.consumer.update:availability", ("owner is None and ", "")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="takes-silence-for-giving-up",
        breaks="A member that does not say what it has, has what it had: it gives up by saying so (KIP-848).",
        needs="A member that sends an ordinary heartbeat while it is still giving up.",
        edits=(edit("quorumlog.coordinators.groups.consumer.reconcile:_still_has", ("return True", "return False")),),
        judge="unit",
    ),
    Mutant(
        name="loads-members-without-a-session",
        breaks="Every member that is loaded has a session that ends: one that is gone is found out by its new coordinator.",
        needs="A member of KIP-848 that falls silent, and a coordinator that moves before its session has ended.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.consumer.members:Members.on_loaded",
                ("self.begin_session(group, member, now)", "pass"),
            ),
        ),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="throws-out-who-was-refused",
        breaks="Time in which a coordinator refused heartbeats does not count against its members.",
        needs="An ISR that is too small for longer than a session lasts, and members of KIP-848.",
        edits=(
            edit(
                "quorumlog.node.coordination.led_groups:LedGroups.on_writable_again", ("self._shard.postpone(refused_s)", "pass")
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="forgets-instances-in-the-log",
        breaks="What is logged of a classic member is all that is known of it, its instance too.",
        needs="A classic group with a static member.",
        edits=(edit("quorumlog.coordinators.groups.classic.member:ClassicMember.of_saved", ("saved.instance_id,", "None,")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="loads-members-with-an-older-protocol",
        breaks="A member that is loaded supports the protocol of the last generation.",
        needs="Subscriptions without metadata, two generations with different protocols, and a coordinator that moves.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.classic.member:ClassicMember.is_saved_as",
                ("any(name == protocol for name, _ in self.protocols) and", ""),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="loads-offsets-into-another-place",
        breaks="An offset that is loaded the short way belongs to the partition in its key.",
        needs="A tool that commits offsets without metadata, and a coordinator that moves.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.offsets:CommittedOffsets.load",
                ('int.from_bytes(key[-4:], "big", signed=True)', "max(partitions)"),
            ),
        ),
        seeds=40,
        judge="groups",
    ),
)
