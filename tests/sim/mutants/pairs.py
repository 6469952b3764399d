"""Planted bugs in the switch between a primary and its standby, which allow two writers or lose acknowledged records."""

from .mutant import Mutant, edit

PAIRS: tuple[Mutant, ...] = (
    Mutant(
        name="fence-accepts-records",
        breaks="A read-only partition refuses new records.",
        needs="A producer that stays at the old primary.",
        edits=(
            edit("quorumlog.partitions.appending:Appender._check_not_read_only", ("self.read_only_reason is not None", "False")),
        ),
        seeds=6,
        judge="switch",
    ),
    Mutant(
        name="rehearsal-fences",
        breaks="A rehearsal leaves the primary writable.",
        needs="A failover as a rehearsal.",
        edits=(edit("quorumlog.admin.mirrors.ending:_will_fence", ("return bool(fences)", "return status.is_standby")),),
        seeds=6,
        judge="switch",
    ),
    Mutant(
        name="old-primary-waits-to-be-reached",
        breaks="An old primary that can reach the new one learns of the failover.",
        needs="A link that works in one direction, after a round trip.",
        edits=(
            edit(
                "quorumlog.node.features.mirror.pairing:exchange_roles",
                ("await _adopt_role_of_source(cycle, pairs)", "pass"),
            ),
        ),
        seeds=6,
        judge="switch",
    ),
    Mutant(
        name="tail-lacks-earlier-records-of-transactions",
        breaks="A transaction that is committed in the tail is set aside whole.",
        needs="A transaction that is open at the failover, and committed at the old primary.",
        edits=(edit("quorumlog.admin.mirrors.tails:_open_transactions", ("if first_offset < offset", "if False")),),
        seeds=24,
        judge="switch",
    ),
    Mutant(
        name="replica-keeps-a-truncated-tail",
        breaks="Each replica discards the records that a reversal has removed.",
        needs="A failover that leaves a tail.",
        edits=(edit("quorumlog.partitions.partition:Partition.apply_state", ("if truncation is not None", "if False")),),
        seeds=6,
        judge="switch",
    ),
)
