"""Creates one topic of a restore, and writes its records."""

from collections.abc import Mapping
from functools import lru_cache
from itertools import chain, zip_longest
from typing import Any

from quorumlog.admin.errors import AdminError
from quorumlog.admin.records import targets
from quorumlog.admin.records.renumbering import Numbering, Translate, with_translated_notes
from quorumlog.admin.wording import counted

from . import files, retention
from .blocks import BackupPath
from .event_ids import WINDOW
from .job import COPYING, RECORDS, UNKNOWN_ID, Job, Target
from .schema_ids import SCHEMAS, skip_schema_ids
from .waiting import send_waiting

AT_ONCE = 8  # partitions: each has one block in memory


def restore_topic(job: Job, target: Target) -> None:
    """Create one topic, write its records and apply its final settings, or continue an interrupted run. Raises AdminError."""
    if target.state is None:
        target.state = _begin(job, target)
    if target.state["stage"] == COPYING:
        _copy(job, target)
        target.state.update(stage=RECORDS, growth=target.growth, needs_id_gap=target.topic.name == SCHEMAS)
        job.save()
    if target.state.pop("needs_id_gap", False):
        skip_schema_ids(job, target)
        job.save()


def _copy(job: Job, target: Target) -> None:
    """Write the records that the topic still lacks, then the delayed ones, and apply its final settings."""
    name = target.topic.name
    state = job.states[name]
    if not state.get("is_delaying"):
        if target.heads is not None:
            _write(job, target, target.heads)
            targets.set_everywhere(job.admin, name, WINDOW, target.topic.settings[WINDOW])
        _write(job, target, target.counts)
        _checked_ends(job, target, is_over=True)
    if target.waiting is not None:
        state["is_delaying"] = True  # from here on, the ends of the partitions no longer count records
        job.save()
        send_waiting(job.admin, target.waiting, name, target.counts)
    targets.settle(job.admin, name, target.topic.settings)


def _begin(job: Job, target: Target) -> dict[str, Any]:
    """Create the topic, or prepare an existing empty one, and return its initial progress entry.

    The final settings are saved before the topic is changed.
    """
    name = target.topic.name
    effective = target.topic.effective
    state = {
        "id": UNKNOWN_ID,
        "source": target.source.name,
        "until": None if job.choice.until is None else job.choice.until[0],
        "until_ms": target.until_ms,
        "generation": job.generation,
        "with_later_records": job.with_later_records,
        "records": target.records,
        "settings": dict(target.topic.settings),
        "defaults": {key: effective[key] for key in retention.CLUSTER_NAMES if key in effective},
        "groups": sorted(group for group, topics in job.backup.groups.items() if target.source.name in topics),
        "stage": COPYING,
    }
    job.states[name] = state
    job.save()
    if target.exists:
        targets.adopt(job.admin, name, target.topic.while_copying)
    else:
        targets.create_for_copying(job.admin, target.topic)
    state["id"] = targets.topic_id(job.admin, name)
    job.save()
    return state


def _write(job: Job, target: Target, ends: Mapping[int, int]) -> None:
    """Write the records that each partition still lacks below its offset in `ends`."""
    name = target.topic.name
    folder = job.catalogue.folder(target.source.name)
    stored = _checked_ends(job, target, is_over=False)
    translate = _translation(folder, target)
    with job.observer.progress(name, target.records) as advance, targets.writing(job.admin, name) as writing:
        advance(sum(stored.values()))
        numbers = [number for number, count in ends.items() if stored[number] < count]
        for start in range(0, len(numbers), AT_ONCE):
            streams = [
                files.records(folder, number, target.source.partitions[number], stored[number], ends[number])
                for number in numbers[start : start + AT_ONCE]
            ]
            for block in filter(None, chain.from_iterable(zip_longest(*streams))):
                writing.write(with_translated_notes(block, translate))
                advance(len(block))


def _translation(folder: BackupPath, target: Target) -> Translate:
    """Return a function that translates old offsets into restored ones. It reads a partition on first use, and caches it."""

    @lru_cache(AT_ONCE)
    def numbering(number: int) -> Numbering:
        partition_numbering = Numbering()
        for block in files.records(folder, number, target.source.partitions[number], 0, target.counts[number]):
            partition_numbering.add(block.offsets)
        return partition_numbering

    return lambda number, offset: numbering(number).translate(offset)


def _checked_ends(job: Job, target: Target, *, is_over: bool) -> dict[int, int]:
    """Return the number of records in each restored partition. Raises AdminError if another client has written some, too."""
    ends = targets.ends(job.admin, target.topic.name, len(target.counts))
    for number, end in ends.items():
        if end > target.counts[number] or (is_over and end < target.counts[number]):
            raise AdminError(
                f"{target.topic.name}-{number} has {counted(end, 'record')} instead of {target.counts[number]}: "
                "another client writes to it. Stop that client, delete the topic, and restore it again"
            )
    return ends
