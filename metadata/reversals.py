"""The controller's decisions that remove a diverged tail from a topic, so that a mirror can continue it.

Both need a paused mirror that awaits the topic. The topic is thus read-only before, and stays so (`read_only.py`).
"""

from collections.abc import Callable
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.lineage import Fork, forked

from .configs.mirror import PAUSED, state_of
from .configs.protection import check_unprotected
from .configs.removed import REMOVED_SETTINGS
from .configs.topic import effective_topic_config
from .draft import Draft
from .features import tiering
from .features.conflicts import needed_settings
from .features.mirror import MIRRORS
from .image import Image, Mirrored, Topic, Truncation
from .mirrors import FOLLOWED
from .read_only import awaited_topics
from .records import LineageRecord, MirroredRecord, PartitionChange, TruncationRecord
from .requests import (
    ConfigEntry,
    CreateTopics,
    DeleteTopics,
    Done,
    NewTopic,
    PartitionAssignment,
    ReplaceTopic,
    TopicReference,
    TruncateTopic,
)
from .topics import USE_DEFAULT, create_topics, delete_topics


def truncate_topic(draft: Draft, request: TruncateTopic) -> Done:
    """Make all replicas of a topic discard their records from the requested offsets on. Raises ClusterError.

    Each partition gets a new leader epoch, so that replicas and consumers can distinguish later records from the discarded ones.
    The topic is mirrored from here on, because the source has the ends of the transactions that are now open again.
    """
    topic, mirror = _awaited_topic(draft.image, request.topic_id)
    last = draft.image.truncations.get(topic.name)
    if topic.name in draft.image.mirrored and last is not None and last.ends == request.ends:
        return Done()  # the request is repeated
    config = effective_topic_config(draft.image, topic.name, draft.config.broker_defaults)
    if topic.name in draft.image.mirrored or config.is_compacted or config.remote_storage_enable:
        raise ClusterError(ErrorCode.policy_violation, f"topic {topic.name} is mirrored, compacted or tiered: replace it instead")
    if len(request.ends) != len(topic.partitions) or min(request.ends) < 0:
        reason = f"topic {topic.name} needs an offset for each of its {len(topic.partitions)} partitions"
        raise ClusterError(ErrorCode.invalid_request, reason)
    check_unprotected(draft.image, topic.name, draft.config.broker_defaults, "a truncation deletes records")
    states = [state for _, state in sorted(topic.partitions.items())]
    epochs = tuple(state.leader_epoch + 1 for state in states)
    fork = Fork(topic.topic_id, True, request.ends, epochs)
    draft.add(TruncationRecord(topic.topic_id, Truncation(request.ends, epochs)))
    draft.add(MirroredRecord(topic.topic_id, Mirrored(mirror, request.source_id)))
    draft.add(LineageRecord(topic.topic_id, forked(draft.image.lineages.get(topic.name, ()), fork, topic.topic_id)))
    draft.add_all(
        [
            PartitionChange(topic.topic_id, state.partition, state.partition_epoch + 1, leader_epoch=epoch)
            for state, epoch in zip(states, epochs, strict=True)
        ]
    )
    return Done()


def replace_topic(draft: Draft, request: ReplaceTopic, new_uuid: Callable[[], UUID]) -> Done:
    """Replace a topic with an empty one that has the same replicas, and the settings that a mirror does not copy.

    It keeps at most the requested number of partitions. Raises ClusterError.
    """
    topic, _ = _awaited_topic(draft.image, request.topic_id)
    of_source = {*FOLLOWED, *REMOVED_SETTINGS, *(setting.name for setting in tiering.SETTINGS)}
    own_settings = {key: value for key, value in draft.image.topic_configs.get(topic.name, {}).items() if key not in of_source}
    configs = tuple(ConfigEntry(key, value) for key, value in sorted({**own_settings, **needed_settings(MIRRORS)}.items()))
    assignments = tuple(
        PartitionAssignment(number, state.target)
        for number, state in sorted(topic.partitions.items())
        if number < request.partitions
    )
    (deleted,) = delete_topics(draft, DeleteTopics((TopicReference(None, topic.topic_id),))).topics
    _check(deleted.error_code, deleted.error_message)
    new_topic = NewTopic(topic.name, USE_DEFAULT, USE_DEFAULT, assignments=assignments, configs=configs)
    (created,) = create_topics(draft, CreateTopics((new_topic,)), new_uuid).topics
    _check(created.error_code, created.error_message)
    return Done()


def _awaited_topic(image: Image, topic_id: UUID) -> tuple[Topic, str]:
    """Return the topic with this id, and the paused mirror that is about to continue it. Raises ClusterError."""
    name = image.topic_names.get(topic_id)
    if name is None:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic_id}")
    mirror = awaited_topics(image).get(name)
    if mirror is None or state_of(image, mirror) != PAUSED:
        raise ClusterError(ErrorCode.policy_violation, f"no paused mirror is about to continue topic {name}")
    return image.topics[name], mirror


def _check(code: ErrorCode, message: str | None) -> None:
    if code is not ErrorCode.none:
        raise ClusterError(code, message or code.name)
