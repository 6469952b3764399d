"""The end of a mirror: its topics accept producers. `promote` waits until nothing is missing, and `fail_over` does not."""

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Change, Operation
from quorumlog.admin.errors import InvalidInput, Unsupported, if_offered
from quorumlog.admin.mirrors.status import Copy
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.retry import poll
from quorumlog.admin.subscriptions.stored import visible_subscriptions
from quorumlog.admin.waiting import STALLED_S, Stalled, Standstill
from quorumlog.admin.wording import about_partitions, counted, join_limited
from quorumlog.metadata.configs.mirror import REPORT, TOPICS_ENDED
from quorumlog.metadata.levels import STANDBYS
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import TransactionPart

from .final_report import FinalMirrorReport, encode_report, stored_report
from .replacing import dead_letter_topics
from .status import ENDED, NEW_SOURCE_REMEDY, PAUSED, RUNNING, MirrorStatus, read_status, resource_of, selected, status_of
from .transactions import doubtful_transactions, repeatable_transactions
from .verifying import record_differences, verify_records

POLL_S = 0.2
REPORT_S = 5.0
STALE_S = 5.0  # after a longer verification, the nodes check the source again
PAUSING_S = 2.0
APPLYING_S = 10.0  # the longest time that the nodes take to apply a cut
FAIL_OVER = "if the source is lost, use `quorumlog mirror failover NAME`"
UNSELECT = f"{FAIL_OVER}; if the source cannot provide something, `quorumlog mirror alter NAME` removes it from the mirror"
# The ends of the nodes' sentences that apply only while a mirror runs. After a failover, the topic here may be the last copy.
RUNNING_REMEDIES = (
    "; delete it here to copy the new one",
    ". If it was dropped on purpose, delete it here too",
    f". {NEW_SOURCE_REMEDY}",
)
STILL_WRITTEN = "the source still receives records: stop its producers"
NO_REPORT = "anything, unless it was promoted: the mirror had ended already, and this cluster has no report of that"


def obstacles(status: MirrorStatus) -> list[str]:
    """Return the reasons why a promotion would have to wait now."""
    behind = [copy.place for copy in status.partitions if copy.source_end >= 0 and copy.high_watermark != copy.source_end]
    return [
        *(["the mirror is paused"] if status.state == PAUSED else []),
        *status.stop_reasons(),
        *status.other_problems(),
        *[FAIL_OVER if status.is_standby else UNSELECT] * bool(status.problems),
        *about_partitions([copy.place for copy in status.partitions if copy.source_end < 0], "without contact to the source"),
        *about_partitions(behind, f"behind the source by {counted(status.lag_records, 'offset')}"),
    ]


def promote(
    admin: Admin,
    name: str,
    *,
    topics: Sequence[str] = (),
    verifies: bool = True,
    stalled_s: float | None = STALLED_S,
    observer: Observer = SILENT,
) -> FinalMirrorReport:
    """End the mirror, or that of some topics, when it has everything and its records equal the source's.

    Raises Stalled if the lag has not fallen for `stalled_s`, and AdminError.
    """
    if _check_end(admin, name, topics).state == ENDED:
        ending = stored_report(admin, name) or _ending(admin, status_of(admin, name))
        _wait_for_end(admin, name, topics, stalled_s)
        return ending
    status = _wait_until_caught_up(admin, name, topics, stalled_s, observer)
    verified = None
    notes = []
    while verifies and status.state != ENDED and _ends(status) != verified:
        began_s = time.monotonic()
        verified = _ends(status)
        notes = _check_records(admin, name, topics, stalled_s, observer)
        fresh = status_of(admin, name).for_topics(topics)
        if time.monotonic() - began_s > STALE_S or _ends(fresh) != verified or obstacles(fresh):
            status = _wait_until_caught_up(admin, name, topics, stalled_s, observer)
    ending = _ending(admin, replace(status, differences=[*notes, *status.differences]))
    if status.state != ENDED:
        _end(admin, topics, ending)
    _wait_for_end(admin, name, topics, stalled_s)
    return ending


def preview_promotion(
    admin: Admin,
    name: str,
    topics: Sequence[str] = (),
    *,
    verifies: bool = True,
    stalled_s: float | None = STALLED_S,
    observer: Observer = SILENT,
) -> list[str]:
    """Make the checks of `promote` on what is copied, and return why it would wait. Raises AdminError."""
    status = _check_end(admin, name, topics)
    if verifies and status.state == RUNNING and not status.other_problems():
        for note in _check_records(admin, name, topics, stalled_s, observer):
            observer.notify(note)
    return obstacles(status)


def _check_end(admin: Admin, name: str, topics: Sequence[str]) -> MirrorStatus:
    """Validate the end of the mirror for these topics, or for all, and return their status.

    Raises AdminError if the cluster would refuse to end their mirror.
    """
    status = selected(whole := read_status(admin, name), topics)
    report = stored_report(admin, name) if status.state == ENDED else None
    if report is not None and report.may_be_missing:
        raise InvalidInput(f"mirror {name!r} has ended with a failover; `quorumlog mirror describe` says what may be missing")
    if topics:
        staying = whole.topics.keys() - set(topics)
        dead_letters = {group: topic for group, topic in dead_letter_topics(admin).items() if topic in staying}
        for group, starts in admin.shares.starts(dead_letters).items():
            if any(partition.topic in topics for partition in starts):
                raise InvalidInput(
                    f"share group {group} could not write its dead-letter records: promote {dead_letters[group]} with its topic"
                )
    admin.configs.alter(resource_of(name), _end_of(topics), validate_only=True)
    return status


def _check_records(admin: Admin, name: str, topics: Sequence[str], stalled_s: float | None, observer: Observer) -> list[str]:
    """Compare the records that were not verified yet with the source's. Raises InvalidInput if they differ.

    Returns a warning if the nodes cannot compare them.
    """
    try:
        differences = record_differences(
            verify_records(admin, name, topics, is_whole=False, stalled_s=stalled_s, observer=observer)
        )
    except Unsupported as error:
        return [f"the records may differ: {error}"]
    if differences:
        advice = "delete such a topic here, so that it is copied again, or promote without verification"
        raise InvalidInput(f"mirror {name!r} differs from its source, and was not promoted:").with_details(
            _listed([*differences, advice])
        )
    return []


def _ends(status: MirrorStatus) -> dict[TopicPartition, int]:
    """Return the source's end offset of each partition."""
    return {copy.place: copy.source_end for copy in status.partitions}


def _wait_until_caught_up(
    admin: Admin, name: str, topics: Sequence[str], stalled_s: float | None, observer: Observer
) -> MirrorStatus:
    """Wait until the mirror has everything that the source has, and return its status.

    The source's end offsets must remain the same while each leader fetches again and each node synchronizes again. Only then have
    the newest topics, partitions and offsets of groups arrived.
    """
    status = status_of(admin, name).for_topics(topics)
    requested_s = time.monotonic()
    standstill = Standstill(stalled_s)
    reported_s = requested_s
    ends: dict[TopicPartition, int] | None = None
    since_s = requested_s
    is_written = False
    least_lag = math.inf
    while status.state != ENDED:
        reasons = obstacles(status)
        if status.state == PAUSED or status.stop_reasons():
            raise InvalidInput(f"mirror {name!r} cannot catch up, and was not promoted:").with_details(_listed(reasons))
        current_ends = _ends(status)
        if reasons or current_ends != ends:
            is_written |= any(0 <= end < current_ends.get(partition, end) for partition, end in (ends or {}).items())
            ends = current_ends
            since_s = time.monotonic()
        elif _is_checked_within(status, (requested_s - since_s) * 1000):
            break
        reasons = [*reasons, *[STILL_WRITTEN] * is_written] or ["the nodes check the source once more"]
        if min(current_ends.values(), default=-1) >= 0:  # otherwise the lag is not known
            least_lag = min(least_lag, status.lag_records)
        if standstill.is_over(least_lag):
            raise Stalled(f"mirror {name!r} has not caught up, and was not promoted:").with_details(_listed(reasons))
        if requested_s - reported_s > REPORT_S:
            observer.notify(f"waiting: {'; '.join(reasons)}")
            reported_s = requested_s
        time.sleep(POLL_S)
        requested_s = time.monotonic()
        status = status_of(admin, name).for_topics(topics)
    return status


def preview_failover(admin: Admin, name: str) -> FinalMirrorReport:
    """Return what `fail_over` would report now. Raises AdminError."""
    requested_s = time.monotonic()
    return _failover(admin, _between_cuts(admin, read_status(admin, name)), requested_s)


def _between_cuts(admin: Admin, status: MirrorStatus) -> MirrorStatus:
    """Return this status, or a later one if the nodes are just moving from one cut of the source to the next."""
    if not status.is_applying_cut:
        return status
    return poll(
        lambda: status_of(admin, status.name), lambda current: not current.is_applying_cut, timeout_s=APPLYING_S, pause_s=POLL_S
    )


def _failover(admin: Admin, status: MirrorStatus, requested_s: float) -> FinalMirrorReport:
    """Build the report of a failover, which says what may be missing. `requested_s` is when the status was requested."""
    if status.state == ENDED:
        return stored_report(admin, status.name) or _ending(admin, status, [NO_REPORT])
    synced = [*status.synced_ms_ago.values(), *status.positions_ms_ago.values()]
    oldest = None if None in synced else max(filter(None, synced), default=0)
    later = "" if oldest is None else f" in the last {oldest / 1000:.0f} s"
    other_state = f"topics, settings, ACLs and offsets of groups that the source changed{later}"
    problems = [*status.stop_reasons(), *status.other_problems()]
    for remedy in RUNNING_REMEDIES:
        problems = [problem.removesuffix(remedy) for problem in problems]
    missing = [*map(_missing, status.partitions), other_state, *problems]
    if status.is_at_cut and not status.is_applying_cut:
        return replace(_ending(admin, status, missing), is_exactly_once=True)
    report = _ending(admin, status, missing, doubtful_transactions(admin, status, time.monotonic() - requested_s))
    return replace(report, may_be_repeated=list(repeatable_transactions(admin, status, time.monotonic() - requested_s)))


def fail_over(
    admin: Admin,
    name: str,
    *,
    stalled_s: float | None = STALLED_S,
    on_report: Callable[[FinalMirrorReport], None] = lambda _: None,
) -> FinalMirrorReport:
    """End the mirror now, with what it has. It is paused first, so that nothing is copied after the report. Raises AdminError.

    `on_report` gets the report before the mirror ends, because a cluster below level 5 cannot store it.
    """
    requested_s = time.monotonic()
    status = read_status(admin, name)
    if status.state != ENDED:
        admin.configs.alter(resource_of(name), {"state": PAUSED})
        paused = poll(
            lambda: status_of(admin, name), lambda current: not current.in_state("copying"), timeout_s=PAUSING_S, pause_s=POLL_S
        )
        paused = _between_cuts(admin, paused)
        states = {copy.place: copy.state for copy in status.partitions}
        status = replace(
            status,
            partitions=[replace(copy, state=states.get(copy.place, copy.state)) for copy in paused.partitions],
            is_at_cut=paused.is_at_cut,
            is_applying_cut=paused.is_applying_cut,
        )
    ending = _failover(admin, status, requested_s)
    on_report(ending)
    if status.state != ENDED:
        _end(admin, (), ending)
    _wait_for_end(admin, name, (), stalled_s)
    return ending


def _is_checked_within(status: MirrorStatus, age_ms: float) -> bool:
    """Return whether every node and every partition has checked the source within the last `age_ms`."""
    ages = [copy.checked_ms_ago for copy in status.partitions]
    return status.is_synced_within(age_ms) and all(age is not None and age < age_ms for age in ages)


def _missing(copy: Copy) -> str:
    """Return a sentence about the records that a partition may lack after a failover."""
    if copy.source_end < 0 or copy.checked_ms_ago is None:
        return f"{copy.place}: everything from offset {copy.high_watermark}; the end of the source is unknown"
    known_range = f"offsets {copy.high_watermark} to {copy.source_end - 1}, and " if copy.source_end > copy.high_watermark else ""
    first = max(copy.source_end, copy.high_watermark)
    return (
        f"{copy.place}: {known_range}what the source received in the last {copy.checked_ms_ago / 1000:.0f} s, from offset {first}"
    )


def _ending(
    admin: Admin, status: MirrorStatus, missing: Sequence[str] = (), doubtful: Sequence[TransactionPart] = ()
) -> FinalMirrorReport:
    aborted = sum(copy.open_transactions for copy in status.partitions)
    # A standby resumes the subscriptions that ran at its source.
    subscriptions = () if status.is_standby else if_offered(lambda: visible_subscriptions(admin)) or ()
    paused = [
        subscription.name
        for subscription in subscriptions
        if subscription.topic in status.topics and subscription.state == PAUSED
    ]
    report = FinalMirrorReport(status.name, status.partitions, aborted, missing, status.differences, doubtful, paused)
    return replace(report, omissions=status.omissions, kept_settings=status.kept_settings)


def _end_of(topics: Sequence[str]) -> list[Change]:
    """Return the change of settings that ends the mirror for these topics, or entirely."""
    return [Change(TOPICS_ENDED, Operation.APPEND, ",".join(topics)) if topics else Change("state", Operation.SET, ENDED)]


def _end(admin: Admin, topics: Sequence[str], report: FinalMirrorReport) -> None:
    """End the mirror for these topics, or entirely. The request that ends it entirely also stores the report."""
    changes = _end_of(topics)
    if not topics and admin.features.level() >= STANDBYS:
        changes.append(Change(REPORT, Operation.SET, encode_report(report)))
    admin.configs.alter(resource_of(report.name), changes)


def _wait_for_end(admin: Admin, name: str, topics: Sequence[str], stalled_s: float | None) -> None:
    """Wait until each partition of these topics, or of all, accepts producers."""
    standstill = Standstill(stalled_s)
    while (status := status_of(admin, name).for_topics(topics)).topics or not status.synced_ms_ago:
        if standstill.is_over(status.topics):
            message = f"mirror {name!r} has ended, but topics are still read-only: {join_limited(list(status.topics))}"
            raise Stalled(message).with_details(_listed(status.other_problems()))
        time.sleep(POLL_S)


def _listed(reasons: Sequence[str]) -> list[str]:
    return [f"- {reason}" for reason in reasons]
