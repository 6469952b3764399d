"""Operator actions on a mirror, using the functions behind `quorumlog mirror`. Call them through `blocking`."""

import time

from quorumlog.admin import Admin
from quorumlog.admin.mirrors import control, ending, verifying
from quorumlog.admin.mirrors.plan import MirrorSpec, plan_mirror
from quorumlog.admin.mirrors.standby import make_standby, plan_standby
from quorumlog.admin.mirrors.status import status_of
from tests.sim.clients.workload import Hang
from tests.sim.everything.ledger import Ledger, NamedPartition
from tests.sim.everything.topics import RETENTION, TIERS, VALIDATION
from tests.sim.invariants.sight import Violation

NAME = "standby"
STALLED_S = 40.0  # a request that a dead source never answers has to time out first
VERIFICATIONS = 3
OVERTAKEN = "has deleted the offsets"


def create(admin: Admin, source: Admin, ledger: Ledger) -> None:
    """Create a mirror of all topics and groups of `source`.

    Existing tiered topics are deleted first, because a failback cannot continue them.
    """
    schemas = any(topic.has(VALIDATION) for topic in ledger.topics.values())
    spec = MirrorSpec(topics_pattern=".*", groups_pattern=".*", schemas=schemas, rules=True, sync_interval_ms=500)
    for name in sorted(admin.topics.all().keys() & ledger.topics.keys()):
        if ledger.topics[name].has(TIERS):
            admin.topics.delete(name)
    control.create(admin, source, plan_mirror(admin, source, NAME, spec), truncate=True)


def standby(admin: Admin, source: Admin) -> None:
    make_standby(admin, source, plan_standby(admin, source, NAME, MirrorSpec(sync_interval_ms=500)), truncate=True)


def wait_for_alert(admin: Admin) -> None:
    """Wait until the mirror reports that its source has come back empty. Raise Violation if it does not."""
    deadline = time.monotonic() + STALLED_S
    while not (status := status_of(admin, NAME)).source_change:
        if time.monotonic() > deadline or not admin.acls.describe():
            raise Violation("empty-source-is-noticed", f"the mirror follows it: {status.problems}")
        time.sleep(0.3)


def verify(admin: Admin, ledger: Ledger, *, is_way_back: bool) -> None:
    """Verify the mirror against its source, and raise Violation if they differ.

    A verification also lists transient problems, such as an election, so it is repeated unless records differ.
    """
    for _ in range(VERIFICATIONS):
        _catch_up(admin, ledger)
        report = verifying.verify(admin, NAME, stalled_s=STALLED_S)
        # On the way back, a group keeps the offsets up to which it had read further in this cluster.
        differences = [difference for difference in report.differences if not (is_way_back and "its offset of" in difference)]
        if not differences or verifying.record_differences(report.partitions):
            break
    if differences:
        raise Violation("verification-agrees", "; ".join(differences))


def promote(admin: Admin, *, is_way_back: bool) -> None:
    """Promote the mirror. On the way back, accept that groups had read further in this cluster."""
    ending.promote(admin, NAME, stalled_s=STALLED_S, allows_loss=is_way_back)


def fail_over(admin: Admin, ledger: Ledger) -> dict[NamedPartition, int]:
    """Fail over to the mirror, and return the reported end offsets. Mark doubtful transactions in the ledger."""
    report = ending.fail_over(admin, NAME, stalled_s=STALLED_S)
    repeated = ending.fail_over(admin, NAME, stalled_s=STALLED_S)
    if ending.NO_REPORT in report.may_be_missing or list(repeated.may_be_missing) != list(report.may_be_missing):
        raise Violation("report-survives", f"the failover has reported {report}, and then {repeated}")
    ends = dict.fromkeys(ledger.read_to, 0) | {tuple(one.place): one.high_watermark for one in report.partitions}
    named = {one.producer_id for one in report.doubtful_transactions}
    unknown = {(one.topic, one.partition): one.offset for one in report.doubtful_transactions if one.producer_id < 0}
    stopped = {one.place for one in report.partitions if one.state == "stopped" and ledger.starts[one.place] > one.high_watermark}
    for one in ledger.sent.values():
        if (transaction := one.transaction) is not None:
            transaction.is_reported |= (
                transaction.producer_id in named or one.is_stored_below(unknown.get(one.place, 0)) or one.place in stopped
            )
    return ends


def _catch_up(admin: Admin, ledger: Ledger) -> None:
    """Wait until the mirror has caught up. Delete topics that retention has overtaken, so that they are copied again."""
    deadline = time.monotonic() + STALLED_S
    while True:
        status = status_of(admin, NAME)
        for topic, reason in {partition.topic: partition.reason for partition in status.in_state("stopped")}.items():
            if OVERTAKEN not in reason or not ledger.topics[topic].has(RETENTION):
                raise Violation("stops-have-a-cause", f"{topic}: {reason}")
            admin.topics.delete(topic)
        if not (reasons := [*ending.obstacles(status), *sorted(ledger.topics.keys() - status.topics.keys())]):
            return
        if time.monotonic() > deadline:
            raise Hang(f"the mirror has not caught up within {STALLED_S} s: {reasons}")
        time.sleep(0.3)
