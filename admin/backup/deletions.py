"""Records that the cluster has deleted: those that a backup has never read, and those that a restore must not bring back.

Kafka's protocol shows only that the start of a log has advanced. The records count as *erased* by a client, and not as expired,
if the retention that two consecutive runs have seen cannot have deleted them. That is no proof, because a shorter retention may
have been set and undone between the runs. So a restore neither drops nor revives erased records unless the user says which.
"""

import re
from collections.abc import Mapping
from dataclasses import replace

from quorumlog.admin.left_behind import Omission
from quorumlog.admin.wording import counted
from quorumlog.metadata.features.shares import FINISHED_RETENTION

from . import files
from .blocks import BackupPath
from .catalogue import CutPartition, PartitionCopy, TopicCopy
from .history import TopicState
from .purges import REPARTITION

ERASED = "erased records"
UNREAD_MAX = 20  # ranges that the copy of a partition remembers
PURGED = re.compile(rf".+({REPARTITION}|\.retry\.\d+)")  # topics whose readers delete what they have finished


def unread_omission(topic: str, number: int, offsets: range) -> Omission:
    """Describe offsets that were deleted before a run read them. That is a loss, unless the topic's readers have deleted them."""
    message = f"{topic}-{number}: the cluster deleted offsets {offsets.start} to {offsets.stop - 1} before the backup read them"
    return Omission("deleted records", message, is_loss=not PURGED.fullmatch(topic))


def unread_omissions(topic: TopicCopy) -> list[Omission]:
    """Describe the offsets that the copy of a topic lacks because they were deleted before a run read them."""
    return [
        unread_omission(topic.name, number, range(*offsets))
        for number, copy in topic.partitions.items()
        for offsets in copy.unread
    ]


def remember_unread(copy: PartitionCopy, offsets: range) -> None:
    """Store in the copy of a partition that it lacks these offsets. The range of an interrupted run is replaced."""
    earlier = [known for known in copy.unread if known[0] != offsets.start]
    copy.unread = [*earlier, (offsets.start, offsets.stop)][-UNREAD_MAX:]


def expiry_ms(settings: Mapping[str, str]) -> int | None:
    """Return the least age at which a topic's retention deletes records, or None if it deletes none."""
    ages_ms = [int(settings.get(FINISHED_RETENTION, -1))]  # of a queue's jobs
    if "delete" in settings["cleanup.policy"]:
        ages_ms.append(0 if int(settings.get("retention.bytes", -1)) >= 0 else int(settings["retention.ms"]))
    return min((age_ms for age_ms in ages_ms if age_ms >= 0), default=None)


def erased_since(folder: BackupPath, topic: TopicCopy, before: TopicState, now: TopicState) -> dict[int, int]:
    """Return the new start of each partition in which copied records were erased between two runs. Raises DamagedFile."""
    age_ms = min((state.expires_ms for state in (before, now) if state.expires_ms is not None), default=None)
    if age_ms == 0 or PURGED.fullmatch(topic.name):
        return {}
    erased = {}
    for number, old_start in before.starts.items():
        if (start := now.starts[number]) > old_start:
            copy = topic.partitions[number]
            indexes = range(files.count_below(folder, copy, old_start), files.count_below(folder, copy, start))
            if indexes and (age_ms is None or _has_record_since(folder, number, copy, indexes, now.time_ms - age_ms)):
                erased[number] = start
    return erased


def _has_record_since(folder: BackupPath, number: int, copy: PartitionCopy, indexes: range, time_ms: int) -> bool:
    """Return whether one of the records with these indexes has a timestamp of at least `time_ms`."""
    first = max(indexes.start, files.count_before(folder, copy, time_ms))
    blocks = files.records(folder, number, copy, first, indexes.stop)
    return first < indexes.stop and any(max(block.times_ms) >= time_ms for block in blocks)


def erased_omissions(topic: TopicCopy, rest: TopicCopy, erased: Mapping[int, int]) -> list[Omission]:
    """Describe the erased records of each partition. `rest` is the topic without them."""
    return [
        Omission(
            ERASED,
            f"{topic.name}-{number}: the cluster had deleted offsets {copy.files[0].first} to {erased[number] - 1}; "
            f"--without-deleted leaves out {counted(count, 'record')}",
        )
        for number, copy in sorted(topic.partitions.items())
        if (count := copy.records - rest.partitions[number].records)
    ]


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
