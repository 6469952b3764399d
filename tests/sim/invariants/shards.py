"""Checks the in-memory state of the group coordinators.

Replaying a shard's log must give the same state, except for waiters and timers. In a KIP-848 group, no partition has two owners,
including members that are still revoking it. The same holds for the active tasks of a streams group, where no process may have a
task twice.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from quorumlog.coordinators.groups.classic.group import ClassicGroup, ClassicState
from quorumlog.coordinators.groups.consumer.group import NOT_LOGGED, ConsumerGroup
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.groups.share.group import ShareGroup
from quorumlog.coordinators.groups.streams.group import StreamsGroup
from quorumlog.node.coordination.led_groups import LedGroups
from quorumlog.node.coordination.led_shard import ShardState
from quorumlog.node.coordination.shard_log import replay_batches
from quorumlog.node.node import Node
from quorumlog.wire.errors import ClusterError, ErrorCode

from .groups import GroupBook
from .sight import ClusterObservation, Violation

READ_BYTES = 1 << 20


class ShardWatch:
    """Checks that group coordinator shards give each partition one owner, and that they match their logs."""

    def __init__(self) -> None:
        self._seen: dict[LedGroups, tuple[GroupShard, int]] = {}

    def look(self, sight: ClusterObservation) -> None:
        """Check the assignments in each shard that has logged records since the last call."""
        for node_id in sight.moved:
            node = sight.nodes.get(node_id)
            for led in () if node is None else served_by(node):
                seen = (led._shard, led.partition.log_end_offset)
                if self._seen.get(led) != seen:
                    self._seen[led] = seen
                    self._check_owners(node_id, led)

    def _check_owners(self, node_id: int, led: LedGroups) -> None:
        for group in led._shard._context.groups.values():
            if isinstance(group, ConsumerGroup):
                check_group(f"node {node_id}, group {group.group_id}", group)
            elif isinstance(group, StreamsGroup):
                check_streams_group(f"node {node_id}, group {group.group_id}", group)

    def finish(self, sight: ClusterObservation) -> int:
        """Check that each shard equals a replay of its log, and return the number of shards checked."""
        count = 0
        for node_id, node in sorted(sight.nodes.items()):
            for led in served_by(node):
                try:
                    check_replayed(f"node {node_id}, {led.partition.tp}", led)
                except ClusterError as error:
                    if error.code is not ErrorCode.kafka_storage_error:
                        raise
                    continue  # this check has hit an injected read error
                count += 1
        return count


def note_loading_nodes(sight: ClusterObservation, books: list[GroupBook]) -> None:
    """Record in each book which of the nodes that have just run are loading the shard of its group."""
    for node_id in sight.moved:
        coordinator = sight.nodes[node_id].services.groups
        loading = {led.partition.tp.partition for led in coordinator.led_shards() if led.state is ShardState.LOADING}
        for book in books:
            is_loading = bool(loading) and coordinator.partition_of(book.name) in loading
            book.note_loading(node_id, is_loading=is_loading, now=sight.now)


def served_by(node: Node) -> Iterator[LedGroups]:
    for led in node.services.groups.led_shards():
        if led.state is ShardState.SERVING:
            yield led


def check_group(place: str, group: ConsumerGroup) -> None:
    """Raise Violation if the group's epochs are out of order, or two members own the same partition."""
    owners: dict[tuple[Any, int], str] = {}
    for member_id, member in group.members.items():
        position = member.position
        if not position.epoch <= group.target_epoch <= group.epoch:
            raise Violation(
                "epochs-follow",
                f"{place}: epoch {group.epoch}, that of the targets {group.target_epoch}, of {member_id} {position.epoch}",
            )
        for held in (position.assigned, position.revoking):
            for topic_id, partitions in held.items():
                for partition in partitions:
                    other = owners.setdefault((topic_id, partition), member_id)
                    if other != member_id:
                        raise Violation(
                            "one-owner-at-a-time", f"{place}: {other} and {member_id} both have {topic_id}-{partition}"
                        )


def check_streams_group(place: str, group: StreamsGroup) -> None:
    holders: dict[object, str] = {}
    for member_id, member in group.members.items():
        epochs = [member.current.epoch, group.target_epoch, group.metadata.epoch]
        if epochs != sorted(epochs):
            raise Violation("epochs-follow", f"{place}: {member_id}, the targets and the group have the epochs {epochs}")
        held = member.current.held
        claims = [(task, "as an active task") for task in sorted(held.active)]
        claims += [(task, f"in process {member.profile.process_id}") for task in sorted([*held.active, *held.standby])]
        for task, how in claims:
            if (task, how) in holders:
                raise Violation("one-owner-at-a-time", f"{place}: {holders[task, how]} and {member_id} both have {task} {how}")
            holders[task, how] = member_id


def check_replayed(place: str, led: LedGroups) -> None:
    partition, live = led.partition, led._shard
    replayed = led._make_shard(live._context.image)
    offset = partition.log_start_offset
    while offset < partition.log_end_offset:
        read = partition.reader.read(offset, max_bytes=READ_BYTES, up_to_end=True)
        replay_batches(read.buffers, replayed)
        offset = read.next_offset
    expected, held = logged_state(replayed), logged_state(live)
    busy = {f"group {group_id}" for group_id, group in live._context.groups.items() if _is_between_records(group)}
    for name in sorted({*expected, *held} - busy):
        if expected.get(name) != held.get(name):
            raise Violation(
                "shards-are-their-logs", f"{place}: {name} is {held.get(name)}, by its log it would be {expected.get(name)}"
            )


def logged_state(shard: GroupShard) -> Mapping[str, object]:
    """Return the parts of a shard's state that its log determines, keyed by a descriptive name."""
    state: dict[str, object] = {}
    table = shard._offsets.table
    for group_id in table.group_ids:
        state[f"offsets of {group_id}"] = {(one.topic.name, one.partition): one.committed for one in table.of_group(group_id)}
    for group_id, group in shard._context.groups.items():
        if isinstance(group, ConsumerGroup):
            state[f"group {group_id}"] = {name: value for name, value in vars(group).items() if name not in NOT_LOGGED}
        elif isinstance(group, StreamsGroup):
            state[f"group {group_id}"] = group
        elif isinstance(group, ShareGroup):
            state[f"group {group_id}"] = group.epoch, group.members, group.positions
        elif isinstance(group, ClassicGroup) and not _is_between_records(group):
            state[f"group {group_id}"] = _classic(group)
    return state


def _is_between_records(group: object) -> bool:
    """Return whether `group` is a classic group in a rebalance. Only the states Empty and Stable are logged."""
    return isinstance(group, ClassicGroup) and group.state not in (ClassicState.EMPTY, ClassicState.STABLE)


def _classic(group: ClassicGroup) -> object:
    members = {
        member_id: (member.instance_id, bytes(member.assignment), member.session_timeout_ms, member.rebalance_timeout_ms)
        for member_id, member in group.members.items()
    }
    return group.state, group.generation, group.protocol_type, group.protocol, group.leader, members
