"""Records that the cluster has deleted: those that a backup has never read, and those that a restore must not bring back.

Kafka's protocol shows only that the start of a log has advanced. The records count as *erased* by a client, and not as expired,
if the topic's retention cannot have deleted them.
"""

import re
from collections.abc import Mapping
from dataclasses import replace

from quorumlog.admin.left_behind import Omission

from . import files
from .blocks import BackupPath
from .catalogue import CutPartition, PartitionCopy, TopicCopy
from .purges import REPARTITION

UNREAD_MAX = 20  # ranges that the copy of a partition remembers
PURGED = re.compile(rf".+({REPARTITION}|\.retry\.\d+)")  # topics whose readers delete what they have finished


def unread_omission(topic: str, number: int, offsets: range) -> Omission:
    """Describe offsets that were deleted before a run read them. That is a loss, unless the topic's readers have deleted them."""
    message = f"{topic}-{number}: the cluster deleted offsets {offsets.start} to {offsets.stop - 1} before the backup read them"
    return Omission("deleted records", message, is_loss=not PURGED.fullmatch(topic))


def remember_unread(copy: PartitionCopy, offsets: range) -> None:
    """Store in the copy of a partition that it lacks these offsets. The range of an interrupted run is replaced."""
    earlier = [known for known in copy.unread if known[0] != offsets.start]
    copy.unread = [*earlier, (offsets.start, offsets.stop)][-UNREAD_MAX:]


def expiry_ms(settings: Mapping[str, str]) -> int | None:
    """Return the least age at which a topic's retention deletes records, or None if it deletes none."""
    if "delete" not in settings["cleanup.policy"]:
        return None
    age_ms = 0 if int(settings.get("retention.bytes", -1)) >= 0 else int(settings["retention.ms"])
    return age_ms if age_ms >= 0 else None


def is_erased(folder: BackupPath, copy: PartitionCopy, log_start: int, *, expires_ms: int | None, now_ms: int) -> bool:
    """Return whether a copy has records before the start of its partition's log that are too young to have expired."""
    if not copy.files or log_start <= copy.files[0].first or expires_ms == 0:
        return False
    return expires_ms is None or files.count_before(folder, copy, now_ms - expires_ms) < files.count_below(
        folder, copy, log_start
    )


def without_erased(folder: BackupPath, topic: TopicCopy, erased: Mapping[int, int]) -> TopicCopy:
    """Return the topic without the records before these offsets, by partition. Raises DamagedFile."""
    partitions = dict(topic.partitions)
    for number in erased.keys() & partitions.keys():
        copy = partitions[number]
        first = files.count_below(folder, PartitionCopy(files=copy.files), erased[number])
        ranges = copy.kept if isinstance(copy, CutPartition) else [(0, copy.records)]
        kept = [(max(start, first), end) for start, end in ranges if end > first]
        partitions[number] = CutPartition(copy.next, files=copy.files, since_ms=copy.since_ms, kept=kept)
    return replace(topic, partitions=partitions)
