"""The end of a mirror: its topics accept producers. `promote` waits until nothing is missing, and `fail_over` does not."""

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Change, Operation
from quorumlog.admin.consent import ConsentNeeded, require_consent
from quorumlog.admin.errors import AdminError, InvalidInput, Unsupported, if_offered
from quorumlog.admin.mirrors.status import Copy
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.retry import poll
from quorumlog.admin.subscriptions.stored import visible_subscriptions
from quorumlog.admin.waiting import STALLED_S, Stalled, Standstill
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.mirror import REPORT, TOPICS_ENDED
from quorumlog.wire.pairs import FENCE, SOURCE_SCHEMAS, SOURCE_UNCOPIED, SourceSchemas
from quorumlog.wire.reports import TransactionPart

from .catching_up import POLL_S, Waiting, bulleted, obstacles, source_ends
from .final_report import FinalMirrorReport, encode_report, stored_report
from .one_writer import ClientGuard, FenceGuard, Guard, fencing, no_guard, pairing_of, source_works
from .pairs import ask_source, own_fence, read_watch, wants_fence
from .replacing import dead_letter_topics
from .schemas import schema_losses
from .status import ENDED, NEW_SOURCE_REMEDY, PAUSED, RUNNING, MirrorStatus, read_status, resource_of, selected, status_of
from .transactions import doubtful_transactions, repeatable_transactions
from .verifying import record_differences, verify_records

STALE_S = 5.0  # after a longer verification, the nodes check the source again
PAUSING_S = 2.0
SOURCE_SILENT_S = 2.0  # a primary counts as lost after this time, which is longer than the election of a controller
APPLYING_S = 10.0  # the longest time that the nodes take to apply a cut
# The ends of the nodes' sentences that apply only while a mirror runs. After a failover, the topic here may be the last copy.
RUNNING_REMEDIES = (
    "; delete it here to copy the new one",
    ". If it was dropped on purpose, delete it here too",
    f". {NEW_SOURCE_REMEDY}",
)
# The nodes' sentence about a group that has another offset here. It names the first such partition, and counts further ones.
OTHER_OFFSET = re.compile(r".+: its offset of (?P<topic>\S+)-\d+ is \w+ here, and \d+ at the source(?P<further>; .+)?")
NO_REPORT = "anything, unless it was promoted: the mirror had ended already, and this cluster has no report of that"


def promote(
    admin: Admin,
    name: str,
    *,
    topics: Sequence[str] = (),
    verifies: bool = True,
    stalled_s: float | None = STALLED_S,
    observer: Observer = SILENT,
    is_rehearsal: bool = False,
    ignores_clients: bool = False,
    allows_loss: bool = False,
) -> FinalMirrorReport:
    """End the mirror, or that of some topics, when it has everything and its records equal the source's.

    A standby fences its primary first. If the source cannot be fenced, its clients must have stopped, unless `ignores_clients`. A
    rehearsal does neither.

    Raises ConsentNeeded if groups, schemas or denials would stay behind, or if a group has other offsets here. Raises Stalled
    if the lag has not fallen for `stalled_s`, and AdminError.
    """
    status = _check_end(admin, name, topics)
    if status.state == ENDED:
        ending = stored_report(admin, name) or _ending(admin, status_of(admin, name))
        _wait_for_end(admin, name, topics, stalled_s)
        return ending
    waiting = Waiting(admin, name, topics, stalled_s, observer)
    is_fencing = not is_rehearsal and not topics and _can_fence(admin, status, observer)
    if is_fencing:
        # The primary refuses its clients from the fence on, so most of the work is done before it.
        if waiting.until_close().state != ENDED and verifies:
            _check_records(admin, name, topics, stalled_s, observer)
        _refuse_uncopied(admin, status, allows_loss=allows_loss)
        with fencing(admin, status, observer):
            status = _catch_up_and_verify(waiting, FenceGuard(admin), verifies=verifies)
            _refuse_other_offsets(status, allows_loss=allows_loss)
    else:
        guard = no_guard if is_rehearsal or ignores_clients else ClientGuard(admin)
        status = _catch_up_and_verify(waiting, guard, verifies=verifies)
        _refuse_uncopied(admin, status, allows_loss=allows_loss or is_rehearsal)
        _refuse_other_offsets(status, allows_loss=allows_loss or is_rehearsal)
    ending = replace(_ending(admin, status), fences_source=is_fencing)
    if status.state != ENDED:
        _end(admin, topics, ending)
    _wait_for_end(admin, name, topics, stalled_s)
    return ending


def _refuse_uncopied(admin: Admin, status: MirrorStatus, *, allows_loss: bool) -> None:
    """Raise ConsentNeeded if the topics of this status need groups, schemas or denials that the mirror leaves at the source."""
    if allows_loss or status.state == ENDED:
        return
    try:
        uncopied = admin.transport.persist(lambda: ask_source(admin, status.name, SOURCE_UNCOPIED, dict[str, list[str]]))
        schemas = admin.transport.persist(lambda: ask_source(admin, status.name, SOURCE_SCHEMAS, SourceSchemas))
        if uncopied is None or schemas is None:
            raise Unsupported("this cluster has nodes of version 0.6; upgrade them")
        losses = [sentence for sentence, topics in uncopied.items() if not status.topics.keys().isdisjoint(topics)]
        losses += admin.transport.persist(lambda: schema_losses(admin, status.topics, schemas))
    except AdminError as error:
        losses = [f"what stays behind cannot be checked now: {error}"]
    outcome = f"mirror {status.name!r} was not promoted. `quorumlog mirror alter {status.name}` selects what it copies"
    require_consent(losses, is_given=allows_loss, outcome=outcome)


def _refuse_other_offsets(status: MirrorStatus, *, allows_loss: bool) -> None:
    """Raise ConsentNeeded if a selected group would not continue in these topics where it is at the source.

    The mirror keeps the offsets of groups that the source has deleted or expired. That is ordinary, and no loss.
    """
    losses = [
        difference
        for difference in status.differences
        if (match := OTHER_OFFSET.fullmatch(difference)) and (match["topic"] in status.topics or match["further"])
    ]
    outcome = f"mirror {status.name!r} was not promoted. Delete such a group here, so that the mirror copies its offsets"
    require_consent(losses, is_given=allows_loss or status.state == ENDED, outcome=outcome)


def _can_fence(admin: Admin, status: MirrorStatus, observer: Observer) -> bool:
    """Return whether this mirror is a standby that can fence its primary, or could as soon as that responds."""
    pairing = pairing_of(admin, status)
    if pairing is not None and pairing.why_no_fence:
        observer.notify(f"the primary cannot be fenced, so its clients must have stopped: {pairing.why_no_fence}")
    return pairing is not None and not pairing.why_no_fence


def _catch_up_and_verify(waiting: Waiting, guard: Guard, *, verifies: bool) -> MirrorStatus:
    """Wait until the mirror has everything, compare its records, and return its status. New records repeat both."""
    admin, name, topics = waiting.admin, waiting.name, waiting.topics
    status = waiting.until_caught_up(guard)
    verified = None
    notes = []
    while verifies and status.state != ENDED and source_ends(status) != verified:
        began_s = time.monotonic()
        verified = source_ends(status)
        notes = _check_records(admin, name, topics, waiting.stalled_s, waiting.observer)
        fresh = status_of(admin, name).for_topics(topics)
        if time.monotonic() - began_s > STALE_S or source_ends(fresh) != verified or obstacles(fresh) or guard(fresh):
            status = waiting.until_caught_up(guard)
    return replace(status, differences=[*notes, *status.differences])


def preview_promotion(
    admin: Admin,
    name: str,
    topics: Sequence[str] = (),
    *,
    verifies: bool = True,
    stalled_s: float | None = STALLED_S,
    observer: Observer = SILENT,
    is_rehearsal: bool = False,
    ignores_clients: bool = False,
    allows_loss: bool = False,
) -> list[str]:
    """Make the checks of `promote` on what is copied, and return why it would wait. Raises AdminError."""
    status = _check_end(admin, name, topics)
    if verifies and status.state == RUNNING and not status.other_problems():
        for note in _check_records(admin, name, topics, stalled_s, observer):
            observer.notify(note)
    if status.state == ENDED or is_rehearsal:
        return obstacles(status)
    if not status.problems:
        _refuse_uncopied(admin, status, allows_loss=allows_loss)
        _refuse_other_offsets(status, allows_loss=allows_loss)
    if not topics and _can_fence(admin, status, observer):
        observer.notify("a promotion would fence the primary, and abort its open transactions")
        return obstacles(status)
    return [*obstacles(status), *([] if ignores_clients or status.problems else ClientGuard(admin)(status))]


def _check_end(admin: Admin, name: str, topics: Sequence[str]) -> MirrorStatus:
    """Validate the end of the mirror for these topics, or for all, and return their status.

    Raises AdminError if the cluster would refuse to end their mirror.
    """
    status = selected(whole := read_status(admin, name), topics)
    report = stored_report(admin, name) if status.state == ENDED else None
    if report is not None and report.may_be_missing:
        raise InvalidInput(f"mirror {name!r} has ended with a failover; `quorumlog mirror describe` says what may be missing")
    if status.state != ENDED and (fence := own_fence(admin)):
        raise InvalidInput(f"mirror {name!r} was not promoted: {fence}")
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
            bulleted([*differences, advice])
        )
    return []


def preview_failover(admin: Admin, name: str, *, fences: bool | None = None, allows_loss: bool = False) -> FinalMirrorReport:
    """Make the checks of `fail_over`, and return what it would report now. Raises AdminError."""
    is_fencing = _will_fence(admin, read_status(admin, name), fences)
    _refuse_two_writers(admin, name, fences=fences, allows_loss=allows_loss)
    requested_s = time.monotonic()
    report = _failover(admin, _between_cuts(admin, read_status(admin, name)), requested_s)
    return replace(report, fences_source=is_fencing)


def _will_fence(admin: Admin, status: MirrorStatus, fences: bool | None) -> bool:
    """Return whether a failover fences the source. Raises InvalidInput if the operator's choice is impossible."""
    if fences and not status.is_standby:
        raise InvalidInput(f"only a standby can fence its source, and mirror {status.name!r} is none")
    if not status.is_standby or fences is not None:
        return bool(fences)
    return status.state != ENDED or wants_fence(admin, status.name)


def _refuse_two_writers(admin: Admin, name: str, *, fences: bool | None, allows_loss: bool) -> None:
    """Raise InvalidInput if a failover would leave two clusters that accept records, unless it is a rehearsal.

    A primary that works may have the real clients, so it is fenced only if the operator says so.
    """
    status = read_status(admin, name)
    if fences is False or (fences is None and status.state == ENDED):
        return
    pairing = read_watch(admin, name).pairing  # from the time when the primary last responded
    outcome = f"mirror {name!r} has not failed over"
    if pairing is not None and pairing.why_no_fence and pairing.could_pair:
        loss = f"the primary cannot be fenced, so it accepts records whenever it runs: {pairing.why_no_fence}"
        require_consent([loss], is_given=allows_loss, outcome=outcome)
    elif not status.is_standby or (pairing is not None and pairing.why_no_fence):
        loss = "the source works, and cannot be fenced, so both clusters would accept records. `promote` loses none"
        if not allows_loss and _keeps_working(admin, name):
            raise ConsentNeeded([loss], outcome=f"{outcome}. For a test, give --rehearsal")
    elif fences is None and not wants_fence(admin, name) and _keeps_working(admin, name):
        raise InvalidInput(
            f"{outcome}, because its primary works. To switch without a loss, run `quorumlog mirror promote {name}`. "
            "Otherwise give --fence, or --rehearsal if the clients stay at the primary"
        )


def _keeps_working(admin: Admin, name: str) -> bool:
    """Return whether a mirror's source works now, or does so again after the election of a controller."""
    return poll(lambda: source_works(admin, name), bool, timeout_s=SOURCE_SILENT_S, pause_s=POLL_S)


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
    fences: bool | None = None,
    allows_loss: bool = False,
) -> FinalMirrorReport:
    """End the mirror now, with what it has. It is paused first, so that nothing is copied after the report. Raises AdminError.

    `on_report` gets the report before the mirror ends. `fences` says whether a standby fences its primary, and is false in a
    rehearsal. Without it, the source must be lost. A repeated call can change it.
    """
    is_fencing = _will_fence(admin, read_status(admin, name), fences)
    _refuse_two_writers(admin, name, fences=fences, allows_loss=allows_loss)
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
    ending = replace(_failover(admin, status, requested_s), fences_source=is_fencing)
    on_report(ending)
    if status.state != ENDED or (fences is not None and fences != wants_fence(admin, name)):
        _end(admin, (), ending)
    _wait_for_end(admin, name, (), stalled_s)
    return ending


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
    """End the mirror for these topics, or entirely. The request that ends it entirely also stores the report and the fence."""
    changes = _end_of(topics)
    if not topics:
        changes.append(Change(FENCE, Operation.SET, "true") if report.fences_source else Change(FENCE, Operation.DELETE, None))
        changes.append(Change(REPORT, Operation.SET, encode_report(report)))
    admin.configs.alter(resource_of(report.name), changes)


def _wait_for_end(admin: Admin, name: str, topics: Sequence[str], stalled_s: float | None) -> None:
    """Wait until each partition of these topics, or of all, accepts producers."""
    standstill = Standstill(stalled_s)
    while (status := status_of(admin, name).for_topics(topics)).topics or not status.synced_ms_ago:
        if standstill.is_over(status.topics):
            message = f"mirror {name!r} has ended, but topics are still read-only: {join_limited(list(status.topics))}"
            raise Stalled(message).with_details(bulleted(status.other_problems()))
        time.sleep(POLL_S)
