"""Derives findings about why a share group lags: old locks, blocking keys, limits, and unwritable dead-letter records."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.queues import hung_workers
from quorumlog.admin.shares import Deliveries
from quorumlog.admin.units import age
from quorumlog.admin.wording import amount, join_limited
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC, DELIVERY_PAUSED

from .findings import Finding, by_severity
from .groups_findings import NAMED_MAX, VISIBLE, TimedGroup, TimedLag, deleted_unread, no_leader, open_transactions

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
    rows = group.partitions
    settings = settings or {}
    # The offsets alone do not tell which of the deleted records were finished. Apache Kafka reports nothing else.
    findings = [
        *no_leader(rows),
        *([*_deleted(deliveries)] or deleted_unread(rows)),
        *_dead_letter_problems(deliveries, settings),
    ]
    findings += open_transactions(rows) if settings.get("share.isolation.level") == "read_committed" else ()
    findings += [
        *_hung_workers(group, deliveries, settings),
        *_paused(group, settings),
        *_keys(deliveries),
        *_limits(deliveries),
        *_busy_members(group, deliveries),
        *_old_lock(deliveries, settings),
    ]
    has_records = any(row.has_records for row in rows)
    unfinished = amount(group.lag, "record is unfinished", "records are unfinished")
    if has_records and not group.members:
        findings.append(Finding("no_members", "warning", f"The group has no members, and {unfinished}."))
    if count := sum(state.backing_off for state in deliveries):
        released = amount(count, "record was released, and waits for its", "records were released, and wait for their")
        findings.append(Finding("backing_off", "info", f"{released} next delivery."))
    idle = "The group has finished everything." if rows else f"The group reads nothing in {VISIBLE}."
    fine = f"{unfinished}, and no problem is visible." if has_records else idle
    return [*(by_severity(findings) or [Finding("fine", "ok", fine)]), *_failed(deliveries, settings)]


def _hung_workers(group: TimedGroup, deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding about workers whose job has exceeded the job timeout. It is an error if no other one is left."""
    if hung := hung_workers(deliveries, settings):
        workers = amount(len(hung), "worker has", "workers have")
        yield Finding(
            "hung_workers",
            "error" if all(member.member in hung for member in group.members) else "warning",
            f"{workers} exceeded the job timeout without finishing the job: {join_limited(hung, NAMED_MAX)}.",
            guess="a job waits for something without a timeout.",
            advice="The job timeout does not stop a job. Restart these workers, or raise share.record.lock.duration.ms.",
            members=hung,
        )


def _paused(group: TimedGroup, settings: Mapping[str, str]) -> Iterator[Finding]:
    if settings.get(DELIVERY_PAUSED) == "true":
        command = f"quorumlog queues resume {group.group}" if is_queue(settings) else None
        yield Finding("paused", "warning", f"The group is paused ({DELIVERY_PAUSED}), and gets no records.", command=command)


def _deleted(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    if partitions := [state.place for state in deliveries if state.deleted]:
        count = amount(sum(state.deleted for state in deliveries), "record was", "records were")
        observed = f"Since the group's last reset, up to {count} deleted unfinished: {join_limited(partitions, NAMED_MAX)}."
        yield Finding("deleted", "error", observed, advice="Check the retention.", partitions=partitions)


def _failed(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding that counts the records that were rejected, reached the delivery limit or expired."""
    failed = sum(state.failed for state in deliveries)
    expired = sum(state.expired for state in deliveries)
    if failed or expired:
        observed = (
            f"{amount(failed, 'record was rejected or has', 'records were rejected or have')} reached the delivery "
            f"limit, and {amount(expired, 'has', 'have')} expired."
        )
        topic = settings.get(DEAD_LETTER_TOPIC) or None
        yield Finding("failed", "info", observed, command=topic and f"quorumlog dlq list {topic}", topic=topic)


def _busy_members(group: TimedGroup, deliveries: Sequence[Deliveries]) -> list[Finding]:
    """Return warnings about members that alone read a partition with waiting records, while others of its topic are idle."""
    undeliverable = {
        state.place: state.in_flight + state.backing_off + state.waiting_for_key + state.archiving for state in deliveries
    }
    lagging = {row.place: row for row in group.partitions if row.has_records}
    readers = Counter(tp for member in group.members for tp in member.places)
    idle = [member for member in group.members if lagging.keys().isdisjoint(member.places)]
    with_idle = {tp.topic for member in idle for tp in member.places}
    hindered = {state.place for state in deliveries if state.limit_reached or state.waiting_for_key}

    def waits(row: TimedLag) -> bool:
        is_deliverable = row.place in undeliverable and row.place not in hindered and (row.lag or 0) > undeliverable[row.place]
        return is_deliverable and row.topic in with_idle and (row.waiting_s or 0) >= LONG_WAIT_S

    return [
        Finding(
            "busy_member",
            "warning",
            f"Records wait in {join_limited(partitions, NAMED_MAX)}, which only member {member.member} reads, while "
            f"{amount(len(idle), 'member has', 'members have')} nothing to do.",
            guess="that member is busy, or hangs.",
            advice="With share.assignor=all, any free member gets the records.",
            setting="share.assignor",
            partitions=partitions,
            members=[member.member],
        )
        for member in group.members
        if (
            partitions := [
                partition
                for partition in member.places
                if partition in lagging and readers[partition] == 1 and waits(lagging[partition])
            ]
        )
    ][:NAMED_MAX]


def _dead_letter_problems(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield an error if dead-letter records cannot be written."""
    if stuck := [state for state in deliveries if state.dead_letters_problem]:
        count = amount(sum(state.archiving for state in stuck), "dead-letter record")
        observed = f"{count} cannot be written: {stuck[0].dead_letters_problem}."
        yield Finding("dead_letters", "error", observed, topic=settings.get(DEAD_LETTER_TOPIC) or None)


def _keys(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    """Yield findings about the keys that block the most records.

    Waiting for a record that a member is working on is the purpose of key ordering, so that is no warning.
    """
    keys = sorted(((key, state) for state in deliveries for key in state.blocking_keys), key=lambda pair: -pair[0].waiting)
    for key, delivery in keys[:KEYS_MAX]:
        name = "One key" if key.key is None else f"Key {key.key!r}"
        state = f"is held by member {key.member}" if key.member else f"is {key.state}"
        yield Finding(
            "blocking_key",
            "info" if key.member or key.state == "available" else "warning",
            f"{name} blocks {amount(key.waiting, 'record')} of {delivery.place}: its offset {key.offset:,} {state}.",
            partitions=[delivery.place],
            offset=key.offset,
            members=[key.member] if key.member else [],
        )


def _limits(deliveries: Sequence[Deliveries]) -> Iterator[Finding]:
    for setting, advice in LIMITS.items():
        if partitions := [state.place for state in deliveries if state.limit_reached == setting]:
            observed = f"{setting} is reached in {join_limited(partitions, NAMED_MAX)}."
            yield Finding("limit", "warning", observed, advice=advice, setting=setting)


def _old_lock(deliveries: Sequence[Deliveries], settings: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding about the oldest record lock, if it is at least 10 s old.

    The lock duration says how long a job is expected to take, so a lock that has used most of it is a warning.
    """
    locks = [
        (candidate.oldest_lock, candidate)
        for candidate in deliveries
        if candidate.oldest_lock is not None and candidate.oldest_lock.age_s >= OLD_LOCK_S
    ]
    if not locks:
        return
    duration_s = int(settings.get("share.record.lock.duration.ms") or 0) / 1000
    limit = f" A lock lasts {age(duration_s)}, unless it is renewed." if duration_s else ""
    lock, state = max(locks, key=lambda pair: pair[0].age_s)
    is_late = lock.age_s >= LOCK_USED * duration_s > 0
    yield Finding(
        "old_lock",
        "warning" if is_late else "info",
        f"Member {lock.member} has held offset {lock.offset:,} of {state.place} for {age(lock.age_s)}.{limit}",
        guess="the member hangs, or the job takes longer than expected." if is_late else None,
        partitions=[state.place],
        offset=lock.offset,
        members=[lock.member],
    )
