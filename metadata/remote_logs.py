"""The controller's decisions about tiered storage (docs/architecture/tiering.md).

Objects count as part of a log only when the controller has recorded their manifest. It accepts that from the present leader
epoch alone, so a former leader changes nothing.
"""

from collections.abc import Mapping
from dataclasses import replace
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch

from .configs.topic import TOPIC_SETTINGS, TopicConfig, effective_topic_config, topic_value
from .draft import Draft
from .features.compaction import CLEANUP_POLICY
from .features.tiering import AS_TOTAL, REMOTE_ENABLE, REMOTE_SYSTEM_ENABLE
from .image import Image, RemoteLog
from .internal_topics import TRANSACTIONS_TOPIC
from .records import BucketRecord, PartitionChange, RemoteRecord
from .requests import ClaimBucket, Done, ExtendRemote, TrimRemote


def decide(draft: Draft, request: ClaimBucket | ExtendRemote | TrimRemote) -> Done:
    """Record the cluster's claim to a bucket, or extend or trim a partition's log in the object store. Raises ClusterError."""
    if isinstance(request, ClaimBucket):
        old_bucket = draft.image.bucket
        new_bucket = request.bucket
        if old_bucket is None or (
            old_bucket.bucket_id == new_bucket.bucket_id and new_bucket.is_claimed and new_bucket != old_bucket
        ):
            draft.add(BucketRecord(new_bucket))
        return Done()
    old = _held(draft, request.topic_id, request.partition, request.leader_epoch)
    new = _extended(old, request) if isinstance(request, ExtendRemote) else _starting_at(old, request.start_offset)
    if new != old:
        draft.add(RemoteRecord(request.topic_id, request.partition, new))
    return Done()


def _held(draft: Draft, topic_id: UUID, partition: int, leader_epoch: LeaderEpoch) -> RemoteLog:
    """Return a partition's recorded remote log.

    Raises ClusterError unless the topic is tiered and the leader epoch is current.
    """
    image = draft.image
    topic = image.topic_names.get(topic_id, "")
    if (state := image.partition(topic, partition)) is None:
        raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no partition {partition} of topic {topic_id}")
    if leader_epoch != state.leader_epoch:
        reason = f"{topic}-{partition}: sent in leader epoch {leader_epoch}, but the current one is {state.leader_epoch}"
        raise ClusterError(ErrorCode.not_leader_or_follower, reason)
    if not _is_tiered(image, topic):
        raise ClusterError(ErrorCode.policy_violation, f"topic {topic} does not have {REMOTE_ENABLE}=true")
    return image.remote(topic_id, partition) or RemoteLog()


def _extended(recorded: RemoteLog, request: ExtendRemote) -> RemoteLog:
    """Return the remote log after the request's upload. Raises INVALID_UPDATE_VERSION if it builds on an outdated manifest."""
    if recorded.manifest == request.remote.manifest:  # the request was sent again
        return recorded
    if recorded.manifest != (request.based_on_epoch, request.based_on_sequence):  # an earlier, unanswered request was applied
        raise ClusterError(
            ErrorCode.invalid_update_version, f"the manifest does not continue the recorded one, {recorded.manifest}"
        )
    return _starting_at(request.remote, recorded.start_offset)  # records may have been deleted during the upload


def _starting_at(remote: RemoteLog, offset: int) -> RemoteLog:
    """Return the remote log without the records below `offset`."""
    return replace(remote, start_offset=max(remote.start_offset, offset), end_offset=max(remote.end_offset, offset))


# --- settings


def on_topic_settings(draft: Draft, before: Image | None, topic: str) -> None:
    """Check a topic's new tiered storage settings as Kafka does (KIP-405, KIP-950), and apply a switch to off.

    `before` is None for a new topic. Raises INVALID_CONFIG.
    """
    was_tiered = before is not None and _is_tiered(before, topic)
    if not was_tiered and not _is_tiered(draft.image, topic):
        return
    config = effective_topic_config(draft.image, topic, draft.config.broker_defaults)
    if not config.remote_storage_enable:
        _switch_off(draft, topic, config)
        return
    if not was_tiered and draft.config.broker_defaults.get(REMOTE_SYSTEM_ENABLE) != "true":
        raise _invalid(f"{REMOTE_ENABLE} needs an object store: set remote_storage_url on all nodes")
    _check_local(config, "ms", config.local_retention_ms, config.retention_ms)
    _check_local(config, "bytes", config.local_retention_bytes, config.retention_bytes)


def _check_local(config: TopicConfig, unit: str, local: int, total: int) -> None:
    """Raise INVALID_CONFIG if the local retention exceeds the total one, or differs from it while uploads are disabled."""
    if local in (AS_TOTAL, total):
        return
    if total >= 0 and not 0 <= local <= total:
        raise _invalid(f"local.retention.{unit} is {local}, which keeps more than retention.{unit}, {total}")
    if config.remote_log_copy_disable:
        raise _invalid(f"with remote.log.copy.disable=true, local.retention.{unit} must be -2 or equal to retention.{unit}")


def _switch_off(draft: Draft, topic: str, config: TopicConfig) -> None:
    """Drop the remote logs of a topic's partitions. A new leader epoch ends running uploads, and makes all objects orphans."""
    if not config.remote_log_delete_on_disable:
        raise _invalid(
            f"{REMOTE_ENABLE}=false deletes the records in the object store, so it needs remote.log.delete.on.disable=true. "
            "To keep them and stop uploading, set remote.log.copy.disable=true"
        )
    for _, state in draft.partitions(topic):
        if draft.image.remote(state.topic_id, state.partition) is not None:
            draft.add(RemoteRecord(state.topic_id, state.partition, None))
        draft.add(
            PartitionChange(state.topic_id, state.partition, state.partition_epoch + 1, leader_epoch=state.leader_epoch + 1)
        )


def is_in_bucket(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether a restore from the bucket brings back records of this topic: it is tiered or compacted."""
    policy = topic_value(TOPIC_SETTINGS[CLEANUP_POLICY], image, topic, broker_defaults)
    return _is_tiered(image, topic) or ("compact" in str(policy) and topic != TRANSACTIONS_TOPIC)


def is_uploaded(image: Image, topic: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether new records of this topic are uploaded to the bucket."""
    if _is_tiered(image, topic):
        return not topic_value(TOPIC_SETTINGS["remote.log.copy.disable"], image, topic, broker_defaults)
    return is_in_bucket(image, topic, broker_defaults)


def _is_tiered(image: Image, topic: str) -> bool:
    return bool(topic_value(TOPIC_SETTINGS[REMOTE_ENABLE], image, topic, {}))


def _invalid(reason: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_config, reason)
