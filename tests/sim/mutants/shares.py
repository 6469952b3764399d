"""Planted bugs in share groups, such as early responses, double delivery and lost dead-letter records."""

from .mutant import Mutant, edit

SHARE = "quorumlog.node.features.shares.share_partition:SharePartition"
DELIVERIES = "quorumlog.coordinators.deliveries.deliveries:DeliveryState"
FINISHED = "quorumlog.node.features.shares.finished_jobs"
CORE = "quorumlog.coordinators.deliveries"

SHARES: tuple[Mutant, ...] = (
    Mutant(
        name="answers-members-before-storing",
        breaks="A response to a member waits until the state that it saw is stored.",
        needs="A leader that fails, or is cut off, just after a response.",
        edits=(edit(f"{SHARE}.wait_stored", ("if version <= self._storing.stored_version:", "if version >= 0:")),),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="deletes-delivered-jobs",
        breaks="A queue deletes only the jobs before its oldest unfinished one.",
        needs="An old job that is locked, backs off, or waits for its dead-letter record.",
        edits=(edit(f"{FINISHED}:_first_unfinished", ("min(stored_start, deliveries.start_offset)", "deliveries.end_offset")),),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="stores-no-locked-records",
        breaks="A locked record is unfinished, and a new leader delivers it again.",
        needs="A failover while a member holds records.",
        edits=(
            edit(
                "quorumlog.coordinators.deliveries.progress:_put_states",
                ("deliverable.append((first, end, state.deliveries, 0))", "pass"),
            ),
        ),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="releases-the-locks-of-others",
        breaks="The end of a session releases the records of its own member.",
        needs="Two members with records of one partition, of which one leaves.",
        edits=(edit(f"{DELIVERIES}.release_all", ("self.locked.of(member_id)", "self.locked")),),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="forgets-unwritten-letters",
        breaks="A new leader writes the dead letters that its predecessor has not (KAFKA-20672).",
        needs="A failover between a rejection and the commit of its letter.",
        edits=(edit("quorumlog.coordinators.deliveries.progress:states_in", ("ranges_in(progress.archiving, start)", "()")),),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="loads-without-the-keys",
        breaks="After a failover, a record that backs off still holds its key.",
        needs="A failover during a backoff, in a group with order by key.",
        edits=(edit(f"{SHARE}._continued", ("if deliveries.order is not None:", "if not deliveries:")),),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="delivers-aborted-records",
        breaks="A group with read_committed gets no record of an aborted transaction.",
        needs="An aborted transaction in a topic that such a group reads.",
        edits=(
            edit(
                "quorumlog.partitions.results:ReadResult.is_aborted",
                ("transaction.first_offset <= header", "transaction.first_offset < header"),
            ),
        ),
        seeds=20,
        judge="shares",
    ),
    Mutant(
        name="stores-changes-without-their-steps",
        breaks="A change says which records have been finished.",
        needs="A failover while the position is large enough for changes.",
        edits=(
            edit(
                f"{CORE}.progress:apply_changes", ("_apply(states, step, moment)", "step.state and _apply(states, step, moment)")
            ),
        ),
        seeds=60,
        judge="shares",
    ),
    Mutant(
        name="loads-without-the-backlogs",
        breaks="The records in the backlog of a key are unfinished.",
        needs="A failover while a key has a backlog.",
        edits=(edit(f"{CORE}.loading:deliveries_of", ("in progress.backlogs:", "in ():")),),
        seeds=60,
        judge="shares",
    ),
    Mutant(
        name="overtakes-a-backlog",
        breaks="A new record joins the backlog of its key, also if the queue has room again.",
        needs="A key with a backlog that gets more records.",
        edits=(edit(f"{CORE}.keys:KeyOrder.enqueue_new", ("if key not in backlogs:", "if True:")),),
        seeds=60,
        judge="shares",
    ),
    Mutant(
        name="replays-twice",
        breaks="A repeated replay has no effect.",
        needs="An operator who repeats a request after the record has run.",
        edits=(edit(f"{CORE}.interventions:replay", ("(offset) < number", "(offset) <= number")),),
        seeds=60,
        judge="shares",
    ),
)
