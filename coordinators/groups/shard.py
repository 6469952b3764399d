"""One shard of the group coordinator: all groups whose id hashes to one partition of `__consumer_offsets`.

    load:    replay(key, value) for each record of the partition -> on_loaded
    serve:   request -> ClassicGroups | ConsumerGroups | ShareGroups | StreamsGroups | CommittedOffsets | PositionStore
                     -> ShardResult
    time:    next_deadline -> tick

An operation *decides* on records and replies, and *logs* the records in its `OperationBuffer` (../operation_buffer.py). That
*replays* each record at once, with the code that also loads the shard. `@decides` returns the buffer's contents as a ShardResult.

The shard does no I/O. Its shell (node/coordination/led_shard.py) appends the records, and holds the replies back until the
records are committed. It drops the shard when the partition moves or an append fails. An operation that refuses a request raises
a ClusterError before it has changed anything.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import attrgetter
from uuid import UUID

from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.proto import shares_pb2
from quorumlog.wire import requests
from quorumlog.wire.actions import IdleGroup
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicIdPartition, TopicPartition

from ..operation_buffer import OperationBuffer, decides
from ..results import Body, GroupRequest, LogRecord, TransactionalWriter, Waiter
from . import pending_offsets
from .children import CHILDREN, ChildPartitions
from .classic.groups import ClassicGroups
from .codec import CorruptRecord, Record, decode_record, encode_record
from .consumer.group import ConsumerGroup
from .consumer.groups import ConsumerGroups
from .context import Context
from .holds import PartitionGate
from .offset_retention import RETENTION, OffsetRetention
from .offset_topics import TOPICS, OffsetTopics
from .offsets import CommittedOffsets, CopiedOffset, WantedGroup
from .readers import TopicConsumption, readers_of
from .record_memory import GROUP_BYTES, RecordMemory
from .records import GroupMetadata, OffsetCommit
from .share.group import SHARE, ShareGroup
from .share.groups import ShareGroups
from .share.positions import LETTERS, PositionStore
from .share.records import ShareChange, ShareGroupEpoch, ShareMember, SharePosition
from .streams.group import STREAMS
from .streams.groups import StreamsGroups
from .streams.records import StreamsRecord

OFFSET_KEY = b"\0\1"  # the first bytes of the key of a committed offset: key type 1
# The metadata in a JoinGroup may have the size of this many records: a member offers several protocols, and one is logged.
OFFERED_RECORDS_MAX = 4


class GroupShard:
    """The state machine for the groups and committed offsets in one partition of `__consumer_offsets`.

    It exists while this node leads the partition. `now` is monotonic time in seconds, and `wall_ms` is ms since 1970. A replayed
    offset without a topic id belongs to the topic that has its name in the first `image`.
    """

    def __init__(
        self,
        image: Image,
        *,
        config_of: Callable[[str], GroupConfig],
        new_uuid: Callable[[], UUID],
        may_grow: Callable[[], bool] = lambda: True,
    ) -> None:
        self.buffer = OperationBuffer(self._encode, self._replay, self._replay_pending)
        context = Context(image, config_of, new_uuid, self.buffer, may_grow=may_grow, holds=PartitionGate(self._position))
        self._context = context
        self._record_memory = RecordMemory()
        self._offsets = CommittedOffsets(context)
        self._retention = OffsetRetention(context, self._offsets)
        self._topics = OffsetTopics(context, self._offsets)
        self._followed_image = image  # the last one whose changes are logged
        self._children = ChildPartitions(context, self._offsets)
        self._classic = ClassicGroups(context)
        self._consumer = ConsumerGroups(context, self._classic)
        self._share = ShareGroups(context)
        self._streams = StreamsGroups(context)
        self._positions = PositionStore(context)

    # --- loading

    def replay(self, key: bytes, value: bytes | None) -> None:
        """Apply the next record of the partition while loading. Raises CorruptRecord; the shard cannot be served then."""
        if key[:2] == OFFSET_KEY and self._offsets.load(key, value):
            return
        record = decode_record(key, value)
        if record is None:
            return
        self._replay(record)
        self._record_memory.note(record, key, value)
        if isinstance(record, OffsetCommit):
            self._offsets.cache_key_prefix(key, value, record)
        else:
            self._offsets.clear_key_cache()

    def replay_for(self, producer_id: int, key: bytes, value: bytes | None) -> None:
        """Apply a record of a producer's transaction while loading. Its offset stays pending until the transaction ends."""
        record = decode_record(key, value)
        if record is not None:
            self._replay_pending(producer_id, record)

    def replay_end(self, producer_id: int, *, is_commit: bool) -> None:
        """Apply a transaction marker: commit or discard the producer's pending offsets."""
        self._offsets.end_transaction(producer_id, is_commit=is_commit)

    @decides
    def on_loaded(self, image: Image, now: float, wall_ms: int) -> None:
        """Begin serving after all records are replayed: start the timers, and catch up with the newest `image`.

        Every member gets a full session timeout.
        """
        self._context.image = self._followed_image = image
        self._offsets.clear_key_cache()
        self._classic.on_loaded(now, wall_ms)
        self._consumer.on_loaded(now)
        self._share.on_loaded(now)
        self._streams.on_loaded(now)
        self._topics.on_loaded(now)
        self._retention.on_loaded(now)
        self._children.init_new_partitions(None, now)
        self._positions.on_loaded(now)

    def _encode(self, record: Record) -> LogRecord:
        """Encode a record that is being logged, and count its memory."""
        encoded = encode_record(record)
        self._record_memory.note(record, encoded.key, encoded.value)
        return encoded

    def _replay(self, record: Record) -> None:
        match record:
            case OffsetCommit():
                self._offsets.replay(record)
            case GroupMetadata():
                self._classic.replay(record)
            case SharePosition() | ShareChange() | ShareMember() | ShareGroupEpoch():
                self._share.replay(record)
            case _ if isinstance(record, StreamsRecord):
                self._streams.replay(record)
            case _:
                self._consumer.replay(record)

    def _replay_pending(self, producer_id: int, record: Record) -> None:
        if not isinstance(record, OffsetCommit):
            raise CorruptRecord(
                f"the transaction of producer {producer_id} contains a record that is not an offset commit: {record}"
            )
        self._offsets.replay_pending(producer_id, record)

    def _position(self, group_id: str, topic: str, partition: int) -> int | None:
        """Return the first offset of a partition that a group of any type has not finished, or None if it has no position."""
        group = self._context.groups.get(group_id)
        if isinstance(group, ShareGroup):
            return group.start_offset((self._context.image.topics[topic].topic_id, partition))
        return self._offsets.position(group_id, topic, partition)

    def limit_records(self, bytes_max: int) -> None:
        """Set the maximum size of a logged record, key and value together."""
        self._context.record_bytes_max = bytes_max

    @property
    def held_bytes(self) -> int:
        """An estimate of the memory of all groups, with their members and offsets."""
        return GROUP_BYTES * len(self._context.groups) + self._record_memory.bytes + self._offsets.held_bytes

    @property
    def is_settled(self) -> bool:
        """Whether the operation buffer is empty, as it must be between operations."""
        return self.buffer.is_empty

    # --- members

    @decides
    def join(self, request: GroupRequest[requests.JoinGroup], now: float, wall_ms: int) -> None:
        """Handle JoinGroup. The reply may result from a later operation.

        Raises UNKNOWN_SERVER_ERROR if the member's metadata is far larger than a record may be.
        """
        metadata_bytes = sum(len(protocol.metadata) for protocol in request.message.protocols)
        if metadata_bytes > OFFERED_RECORDS_MAX * self._context.record_bytes_max:
            # Each member's metadata stays in memory, so without a limit clients could exhaust it.
            raise ClusterError(
                ErrorCode.unknown_server_error, f"the metadata of the member's protocols is too large: {metadata_bytes} bytes"
            )
        if self._consumer.handles_classic_request(request):
            self._consumer.classic_members.join(request, now)
        else:
            self._classic.join(request, now, wall_ms)

    @decides
    def sync(self, request: GroupRequest[requests.SyncGroup], now: float, wall_ms: int) -> None:
        """Handle SyncGroup. The reply may result from a later operation."""
        if self._consumer.handles_classic_request(request):
            self._consumer.classic_members.sync(request, now)
        else:
            self._classic.sync(request, now, wall_ms)

    @decides
    def heartbeat(self, request: GroupRequest[requests.Heartbeat], now: float) -> None:
        if self._consumer.handles_classic_request(request):
            self._consumer.classic_members.heartbeat(request, now)
        else:
            self._classic.heartbeat(request, now)

    @decides
    def leave(self, request: GroupRequest[requests.LeaveGroup], now: float, wall_ms: int) -> None:
        if self._consumer.handles_classic_request(request):
            self._consumer.classic_members.leave(request, now)
        else:
            self._classic.leave(request, now, wall_ms)

    @decides
    def consumer_heartbeat(self, request: GroupRequest[requests.ConsumerGroupHeartbeat], now: float) -> None:
        """Handle ConsumerGroupHeartbeat (KIP-848)."""
        self._consumer.heartbeat(request, now)

    # --- offsets

    @decides
    def commit(self, request: GroupRequest[requests.OffsetCommit], now: float, wall_ms: int) -> None:
        """Handle OffsetCommit."""
        self._offsets.commit(request, now, wall_ms)

    @decides
    def commit_in_transaction(
        self, request: GroupRequest[requests.TxnOffsetCommit], writer: TransactionalWriter, wall_ms: int
    ) -> None:
        """Handle TxnOffsetCommit: log offsets that take effect only if the producer's transaction commits."""
        self._offsets.commit_in_transaction(request, writer, wall_ms)

    @decides
    def copy_offsets(self, group_id: str, offsets: Collection[CopiedOffset], waiter: Waiter, wall_ms: int) -> None:
        """Store the committed offsets that a mirror has copied from a group of its source cluster."""
        self._offsets.copy(group_id, offsets, waiter, wall_ms)

    def transactional_offsets(self) -> Iterable[tuple[str, CopiedOffset]]:
        """Return each committed offset of the groups that have committed in a transaction, with the id of its group."""
        return self._offsets.of_transactional_groups()

    def offsets_in(self, topics: Collection[str]) -> Mapping[pending_offsets.GroupPartition, int]:
        """Return the committed offsets of all groups in these topics."""
        return self._offsets.in_topics(topics)

    @decides
    def fetch_offsets(self, request: GroupRequest[WantedGroup], now: float, *, requires_stable: bool = False) -> None:
        """Handle OffsetFetch for one group.

        With `requires_stable`, a partition that has a pending transactional commit gets UNSTABLE_OFFSET_COMMIT (KIP-447).
        """
        self._offsets.fetch(request, now, requires_stable=requires_stable)

    @decides
    def delete_offsets(self, request: GroupRequest[requests.OffsetDelete], now: float) -> None:
        """Handle OffsetDelete."""
        self._offsets.delete(request, now)

    # --- share groups

    @decides
    def share_heartbeat(self, request: GroupRequest[requests.ShareGroupHeartbeat], now: float) -> None:
        self._share.heartbeat(request, now)

    @decides
    def load_or_store_positions(self, message: shares_pb2.PositionRequests, waiter: Waiter, now: float) -> None:
        """Handle a partition leader's requests to load or store the positions of one share group."""
        self._positions.load_or_store(message, waiter, now)

    @decides
    def alter_positions(self, request: GroupRequest[requests.AlterShareGroupOffsets]) -> None:
        """Handle AlterShareGroupOffsets."""
        self._positions.alter(request)

    @decides
    def delete_positions(self, request: GroupRequest[requests.DeleteShareGroupOffsets]) -> None:
        """Handle DeleteShareGroupOffsets."""
        self._positions.delete(request)

    @decides
    def copy_positions(self, group_id: str, offsets: Iterable[CopiedOffset], waiter: Waiter) -> None:
        """Store the start offsets that a mirror has copied from a share group of its source cluster."""
        self._positions.copy(
            group_id, {TopicPartition(copied.topic, copied.partition): copied.offset for copied in offsets}, waiter
        )

    def positions_in(self, topics: Collection[str]) -> Mapping[pending_offsets.GroupPartition, int]:
        """Return the start offsets of all share groups in these topics."""
        return self._positions.starts_in(topics)

    def positions(self, group_id: str) -> dict[TopicIdPartition, shares_pb2.Progress | None]:
        """Return a share group's stored progress in each partition, or None where it has none yet."""
        return self._positions.read(group_id)

    def describe_share(self, group_id: str) -> Body:
        """Return the ShareGroupDescribe entry for a share group."""
        return self._share.describe(group_id)

    # --- streams groups

    @decides
    def streams_heartbeat(self, request: GroupRequest[requests.StreamsGroupHeartbeat], now: float) -> None:
        self._streams.heartbeat(request, now)

    def describe_streams(self, group_id: str) -> Body:
        """Return the StreamsGroupDescribe entry for a streams group."""
        return self._streams.describe(group_id)

    # --- groups

    @property
    def names(self) -> Collection[str]:
        """The ids of all groups in this shard."""
        return self._context.groups.keys()

    def is_rebalancing(self, group_id: str) -> bool:
        """Return whether members of the group may have to give partitions up."""
        group = self._context.groups.get(group_id)
        return group is not None and group.state_name not in ("Empty", "Stable")

    def is_consumer_group(self, group_id: str) -> bool:
        """Return whether the group is a consumer group of KIP-848, even if some members use the classic protocol."""
        return isinstance(self._context.groups.get(group_id), ConsumerGroup)

    @decides
    def delete_group(self, group_id: str, waiter: Waiter) -> None:
        """Handle DeleteGroups for one group, and delete its offsets with it."""
        self._positions.check_no_pending_dead_letters(group_id)
        self._offsets.delete_group(group_id)
        self.buffer.reply(waiter, {"group_id": group_id, "error_code": ErrorCode.none})

    def idle_groups(self) -> list[IdleGroup]:
        """Return the groups that are idle, each with the time since which it is. See `OffsetRetention.idle_since_ms`."""
        return [
            IdleGroup(group_id, since_ms)
            for group_id, group in self._context.groups.items()
            if (since_ms := self._retention.idle_since_ms(group)) is not None
        ]

    @decides
    def delete_idle_groups(self, groups: Iterable[IdleGroup], waiter: Waiter) -> None:
        """Delete each of these groups unless it was used after its time, and reply with an error code for each in `codes`."""
        codes = {}
        for idle in groups:
            group = self._context.groups.get(idle.group)
            since_ms = None if group is None else self._retention.idle_since_ms(group)
            if group is None:
                codes[idle.group] = ErrorCode.group_id_not_found
            elif since_ms is None or since_ms > idle.idle_since_ms:
                codes[idle.group] = ErrorCode.non_empty_group
            else:
                self._offsets.delete_group(idle.group)
                codes[idle.group] = ErrorCode.none
        self.buffer.reply(waiter, {"codes": codes})

    def describe(self, group_id: str) -> Body:
        """Return the DescribeGroups entry for a classic group."""
        return self._classic.describe(group_id)

    def describe_consumer(self, group_id: str) -> Body:
        """Return the ConsumerGroupDescribe entry for a consumer group."""
        return self._consumer.describe(group_id)

    def groups(self, types: Collection[str] = ()) -> list[Body]:
        """Return the ListGroups (v5) entries for the groups of these types, or for all groups of this shard."""
        wanted = [group for group in self._context.groups.values() if not types or group.type_name in types]
        return [
            {
                "group_id": group.group_id,
                "protocol_type": group.protocol_type,
                "group_state": group.state_name,
                "group_type": group.type_name,
            }
            for group in sorted(wanted, key=attrgetter("group_id"))
        ]

    def readers(self) -> list[TopicConsumption]:
        """Return a `TopicConsumption` for each share group and each group with members, and each topic that it reads."""
        in_use = [group_id for group_id, group in self._context.groups.items() if group.type_name == SHARE or not group.is_empty]
        return [reader for group_id in in_use for reader in self.readers_of(group_id)]

    def stopped_readers(self) -> list[tuple[int, str]]:
        """Return the time of the last commit, and the id, of each group that has offsets and no members."""
        groups = self._context.groups
        table = self._offsets.table
        stopped = [group_id for group_id in table.group_ids if group_id in groups and groups[group_id].is_empty]
        return [(table.committed_ms(group_id), group_id) for group_id in stopped]

    def readers_of(self, group_id: str) -> list[TopicConsumption]:
        """Return a `TopicConsumption` for each topic that a group reads, for measuring lag."""
        return list(readers_of(self._context, self._offsets, group_id))

    # --- time and the cluster

    @decides
    def on_image(self, image: Image, now: float, *, deleted: Collection[str]) -> None:
        """Apply a change of the cluster's metadata, and drop the offsets and positions of deleted topics.

        `deleted` names these topics, which may already exist again. A consumer group notices new topics at the next heartbeat of
        any member.
        """
        old_image = self._followed_image
        self._context.image = self._followed_image = image
        self._topics.on_image(old_image, deleted, now)
        if deleted:
            self._positions.drop_deleted_topics()
        if self._children.init_new_partitions(old_image, now):
            self._classic.on_growth(now)

    def look_at(self, image: Image) -> None:
        """Use a new image for reads while nothing can be logged, so that no offset of a deleted topic is returned.

        `on_image` must follow before the next operation that logs.
        """
        self._context.image = image

    def postpone(self, seconds: float) -> None:
        """Delay all timers after a time in which no request could be served, so that no member is removed because of it."""
        self._context.timers.postpone(seconds)

    def next_deadline(self) -> float:
        """Return the time at which `tick` must be called next. A request can change it."""
        return self._context.timers.next_deadline()

    @decides
    def tick(self, now: float, wall_ms: int, *, may_expire: bool = True) -> None:
        """Run the expired timers: member sessions, rebalance timeouts, offset retention and dead-letter reminders.

        Without `may_expire`, offset retention is put off. If many timers have expired, some stay due for the next call.
        """
        handlers = {"classic": self._classic.on_timer, "consumer": self._consumer.on_timer, TOPICS: self._topics.on_timer}
        handlers[CHILDREN] = self._children.on_timer
        handlers[RETENTION] = self._retention.on_timer if may_expire else self._retention.put_off
        handlers |= {SHARE: self._share.on_timer, LETTERS: self._positions.on_timer, STREAMS: self._streams.on_timer}
        for key in self._context.timers.pop_some_expired(now):
            handlers[str(key[0])](key, now, wall_ms)
        self._share.end_tick(now)
