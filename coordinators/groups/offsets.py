"""The committed offsets of groups: how far each group has read each partition.

Offsets outlive the members of their group. They are removed on request, or with their topic. They expire only if
`offsets.retention.minutes` is set (KIP-211). A group that has neither members nor offsets is deleted.
"""

from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator
from dataclasses import dataclass
from struct import Struct
from typing import Any, NamedTuple

from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..results import Body, GroupRequest, TransactionalWriter, Waiter
from ..timers import Key
from .classic.consumer_protocol import PROTOCOL_TYPE
from .classic.group import ClassicGroup, ClassicState
from .classic.timers import begin_session
from .context import AnyGroup, Context
from .pending_offsets import GroupPartition, PendingOffsets
from .records import CommittedOffset, OffsetCommit
from .share.group import SHARE, ShareGroup
from .streams.group import StreamsGroup

RETENTION: Key = ("offsets", "retention")
EXPIRED_MAX = 2_000  # a retention step ends after deleting this many offsets, so that requests are served in between
CHECKED_MAX = 50_000  # it also ends after checking this many
PUT_OFF_S = 1.0
BETWEEN_STEPS_S = 0.02
COPIED = -2  # the stored leader epoch of an offset that a mirror has written; clients get -1
GIVEN = -3  # the same for the offset 0 that the coordinator commits in a new partition; see children.py
GIVEN_KEPT_S = 3_600.0  # members that read a topic for this long without a commit lose its GIVEN offsets
RENEWED_AFTER_MS = 3_600_000  # if offsets expire, an unchanged copied offset is written again after this time
GROUP_ID_NOT_FOUND_VERSION = 9  # earlier versions of OffsetCommit get ILLEGAL_GENERATION for an unknown group
TOPIC_IDS_VERSION = 10  # from here on, OffsetCommit and OffsetFetch identify topics by id
TXN_TOPIC_IDS_VERSION = 6  # the same for TxnOffsetCommit, which then also has GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH

# The record value of an offset without metadata: version 3, offset, leader epoch, length of the metadata, commit timestamp.
# Such offsets stay in memory as these bytes: a million cost 113 to 137 MB instead of 184, and the garbage collector skips them.
STORED = Struct(">hqihq")
STORED_HEAD, STORED_EMPTY = b"\0\3", b"\0\0"

Stored = CommittedOffset | bytes
Partitions = dict[int, Stored]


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


class CommittedOffsets:
    """The committed offsets of all groups in a shard, with the operations that commit, fetch, delete and expire them."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._committed: dict[str, dict[str, Partitions]] = {}  # group, topic, partition
        self._pending: PendingOffsets[Stored] = PendingOffsets()
        self._transactional: set[str] = set()  # the groups in `_committed` that have committed in a transaction
        self._places: dict[bytes, Partitions] = {}  # while loading: entries of `_committed`, by record key without the partition
        self._unchecked: deque[str] = deque()  # groups that the current retention round has not checked yet
        self._reading_since: dict[str, dict[str, float]] = {}  # by group and topic; see `_unused_starts`

    # --- records

    def load(self, key: bytes, value: bytes | None) -> bool:
        """Try the fast path for replaying an offset record, without decoding it. Return False if `replay` must be used.

        The fast path takes offsets without metadata, for a group and topic that `cache_key_prefix` has seen.
        """
        if value is None or len(value) != STORED.size or value[:2] != STORED_HEAD or value[14:16] != STORED_EMPTY:
            return False
        partitions = self._places.get(key[:-4])
        if partitions is None or self._pending:
            return False
        partitions[int.from_bytes(key[-4:], "big", signed=True)] = value
        return True

    def cache_key_prefix(self, key: bytes, record: OffsetCommit) -> None:
        """Let `load` take the fast path for later offsets of this record's group and topic."""
        if record.committed is not None:
            self._places[key[:-4]] = self._committed[record.group_id][record.topic]

    def clear_key_cache(self) -> None:
        """Clear the cache of `load`, after a record that may have removed a group or its topics."""
        self._places.clear()

    def replay(self, record: OffsetCommit) -> None:
        """Apply an offset commit or its tombstone. A commit supersedes the partition's pending transactional offsets."""
        if record.committed is None:
            self._forget(record)
            return
        if self._pending:
            self._pending.supersede(_group_partition(record))
        self._put(record.group_id, record.topic, record.partition, _stored(record.committed))

    def replay_pending(self, producer_id: int, record: OffsetCommit) -> None:
        """Apply an offset that a producer has committed in a transaction. It stays pending until the transaction ends."""
        self._places.clear()
        if record.committed is None:
            self._forget(record)
            return
        self._pending.add(producer_id, _group_partition(record), _stored(record.committed))
        self._note_group(record.group_id)

    def end_transaction(self, producer_id: int, *, is_commit: bool) -> None:
        """Commit or discard the pending offsets of a producer whose transaction has ended."""
        self._places.clear()
        for group_partition, stored in self._pending.end(producer_id, is_commit=is_commit):
            self._put(group_partition.group_id, group_partition.topic, group_partition.partition, stored)
            self._transactional.add(group_partition.group_id)

    def _put(self, group_id: str, topic: str, partition: int, stored: Stored) -> None:
        topics = self._committed.get(group_id)
        if topics is None:
            topics = self._committed[group_id] = {}
        partitions = topics.get(topic)
        if partitions is None:
            partitions = topics[topic] = {}
        partitions[partition] = stored
        self._note_group(group_id)

    def _note_group(self, group_id: str) -> None:
        """Create an empty classic group for an offset whose group does not exist."""
        if group_id not in self._context.groups:
            # The offset comes from a tool, or from a consumer with manually assigned partitions.
            self._context.groups[group_id] = ClassicGroup(group_id)

    def _forget(self, record: OffsetCommit) -> None:
        self._places.clear()
        if self._pending:
            self._pending.forget(_group_partition(record))
        topics = self._committed.get(record.group_id, {})
        partitions = topics.get(record.topic, {})
        partitions.pop(record.partition, None)
        if not partitions:
            topics.pop(record.topic, None)
        if not topics:
            self._committed.pop(record.group_id, None)
            self._transactional.discard(record.group_id)

    def on_loaded(self, now: float) -> None:
        """Start the retention timer, and drop the offsets of topics that were deleted while the shard had no coordinator."""
        self._places.clear()
        topic_names = {topic for topics in self._committed.values() for topic in topics}
        topic_names |= {pending.topic for pending in self._pending.partitions()}
        self.drop_topics(sorted(topic for topic in topic_names if topic not in self._context.image.topics))
        self._context.timers.set(RETENTION, now + self._check_interval_s())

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
        committed = self._committed.get(group_id, {})
        expires = self._retention_ms() is not None
        for topic, partition, offset, metadata in () if isinstance(group, ShareGroup) else offsets:
            if group is None or group.is_empty or not _is_subscribed(group, topic):
                stored = committed.get(topic, {}).get(partition)
                copied = CommittedOffset(offset, COPIED, metadata, wall_ms)
                if stored is None or _replaces(copied, _committed(stored), expires=expires):
                    self._context.buffer.log(OffsetCommit(group_id, topic, partition, copied))
        is_equal = all((self.position(group_id, copied.topic, copied.partition) or 0) == copied.offset for copied in offsets)
        self._context.buffer.reply(waiter, {"is_equal": is_equal})

    def _commit(self, request: AnyCommit, refused: ErrorCode, log: Callable[[OffsetCommit], None], wall_ms: int) -> None:
        """Log each valid offset of a commit request, and reply. If `refused` is an error, the partitions get it instead."""
        message = request.message
        config = self._context.config_of(request.message.group_id)

        def one(topic: str, item: requests.OffsetCommitTopicPartition | requests.TxnOffsetCommitTopicPartition) -> Body:
            """Log the offset of one partition unless it is refused, and return its response entry."""
            code = refused
            metadata = item.committed_metadata or ""
            if code is ErrorCode.none and _utf16_length(metadata) > config.offset_metadata_max_bytes:
                code = ErrorCode.offset_metadata_too_large
            if code is ErrorCode.none:
                committed = CommittedOffset(item.committed_offset, item.committed_leader_epoch, metadata, wall_ms)
                log(OffsetCommit(message.group_id, topic, item.partition_index, committed))
            return {"partition_index": item.partition_index, "error_code": code}

        topics = [self._handle_topic(topic, one, has_id=_has_topic_ids(request)) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"topics": topics})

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
        committed = self._committed.get(message.group_id, {}) if group is not None else {}
        unstable = frozenset(self._pending.partitions(message.group_id) if requires_stable else ())
        if message.topics is None:
            topics = list(self._all_of(message.group_id, committed, unstable, request.version >= TOPIC_IDS_VERSION))
        else:
            topics = [self._fetched(message.group_id, committed, topic, unstable, request.version) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"group_id": message.group_id, "topics": topics})

    def position(self, group_id: str, topic: str, partition: int) -> int | None:
        """Return a group's committed offset in a partition, or None if it has none.

        A negative offset counts as none, because some clients commit -1. An offset from `init_offset` counts only if the group
        has commits of its own in the topic.
        """
        partitions = self._committed.get(group_id, {}).get(topic, {})
        stored = partitions.get(partition)
        if stored is None or (committed := _committed(stored)).offset < 0:
            return None
        return committed.offset if committed.leader_epoch != GIVEN or _has_own_commit(partitions) else None

    def in_topics(self, topics: Container[str]) -> dict[GroupPartition, int]:
        """Return the committed offsets of all groups in these topics."""
        return {
            GroupPartition(group_id, topic, partition): offset
            for group_id, by_topic in self._committed.items()
            for topic, partitions in by_topic.items()
            if topic in topics
            for partition, stored in partitions.items()
            if (offset := _committed(stored).offset) >= 0
        }

    def of_transactional_groups(self) -> Iterator[tuple[str, CopiedOffset]]:
        """Yield each committed offset of the groups that have committed in a transaction, with the id of its group."""
        for group_id in sorted(self._transactional):
            for topic, partitions in self._committed[group_id].items():
                for partition, stored in partitions.items():
                    committed = _committed(stored)
                    if committed.offset >= 0:
                        yield group_id, CopiedOffset(topic, partition, committed.offset, committed.metadata)

    def topics_of(self, group_id: str) -> Iterable[str]:
        """Return the topics in which a group has committed offsets."""
        return self._committed.get(group_id, ())

    def has_topic(self, group_id: str, topic: str) -> bool:
        return topic in self._committed.get(group_id, ())

    def _all_of(
        self, group_id: str, committed: dict[str, Partitions], unstable: frozenset[GroupPartition], with_ids: bool
    ) -> Iterator[Body]:
        """Yield the OffsetFetch entry for each topic in which a group has committed offsets."""
        for name in sorted(committed):
            topic = self._context.image.topics.get(name)
            partitions = [
                _offset_body(index, offset, is_unstable=GroupPartition(group_id, name, index) in unstable)
                for index, offset in sorted(committed[name].items())
            ]
            if not with_ids:
                yield {"name": name, "partitions": partitions}
            elif topic is not None:  # a deleted topic has no id for the response
                yield {"topic_id": topic.topic_id, "partitions": partitions}

    def _fetched(
        self,
        group_id: str,
        committed: dict[str, Partitions],
        topic: WantedTopic,
        unstable: frozenset[GroupPartition],
        version: int,
    ) -> Body:
        """Return the OffsetFetch entry for one requested topic.

        An unknown topic name has no offsets, which is not an error. An unknown topic id is one.
        """
        name = self._name_of(topic, has_id=version >= TOPIC_IDS_VERSION)
        if name is None:
            unknown = {"error_code": ErrorCode.unknown_topic_id}
            return _topic_body(topic, "", [_offset_body(index, None) | unknown for index in topic.partition_indexes])
        partitions = committed.get(name, {})
        entries = [
            _offset_body(index, partitions.get(index), is_unstable=GroupPartition(group_id, name, index) in unstable)
            for index in topic.partition_indexes
        ]
        return _topic_body(topic, name, entries)

    # --- deleting

    def delete(self, request: GroupRequest[requests.OffsetDelete], now: float) -> None:
        """Handle OffsetDelete: delete the requested offsets, except in topics that members subscribe to.

        Raises GROUP_ID_NOT_FOUND, or NON_EMPTY_GROUP if the members are not consumers, so that their topics are unknown.
        """
        message = request.message
        group = self._existing(message.group_id)
        if group.type_name == SHARE:
            raise ClusterError(ErrorCode.group_id_not_found, f"group {message.group_id} is a share group")
        if not group.is_empty and group.type_name == "classic" and group.protocol_type != PROTOCOL_TYPE:
            raise ClusterError(
                ErrorCode.non_empty_group,
                f"group {message.group_id} has members of type {group.protocol_type!r}, so its offsets cannot be deleted",
            )

        def one(topic: str, item: requests.OffsetDeleteTopicPartition) -> Body:
            """Delete the offset of one partition unless the group subscribes to its topic, and return its response entry."""
            code = ErrorCode.group_subscribed_to_topic if _is_subscribed(group, topic) else ErrorCode.none
            if code is ErrorCode.none and self._has_offset(GroupPartition(message.group_id, topic, item.partition_index)):
                self._context.buffer.log(OffsetCommit(message.group_id, topic, item.partition_index, None))
            return {"partition_index": item.partition_index, "error_code": code}

        topics = [self._handle_topic(topic, one, has_id=False) for topic in message.topics]
        self._context.buffer.reply(request.waiter, {"error_code": ErrorCode.none, "topics": topics})

    def delete_group(self, group_id: str, waiter: Waiter) -> None:
        """Delete an empty group with all its offsets. Raises GROUP_ID_NOT_FOUND or NON_EMPTY_GROUP."""
        group = self._existing(group_id)
        if not group.is_empty:
            raise ClusterError(ErrorCode.non_empty_group, f"group {group_id} is {group.state_name}, not empty")
        for group_partition in self._partitions_of(group_id):
            self._context.buffer.log(OffsetCommit(*group_partition, None))
        self._delete_empty(group)
        self._context.buffer.reply(waiter, {"group_id": group_id, "error_code": ErrorCode.none})

    def _has_offset(self, group_partition: GroupPartition) -> bool:
        """Return whether a group has a committed or pending offset in a partition."""
        return (
            group_partition.partition in self._committed.get(group_partition.group_id, {}).get(group_partition.topic, {})
            or group_partition in self._pending
        )

    def _partitions_of(self, group_id: str) -> list[GroupPartition]:
        """Return the partitions in which a group has a committed or pending offset."""
        topics = self._committed.get(group_id, {})
        committed = [
            GroupPartition(group_id, topic, partition) for topic, partitions in topics.items() for partition in partitions
        ]
        return list(dict.fromkeys([*committed, *self._pending.partitions(group_id)]))

    def _existing(self, group_id: str) -> AnyGroup:
        group = self._context.groups.get(group_id)
        if group is None:
            raise ClusterError(ErrorCode.group_id_not_found, f"there is no group {group_id!r}")
        return group

    def _delete_empty(self, group: AnyGroup) -> None:
        self._reading_since.pop(group.group_id, None)
        for record in group.tombstones():
            self._context.buffer.log(record)

    # --- the cluster and time

    def init_offset(self, group_id: str, topic: str, partition: int) -> None:
        """Commit offset 0 for a group in a new partition, unless the group already has an offset there."""
        if not self._has_offset(GroupPartition(group_id, topic, partition)):
            given = CommittedOffset(0, GIVEN, "", self._context.image.time_ms)
            self._context.buffer.log(OffsetCommit(group_id, topic, partition, given))

    def drop_topics(self, topics: Collection[str]) -> None:
        """Delete the committed and pending offsets of all groups in these topics."""
        deleted = [
            (group_id, topic, partition)
            for topic in topics
            for group_id, committed in self._committed.items()
            for partition in committed.get(topic, ())
        ]
        deleted += [pending for pending in self._pending.partitions() if pending.topic in topics]
        for group_id, topic, partition in dict.fromkeys(deleted):
            self._context.buffer.log(OffsetCommit(group_id, topic, partition, None))

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Run one step of offset retention, and schedule the next.

        The steps are bounded, because many offsets that expire together would otherwise delay all requests.
        """
        assert key == RETENTION, key
        if not self._unchecked:
            self._unchecked.extend(sorted(self._context.groups))
        checked = expired = 0
        while self._unchecked and expired < EXPIRED_MAX and checked < CHECKED_MAX:
            group = self._context.groups.get(self._unchecked.popleft())
            if group is not None and group.type_name != SHARE:  # a share group's positions never expire, as in Kafka
                checked += 1 + sum(map(len, self._committed.get(group.group_id, {}).values()))
                expired += self._expire(group, now, wall_ms)
        self._context.timers.set(RETENTION, now + (BETWEEN_STEPS_S if self._unchecked else self._check_interval_s()))

    def put_off_retention(self, key: Key, now: float, wall_ms: int) -> None:
        """Set the timer of offset retention again instead of running it, because the node's clock is unconfirmed."""
        self._context.timers.set(key, now + PUT_OFF_S)

    def _expire(self, group: AnyGroup, now: float, wall_ms: int) -> int:
        """Delete a group's expired offsets, and the group itself if nothing is left of it. Return the number of offsets."""
        if isinstance(group, StreamsGroup):
            for start in group.start_of_retention(wall_ms):
                self._context.buffer.log(start)
        expired = [
            group_partition
            for group_partition in [*self._past_retention(group, wall_ms), *self._unused_starts(group, now)]
            if group_partition not in self._pending
        ]
        for group_partition in expired:
            self._context.buffer.log(OffsetCommit(*group_partition, None))
        if group.is_empty and group.group_id not in self._committed and not self._pending.has_group(group.group_id):
            self._delete_empty(group)
        return len(expired)

    def _past_retention(self, group: AnyGroup, wall_ms: int) -> list[GroupPartition]:
        """Return the partitions in which a group's offsets are older than `offsets.retention.minutes`, if that is set."""
        retention_ms = self._retention_ms()
        retention_start = _retention_start(group)
        if retention_ms is None or retention_start is None:
            return []
        return [
            GroupPartition(group.group_id, topic, partition)
            for topic, partitions in self._committed.get(group.group_id, {}).items()
            if not _is_subscribed(group, topic)
            for partition, stored in partitions.items()
            if wall_ms - retention_start(_committed(stored)) >= retention_ms
        ]

    def _unused_starts(self, group: AnyGroup, now: float) -> list[GroupPartition]:
        """Return the partitions with GIVEN offsets in the topics that members have read for GIVEN_KEPT_S without a commit.

        Such a group keeps no place in the topic, and would read the new partitions from 0 at each start. The time counts only
        while the group has members and no partition is withheld from it, so the members have got these offsets.
        """
        context = self._context
        committed = self._committed.get(group.group_id, {})
        before = self._reading_since.pop(group.group_id, {})
        reading_since = {
            topic: before.get(topic, now)
            for topic, partitions in committed.items()
            if _is_subscribed(group, topic)
            and not _has_own_commit(partitions)
            and not context.holds.withheld(context.image, group.group_id, group.members, topic, now)
        }
        if reading_since:
            self._reading_since[group.group_id] = reading_since
        return [
            GroupPartition(group.group_id, topic, partition)
            for topic, since in reading_since.items()
            if now - since >= GIVEN_KEPT_S
            for partition in committed[topic]
        ]

    def _retention_ms(self) -> int | None:
        """Return the time after which offsets expire, or None if they never do."""
        minutes = self._context.config_of("").offsets_retention_minutes
        return None if minutes < 0 else minutes * 60_000

    def _check_interval_s(self) -> float:
        return self._context.config_of("").offsets_retention_check_interval_ms / 1000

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


def _has_own_commit(partitions: Partitions) -> bool:
    """Return whether any of these offsets is a real commit, and not a start offset that the coordinator has given."""
    return any(_committed(stored).leader_epoch != GIVEN for stored in partitions.values())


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


def _stored(committed: CommittedOffset) -> Stored:
    """Return the in-memory form of an offset: packed bytes, unless it has metadata."""
    if committed.metadata:
        return committed
    return STORED.pack(3, committed.offset, committed.leader_epoch, 0, committed.commit_timestamp_ms)


def _committed(stored: Stored) -> CommittedOffset:
    """Unpack the in-memory form of an offset."""
    if isinstance(stored, CommittedOffset):
        return stored
    _, offset, leader_epoch, _, commit_timestamp_ms = STORED.unpack(stored)
    return CommittedOffset(offset, leader_epoch, "", commit_timestamp_ms)


def _group_partition(record: OffsetCommit) -> GroupPartition:
    return GroupPartition(record.group_id, record.topic, record.partition)


def _offset_body(partition: int, stored: Stored | None, *, is_unstable: bool = False) -> Body:
    """Return the OffsetFetch entry for one partition.

    If a transaction may still change the offset (`is_unstable`), the entry has an error instead, and the client must retry.
    """
    fields: tuple[int, int, str] = (-1, -1, "")
    if stored is not None and not is_unstable:
        offset = _committed(stored)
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


def _is_subscribed(group: AnyGroup, topic: str) -> bool:
    """Return whether the group's members subscribe to a topic. Consumers with unknown subscriptions are assumed to."""
    topics = group.subscribed_topics()
    if topics is None:
        return group.protocol_type == PROTOCOL_TYPE
    return topic in topics


def _retention_start(group: AnyGroup) -> Callable[[CommittedOffset], int] | None:
    """Return a function that gives the time, in ms, from which an offset's retention period runs (KIP-211).

    Return None while the group's offsets must not expire.
    """
    if isinstance(group, StreamsGroup):  # Streams commits no quiet partition, and a short stop must not lose its offset
        return lambda offset: max(offset.commit_timestamp_ms, group.metadata.empty_since_ms)
    # A consumer group does not log when it became empty: its offsets expire by the time of their commits, as in Kafka.
    if not isinstance(group, ClassicGroup) or not group.has_protocol:
        return lambda offset: offset.commit_timestamp_ms
    if group.is_empty:
        since_ms = group.empty_since_ms()
        return lambda offset: offset.commit_timestamp_ms if since_ms is None else since_ms
    if group.state_name == ClassicState.STABLE and group.subscribed_topics() is not None:
        return lambda offset: offset.commit_timestamp_ms
    return None
