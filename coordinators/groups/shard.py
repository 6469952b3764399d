"""One shard of the group coordinator: all groups whose id hashes to one partition of `__consumer_offsets`.

    load:    replay(key, value) for each record of the partition -> on_loaded
    serve:   request -> ClassicGroups | ConsumerGroups | ShareGroups | Offsets | Positions -> Result(records, replies)
    time:    next_deadline -> tick

Pure: the shell (node/coordination/groups.py) appends the records, holds the replies back until they are committed, and drops the
shard when its partition moves or an append fails. Every operation may raise a ClusterError, before anything has changed.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from uuid import UUID

from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.proto import shares_pb2
from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

from ..journal import Journal, decides
from ..results import Body, Request, Waiter, Writer
from . import pending_offsets
from .children import Children
from .classic.groups import ClassicGroups
from .codec import CorruptRecord, Record, decode_record, encode_record
from .consumer.group import ConsumerGroup
from .consumer.groups import ConsumerGroups
from .context import Context
from .holds import Holds
from .offsets import CopiedOffset, Offsets, WantedGroup
from .readers import Reader, readers_of
from .records import GroupMetadata, OffsetCommit
from .share.group import SHARE, ShareGroup
from .share.groups import ShareGroups
from .share.positions import LETTERS, Positions
from .share.records import ShareChange, ShareGroupEpoch, ShareMember, SharePosition, TopicIdPartition

OFFSET_KEY = b"\0\1"
OFFERED_RECORDS_MAX = 4  # a member may offer several protocols, of which one is logged


class GroupShard:
    """`now` is monotonic time in seconds, `wall_ms` is ms since 1970. Lives as long as this node leads the partition."""

    def __init__(self, image: Image, *, config_of: Callable[[str], GroupConfig], new_uuid: Callable[[], UUID]) -> None:
        self.journal = Journal(encode_record, self._replay, self._replay_pending)
        self._context = context = Context(image, config_of, new_uuid, self.journal, holds=Holds(self._position))
        self._offsets = Offsets(context)
        self._children = Children(context, self._offsets)
        self._classic = ClassicGroups(context)
        self._consumer = ConsumerGroups(context, self._classic)
        self._share = ShareGroups(context)
        self._positions = Positions(context)

    # --- loading

    def replay(self, key: bytes, value: bytes | None) -> None:
        """One record of the partition, in order. Raises CorruptRecord; the shard cannot be served then."""
        if key[:2] == OFFSET_KEY and self._offsets.load(key, value):
            return
        record = decode_record(key, value)
        if record is None:
            return
        self._replay(record)
        if isinstance(record, OffsetCommit):
            self._offsets.remember_place(key, record)
        else:
            self._offsets.forget_places()

    def replay_for(self, producer_id: int, key: bytes, value: bytes | None) -> None:
        """The same, of a record that is part of a producer's transaction: offsets that its end decides on."""
        record = decode_record(key, value)
        if record is not None:
            self._replay_pending(producer_id, record)

    def replay_end(self, producer_id: int, *, is_commit: bool) -> None:
        """A producer's transaction has ended."""
        self._offsets.end_transaction(producer_id, is_commit=is_commit)

    @decides
    def on_loaded(self, image: Image, now: float, wall_ms: int) -> None:
        """All was replayed: every member begins with a full session timeout. `image` is the newest."""
        self._context.image = image
        self._classic.on_loaded(now, wall_ms)
        self._consumer.on_loaded(now)
        self._share.on_loaded(now)
        self._offsets.on_loaded(now)
        self._children.follow(None)
        self._positions.on_loaded(now)

    def _replay(self, record: Record) -> None:
        match record:
            case OffsetCommit():
                self._offsets.replay(record)
            case GroupMetadata():
                self._classic.replay(record)
            case SharePosition() | ShareChange() | ShareMember() | ShareGroupEpoch():
                self._share.replay(record)
            case _:
                self._consumer.replay(record)

    def _replay_pending(self, producer_id: int, record: Record) -> None:
        if not isinstance(record, OffsetCommit):
            raise CorruptRecord(f"a record of the transaction of producer {producer_id} that is no offset: {record}")
        self._offsets.replay_pending(producer_id, record)

    def _position(self, group_id: str, topic: str, partition: int) -> int | None:
        """The first offset that a group of any type has not finished."""
        group = self._context.groups.get(group_id)
        if isinstance(group, ShareGroup):
            return group.start_offset((self._context.image.topics[topic].topic_id, partition))
        return self._offsets.position(group_id, topic, partition)

    def limit_records(self, bytes_max: int) -> None:
        """Of key and value of one record together, from here on."""
        self._context.record_bytes_max = bytes_max

    @property
    def is_settled(self) -> bool:
        """Every decision is in a result: true between operations."""
        return self.journal.is_empty

    # --- members

    @decides
    def join(self, request: Request[requests.JoinGroup], now: float, wall_ms: int) -> None:
        """JoinGroup. The reply may come with a later operation. Raises UNKNOWN_SERVER_ERROR for far more than could be logged."""
        offered = sum(len(protocol.metadata) for protocol in request.message.protocols)
        if offered > OFFERED_RECORDS_MAX * self._context.record_bytes_max:
            # Kept until the group is stable, for each member: as much as any client likes would fill the memory.
            raise ClusterError(ErrorCode.unknown_server_error, f"{offered} bytes of metadata in all protocols of a member")
        if self._consumer.takes(request):
            self._consumer.classic_members.join(request, now)
        else:
            self._classic.join(request, now, wall_ms)

    @decides
    def sync(self, request: Request[requests.SyncGroup], now: float, wall_ms: int) -> None:
        """SyncGroup. The reply may come with a later operation."""
        if self._consumer.takes(request):
            self._consumer.classic_members.sync(request, now)
        else:
            self._classic.sync(request, now, wall_ms)

    @decides
    def heartbeat(self, request: Request[requests.Heartbeat], now: float) -> None:
        if self._consumer.takes(request):
            self._consumer.classic_members.heartbeat(request, now)
        else:
            self._classic.heartbeat(request, now)

    @decides
    def leave(self, request: Request[requests.LeaveGroup], now: float, wall_ms: int) -> None:
        if self._consumer.takes(request):
            self._consumer.classic_members.leave(request, now)
        else:
            self._classic.leave(request, now, wall_ms)

    @decides
    def consumer_heartbeat(self, request: Request[requests.ConsumerGroupHeartbeat], now: float) -> None:
        """ConsumerGroupHeartbeat (KIP-848)."""
        self._consumer.heartbeat(request, now)

    # --- offsets

    @decides
    def commit(self, request: Request[requests.OffsetCommit], now: float, wall_ms: int) -> None:
        """OffsetCommit."""
        self._offsets.commit(request, now, wall_ms)

    @decides
    def commit_in_transaction(self, request: Request[requests.TxnOffsetCommit], writer: Writer, wall_ms: int) -> None:
        """TxnOffsetCommit."""
        self._offsets.commit_in_transaction(request, writer, wall_ms)

    @decides
    def copy_offsets(self, group_id: str, offsets: Iterable[CopiedOffset], waiter: Waiter, wall_ms: int) -> None:
        """For a mirror."""
        self._offsets.copy(group_id, offsets, waiter, wall_ms)

    def offsets_in(self, topics: Collection[str]) -> Mapping[pending_offsets.GroupPartition, int]:
        return self._offsets.in_topics(topics)

    @decides
    def fetch_offsets(self, request: Request[WantedGroup], now: float, *, requires_stable: bool = False) -> None:
        """One group of OffsetFetch. A request for stable offsets gets none that a transaction may be about to change."""
        self._offsets.fetch(request, now, requires_stable=requires_stable)

    @decides
    def delete_offsets(self, request: Request[requests.OffsetDelete], now: float) -> None:
        """OffsetDelete."""
        self._offsets.delete(request, now)

    # --- share groups

    @decides
    def share_heartbeat(self, request: Request[requests.ShareGroupHeartbeat], now: float) -> None:
        self._share.heartbeat(request, now)

    @decides
    def keep_positions(self, message: shares_pb2.PositionRequests, waiter: Waiter, now: float) -> None:
        """A leader loads or stores the positions of one group."""
        self._positions.keep(message, waiter, now)

    @decides
    def alter_positions(self, request: Request[requests.AlterShareGroupOffsets]) -> None:
        self._positions.alter(request)

    @decides
    def delete_positions(self, request: Request[requests.DeleteShareGroupOffsets]) -> None:
        self._positions.delete(request)

    @decides
    def copy_positions(self, group_id: str, offsets: Iterable[CopiedOffset], waiter: Waiter) -> None:
        """For a mirror."""
        self._positions.copy(group_id, {TopicPartition(one.topic, one.partition): one.offset for one in offsets}, waiter)

    def positions_in(self, topics: Collection[str]) -> Mapping[pending_offsets.GroupPartition, int]:
        return self._positions.starts_in(topics)

    def positions(self, group_id: str) -> dict[TopicIdPartition, shares_pb2.Progress | None]:
        return self._positions.read(group_id)

    def describe_share(self, group_id: str) -> Body:
        """A group of ShareGroupDescribe."""
        return self._share.describe(group_id)

    # --- groups

    @property
    def names(self) -> Collection[str]:
        return self._context.groups.keys()

    def is_consumer_group(self, group_id: str) -> bool:
        """Does the group follow KIP-848, whatever its members speak?"""
        return isinstance(self._context.groups.get(group_id), ConsumerGroup)

    @decides
    def delete_group(self, group_id: str, waiter: Waiter) -> None:
        """DeleteGroups, for one of them: its offsets go with it."""
        self._positions.check_no_letters(group_id)
        self._offsets.delete_group(group_id, waiter)

    def describe(self, group_id: str) -> Body:
        """A group of DescribeGroups."""
        return self._classic.describe(group_id)

    def describe_consumer(self, group_id: str) -> Body:
        """A group of ConsumerGroupDescribe."""
        return self._consumer.describe(group_id)

    def groups(self) -> list[Body]:
        """All groups of this shard, as ListGroups v5 has them."""
        return [
            {
                "group_id": group.group_id,
                "protocol_type": group.protocol_type,
                "group_state": group.state_name,
                "group_type": group.type_name,
            }
            for _, group in sorted(self._context.groups.items())
        ]

    def readers(self) -> list[Reader]:
        return [reader for group_id in self._context.groups for reader in self.readers_of(group_id)]

    def readers_of(self, group_id: str) -> list[Reader]:
        return list(readers_of(self._context, self._offsets, group_id))

    # --- time and the cluster

    @decides
    def on_image(self, image: Image, now: float, *, deleted: Collection[str]) -> None:
        """Topics, partitions or settings changed, and topics of these names were deleted (perhaps to be created anew).

        A consumer group reads the new topics at the next heartbeat of any of its members.
        """
        old, self._context.image = self._context.image, image
        if deleted:
            self._offsets.drop_topics(deleted)
            self._positions.drop_deleted_topics()
        if image.level < old.level:
            self._positions.fit_level()
        if self._children.follow(old):
            self._classic.on_growth(now)

    def postpone(self, seconds: float) -> None:
        """For so long nobody could be served: no member is to lose its place by that."""
        self._context.timers.postpone(seconds)

    def next_deadline(self) -> float:
        """When `tick` has something to do, unless a request comes first."""
        return self._context.timers.next_deadline()

    @decides
    def tick(self, now: float, wall_ms: int) -> None:
        """What time alone decides: sessions, rebalances, offsets that nobody needs any more."""
        parts = {"classic": self._classic.on_timer, "consumer": self._consumer.on_timer, "offsets": self._offsets.on_timer}
        parts |= {SHARE: self._share.on_timer, LETTERS: self._positions.on_timer}
        while (key := self._context.timers.due(now)) is not None:
            parts[str(key[0])](key, now, wall_ms)
