"""The steps that update a streams group after a change of its members, topics or settings. Each logs its records at once.

advance_epoch -> assign -> reconcile
"""

from functools import cache

from msgspec.structs import replace

from ..consumer.checks import JOIN_EPOCH
from ..context import Context
from . import assignor
from .group import STREAMS, Member, StreamsGroup
from .partitioning import partitioning_of, topics_hash
from .reconcile import next_tasks
from .records import NOT_VALIDATED, MemberTasks, StreamsAssignment, StreamsGroupMetadata, StreamsTarget, StreamsTargetEpoch
from .tasks import NO_TASKS, Task, Tasks

# A large group rests after each assignment, for several times its duration. Members that join in a crowd then share one.
SMALL_GROUP_ITEMS = 500  # members and copies of tasks
REST_PER_ITEM_S = 0.0002
# Its assignment is computed in parts, between which the node serves others.
PART_ITEMS, PART_PAUSE_S = 1_000, 0.001
ASSIGNMENT = "assignment"  # the timer for the next part


def advance_epoch(context: Context, group: StreamsGroup, *, forced: bool) -> None:
    """Raise the group epoch if the members (`forced`), the topology's topics or the assignor's settings have changed."""
    image = context.image
    derived = group.derived
    if derived.checked_topics is not image.topics:
        derived.checked_topics = image.topics
        if (new_hash := topics_hash(group.topology, image)) != derived.topics_hash:
            derived.topics_hash = new_hash
            derived.partitioning = partitioning_of(group.topology, image)
            derived.endpoints = None
    config = context.config_of(group.group_id)
    settings = [("num.standby.replicas", str(config.group_streams_num_standby_replicas))]
    if config.group_streams_rack_aware_assignment_tags:
        settings.append(("rack.aware.assignment.tags", ",".join(config.group_streams_rack_aware_assignment_tags)))
    metadata = replace(
        group.metadata,
        topics_hash=derived.topics_hash,
        validated_topology_epoch=NOT_VALIDATED if derived.partitioning.problem else group.topology.epoch,
        settings=tuple(settings),
        empty_since_ms=0,
    )
    if forced or metadata != group.metadata:
        context.buffer.log(StreamsGroupMetadata(group.group_id, replace(metadata, epoch=metadata.epoch + 1)))


def assign(context: Context, group: StreamsGroup, now: float) -> None:
    """Begin to compute the targets for the group's epoch, unless it has them or must wait."""
    derived = group.derived
    if derived.assigning or group.target_epoch >= group.metadata.epoch or now < max(derived.gathers_until, derived.rests_until):
        return
    config = context.config_of(group.group_id)
    stateful: list[Task] = []
    stateless: list[Task] = []
    for part in group.topology.subtopologies:
        count = derived.partitioning.task_counts.get(part.subtopology_id, 0)
        (stateful if part.changelogs else stateless).extend((part.subtopology_id, partition) for partition in range(count))
    candidates = [
        assignor.AssignorMember(
            member_id=member.member_id,
            process_id=member.profile.process_id,
            previous=group.targets.get(member.member_id, NO_TASKS),
            zone=tuple(map(dict(member.profile.client_tags).get, config.group_streams_rack_aware_assignment_tags)),
            stored=frozenset(member.task_offsets),
        )
        for member in group.members.values()
        if not group.is_stale(member)
    ]
    standby_count = config.group_streams_num_standby_replicas
    computation = assignor.assign(candidates, stateful=stateful, stateless=stateless, standby_count=standby_count)
    derived.assigning = group.metadata.epoch, computation
    items = len(group.members) + len(stateless) + len(stateful) * (1 + standby_count)
    derived.rests_until = now + (items - SMALL_GROUP_ITEMS) * REST_PER_ITEM_S
    continue_assignment(context, group, now)


def continue_assignment(context: Context, group: StreamsGroup, now: float) -> None:
    """Compute the next part of a group's targets. Log them if they are complete, and otherwise set a timer.

    They belong to the epoch in which the computation began. If members have come or gone since, another one follows.
    """
    if group.derived.assigning is None:
        return
    epoch, computation = group.derived.assigning
    handled = 0
    try:
        while handled < PART_ITEMS:
            handled += next(computation)
    except StopIteration as finished:
        group.derived.assigning = None
        for member_id in sorted(group.members):
            if (target := finished.value.get(member_id, NO_TASKS)) != group.targets.get(member_id):
                context.buffer.log(StreamsTarget(group.group_id, member_id, target))
        context.buffer.log(StreamsTargetEpoch(group.group_id, epoch))
    else:
        context.timers.set((STREAMS, ASSIGNMENT, group.group_id, ""), now + PART_PAUSE_S)


def reconcile(context: Context, group: StreamsGroup, member: Member, sent_epoch: int, owned: Tasks | None, now: float) -> None:
    """Take one step of reconciliation for a member, and log its tasks if they have changed."""

    @cache
    def withheld(subtopology_id: str) -> set[int]:
        """Return the new partitions of grown inputs that must wait for their parents."""
        return {
            partition
            for topic in group.inputs.get(subtopology_id, ())
            for partition in context.holds.withheld(context.image, group.group_id, group.members, topic, now)
        }

    def may_copy(task: Task) -> bool:
        return not group.is_held_in_process(task, member)

    def may_run(task: Task) -> bool:
        subtopology_id, partition = task
        is_free = not group.is_active_elsewhere(task, member.member_id)
        return is_free and may_copy(task) and partition not in withheld(subtopology_id)

    current = next_tasks(
        MemberTasks() if sent_epoch == JOIN_EPOCH else member.current,  # a joining member has closed all its tasks
        target_epoch=group.target_epoch,
        target=group.targets.get(member.member_id, NO_TASKS),
        sent_epoch=sent_epoch,
        owned=owned,
        may_run=may_run,
        may_copy=may_copy,
    )
    if current != member.current:
        context.buffer.log(StreamsAssignment(group.group_id, member.member_id, current))
