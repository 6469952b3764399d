"""Leads the replicas of partitions through giving up their corrupt records, for `Admin.logs.give_up`.

A replica decides from its own evidence which transaction markers were lost with a range. The replicas of a partition therefore
take turns: the later ones find the first one's batches in their last search for a copy, and so agree with it.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest

from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.giving_up import IN_DOUBT_WARNING, give_up_offset
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import CORRUPT_RECORDS, VERIFICATIONS, CorruptRecords, ReportName, Verification

from .configs import Configs, Resource
from .errors import AdminError, Refused, error_in
from .json_values import typed
from .metadata import by_place, with_fields
from .observer import Observer
from .topics import Topics
from .transport import Transport
from .waiting import Stalled, Standstill

CHECK_S = 0.3
REFUSALS = {
    ErrorCode.policy_violation: "delayed records depend on them",
    ErrorCode.corrupt_message: "the leader epochs around them fall, so they may be valid; run "
    "`quorumlog log verify DATA_DIR/logs/*` there",
}

type ReplicaRanges = Sequence[CorruptRecords]
"""The ranges that one replica is to give up."""


@dataclass(slots=True, eq=False)
class _Attempt:
    """The turn of one replica."""

    confirmed: ReplicaRanges
    standstill: Standstill
    requested: list[tuple[int, int]] = field(default_factory=list)  # the start and end of each range in the last requests


class GivingUp:
    """Has replicas give up ranges, and waits for them. A replica fails if nothing changes on it for `stalled_s`."""

    def __init__(self, transport: Transport, topics: Topics, configs: Configs, stalled_s: float) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs
        self._stalled_s = stalled_s

    def run(self, ranges: Sequence[CorruptRecords], observer: Observer) -> None:
        """Give up the ranges on all replicas that can. Raises the AdminError of the first one that cannot.

        A replica that fails holds up no other. It gets a second turn if others have succeeded, because it may copy from them.
        """
        with observer.progress("ranges", len(ranges)) as advance:
            failures = self._take_turns(ranges, advance)
            if 0 < len(failures) < len(ranges):
                failures = self._take_turns(list(failures), advance)
        for error in failures.values():
            raise error

    def _take_turns(self, ranges: Sequence[CorruptRecords], advance: Callable[[int], None]) -> dict[CorruptRecords, AdminError]:
        """Give each replica one turn, and return the ranges of those that have failed, with the errors."""
        failures: dict[CorruptRecords, AdminError] = {}
        for replicas in in_turns(ranges):
            attempts = [_Attempt(confirmed, Standstill(self._stalled_s)) for confirmed in replicas]
            while attempts:
                for attempt in list(attempts):
                    try:
                        if not self._continue(attempt):
                            continue
                        advance(len(attempt.confirmed))
                    except AdminError as error:
                        failures |= dict.fromkeys(attempt.confirmed, error)
                    attempts.remove(attempt)
                if attempts:
                    time.sleep(CHECK_S)
        return failures

    def _continue(self, attempt: _Attempt) -> bool:
        """Request what a replica has yet to give up, and return whether it is done. Raises AdminError.

        A damaged replica is opened again after each patch, and then forgets the requests. They are repeated as long as the
        ranges change.
        """
        first = attempt.confirmed[0]
        left = self._left_of(attempt.confirmed)
        if not left and self._has_ended_repair(first) and not self._left_of(attempt.confirmed):
            return True
        offsets = [(records.start_offset, records.end_offset) for records in left]
        if left and left[0].problem:
            if offsets == attempt.requested:
                raise AdminError(f"node {first.node} cannot give up {left[0]}: {left[0].problem}")
            attempt.requested = offsets
            for records in left:
                self._request(records)
        if attempt.standstill.is_over(offsets):
            raise Stalled(f"node {first.node} has not given up {(left or [first])[0]} within {self._stalled_s:g} s; see its log")
        return False

    def _left_of(self, confirmed: ReplicaRanges) -> list[CorruptRecords]:
        """Return the corrupt ranges that begin within the confirmed ones now. The replica may have copied parts of those."""
        return [
            reported
            for reported in self._report(confirmed[0], CORRUPT_RECORDS, CorruptRecords)
            if any(records.start_offset <= reported.start_offset < records.end_offset for records in confirmed)
        ]

    def _has_ended_repair(self, records: CorruptRecords) -> bool:
        """Return whether the replica is open and has found all its damage, or has been moved to another node."""
        for verification in self._report(records, VERIFICATIONS, Verification):
            return not verification.is_repairing
        return records.node not in self._topics.describe(records.topic).partitions[records.partition].replicas

    def _report[Entry: (CorruptRecords, Verification)](
        self, records: CorruptRecords, report: ReportName[list[Entry]], kind: type[Entry]
    ) -> list[Entry]:
        """Return the entries of a report about the replica that has these records."""
        entries = self._configs.state(Resource.topic(records.topic), report.name, node=records.node) or ()
        return [typed(kind, entry) for entry in entries if entry["partition"] == records.partition]

    def _request(self, records: CorruptRecords) -> None:
        partition = TopicPartition(records.topic, records.partition)
        topics = with_fields([partition], lambda _: {"offset": give_up_offset(records.start_offset)})
        response = self._transport.send(ApiKey.DELETE_RECORDS, {"topics": topics, "timeout_ms": 0}, node=records.node)
        result = by_place(response.topics)[partition]
        if reason := REFUSALS.get(result.error_code):
            raise Refused(result.error_code, f"node {records.node} does not give up {records}: {reason}")
        # Since its report, the replica may have patched the range, and may be opened again for that.
        has_changed = result.error_code in (ErrorCode.offset_out_of_range, ErrorCode.not_leader_or_follower)
        if not has_changed and (error := error_in(result, str(partition))):
            raise error


def in_turns(ranges: Iterable[CorruptRecords]) -> list[list[ReplicaRanges]]:
    """Split ranges into turns with at most one replica of each partition. Replicas that know their transactions come first."""
    replicas: dict[TopicPartition, dict[int, list[CorruptRecords]]] = {}
    for records in ranges:
        replicas.setdefault(TopicPartition(records.topic, records.partition), {}).setdefault(records.node, []).append(records)
    orders = [sorted(by_node.values(), key=_has_transaction_in_doubt) for by_node in replicas.values()]
    return [[replica for replica in turn if replica is not None] for turn in zip_longest(*orders)]


def _has_transaction_in_doubt(ranges: ReplicaRanges) -> bool:
    return any(IN_DOUBT_WARNING in records.problem for records in ranges)
