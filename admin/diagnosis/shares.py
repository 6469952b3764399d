"""Why a share group lags, as sentences: old locks, keys that block, limits, and dead-letter records that cannot be written."""

from collections import Counter
from collections.abc import Sequence

from quorumlog.admin.shares import BlockingKey, Deliveries
from quorumlog.admin.units import age
from quorumlog.admin.wording import counted, some_of

from .groups_findings import NAMED_MAX, Reason, TimedGroup, TimedLag, lost_records

OLD_LOCK_S = LONG_WAIT_S = 10.0
KEYS_MAX = 3
LIMITS = {
    "share.partition.max.record.locks": "Members get no more until they acknowledge some. If members are idle, raise it, "
    "or let them use share.acquire.mode=record_limit.",
    "share.partition.max.waiting.records": "No new records are read until fewer wait for a key, a backoff or the DLQ.",
}


def share_reasons(group: TimedGroup, deliveries: Sequence[Deliveries]) -> list[Reason]:
    """The most important comes first."""
    # The offsets alone do not tell which of the deleted records were finished. Apache Kafka reports nothing else.
    deleted = _deleted(deliveries)
    found = [one for one in lost_records(group) if not (deleted and one.kind == "deleted")]
    found += [*_letters(deliveries), *_keys(deliveries), *_limits(deliveries), *_busy_members(group, deliveries)]
    found += _old_lock(deliveries)
    if not group.members and group.lag:
        found.append(
            Reason("no_members", f"The group has no members, so nothing reads its {counted(group.lag, 'unfinished record')}.")
        )
    if count := sum(one.backing_off for one in deliveries):
        released = counted(count, "record was released, and waits for its", "records were released, and wait for their")
        found.append(Reason("backing_off", f"{released} next delivery."))
    found += deleted
    if not found:
        found.append(
            Reason("fine", "The group works, and no problem is visible." if group.lag else "The group has finished everything.")
        )
    failed, expired = sum(one.failed for one in deliveries), sum(one.expired for one in deliveries)
    if failed or expired:
        text = (
            f"{counted(failed, 'record was rejected or has', 'records were rejected or have')} reached the delivery "
            f"limit, and {counted(expired, 'has', 'have')} expired."
        )
        found.append(Reason("failed", f"{text} If the group has a topic for dead-letter records, see `quorumlog dlq list`."))
    return found


def _deleted(deliveries: Sequence[Deliveries]) -> list[Reason]:
    if not (cut := [one for one in deliveries if one.deleted]):
        return []
    text = (
        f"Since the group's last reset, up to {counted(sum(one.deleted for one in cut), 'record was', 'records were')} deleted "
        f"unfinished: {some_of([f'{one.topic}:{one.partition}' for one in cut], NAMED_MAX)}. Check the retention."
    )
    return [Reason("deleted", text, [one.place for one in cut])]


def _busy_members(group: TimedGroup, deliveries: Sequence[Deliveries]) -> list[Reason]:
    """Deliverable records wait in a partition that has one member, while another member in its topic has nothing to do."""
    held = {one.place: one.in_flight + one.backing_off + one.waiting_for_key + one.archiving for one in deliveries}
    rows = {f"{row.topic}:{row.partition}": row for row in group.partitions}
    lagging = {name for name, row in rows.items() if row.lag and not row.is_drained}
    readers = Counter(name for member in group.members for name in member.assigned)
    idle = [member for member in group.members if lagging.isdisjoint(member.assigned)]
    with_idle = {rows[name].topic for member in idle for name in member.assigned if name in rows}
    hindered = {one.place for one in deliveries if one.limit_reached or one.waiting_for_key}

    def waits(row: TimedLag) -> bool:
        is_deliverable = row.place in held and row.place not in hindered and (row.lag or 0) > held[row.place]
        return is_deliverable and row.topic in with_idle and (row.waiting_s or 0) >= LONG_WAIT_S

    found = []
    for member in group.members:
        if names := [name for name in member.assigned if name in lagging and readers[name] == 1 and waits(rows[name])]:
            text = (
                f"Records wait in {some_of(names, NAMED_MAX)}, which only member {member.member} reads, while "
                f"{counted(len(idle), 'member has', 'members have')} nothing to do. It is probably busy, or hangs. "
                "With share.assignor=all, any free member gets them."
            )
            found.append(Reason("busy_member", text, [rows[name].place for name in names], [member.member]))
    return found[:NAMED_MAX]


def _letters(deliveries: Sequence[Deliveries]) -> list[Reason]:
    if not (stuck := [one for one in deliveries if one.dead_letters_problem]):
        return []
    text = (
        f"{counted(sum(one.archiving for one in stuck), 'dead-letter record')} cannot be written: "
        f"{stuck[0].dead_letters_problem}."
    )
    return [Reason("dead_letters", text)]


def _keys(deliveries: Sequence[Deliveries]) -> list[Reason]:
    keys = sorted(((key, one) for one in deliveries for key in one.blocking_keys), key=lambda pair: -pair[0].waiting)
    return [
        Reason("blocking_key", _about_key(key, one), members=[key.member] if key.member else []) for key, one in keys[:KEYS_MAX]
    ]


def _about_key(key: BlockingKey, partition: Deliveries) -> str:
    name = "One key" if key.key is None else f"Key {key.key!r}"
    state = f"is held by member {key.member}" if key.member else f"is {key.state}"
    return (
        f"{name} blocks {counted(key.waiting, 'record')} of {partition.topic}:{partition.partition}: "
        f"its offset {key.offset} {state}."
    )


def _limits(deliveries: Sequence[Deliveries]) -> list[Reason]:
    found = []
    for setting, advice in LIMITS.items():
        if names := [f"{one.topic}:{one.partition}" for one in deliveries if one.limit_reached == setting]:
            found.append(Reason("limit", f"{setting} is reached in {some_of(names, NAMED_MAX)}. {advice}"))
    return found


def _old_lock(deliveries: Sequence[Deliveries]) -> list[Reason]:
    locks = [(one.oldest_lock, one) for one in deliveries if one.oldest_lock is not None and one.oldest_lock.age_s >= OLD_LOCK_S]
    if not locks:
        return []
    lock, one = max(locks, key=lambda pair: pair[0].age_s)
    text = f"Member {lock.member} has held offset {lock.offset} of {one.topic}:{one.partition} for {age(lock.age_s)}."
    return [Reason("old_lock", text, members=[lock.member])]
