"""Stores the positions of share groups at their coordinator. The leaders of the partitions compute them.

A leader chooses a random *lease* when it loads a position, and only the holder of the newest lease can store it. Each response to
a member waits until its state is stored. So a deposed leader, or one whose position was reset, cannot respond to a member.
"""

from collections.abc import Container, Mapping
from uuid import UUID

from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from quorumlog.metadata.growth import steps_of
from quorumlog.metadata.image import Topic
from quorumlog.metadata.levels import QUEUES
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, Offset, TopicPartition
from quorumlog.wire.wording import counted

from ...deliveries.progress import without_backlogs
from ...results import Body, Request, Waiter
from ...timers import Key
from .. import pending_offsets
from ..context import Context
from .group import LoadPositions, ShareGroup
from .groups import share_group, share_groups_in
from .position import Position
from .records import ShareChange, ShareGroupEpoch, TopicIdPartition

LETTERS = "letters"  # the first element of the keys of this module's timers
RESUME_S = 10.0  # between reminders of unwritten dead-letter records, which a new leader does not know of
KEY_BYTES = 64  # an allowance for a record's key, besides the group id


class Positions:
    """The part of a shard that loads, stores, resets and deletes the positions of all share groups."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._journal = context.journal

    def on_loaded(self, now: float) -> None:
        self.drop_deleted_topics()
        self.fit_level()
        for group in share_groups_in(self._context):
            for place in sorted(group.positions):
                self._watch_letters(group, place, now)

    def fit_level(self) -> None:
        """Rewrite the positions that have changes or backlogs, if the cluster's level is too low for these formats.

        A rewritten position has no lease, so its leader must load it again.
        """
        for group in share_groups_in(self._context) if self._context.image.level < QUEUES else ():
            for place, held in sorted(group.positions.items()):
                if (held.changes or held.stored.progress.backlogs) and (progress := held.progress()) is not None:
                    count = held.stored.partition_count
                    self._replace(group, place, pb.Position(partition_count=count, progress=without_backlogs(progress)))

    def _replace(self, group: ShareGroup, place: TopicIdPartition, position: pb.Position | None) -> None:
        for record in group.replacing(place, position):
            self._journal.log(record)

    # --- requests of leaders

    def keep(self, message: pb.PositionRequests, waiter: Waiter, now: float) -> None:
        """Handle a leader's requests for one group, and reply with a result for each.

        A request of version 0 takes the lease and loads the position. Any other one checks the lease, and stores the state that
        it has.
        """
        answers = pb.PositionAnswers()
        for request in message.requests:
            answer, place = answers.answers.add(), (UUID(bytes=request.topic_id), request.partition)
            try:
                group = share_group(self._context, message.group_id)
                if request.version:
                    self._store(group, place, request)
                    answer.expelled.extend([one for one in request.holders if one in group.expelled])
                else:
                    self._lease(group, place, request, answer)
                self._watch_letters(group, place, now)
            except ClusterError as error:
                answer.error_code, answer.error_message = error.code, error.message
        self._journal.reply(waiter, {"answers": answers})

    def _lease(
        self, group: ShareGroup, place: TopicIdPartition, request: pb.PositionRequests.Request, answer: pb.PositionAnswers.Answer
    ) -> None:
        """Give a position's lease to the requesting leader, and put the stored progress into `answer`. Raises ClusterError."""
        image = self._context.image
        topic = image.topics.get(image.topic_names.get(place[0], ""))
        if topic is None or (state := topic.partitions.get(place[1])) is None:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, "the coordinator does not know this partition")
        held = group.positions.get(place) or Position(pb.Position(partition_count=self._count_read(group, topic)))
        if request.leader_epoch < max(state.leader_epoch, held.totals.leader_epoch):
            raise ClusterError(ErrorCode.fenced_leader_epoch, f"leader epoch {request.leader_epoch} is over")
        progress = held.progress()
        if progress is not None:
            answer.progress.CopyFrom(progress)
        else:
            answer.is_added = held.stored.is_added or any(
                one[0] == place[0] and 0 < of.stored.partition_count <= place[1] for one, of in group.positions.items()
            )
        if held.stored.lease != request.lease:
            position = held.with_progress(progress, 0)
            position.lease, position.is_added = request.lease, answer.is_added
            self._replace(group, place, position)

    def _count_read(self, group: ShareGroup, topic: Topic) -> int:
        """Return the partition count to store with a new position. Partitions beyond it will be read from their start.

        With order by key, the count leaves out the new partitions of a growth that is still open.
        """
        steps = steps_of(self._context.image, topic.name)
        is_ordered = self._context.config_of(group.group_id).share.share_ordering == "key"
        return steps[-1].before if is_ordered and steps and steps[-1].ends is None else len(topic.partitions)

    def _store(self, group: ShareGroup, place: TopicIdPartition, request: pb.PositionRequests.Request) -> None:
        """Check a leader's lease, and log the snapshot or change in its request if that is new. Raises ClusterError."""
        held = group.positions.get(place)
        if held is None or held.stored.lease != request.lease:
            raise ClusterError(ErrorCode.fenced_state_epoch, "the position was reset, or another leader has loaded it")
        is_change = request.HasField("change")
        if request.version <= held.version or not (is_change or request.HasField("progress")):
            return
        if (size := request.ByteSize() + len(group.group_id.encode()) + KEY_BYTES) > self._context.record_bytes_max:
            raise ClusterError(ErrorCode.message_too_large, f"the position has {size} bytes, more than its topic allows")
        if self._context.image.level < QUEUES and (is_change or request.progress.backlogs):
            raise ClusterError(ErrorCode.fenced_state_epoch, f"the level of the cluster is below {QUEUES}")
        if not is_change:
            self._replace(group, place, held.with_progress(request.progress, request.version))
        elif request.change.previous_version == held.version:
            self._journal.log(ShareChange(group.group_id, place, len(held.changes), request.change))
        else:
            raise ClusterError(ErrorCode.fenced_state_epoch, "the coordinator has lost changes of the position")

    def _watch_letters(self, group: ShareGroup, place: TopicIdPartition, now: float) -> None:
        """Set the timer that reminds the leader, if the position has dead-letter records to write."""
        if group.positions[place].archiving:
            self._context.timers.set((LETTERS, group.group_id, place), now + RESUME_S)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        """Remind a partition's leader to load a position whose dead-letter records are still unwritten."""
        group = self._context.groups.get(str(key[1]))
        place: TopicIdPartition = key[2]  # type: ignore[assignment]  # the shard's timers have keys of many shapes
        if isinstance(group, ShareGroup) and place in group.positions and group.positions[place].archiving:
            self._journal.effect(LoadPositions(group.group_id, (place,)))
            self._watch_letters(group, place, now)

    # --- requests of mirrors

    def copy(self, group_id: str, starts: Mapping[TopicPartition, Offset], waiter: Waiter) -> None:
        """Store the start offsets that a share group has at the source of a mirror, creating the group if necessary.

        An offset is skipped if members of the group subscribe to its topic here, or have read further here.
        """
        if group_id not in self._context.groups:
            self._journal.log(ShareGroupEpoch(group_id, pb.Group()))
        if isinstance(group := self._context.groups[group_id], ShareGroup):
            read, counts = group.subscribed_topics(), {topic: index + 1 for topic, index in sorted(starts)}
            for tp, start in sorted(starts.items()):
                if tp.topic not in read and (state := self._context.image.partition(*tp)) is not None:
                    progress = pb.Progress(start_offset=start, end_offset=start, leader_epoch=state.leader_epoch)
                    self._copy(
                        group, (state.topic_id, tp.partition), pb.Position(partition_count=counts[tp.topic], progress=progress)
                    )
        self._journal.reply(waiter, {})

    def _copy(self, group: ShareGroup, place: TopicIdPartition, copied: pb.Position) -> None:
        """Replace a position with the mirror's copy, unless that has the same start offset or the group has read further here.

        Unwritten dead-letter records can be dropped: their records were finished at the source, or will be delivered again.
        """
        held = group.positions.get(place)
        if held is not None and held.start_offset is not None:
            advance = copied.progress.start_offset - held.start_offset
            if advance == 0 or (held.stored.lease and advance < 0):
                return
        self._replace(group, place, copied)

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
        group, topics = share_group(self._context, group_id), self._context.image.topics
        read = [topics[name] for name in sorted(group.subscribed_topics()) if name in topics]
        found: dict[TopicIdPartition, pb.Progress | None] = {
            (topic.topic_id, index): None for topic in read for index in topic.partitions
        }
        return found | {place: one.progress() for place, one in group.positions.items()}

    def alter(self, request: Request[requests.AlterShareGroupOffsets]) -> None:
        """Handle AlterShareGroupOffsets: reset the start offsets of an empty group, creating the group if necessary.

        Delivery counts are forgotten.
        """
        message = request.message
        if message.group_id not in self._context.groups:
            self._journal.log(ShareGroupEpoch(message.group_id, pb.Group()))
        group = self._empty(message.group_id)
        self._journal.reply(request.waiter, {"responses": [self._altered(group, topic) for topic in message.topics]})

    def _altered(self, group: ShareGroup, wanted: requests.AlterShareGroupOffsetsTopic) -> Body:
        """Reset the positions in one requested topic, and return its response entry."""
        topic = self._context.image.topics.get(wanted.topic_name)
        partitions: list[Body] = []
        for item in wanted.partitions:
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
        return {"topic_name": wanted.topic_name, "topic_id": topic.topic_id if topic else NO_TOPIC_ID, "partitions": partitions}

    def delete(self, request: Request[requests.DeleteShareGroupOffsets]) -> None:
        """Handle DeleteShareGroupOffsets: delete the positions of an empty group in the requested topics."""
        group = self._empty(request.message.group_id)
        responses: list[Body] = []
        for name in dict.fromkeys(one.topic_name for one in request.message.topics):
            topic = self._context.image.topics.get(name)
            places = sorted(place for place in group.positions if topic is not None and place[0] == topic.topic_id)
            for place in places:
                self._replace(group, place, None)
            answer: Body = {"topic_name": name, "topic_id": topic.topic_id if topic else NO_TOPIC_ID}
            if not places:
                reason = "there is no such topic" if topic is None else "There is no offset information to delete."
                answer |= {"error_code": ErrorCode.unknown_topic_or_partition, "error_message": reason}
            responses.append(answer)
        self._journal.reply(request.waiter, {"responses": responses})

    def _empty(self, group_id: str) -> ShareGroup:
        """Return a share group, or raise NON_EMPTY_GROUP if it has members or unwritten dead-letter records."""
        group = share_group(self._context, group_id)
        if group.members:
            raise ClusterError(ErrorCode.non_empty_group, f"share group {group_id} has {counted(len(group.members), 'member')}")
        self.check_no_letters(group_id)
        return group

    def check_no_letters(self, group_id: str) -> None:
        """Raise NON_EMPTY_GROUP if a group has unwritten dead-letter records, which would be lost with its positions."""
        group = self._context.groups.get(group_id)
        positions = group.positions.values() if isinstance(group, ShareGroup) else ()
        if count := sum(one.archiving for one in positions):
            reason = f"{count} dead-letter records of group {group_id} still wait; to drop them, delete {DEAD_LETTER_TOPIC}"
            raise ClusterError(ErrorCode.non_empty_group, reason)

    def drop_deleted_topics(self) -> None:
        known = self._context.image.topic_names
        for group in share_groups_in(self._context):
            for place in sorted(place for place in group.positions if place[0] not in known):
                self._replace(group, place, None)
