"""The stored positions of share groups. The leaders of the partitions decide on them, and the coordinator keeps them.

A leader draws a lease when it loads a position, and only the holder of the newest lease can store. A deposed leader, or one whose
position was reset, therefore cannot answer a member: each response waits until its state is stored.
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

LETTERS = "letters"
RESUME_S = 10.0  # after which a leader is reminded of dead letters; a new one does not know of them
KEY_BYTES = 64  # of a record, beside the group id


class Positions:
    """Owned by the shard."""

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
        """After a downgrade, store each position as older versions read it. Its leader must load it again."""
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
        """Later partitions begin at their start. So do those that an open growth keeps from the group."""
        steps = steps_of(self._context.image, topic.name)
        is_ordered = self._context.config_of(group.group_id).share.share_ordering == "key"
        return steps[-1].before if is_ordered and steps and steps[-1].ends is None else len(topic.partitions)

    def _store(self, group: ShareGroup, place: TopicIdPartition, request: pb.PositionRequests.Request) -> None:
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
        if group.positions[place].archiving:
            self._context.timers.set((LETTERS, group.group_id, place), now + RESUME_S)

    def on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        group = self._context.groups.get(str(key[1]))
        place: TopicIdPartition = key[2]  # type: ignore[assignment]  # the shard's timers have keys of many shapes
        if isinstance(group, ShareGroup) and place in group.positions and group.positions[place].archiving:
            self._journal.effect(LoadPositions(group.group_id, (place,)))
            self._watch_letters(group, place, now)

    # --- requests of mirrors

    def copy(self, group_id: str, starts: Mapping[TopicPartition, Offset], waiter: Waiter) -> None:
        """Take the start offsets that a group has at the source, unless it reads them here, or has read further here."""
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
        """A record whose dead letter waits here was finished at the source, or is delivered again."""
        held = group.positions.get(place)
        if held is not None and held.start_offset is not None:
            advance = copied.progress.start_offset - held.start_offset
            if advance == 0 or (held.stored.lease and advance < 0):
                return
        self._replace(group, place, copied)

    def starts_in(self, topics: Container[str]) -> dict[pending_offsets.GroupPartition, Offset]:
        """Of all groups."""
        names = self._context.image.topic_names
        return {
            pending_offsets.GroupPartition(group.group_id, names[topic_id], index): position.start_offset
            for group in share_groups_in(self._context)
            for (topic_id, index), position in group.positions.items()
            if names.get(topic_id, "") in topics and position.start_offset is not None
        }

    # --- requests of operators

    def read(self, group_id: str) -> dict[TopicIdPartition, pb.Progress | None]:
        """Also the partitions that members read, and of which nothing is stored yet. Raises GROUP_ID_NOT_FOUND."""
        group, topics = share_group(self._context, group_id), self._context.image.topics
        read = [topics[name] for name in sorted(group.subscribed_topics()) if name in topics]
        found: dict[TopicIdPartition, pb.Progress | None] = {
            (topic.topic_id, index): None for topic in read for index in topic.partitions
        }
        return found | {place: one.progress() for place, one in group.positions.items()}

    def alter(self, request: Request[requests.AlterShareGroupOffsets]) -> None:
        """Creates a missing group. Delivery counts are forgotten."""
        message = request.message
        if message.group_id not in self._context.groups:
            self._journal.log(ShareGroupEpoch(message.group_id, pb.Group()))
        group = self._empty(message.group_id)
        self._journal.reply(request.waiter, {"responses": [self._altered(group, topic) for topic in message.topics]})

    def _altered(self, group: ShareGroup, wanted: requests.AlterShareGroupOffsetsTopic) -> Body:
        topic = self._context.image.topics.get(wanted.topic_name)
        partitions: list[Body] = []
        for item in wanted.partitions:
            answer: Body = {"partition_index": item.partition_index}
            if topic is None or item.partition_index not in topic.partitions:
                answer |= {"error_code": ErrorCode.unknown_topic_or_partition, "error_message": "there is no such partition"}
            elif item.start_offset < -1:
                answer |= {"error_code": ErrorCode.invalid_request, "error_message": f"the offset is {item.start_offset}"}
            else:  # -1: by share.auto.offset.reset
                start = pb.Progress(start_offset=item.start_offset, end_offset=item.start_offset, leader_epoch=-1)
                position = pb.Position(partition_count=len(topic.partitions), progress=None if item.start_offset < 0 else start)
                self._replace(group, (topic.topic_id, item.partition_index), position)
            partitions.append(answer)
        return {"topic_name": wanted.topic_name, "topic_id": topic.topic_id if topic else NO_TOPIC_ID, "partitions": partitions}

    def delete(self, request: Request[requests.DeleteShareGroupOffsets]) -> None:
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
        group = share_group(self._context, group_id)
        if group.members:
            raise ClusterError(ErrorCode.non_empty_group, f"share group {group_id} has {counted(len(group.members), 'member')}")
        self.check_no_letters(group_id)
        return group

    def check_no_letters(self, group_id: str) -> None:
        """Raises NON_EMPTY_GROUP if the group has dead letters to write, which would be lost with its positions."""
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
