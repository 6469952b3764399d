"""The offsets that a group gets when it is reset to a position."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime

from quorumlog.wire.ids import TopicPartition

from .client import Admin
from .diagnosis.groups import Logs, Offsets, read_logs
from .errors import AdminError, InvalidInput, Unavailable
from .metadata import by_topic
from .pins import Pin
from .records.positions import Ago, At, Earliest, Exactly, Goal, Latest, Shift
from .rewinds import require_own_offsets, require_single_replay
from .shares import SHARE
from .wording import join_limited

NAMED_MAX = 5

TIMESTAMP_MS_MIN = 10**12  # the year 2001


def offsets_of(admin: Admin, group: str) -> Offsets:
    """Return the committed offsets of a consumer group, or the start offsets of a share group."""
    return admin.groups.offsets(group) or {
        partition: start.offset for partition, start in admin.shares.starts([group])[group].items()
    }


def set_offsets(admin: Admin, group: str, new: Offsets, *, is_share: bool = False) -> None:
    """Set the offsets of a consumer group or a share group. `is_share` decides the type of a group that does not exist yet."""
    description = admin.groups.find(group)
    (admin.shares.reset if is_share or (description is not None and description.type == SHARE) else admin.groups.commit)(
        group, new
    )


def places_to_reset(admin: Admin, targets: Iterable[tuple[str, Iterable[int]]], committed: Offsets) -> list[TopicPartition]:
    """Return the partitions that a reset applies to, in order.

    A target without partition numbers selects its whole topic. Without targets, the partitions with a committed offset are
    selected.
    """
    chosen = {partition for topic, numbers in targets for partition in admin.topics.describe(topic).places(numbers)}
    return sorted(chosen or committed)


def apply_reset(admin: Admin, group: str, new: Offsets, before: Offsets) -> None:
    """Commit offsets that were planned earlier, when the group had the offsets `before`. Raises AdminError."""
    require_own_offsets(admin, group)
    admin.groups.require_idle(group)
    partitions = [
        partition for name, numbers in by_topic(new).items() for partition in admin.topics.describe(name).places(numbers)
    ]
    committed = offsets_of(admin, group)
    logs = logs_to_reset(admin, partitions)
    for partition, offset in new.items():
        pin = Pin(str(committed.get(partition)), f"the offset of group {group!r} in {partition} has changed")
        pin.require(str(before.get(partition)))
        if not logs.starts[partition] <= offset <= logs.ends[partition]:
            span = f"{logs.starts[partition]} to {logs.ends[partition]}"
            raise AdminError(f"{partition} has the offsets {span}, not {offset}; preview again")
    require_single_replay(group, new, committed)
    set_offsets(admin, group, new)


def plan_reset(
    admin: Admin, wanted: Goal, places: Sequence[TopicPartition], committed: Offsets, now_ms: int, logs: Logs | None = None
) -> Offsets:
    """Compute the offsets of a reset, for `set_offsets`. Passing `logs` saves requests. Raises AdminError."""
    logs = logs or logs_to_reset(admin, places)
    return new_offsets(
        wanted,
        places,
        committed=committed,
        starts=logs.starts,
        ends=logs.ends,
        at_time=lambda timestamp_ms: admin.topics.offsets(places, max(0, timestamp_ms)),  # a negative time has another meaning
        now_ms=now_ms,
    )


def new_offsets(
    wanted: Goal,
    places: Sequence[TopicPartition],
    *,
    committed: Offsets,
    starts: Offsets,
    ends: Offsets,
    at_time: Callable[[int], Mapping[TopicPartition, int | None]],
    now_ms: int,
) -> Offsets:
    """Compute each partition's offset for the wanted position, clamped to the range of its log. Raises InvalidInput."""
    targets: Mapping[TopicPartition, int | None]
    match wanted:
        case Earliest():
            targets = starts
        case Latest():
            targets = ends
        case Exactly(offset=offset):
            if max([TIMESTAMP_MS_MIN, *ends.values()]) < offset <= now_ms:
                moment = datetime.fromtimestamp(offset / 1000, UTC).isoformat(timespec="milliseconds")
                raise InvalidInput(f"no partition has the offset {offset}. If that is a time, write it as {moment}")
            targets = dict.fromkeys(places, offset)
        case Shift(count=count):
            if missing := _missing(places, committed):
                raise InvalidInput(f"nothing is committed to shift from in {missing}")
            targets = {partition: committed[partition] + count for partition in places}
        case At(timestamp_ms=timestamp_ms):
            targets = at_time(timestamp_ms)
        case Ago(seconds=seconds):
            targets = at_time(now_ms - round(1000 * seconds))
    return {
        partition: ends[partition]
        if (target := targets.get(partition)) is None
        else min(max(target, starts[partition]), ends[partition])
        for partition in places
    }


def explain_clamping(wanted: Goal, new: Offsets, *, committed: Offsets, logs: Logs) -> str | None:
    """Return a sentence that names the partitions whose log lacks the wanted position, or None if there are none."""
    match wanted:
        case Exactly(offset=offset):
            if outside := [partition for partition in new if new[partition] != offset]:
                return f"offset {offset} is outside the log of {join_limited(outside)}, so the nearest offset is used"
        case Shift(count=count):
            if outside := [partition for partition in new if new[partition] != committed[partition] + count]:
                return f"a shift by {count:+} leaves the log of {join_limited(outside)}, so the nearest offset is used"
        case At() | Ago():
            if outside := [partition for partition in new if logs.starts[partition] < logs.ends[partition] == new[partition]]:
                return f"no record of {join_limited(outside)} is that recent, so the end offset is used"
    return None


def logs_to_reset(admin: Admin, places: Sequence[TopicPartition]) -> Logs:
    """Read the start and end offsets of the partitions. Raises Unavailable unless all these partitions respond."""
    logs = read_logs(admin, places)
    if missing := _missing(places, logs.ends):
        raise Unavailable(f"no offsets are available for {missing}; see `quorumlog cluster health`")
    return logs


def _missing(partitions: Sequence[TopicPartition], offsets: Offsets) -> str:
    """Return the names of the first few partitions that have no offset, separated by commas."""
    return ", ".join([f"{topic}-{number}" for topic, number in partitions if (topic, number) not in offsets][:NAMED_MAX])
