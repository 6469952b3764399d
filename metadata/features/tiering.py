"""Declares tiered storage: old records are in an object store. `metadata/remote_logs.py` has the controller's decisions."""

from ..configs.setting import flag_setting, long_setting
from .compaction import COMPACTION
from .core import TOPICS
from .declaration import Declaration, Switch
from .state_kind import CARRIED, CopyOutcome, Handling, StateKind, not_carried

REMOTE_ENABLE = "remote.storage.enable"
REMOTE_SYSTEM_ENABLE = "remote.log.storage.system.enable"  # of brokers
AS_TOTAL = -2  # as the value of `local.retention.ms` or `local.retention.bytes`: use the limit of the whole log
LOCAL_MS_WITHOUT_LIMIT = 7 * 24 * 3600 * 1000

ENABLE = flag_setting(
    REMOTE_ENABLE,
    False,
    "Tiered storage: whether records are copied to the object store of remote_storage_url. Not for compacted topics.",
)

SETTINGS = (
    ENABLE,
    flag_setting(
        "remote.log.copy.disable",
        False,
        "Stops the uploads of a tiered topic. What is in the object store can still be read, and expires as usual.",
    ),
    flag_setting(
        "remote.log.delete.on.disable",
        False,
        "Allows remote.storage.enable to be switched off, which deletes the topic's records in the object store.",
    ),
    long_setting(
        "local.retention.bytes",
        -2,
        "With tiered storage, the oldest uploaded segments are deleted from the nodes while their part of a partition is "
        "larger than this. -2: as retention.bytes. -1: no limit.",
        "log.local.retention.bytes",
        least=-2,
    ),
    long_setting(
        "local.retention.ms",
        -2,
        "With tiered storage, an uploaded segment is deleted from the nodes when it is older than this. -2: as "
        "retention.ms, or 7 days if that has no limit. -1: no limit.",
        "log.local.retention.ms",
        least=-2,
    ),
)


def local_retention_ms(*, local_ms: int, total_ms: int, is_uploading: bool) -> int:
    """Return for how long the nodes keep the uploaded records of a tiered topic, given its settings. -1 means no limit.

    A topic that keeps its records forever still frees the disks, because the object store has the records.
    """
    if local_ms != AS_TOTAL:
        return local_ms
    return LOCAL_MS_WITHOUT_LIMIT if total_ms < 0 and is_uploading else total_ms


TIERING = StateKind(
    name="settings of tiered storage",
    stored_in=("BucketRecord", "RemoteRecord", *(setting.name for setting in SETTINGS)),
    needs=(TOPICS,),
    mirror=not_carried(
        "the copy keeps all records on the disks. Switch tiered storage on after the promotion; a standby does that by itself"
    ),
    bucket=CARRIED,
    files=Handling(CopyOutcome.INCLUDED, "if the cluster has an object store"),
    translation=None,
)

TIERS = Declaration(
    name="tiered storage",
    settings=SETTINGS,
    switch=Switch(f"{REMOTE_ENABLE}=true", lambda topic: bool(topic.value(ENABLE)), {REMOTE_ENABLE: "false"}),
    conflicts={COMPACTION: "records in the object store cannot be compacted"},
    state_kinds=(TIERING,),
)
