"""Derives findings about why a share group lags: old locks, blocking keys, limits, and unwritable dead-letter records."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from quorumlog.admin.shares import Deliveries
from quorumlog.admin.units import age
from quorumlog.admin.wording import amount, some_of
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC

from .findings import Finding, by_severity
from .groups_findings import NAMED_MAX, TimedGroup, TimedLag, deleted_unread, no_leader, open_transactions

OLD_LOCK_S = LONG_WAIT_S = 10.0
LOCK_USED = 0.8  # of its duration, from which a lock is a warning
KEYS_MAX = 3
LIMITS = {
    "share.partition.max.record.locks": "Members get no more until they acknowledge some. If members are idle, raise it, "
    "or let them use share.acquire.mode=record_limit.",
    "share.partition.max.waiting.records": "No new records are read until fewer wait for a key, a backoff or the DLQ.",
}


def share_reasons(
    group: TimedGroup, deliveries: Sequence[Deliveries], settings: Mapping[str, str] | None = None
) -> list[Finding]:
    """Return the findings about a share group's lag, the most important first.

    `settings` are those of the group, as far as they are known.
    """
    rows, settings = group.partitions, settings or {}
    # The offsets alone do not tell which of the deleted records were finished. Apache Kafka reports nothing else.
    found = [*no_leader(rows), *([*_deleted(deliveries)] or deleted_unread(rows)), *_letters(deliveries)]
    found += open_transactions(rows) if settings.get("share.isolation.level") == "read_committed" else ()
    found += [*_keys(deliveries), *_limits(deliveries), *_busy_members(group, deliveries), *_old_lock(deliveries, settings)]
    has_records = any(row.has_records for row in rows)
    unfinished = amount(group.lag, "record is unfinished", "records are unfinished")
    if has_records and not group.members:
        found.append(Finding("no_members", "warning", f"The group has no members, and {unfinished}."))
    if count := sum(one.backing_off for one in deliveries):
        released = amount(count, "record was released, and waits for its", "records were released, and wait for their")
        found.append(Finding("backing_off", "info", f"{released} next delivery."))
    fine = f"{unfinished}, and no problem is visible." if has_records else "The group has finished everything."
    return [*(by_severity(found) or [Finding("fine", "ok", fine)]), *_failed(deliveries, settings)]


def _deleted(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    if places := [one.place for one in deliveries if one.deleted]:
        count = amount(sum(one.deleted for one in deliveries), "record was", "records were")
        observed = f"Since the group's last reset, up to {count} deleted unfinished: {some_of(places, NAMED_MAX)}."
        yield Finding("deleted", "error", observed, advice="Check the retention.", partitions=places)


def _failed(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding that counts the records that were rejected, reached the delivery limit or expired."""
    failed, expired = sum(one.failed for one in deliveries), sum(one.expired for one in deliveries)
    if failed or expired:
        observed = (
            f"{amount(failed, 'record was rejected or has', 'records were rejected or have')} reached the delivery "
            f"limit, and {amount(expired, 'has', 'have')} expired."
        )
        topic = settings.get(DEAD_LETTER_TOPIC) or None
        yield Finding("failed", "info", observed, command=topic and f"quorumlog dlq list {topic}", topic=topic)


def _busy_members(group: TimedGroup, deliveries: Sequence[Deliveries]) -> list[Finding]:
    """Return warnings about members that alone read a partition with waiting records, while others of its topic are idle."""
    held = {one.place: one.in_flight + one.backing_off + one.waiting_for_key + one.archiving for one in deliveries}
    lagging = {row.place: row for row in group.partitions if row.has_records}
    readers = Counter(place for member in group.members for place in member.places)
    idle = [member for member in group.members if lagging.keys().isdisjoint(member.places)]
    with_idle = {place.topic for member in idle for place in member.places}
    hindered = {one.place for one in deliveries if one.limit_reached or one.waiting_for_key}

    def waits(row: TimedLag) -> bool:
        is_deliverable = row.place in held and row.place not in hindered and (row.lag or 0) > held[row.place]
        return is_deliverable and row.topic in with_idle and (row.waiting_s or 0) >= LONG_WAIT_S

    return [
        Finding(
            "busy_member",
            "warning",
            f"Records wait in {some_of(places, NAMED_MAX)}, which only member {member.member} reads, while "
            f"{amount(len(idle), 'member has', 'members have')} nothing to do.",
            guess="that member is busy, or hangs.",
            advice="With share.assignor=all, any free member gets the records.",
            setting="share.assignor",
            partitions=places,
            members=[member.member],
        )
        for member in group.members
        if (places := [one for one in member.places if one in lagging and readers[one] == 1 and waits(lagging[one])])
    ][:NAMED_MAX]


def _letters(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    """Yield an error if dead-letter records cannot be written."""
    if stuck := [one for one in deliveries if one.dead_letters_problem]:
        count = amount(sum(one.archiving for one in stuck), "dead-letter record")
        yield Finding("dead_letters", "error", f"{count} cannot be written: {stuck[0].dead_letters_problem}.")


def _keys(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    """Yield findings about the keys that block the most records.

    Waiting for a record that a member is working on is the purpose of key ordering, so that is no warning.
    """
    keys = sorted(((key, one) for one in deliveries for key in one.blocking_keys), key=lambda pair: -pair[0].waiting)
    for key, one in keys[:KEYS_MAX]:
        name = "One key" if key.key is None else f"Key {key.key!r}"
        state = f"is held by member {key.member}" if key.member else f"is {key.state}"
        yield Finding(
            "blocking_key",
            "info" if key.member or key.state == "available" else "warning",
            f"{name} blocks {amount(key.waiting, 'record')} of {one.place}: its offset {key.offset:,} {state}.",
            partitions=[one.place],
            offset=key.offset,
            members=[key.member] if key.member else [],
        )


def _limits(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    for setting, advice in LIMITS.items():
        if places := [one.place for one in deliveries if one.limit_reached == setting]:
            observed = f"{setting} is reached in {some_of(places, NAMED_MAX)}."
            yield Finding("limit", "warning", observed, advice=advice, setting=setting)


def _old_lock(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding about the oldest record lock, if it is at least 10 s old.

    The lock duration says how long a job is expected to take, so a lock that has used most of it is a warning.
    """
    locks = [(one.oldest_lock, one) for one in deliveries if one.oldest_lock is not None and one.oldest_lock.age_s >= OLD_LOCK_S]
    if not locks:
        return
    duration_s = int(settings.get("share.record.lock.duration.ms") or 0) / 1000
    limit = f" A lock lasts {age(duration_s)}, unless it is renewed." if duration_s else ""
    lock, one = max(locks, key=lambda pair: pair[0].age_s)
    is_late = lock.age_s >= LOCK_USED * duration_s > 0
    yield Finding(
        "old_lock",
        "warning" if is_late else "info",
        f"Member {lock.member} has held offset {lock.offset:,} of {one.place} for {age(lock.age_s)}.{limit}",
        guess="the member hangs, or the job takes longer than expected." if is_late else None,
        partitions=[one.place],
        offset=lock.offset,
        members=[lock.member],
    )
