"""Stores the positions of share groups at their coordinator. The leaders of the partitions compute them.

A leader chooses a random *lease* when it loads a position, and only the holder of the newest lease can store it. Each response to
a member waits until its state is stored. So a deposed leader, or one whose position was reset, cannot respond to a member.
"""

from collections.abc import Container, Mapping
from uuid import UUID

from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from quorumlog.metadata.configs.subscription import TOPIC_ID, lost_position
from quorumlog.metadata.growth import steps_of
from quorumlog.metadata.image import Topic
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, Offset, TopicIdPartition, TopicPartition
from quorumlog.wire.wording import counted

from ...results import Body, GroupRequest, Waiter
from ...timers import Key
from .. import pending_offsets
from ..context import Context
from .group import LoadPositions, ShareGroup
from .groups import share_group, share_groups_in
from .position import DeliveryPosition
from .records import ShareChange, ShareGroupEpoch

LETTERS = "letters"  # the first element of the keys of this module's timers
RESUME_S = 10.0  # between reminders of unwritten dead-letter records, which a new leader does not know of
KEY_BYTES = 64  # an allowance for a record's key, besides the group id


class PositionStore:
    """The part of a shard that loads, stores, resets and deletes the positions of all share groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._buffer = context.buffer

    def on_loaded(self, now: float) -> None:
        """Drop the positions of deleted topics, and start the dead-letter reminders."""
        self.drop_deleted_topics()
        for group in share_groups_in(self._context):
            for partition in sorted(group.positions):
                self._watch_dead_letters(group, partition, now)

    def _replace(self, group: ShareGroup, partition: TopicIdPartition, position: pb.Position | None) -> None:
        for record in group.replacement_records(partition, position):
            self._buffer.log(record)

    # --- requests of leaders

    def load_or_store(self, message: pb.PositionRequests, waiter: Waiter, now: float) -> None:
        """Handle a leader's requests for one group, and reply with a result for each.

        A request of version 0 takes the lease and loads the position. Any other one checks the lease, and stores the state that
        it has.
        """
        answers = pb.PositionAnswers()
        first_counts: dict[UUID, int] | None = None
        for request in message.requests:
            answer = answers.answers.add()
            partition = (UUID(bytes=request.topic_id), request.partition)
            try:
                group = share_group(self._context, message.group_id)
                if request.version:
                    self._store(group, partition, request)
                    answer.expelled.extend([member_id for member_id in request.holders if member_id in group.expelled])
                else:
                    if first_counts is None:
                        first_counts = _first_partition_counts(group)
                    self._lease(group, partition, request, answer, first_counts)
                self._watch_dead_letters(group, partition, now)
            except ClusterError as error:
                answer.error_code, answer.error_message = error.code, error.message
        self._buffer.reply(waiter, {"answers": answers})

    def _lease(
        self,
        group: ShareGroup,
        partition: TopicIdPartition,
        request: pb.PositionRequests.Request,
        answer: pb.PositionAnswers.Answer,
        first_counts: dict[UUID, int],
    ) -> None:
        """Give a position's lease to the requesting leader, and put the stored progress into `answer`.

        `first_counts` is the result of `_first_partition_counts`, and is kept up to date. Raises ClusterError.
        """
        image = self._context.image
        topic = image.topics.get(image.topic_names.get(partition[0], ""))
        if topic is None or (state := topic.partitions.get(partition[1])) is None:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, "the coordinator does not know this partition")
        current = group.positions.get(partition) or DeliveryPosition(
            pb.Position(partition_count=self._initial_partition_count(group, topic))
        )
        if request.leader_epoch < max(state.leader_epoch, current.totals.leader_epoch):
            raise ClusterError(ErrorCode.fenced_leader_epoch, f"leader epoch {request.leader_epoch} is out of date")
        progress = current.progress()
        if progress is not None:
            answer.progress.CopyFrom(progress)
        else:
            self._check_may_begin(group, topic)
            answer.is_added = current.stored.is_added or 0 < first_counts.get(topic.topic_id, 0) <= partition[1]
        if current.stored.lease != request.lease:
            position = current.with_progress(progress, 0)
            position.lease = request.lease
            position.is_added = answer.is_added
            self._replace(group, partition, position)
            _note_count(first_counts, topic.topic_id, position.partition_count)

    def _check_may_begin(self, group: ShareGroup, topic: Topic) -> None:
        """Raise a ClusterError if the group is that of a subscription, and has no position in the subscription's topic.

        A subscription gets its positions before it runs, so they were deleted or lost. It would push the topic's whole history.
        """
        subscription = self._context.image.subscription_configs.get(group.group_id)
        if subscription is None or subscription.get(TOPIC_ID) != str(topic.topic_id):
            return
        positions = [position for (topic_id, _), position in group.positions.items() if topic_id == topic.topic_id]
        if not any(position.start_offset is not None or position.stored.is_added for position in positions):
            raise ClusterError(ErrorCode.unknown_topic_or_partition, lost_position(group.group_id))

    def _initial_partition_count(self, group: ShareGroup, topic: Topic) -> int:
        """Return the partition count to store with a new position. Partitions beyond it will be read from their start.

        With order by key, the count leaves out the new partitions of a growth that is still open.
        """
        steps = steps_of(self._context.image, topic.name)
        is_ordered = self._context.config_of(group.group_id).share.share_ordering == "key"
        return steps[-1].before if is_ordered and steps and steps[-1].ends is None else len(topic.partitions)

    def _store(self, group: ShareGroup, partition: TopicIdPartition, request: pb.PositionRequests.Request) -> None:
        """Check a leader's lease, and log the snapshot or change in its request if that is new. Raises ClusterError."""
        position = group.positions.get(partition)
        if position is None or position.stored.lease != request.lease:
            raise ClusterError(ErrorCode.fenced_state_epoch, "the position was reset, or another leader has loaded it")
        is_change = request.HasField("change")
        if request.version <= position.version or not (is_change or request.HasField("progress")):
            return
        size = request.ByteSize() + len(group.group_id.encode()) + KEY_BYTES
        if size > self._context.record_bytes_max:
            raise ClusterError(ErrorCode.message_too_large, f"the position has {size} bytes, more than its topic allows")
        if not is_change:
            self._replace(group, partition, position.with_progress(request.progress, request.version))
        elif request.change.previous_version == position.version:
            self._buffer.log(ShareChange(group.group_id, partition, len(position.changes), request.change))
        else:
            raise ClusterError(ErrorCode.fenced_state_epoch, "the coordinator has lost changes of the position")

    def _watch_dead_letters(self, group: ShareGroup, partition: TopicIdPartition, now: float) -> None:
        """Set the timer that reminds the leader, if the position has dead-letter records to write."""
        if group.positions[partition].archiving:
            self._context.timers.set((LETTERS, group.group_id, partition), now + RESUME_S)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Remind a partition's leader to load a position whose dead-letter records are still unwritten."""
        group = self._context.groups.get(str(key[1]))
        partition: TopicIdPartition = key[2]  # type: ignore[assignment]  # the shard's timers have keys of many shapes
        if isinstance(group, ShareGroup) and partition in group.positions and group.positions[partition].archiving:
            self._buffer.effect(LoadPositions(group.group_id, (partition,)))
            self._watch_dead_letters(group, partition, now)

    # --- requests of mirrors

    def copy(self, group_id: str, starts: Mapping[TopicPartition, Offset], waiter: Waiter) -> None:
        """Store the start offsets that a share group has at the source of a mirror, creating the group if necessary.

        An offset is skipped if members of the group subscribe to its topic here, or have read further here.
        """
        if group_id not in self._context.groups:
            self._buffer.log(ShareGroupEpoch(group_id, pb.Group()))
        if isinstance(group := self._context.groups[group_id], ShareGroup):
            subscribed = group.subscribed_topics()
            counts = {topic: index + 1 for topic, index in sorted(starts)}
            for tp, start in sorted(starts.items()):
                if tp.topic not in subscribed and (state := self._context.image.partition(*tp)) is not None:
                    progress = pb.Progress(start_offset=start, end_offset=start, leader_epoch=state.leader_epoch)
                    self._copy(
                        group, (state.topic_id, tp.partition), pb.Position(partition_count=counts[tp.topic], progress=progress)
                    )
        self._buffer.reply(waiter, {})

    def _copy(self, group: ShareGroup, partition: TopicIdPartition, copied: pb.Position) -> None:
        """Replace a position with the mirror's copy, unless that has the same start offset or the group has read further here.

        Unwritten dead-letter records can be dropped: their records were finished at the source, or will be delivered again.
        """
        position = group.positions.get(partition)
        if position is not None and position.start_offset is not None:
            advance = copied.progress.start_offset - position.start_offset
            if advance == 0 or (position.stored.lease and advance < 0):
                return
        self._replace(group, partition, copied)

    def starts_in(self, topics: Container[str]) -> dict[pending_offsets.GroupPartition, Offset]:
        """Return the start offsets of all share groups in these topics."""
        names = self._context.image.topic_names
        return {
            pending_offsets.GroupPartition(group.group_id, names[topic_id], index): position.start_offset
            for group in share_groups_in(self._context)
            for (topic_id, index), position in group.positions.items()
            if names.get(topic_id, "") in topics and position.start_offset is not None
        }

    # --- requests of operators

    def read(self, group_id: str) -> dict[TopicIdPartition, pb.Progress | None]:
        """Return a group's progress in each partition, with None for subscribed partitions that have nothing stored yet.

        Raises GROUP_ID_NOT_FOUND.
        """
        group = share_group(self._context, group_id)
        topics = self._context.image.topics
        subscribed = [topics[name] for name in sorted(group.subscribed_topics()) if name in topics]
        unread: dict[TopicIdPartition, pb.Progress | None] = {
            (topic.topic_id, index): None for topic in subscribed for index in topic.partitions
        }
        return unread | {partition: position.progress() for partition, position in group.positions.items()}

    def alter(self, request: GroupRequest[requests.AlterShareGroupOffsets]) -> None:
        """Handle AlterShareGroupOffsets: reset the start offsets of an empty group, creating the group if necessary.

        Delivery counts are forgotten.
        """
        message = request.message
        if message.group_id not in self._context.groups:
            self._buffer.log(ShareGroupEpoch(message.group_id, pb.Group()))
        group = self._empty(message.group_id)
        self._buffer.reply(request.waiter, {"responses": [self._altered(group, topic) for topic in message.topics]})

    def _altered(self, group: ShareGroup, requested: requests.AlterShareGroupOffsetsTopic) -> Body:
        """Reset the positions in one requested topic, and return its response entry."""
        topic = self._context.image.topics.get(requested.topic_name)
        partitions: list[Body] = []
        for item in requested.partitions:
            answer: Body = {"partition_index": item.partition_index}
            if topic is None or item.partition_index not in topic.partitions:
                answer |= {"error_code": ErrorCode.unknown_topic_or_partition, "error_message": "there is no such partition"}
            elif item.start_offset < -1:
                answer |= {"error_code": ErrorCode.invalid_request, "error_message": f"the offset is {item.start_offset}"}
            else:  # -1 lets share.auto.offset.reset decide
                start = pb.Progress(start_offset=item.start_offset, end_offset=item.start_offset, leader_epoch=-1)
                position = pb.Position(partition_count=len(topic.partitions), progress=None if item.start_offset < 0 else start)
                self._replace(group, (topic.topic_id, item.partition_index), position)
            partitions.append(answer)
        return {
            "topic_name": requested.topic_name,
            "topic_id": topic.topic_id if topic else NO_TOPIC_ID,
            "partitions": partitions,
        }

    def delete(self, request: GroupRequest[requests.DeleteShareGroupOffsets]) -> None:
        """Handle DeleteShareGroupOffsets: delete the positions of an empty group in the requested topics."""
        group = self._empty(request.message.group_id)
        responses: list[Body] = []
        for name in dict.fromkeys(requested.topic_name for requested in request.message.topics):
            topic = self._context.image.topics.get(name)
            partitions = sorted(
                partition for partition in group.positions if topic is not None and partition[0] == topic.topic_id
            )
            for partition in partitions:
                self._replace(group, partition, None)
            answer: Body = {"topic_name": name, "topic_id": topic.topic_id if topic else NO_TOPIC_ID}
            if not partitions:
                reason = "there is no such topic" if topic is None else "There is no offset information to delete."
                answer |= {"error_code": ErrorCode.unknown_topic_or_partition, "error_message": reason}
            responses.append(answer)
        self._buffer.reply(request.waiter, {"responses": responses})

    def _empty(self, group_id: str) -> ShareGroup:
        """Return a share group, or raise NON_EMPTY_GROUP if it has members or unwritten dead-letter records."""
        group = share_group(self._context, group_id)
        if group.members:
            raise ClusterError(ErrorCode.non_empty_group, f"share group {group_id} has {counted(len(group.members), 'member')}")
        self.check_no_pending_dead_letters(group_id)
        return group

    def check_no_pending_dead_letters(self, group_id: str) -> None:
        """Raise NON_EMPTY_GROUP if a group has unwritten dead-letter records, which would be lost with its positions."""
        group = self._context.groups.get(group_id)
        positions = group.positions.values() if isinstance(group, ShareGroup) else ()
        if count := sum(position.archiving for position in positions):
            reason = f"{count} dead-letter records of group {group_id} still wait; to drop them, delete {DEAD_LETTER_TOPIC}"
            raise ClusterError(ErrorCode.non_empty_group, reason)

    def drop_deleted_topics(self) -> None:
        topic_names = self._context.image.topic_names
        for group in share_groups_in(self._context):
            for partition in sorted(partition for partition in group.positions if partition[0] not in topic_names):
                self._replace(group, partition, None)


def _first_partition_counts(group: ShareGroup) -> dict[UUID, int]:
    """Return the number of partitions that each topic had when the group began to read it."""
    counts: dict[UUID, int] = {}
    for (topic_id, _), position in group.positions.items():
        _note_count(counts, topic_id, position.stored.partition_count)
    return counts


def _note_count(counts: dict[UUID, int], topic_id: UUID, count: int) -> None:
    """Keep the smallest partition count of a topic. A count of 0 is unknown."""
    if 0 < count < counts.get(topic_id, count + 1):
        counts[topic_id] = count
