"""Compares a mirror with its source. The nodes do the work, because only they have the credentials for the source."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from uuid import uuid4

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import InvalidInput, Unsupported
from quorumlog.admin.json_values import typed
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.waiting import STALLED_S, Stalled, Standstill
from quorumlog.admin.wording import join_limited
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import MIRROR_VERIFICATION, VerifiedPartitionReport

from .status import RUNNING, MirrorStatus, read_status, reports_of, status_of

POLL_S = 0.2


@dataclass(frozen=True, slots=True)
class MirrorVerification:
    """The result of comparing a mirror with its source.

    Records that the mirror has not copied yet, or that follow an open transaction, are not compared.
    """

    name: str
    partitions: Sequence[VerifiedPartitionReport]
    lag_records: int
    differences: Sequence[str]
    omissions: Sequence[str] = ()  # what was not compared, because it is not selected or not visible
    kept_settings: Sequence[str] = ()  # see `MirrorStatus`


def verify(
    admin: Admin, name: str, topics: Sequence[str] = (), *, stalled_s: float | None = STALLED_S, observer: Observer = SILENT
) -> MirrorVerification:
    """Compare the records of these topics, or of all, and everything else that the mirror copies. Raises AdminError."""
    began_s = time.monotonic()
    partitions = verify_records(admin, name, topics, is_whole=True, stalled_s=stalled_s, observer=observer)
    standstill = Standstill(stalled_s)
    shown = set[str]()
    while True:
        age_ms = 1000 * (time.monotonic() - began_s)
        whole = status_of(admin, name)
        status = whole.for_topics(topics)
        if status.stop_reasons() or status.is_synced_within(age_ms):
            differences = [*record_differences(partitions), *status.stop_reasons(), *status.other_problems(), *status.differences]
            omissions = list(status.omissions)
            if others := sorted(whole.topics.keys() - status.topics.keys()):
                omissions.append(f"the records of the mirror's other topics: {join_limited(others)}")
            return MirrorVerification(name, partitions, status.lag_records, differences, omissions, status.kept_settings)
        _show_troubles(status, shown, observer)
        if standstill.is_over(None):
            reasons = status.other_problems() or ["the offsets of groups wait for records that are not copied yet"]
            raise Stalled(f"mirror {name!r} cannot be compared:").with_details([*record_differences(partitions), *reasons])
        time.sleep(POLL_S)


def verify_records(
    admin: Admin, name: str, topics: Sequence[str], *, is_whole: bool, stalled_s: float | None, observer: Observer
) -> list[VerifiedPartitionReport]:
    """Have the leaders compare their records with the source's, and return the results of the finished partitions.

    Stopped partitions are not waited for. Unless `is_whole` is set, a leader skips what it has compared before.
    """
    report = f"{MIRROR_VERIFICATION.name}:{'all' if is_whole else 'new'}:{uuid4().hex}:{','.join(topics)}"
    status = _running(read_status(admin, name, topics))
    states = dict[TopicPartition, VerifiedPartitionReport]()
    _update(states, admin, name, report)
    standstill = Standstill(stalled_s)
    shown = 0
    troubles = set[str]()
    with observer.progress(
        "comparing records", sum(state.end_offset - state.start_offset for state in states.values())
    ) as advance:
        while not _is_over(status, states):
            compared = sum(state.offset - state.start_offset for state in states.values())
            advance(compared - shown)
            _show_troubles(status, troubles, observer)
            if standstill.is_over((shown := compared, sum(state.is_finished for state in states.values()))):
                problems = [
                    f"{partition}: {state.problem}"
                    for partition, state in states.items()
                    if state.problem and not state.is_finished
                ]
                raise Stalled(f"the records of mirror {name!r} cannot be compared:").with_details(
                    status.other_problems() or problems
                )
            time.sleep(POLL_S)
            status = _running(status_of(admin, name).for_topics(topics))
            _update(states, admin, name, report)
    return [states[partition] for partition in sorted(states) if states[partition].is_finished]


def record_differences(partitions: Sequence[VerifiedPartitionReport]) -> list[str]:
    """Return a sentence for each partition whose records differ from the source's."""
    return [f"{partition.place}: {partition.difference}" for partition in partitions if partition.difference]


def _show_troubles(status: MirrorStatus, shown: set[str], observer: Observer) -> None:
    """Notify the observer of each problem that is not in `shown` yet, and add it there."""
    for trouble in sorted(set(status.other_problems()) - shown):
        observer.notify(f"waiting: {trouble}")
        shown.add(trouble)


def _running(status: MirrorStatus) -> MirrorStatus:
    """Return the status unchanged. Raises InvalidInput unless the mirror is running."""
    if status.state != RUNNING:
        raise InvalidInput(f"mirror {status.name!r} is {status.state}; only a running one can be compared with its source")
    return status


def _update(states: dict[TopicPartition, VerifiedPartitionReport], admin: Admin, name: str, report: str) -> None:
    """Merge the nodes' latest verification reports into `states`. A finished result is kept."""
    for node, entries in reports_of(admin, name, report).items():
        if entries is None:
            raise Unsupported(f"node {node} runs a version that cannot compare a mirror with its source")
        for state in (typed(VerifiedPartitionReport, item) for item in entries):
            if state.place not in states or not states[state.place].is_finished:
                states[state.place] = state


def _is_over(status: MirrorStatus, states: dict[TopicPartition, VerifiedPartitionReport]) -> bool:
    """Return whether all partitions are reported, and each is verified, stopped or ending."""
    is_complete = bool(status.synced_ms_ago) and len(status.partitions) >= sum(status.topics.values())
    finished = {partition for partition, state in states.items() if state.is_finished}
    return is_complete and all(copy.place in finished or copy.state in ("stopped", "ending") for copy in status.partitions)
