"""The committed offsets of groups: how far each group has read each partition.

Offsets outlive the members of their group. They are removed on request, with their topic (`offset_topics.py`), or by a retention
that somebody has set (`offset_retention.py`). An offset belongs to the id of its topic, and no later topic of that name has it.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple
from uuid import UUID

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.levels import OFFSET_TOPIC_IDS

from ..results import Body, GroupRequest, TransactionalWriter, Waiter
from .classic.consumer_protocol import PROTOCOL_TYPE
from .classic.group import ClassicGroup, ClassicState
from .classic.timers import begin_session
from .consumer.group import ConsumerGroup
from .context import AnyGroup, Context
from .offset_table import ROW, OffsetTable, PackedOffsets, StoredTopic, metadata_bytes, text_bytes
from .pending_offsets import GroupPartition, PendingOffsets
from .records import CommittedOffset, OffsetCommit, split_offset
from .share.group import SHARE, ShareGroup
from .streams.group import StreamsGroup

COPIED = -2  # the stored leader epoch of an offset that a mirror has written; clients get -1
GIVEN = -3  # the same for the offset 0 that the coordinator commits in a new partition; see children.py
RENEWED_AFTER_MS = 3_600_000  # if offsets expire, an unchanged copied offset is written again after this time
GROUP_ID_NOT_FOUND_VERSION = 9  # earlier versions of OffsetCommit get ILLEGAL_GENERATION for an unknown group
TOPIC_IDS_VERSION = 10  # from here on, OffsetCommit and OffsetFetch identify topics by id
TXN_TOPIC_IDS_VERSION = 6  # the same for TxnOffsetCommit, which then also has GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH
PENDING_BYTES = 400  # an estimate of the memory of one offset in an open transaction
SHORT_METADATA_BYTES = 256  # of memory; metadata may vary up to this size without counting as growth

Partitions = dict[int, CommittedOffset]
AnyCommit = GroupRequest[requests.OffsetCommit | requests.TxnOffsetCommit]
WantedTopic = requests.OffsetFetchTopic | requests.OffsetFetchGroupTopic


@dataclass(frozen=True, slots=True)
class WantedGroup:
    """The part of an OffsetFetch request for one group, in the same form for all versions."""

    group_id: str
    topics: tuple[WantedTopic, ...] | None  # None: all topics with committed offsets
    member_id: str | None = None
    member_epoch: int = -1


class CopiedOffset(NamedTuple):
    """A group's offset in one partition, as a mirror has read it from the source cluster."""

    topic: str
    partition: int
    offset: int
    metadata: str


class PendingOffset(NamedTuple):
    """An offset of an open transaction, with the id of its topic as in `StoredTopic`."""

    committed: CommittedOffset
    topic_id: UUID | None


class _Place(NamedTuple):
    """Where the fast path of loading puts a group's offsets in one topic, if their values have this form (`split_offset`)."""

    packed: PackedOffsets
    topic: StoredTopic
    form: bytes


class CommittedOffsets:
    """The committed offsets of all groups in a shard, with the operations that commit, fetch and delete them."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.table = OffsetTable()
        self.pending: PendingOffsets[PendingOffset] = PendingOffsets()
        self._pending_bytes: dict[int, int] = {}  # by producer
        self._pending_total_bytes = 0
        self._transactional: set[str] = set()  # the groups in `table` that have committed in a transaction
        self._places: dict[bytes, _Place] = {}  # while loading: by record key without the partition

    @property
    def retention_ms(self) -> int | None:
        """The time after which offsets expire, or None if they never do."""
        minutes = self._context.config_of("").offsets_retention_minutes
        return None if minutes < 0 else minutes * 60_000

    @property
    def held_bytes(self) -> int:
        """An estimate of the memory of all committed and pending offsets."""
        return self.table.bytes + self._pending_total_bytes

    # --- records

    def load(self, key: bytes, value: bytes | None) -> bool:
        """Try the fast path for replaying an offset record, without decoding it. Return False if `replay` must be used.

        The fast path takes offsets without metadata, for a group and topic that `cache_key_prefix` has seen.
        """
        place = self._places.get(key[:-4])
        if place is None or value is None or self.pending or (parts := split_offset(value)) is None:
            return False
        row, form = parts
        if form != place.form:
            return False
        partition = int.from_bytes(key[-4:], "big", signed=True)
        self.table.bytes += place.packed.put(place.topic, partition, row, "", ROW.unpack(row)[2])
        return True

    def cache_key_prefix(self, key: bytes, value: bytes | None, record: OffsetCommit) -> None:
        """Let `load` take the fast path for later offsets of this replayed record's group and topic.

        That is not possible while the table has several topics of this name, because an offset replaces those in the others.
        """
        topics = self.table.topics_named(record.topic)
        if len(topics) == 1 and value is not None and (parts := split_offset(value)) is not None:
            (topic,) = topics
            self._places[key[:-4]] = _Place(self.table.packed(record.group_id), topic, parts[1])

    def clear_key_cache(self) -> None:
        """Clear the cache of `load`, after a record that may have removed a group or its topics."""
        self._places.clear()

    def replay(self, record: OffsetCommit) -> None:
        """Apply an offset commit or its tombstone. A commit supersedes the partition's pending transactional offsets."""
        if record.committed is None:
            self._forget(record)
            return
        if self.pending:
            self.pending.supersede(_group_partition(record))
        self._put(_group_partition(record), record.committed, record.committed.topic_id or self._id_of(record.topic))

    def replay_pending(self, producer_id: int, record: OffsetCommit) -> None:
        """Apply an offset that a producer has committed in a transaction. It stays pending until the transaction ends."""
        self._places.clear()
        if record.committed is None:
            self._forget(record)
            return
        pending = PendingOffset(record.committed, record.committed.topic_id or self._id_of(record.topic))
        self.pending.add(producer_id, _group_partition(record), pending)
        size = PENDING_BYTES + text_bytes(record.group_id) + metadata_bytes(record.committed.metadata)
        self._pending_bytes[producer_id] = self._pending_bytes.get(producer_id, 0) + size
        self._pending_total_bytes += size
        self._note_group(record.group_id)

    def end_transaction(self, producer_id: int, *, is_commit: bool) -> None:
        """Commit or discard the pending offsets of a producer whose transaction has ended."""
        self._places.clear()
        self._pending_total_bytes -= self._pending_bytes.pop(producer_id, 0)
        for group_partition, pending in self.pending.end(producer_id, is_commit=is_commit):
            self._put(group_partition, pending.committed, pending.topic_id)
            self._transactional.add(group_partition.group_id)

    def _put(self, group_partition: GroupPartition, committed: CommittedOffset, topic_id: UUID | None) -> None:
        self._note_group(group_partition.group_id)
        group_id = self._context.groups[group_partition.group_id].group_id  # one string for both tables
        if self._places and any(
            (topic.topic_id, topic.is_id_logged) != (topic_id, committed.topic_id is not None)
            for topic in self.table.topics_named(group_partition.topic)
        ):
            self._places.clear()
        self.table.put(group_id, group_partition.topic, group_partition.partition, committed, topic_id)

    def _note_group(self, group_id: str) -> None:
        """Create an empty classic group for an offset whose group does not exist."""
        if group_id not in self._context.groups:
            # The offset comes from a tool, or from a consumer with manually assigned partitions.
            self._context.groups[group_id] = ClassicGroup(group_id)

    def _forget(self, record: OffsetCommit) -> None:
        self._places.clear()
        if self.pending:
            self.pending.forget(_group_partition(record))
        self.table.remove(record.group_id, record.topic, record.partition)
        if record.group_id not in self.table.group_ids:
            self._transactional.discard(record.group_id)

    def _id_of(self, name: str) -> UUID | None:
        """Return the id of the topic that has this name in the shard's image, or None if there is none."""
        topic = self._context.image.topics.get(name)
        return None if topic is None else topic.topic_id

    def _new_offset(self, topic: str, offset: int, leader_epoch: int, metadata: str, wall_ms: int) -> CommittedOffset:
        """Return an offset to log for an existing topic, with the topic's id if the cluster's level allows that."""
        topic_id = self._id_of(topic) if self._context.image.level >= OFFSET_TOPIC_IDS else None
        return CommittedOffset(offset, leader_epoch, metadata, wall_ms, topic_id)

    # --- committing

    def commit(self, request: GroupRequest[requests.OffsetCommit], now: float, wall_ms: int) -> None:
        """Handle OffsetCommit. The `retention_time_ms` of versions 2 to 4 is ignored: clients send their own defaults in it."""
        self._commit(request, self._refusal(request, now), self._context.buffer.log, wall_ms)

    def commit_in_transaction(
        self, request: GroupRequest[requests.TxnOffsetCommit], writer: TransactionalWriter, wall_ms: int
    ) -> None:
        def log(record: OffsetCommit) -> None:
            self._context.buffer.log_for(writer, record)

        self._commit(request, self._transactional_refusal(request), log, wall_ms)

    def copy(self, group_id: str, offsets: Collection[CopiedOffset], waiter: Waiter, wall_ms: int) -> None:
        """Store the offsets that a group has at the source of a mirror.

        An offset is skipped if members of the group read its topic here, or have committed at least as far here. The reply
        says whether the group now has these offsets.
        """
        group = self._context.groups.get(group_id)
        expires = self.retention_ms is not None
        for topic, partition, offset, metadata in () if isinstance(group, ShareGroup) else offsets:
            is_read_here = group is not None and not group.is_empty and is_subscribed(group, topic)
            if topic in self._context.image.topics and not is_read_here:
                stored = self._get(group_id, topic, partition)
                copied = self._new_offset(topic, offset, COPIED, metadata, wall_ms)
                if stored is None or _replaces(copied, stored, expires=expires):
                    self._context.buffer.log(OffsetCommit(group_id, topic, partition, copied))
        is_equal = all((self.position(group_id, copied.topic, copied.partition) or 0) == copied.offset for copied in offsets)
        self._context.buffer.reply(waiter, {"is_equal": is_equal})

    def _commit(self, request: AnyCommit, refused: ErrorCode, log: Callable[[OffsetCommit], None], wall_ms: int) -> None:
        """Log each valid offset of a commit request, and reply. If `refused` is an error, the partitions get it instead."""
        message = request.message
        config = self._context.config_of(request.message.group_id)
        may_grow = self._context.may_grow()

        def one(topic: str, item: requests.OffsetCommitTopicPartition | requests.TxnOffsetCommitTopicPartition) -> Body:
            """Log the offset of one partition unless it is refused, and return its response entry."""
            code = refused
            metadata = item.committed_metadata or ""
            if code is ErrorCode.none and _utf16_length(metadata) > config.offset_metadata_max_bytes:
                code = ErrorCode.offset_metadata_too_large
            if code is ErrorCode.none and self._reads_predecessor(request, topic):
                code = ErrorCode.unknown_topic_or_partition
            if code is ErrorCode.none and not may_grow and self._grows(message.group_id, topic, item.partition_index, metadata):
                code = ErrorCode.policy_violation
            if code is ErrorCode.none:
                committed = self._new_offset(topic, item.committed_offset, item.committed_leader_epoch, metadata, wall_ms)
                log(OffsetCommit(message.group_id, topic, item.partition_index, committed))
            return {"partition_index": item.partition_index, "error_code": code}

        topics = [self._handle_topic(topic, one, has_id=_has_topic_ids(request)) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"topics": topics})

    def _grows(self, group_id: str, topic: str, partition: int, metadata: str) -> bool:
        """Return whether a commit needs more memory: it is the group's first in a partition, or has longer metadata."""
        stored = self._get(group_id, topic, partition)
        return stored is None or metadata_bytes(metadata) > max(metadata_bytes(stored.metadata), SHORT_METADATA_BYTES)

    def _reads_predecessor(self, request: AnyCommit, topic: str) -> bool:
        """Return whether a commit that names a topic comes from a member that may still read a deleted topic of that name.

        Such a member commits its last offsets when it gives the partitions up. Only groups of KIP-848 know which ids it has.
        """
        group = self._context.groups.get(request.message.group_id)
        member = group.members.get(request.message.member_id) if isinstance(group, ConsumerGroup) else None
        if member is None:
            return False
        topic_id = self._id_of(topic)
        position = member.position
        if topic_id in position.assigned or topic_id in position.revoking:
            return False
        return any(held not in self._context.image.topic_names for held in (*position.assigned, *position.revoking))

    def _transactional_refusal(self, request: GroupRequest[requests.TxnOffsetCommit]) -> ErrorCode:
        """Return the error code for all offsets of a TxnOffsetCommit, or `none` if they may be committed."""
        message = request.message
        group = self._context.groups.get(message.group_id)
        has_new_codes = request.version >= TXN_TOPIC_IDS_VERSION
        if group is None:
            if message.generation_id_or_member_epoch < 0:
                return ErrorCode.none
            return ErrorCode.group_id_not_found if has_new_codes else ErrorCode.illegal_generation
        try:
            group.check_transactional_commit(
                member_id=message.member_id,
                instance_id=message.group_instance_id,
                generation=message.generation_id_or_member_epoch,
            )
            self._check_tasks(group, request, message.generation_id_or_member_epoch)
        except ClusterError as error:
            if error.code is ErrorCode.stale_member_epoch and not has_new_codes:
                return ErrorCode.illegal_generation
            return error.code
        return ErrorCode.none

    def _refusal(self, request: GroupRequest[requests.OffsetCommit], now: float) -> ErrorCode:
        """Return the error code for all offsets of an OffsetCommit, or `none` if they may be committed.

        An accepted commit also renews the session of a classic member.
        """
        message = request.message
        group = self._context.groups.get(message.group_id)
        if group is None:
            if message.generation_id_or_member_epoch < 0:
                return ErrorCode.none
            has_not_found_code = request.version >= GROUP_ID_NOT_FOUND_VERSION
            return ErrorCode.group_id_not_found if has_not_found_code else ErrorCode.illegal_generation
        try:
            group.check_commit(
                member_id=message.member_id,
                instance_id=message.group_instance_id,
                generation=message.generation_id_or_member_epoch,
                version=request.version,
            )
            self._check_tasks(group, request, message.generation_id_or_member_epoch)
        except ClusterError as error:
            return error.code
        if isinstance(group, ClassicGroup) and group.state in (ClassicState.STABLE, ClassicState.PREPARING):
            member = group.members.get(message.member_id)
            if member is not None:
                begin_session(self._context.timers, group, member, now)
        return ErrorCode.none

    def _check_tasks(self, group: AnyGroup, request: AnyCommit, epoch: int) -> None:
        """Raise STALE_MEMBER_EPOCH if a member of a streams group commits for a task that is not its own."""
        if isinstance(group, StreamsGroup) and epoch >= 0:
            partitions: list[tuple[str, int]] = []
            for topic in request.message.topics:
                if (name := self._name_of(topic, has_id=_has_topic_ids(request))) is not None:
                    partitions += [(name, item.partition_index) for item in topic.partitions]
            group.check_committed_partitions(request.message.member_id, epoch, partitions)

    # --- fetching

    def fetch(self, request: GroupRequest[WantedGroup], now: float, *, requires_stable: bool) -> None:
        """Reply to OffsetFetch for one group. Raises a ClusterError if the member or its epoch is not valid."""
        message = request.message
        group = self._context.groups.get(message.group_id)
        if group is not None:
            group.check_fetch(member_id=message.member_id, member_epoch=message.member_epoch)
        unstable = frozenset(self.pending.partitions(message.group_id) if requires_stable else ())
        if message.topics is None:
            topics = list(self._all_of(message.group_id, unstable, request.version >= TOPIC_IDS_VERSION))
        else:
            topics = [self._fetched(message.group_id, topic, unstable, request.version) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"group_id": message.group_id, "topics": topics})

    def position(self, group_id: str, topic: str, partition: int) -> int | None:
        """Return a group's committed offset in a partition, or None if it has none.

        A negative offset counts as none, because some clients commit -1. An offset from `init_offset` counts only if the group
        has commits of its own in the topic.
        """
        committed = self._get(group_id, topic, partition)
        if committed is None or committed.offset < 0:
            return None
        if committed.leader_epoch == GIVEN and not has_own_commit(self._in_topic(group_id, topic)):
            return None
        return committed.offset

    def of_group(self, group_id: str) -> dict[str, Partitions]:
        """Return a group's committed offsets in the topics that exist, by topic and partition."""
        committed: dict[str, Partitions] = {}
        for topic in self._existing(self.table.topics_of(group_id)):
            committed.setdefault(topic.name, {}).update(self.table.in_topic(group_id, topic))
        return committed

    def in_topics(self, topics: Container[str]) -> dict[GroupPartition, int]:
        """Return the committed offsets of all groups in these topics."""
        wanted = set(self._existing(topic for topic in self.table.topics if topic.name in topics))
        return {
            GroupPartition(group_id, topic.name, partition): committed.offset
            for group_id in (self.table.group_ids if wanted else ())
            for topic in self.table.topics_of(group_id)
            if topic in wanted
            for partition, committed in self.table.in_topic(group_id, topic)
            if committed.offset >= 0
        }

    def of_transactional_groups(self) -> Iterator[tuple[str, CopiedOffset]]:
        """Yield each committed offset of the groups that have committed in a transaction, with the id of its group."""
        for group_id in sorted(self._transactional):
            for topic, partitions in sorted(self.of_group(group_id).items()):
                for partition, committed in sorted(partitions.items()):
                    if committed.offset >= 0:
                        yield group_id, CopiedOffset(topic, partition, committed.offset, committed.metadata)

    def topics_of(self, group_id: str) -> Collection[str]:
        """Return the topics in which a group has committed offsets."""
        return dict.fromkeys(topic.name for topic in self._existing(self.table.topics_of(group_id)))

    def _get(self, group_id: str, topic: str, partition: int) -> CommittedOffset | None:
        topic_id = self._id_of(topic)
        return None if topic_id is None else self.table.get(group_id, topic, topic_id, partition)

    def _in_topic(self, group_id: str, name: str) -> Iterator[CommittedOffset]:
        for topic in self._existing(self.table.topics_named(name)):
            for _, committed in self.table.in_topic(group_id, topic):
                yield committed

    def _existing(self, topics: Iterable[StoredTopic]) -> list[StoredTopic]:
        """Return those of the table's topics that are not deleted."""
        return [topic for topic in topics if topic.topic_id is not None and topic.topic_id == self._id_of(topic.name)]

    def _all_of(self, group_id: str, unstable: frozenset[GroupPartition], with_ids: bool) -> Iterator[Body]:
        """Yield the OffsetFetch entry for each topic in which a group has committed offsets."""
        for name, committed in sorted(self.of_group(group_id).items()):
            partitions = [
                _offset_body(index, offset, is_unstable=GroupPartition(group_id, name, index) in unstable)
                for index, offset in sorted(committed.items())
            ]
            if not with_ids:
                yield {"name": name, "partitions": partitions}
            else:
                yield {"topic_id": self._id_of(name), "partitions": partitions}

    def _fetched(self, group_id: str, topic: WantedTopic, unstable: frozenset[GroupPartition], version: int) -> Body:
        """Return the OffsetFetch entry for one requested topic.

        An unknown topic name has no offsets, which is not an error. An unknown topic id is one.
        """
        name = self._name_of(topic, has_id=version >= TOPIC_IDS_VERSION)
        if name is None:
            unknown = {"error_code": ErrorCode.unknown_topic_id}
            return _topic_body(topic, "", [_offset_body(index, None) | unknown for index in topic.partition_indexes])
        entries = [
            _offset_body(index, self._get(group_id, name, index), is_unstable=GroupPartition(group_id, name, index) in unstable)
            for index in topic.partition_indexes
        ]
        return _topic_body(topic, name, entries)

    # --- deleting

    def delete(self, request: GroupRequest[requests.OffsetDelete], now: float) -> None:
        """Handle OffsetDelete: delete the requested offsets, except in topics that members subscribe to.

        Raises GROUP_ID_NOT_FOUND, or NON_EMPTY_GROUP if the members are not consumers, so that their topics are unknown.
        """
        message = request.message
        group = self._group(message.group_id)
        if group.type_name == SHARE:
            raise ClusterError(ErrorCode.group_id_not_found, f"group {message.group_id} is a share group")
        if not group.is_empty and group.type_name == "classic" and group.protocol_type != PROTOCOL_TYPE:
            raise ClusterError(
                ErrorCode.non_empty_group,
                f"group {message.group_id} has members of type {group.protocol_type!r}, so its offsets cannot be deleted",
            )

        def one(topic: str, item: requests.OffsetDeleteTopicPartition) -> Body:
            """Delete the offset of one partition unless the group subscribes to its topic, and return its response entry."""
            code = ErrorCode.group_subscribed_to_topic if is_subscribed(group, topic) else ErrorCode.none
            if code is ErrorCode.none and self._has_offset(GroupPartition(message.group_id, topic, item.partition_index)):
                self._context.buffer.log(OffsetCommit(message.group_id, topic, item.partition_index, None))
            return {"partition_index": item.partition_index, "error_code": code}

        topics = [self._handle_topic(topic, one, has_id=False) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"error_code": ErrorCode.none, "topics": topics})

    def delete_group(self, group_id: str) -> None:
        """Delete an empty group with all its offsets. Raises GROUP_ID_NOT_FOUND or NON_EMPTY_GROUP."""
        group = self._group(group_id)
        if not group.is_empty:
            raise ClusterError(ErrorCode.non_empty_group, f"group {group_id} is {group.state_name}, not empty")
        for group_partition in self._partitions_of(group_id):
            self._context.buffer.log(OffsetCommit(*group_partition, None))
        for record in group.tombstones():
            self._context.buffer.log(record)

    def _has_offset(self, group_partition: GroupPartition) -> bool:
        """Return whether a group has a committed or pending offset in a partition."""
        return self._get(*group_partition) is not None or group_partition in self.pending

    def _partitions_of(self, group_id: str) -> list[GroupPartition]:
        """Return the partitions in which a group has a committed or pending offset, also those of deleted topics."""
        committed = [GroupPartition(group_id, stored.topic.name, stored.partition) for stored in self.table.of_group(group_id)]
        return list(dict.fromkeys([*committed, *self.pending.partitions(group_id)]))

    def _group(self, group_id: str) -> AnyGroup:
        group = self._context.groups.get(group_id)
        if group is None:
            raise ClusterError(ErrorCode.group_id_not_found, f"there is no group {group_id!r}")
        return group

    # --- new partitions

    def init_offset(self, group_id: str, topic: str, partition: int) -> None:
        """Commit offset 0 for a group in a new partition, unless the group already has an offset there."""
        if not self._has_offset(GroupPartition(group_id, topic, partition)):
            given = self._new_offset(topic, 0, GIVEN, "", self._context.image.time_ms)
            self._context.buffer.log(OffsetCommit(group_id, topic, partition, given))

    # --- topics of requests

    def _handle_topic(self, topic: Any, handle: Callable[[str, Any], Body], *, has_id: bool) -> Body:
        """Return the response entry for a requested topic, with the handler's result for each partition that exists.

        The handler gets the topic's name and the requested partition. Unknown partitions get an error.
        """
        name = self._name_of(topic, has_id=has_id)
        if name is None:
            return _topic_body(topic, "", [_error_body(item, ErrorCode.unknown_topic_id) for item in topic.partitions])
        topic_state = self._context.image.topics.get(name)
        return _topic_body(
            topic,
            name,
            [
                handle(name, item)
                if topic_state is not None and item.partition_index in topic_state.partitions
                else _error_body(item, ErrorCode.unknown_topic_or_partition)
                for item in topic.partitions
            ],
        )

    def _name_of(self, topic: Any, *, has_id: bool) -> str | None:
        """Return the name of a requested topic, or None if the request identifies it by an unknown id."""
        if not has_id:
            return str(topic.name)
        return self._context.image.topic_names.get(topic.topic_id)


def _has_topic_ids(request: AnyCommit) -> bool:
    is_transactional = hasattr(request.message, "transactional_id")
    return request.version >= (TXN_TOPIC_IDS_VERSION if is_transactional else TOPIC_IDS_VERSION)


def has_own_commit(offsets: Iterable[CommittedOffset]) -> bool:
    """Return whether any of these offsets is a real commit, and not a start offset that the coordinator has given."""
    return any(committed.leader_epoch != GIVEN for committed in offsets)


def _replaces(copied: CommittedOffset, stored: CommittedOffset, *, expires: bool) -> bool:
    """Return whether an offset that a mirror has copied should overwrite the stored one."""
    if stored.leader_epoch != COPIED:  # a consumer has committed it here
        return copied.offset > stored.offset
    is_old = expires and copied.commit_timestamp_ms - stored.commit_timestamp_ms > RENEWED_AFTER_MS
    return is_old or (copied.offset, copied.metadata) != (stored.offset, stored.metadata)


def _topic_body(topic: Any, name: str, partitions: list[Body]) -> Body:
    """Return the response entry for a topic, with its id if the requested topic has that field.

    OffsetDelete has no topic ids, and neither have the old versions of OffsetFetch for a single group.
    """
    ids = {"topic_id": topic.topic_id} if hasattr(topic, "topic_id") else {}
    return {"name": name, **ids, "partitions": partitions}


def _error_body(item: Any, code: ErrorCode) -> Body:
    return {"partition_index": item.partition_index, "error_code": code}


def _group_partition(record: OffsetCommit) -> GroupPartition:
    return GroupPartition(record.group_id, record.topic, record.partition)


def _offset_body(partition: int, offset: CommittedOffset | None, *, is_unstable: bool = False) -> Body:
    """Return the OffsetFetch entry for one partition.

    If a transaction may still change the offset (`is_unstable`), the entry has an error instead, and the client must retry.
    """
    fields: tuple[int, int, str] = (-1, -1, "")
    if offset is not None and not is_unstable:
        fields = (offset.offset, -1 if offset.leader_epoch in (COPIED, GIVEN) else offset.leader_epoch, offset.metadata)
    return {
        "partition_index": partition,
        "committed_offset": fields[0],
        "committed_leader_epoch": fields[1],
        "metadata": fields[2],
        "error_code": ErrorCode.unstable_offset_commit if is_unstable else ErrorCode.none,
    }


def _utf16_length(text: str) -> int:
    """Return the length of a text in UTF-16 code units, which is how Kafka measures it in Java."""
    return len(text) + sum(char > "\uffff" for char in text) if not text.isascii() else len(text)


def is_subscribed(group: AnyGroup, topic: str) -> bool:
    """Return whether the group's members subscribe to a topic. Consumers with unknown subscriptions are assumed to."""
    topics = group.subscribed_topics()
    if topics is None:
        return group.protocol_type == PROTOCOL_TYPE
    return topic in topics
