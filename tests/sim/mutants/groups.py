"""Planted bugs in the group coordinator, such as early responses, stale shards and partitions with two owners.

Two checks have no mutant, because others back them up. One is the epoch check of a KIP-848 commit: an expelled member is unknown,
and a member with an old epoch still owns what it commits. The other is the fencing of a static member's previous process: its
member id has left the group.
"""

from .mutant import Mutant, edit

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
        name="gives-what-another-has",
        breaks="A partition is given to a member only when nobody else owns it (KIP-848).",
        needs="A group of KIP-848 of two members, of which the first was alone.",
        edits=(edit("quorumlog.coordinators.groups.consumer.update:availability", ("owner is None and ", "")),),
        seeds=40,
        judge="groups",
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
        name="forgets-instances-in-the-log",
        breaks="What is logged of a classic member is all that is known of it, its instance too.",
        needs="A classic group with a static member.",
        edits=(edit("quorumlog.coordinators.groups.classic.member:ClassicMember.of_saved", ("saved.instance_id,", "None,")),),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="loads-offsets-into-another-place",
        breaks="An offset that is loaded the short way belongs to the partition in its key.",
        needs="A tool that commits offsets without metadata, and a coordinator that moves.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.offsets:CommittedOffsets.load",
                ('int.from_bytes(key[-4:], "big", signed=True)', "place.packed.keys[-1] & 0xFFFF"),
            ),
        ),
        seeds=40,
        judge="groups",
    ),
    Mutant(
        name="finds-the-topic-of-an-offset-by-name",
        breaks="An offset belongs to the topic whose id is in its record.",
        needs="A topic that is deleted and created again while the coordinator of a group is down.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.offsets:CommittedOffsets.replay",
                ("record.committed.topic_id or self._id_of(record.topic)", "self._id_of(record.topic)"),
            ),
        ),
        seeds=20,
        judge="recreated-topics",
    ),
    Mutant(
        name="drops-offsets-without-a-topic-id",
        breaks="An offset of the last release stays valid, and gets the id of its topic.",
        needs="A commit before the level rises.",
        edits=(
            edit(
                "quorumlog.coordinators.groups.offset_topics:OffsetTopics._renew",
                ("self._is_deleted(topic.name, topic.topic_id)", "True"),
            ),
        ),
        seeds=10,
        judge="recreated-topics",
    ),
)
