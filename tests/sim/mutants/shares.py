"""Planted bugs in share groups, such as early responses, double delivery and lost dead-letter records."""

from .mutant import Mutant, edit

SHARE = "quorumlog.node.features.shares.share_partition:SharePartition"
DELIVERIES = "quorumlog.coordinators.deliveries.deliveries:DeliveryState"
CORE = "quorumlog.coordinators.deliveries"
POSITIONS = "quorumlog.coordinators.groups.share.positions:PositionStore"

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
        name="stores-without-the-lease",
        breaks="Only the leader that has loaded a position last may store it.",
        needs="A reset, or a deposed leader that reaches the coordinator after its successor has.",
        edits=(edit(f"{POSITIONS}._store", ("position is None or position.stored.lease != request.lease", "position is None")),),
        judge="unit",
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
        name="stores-no-reasons",
        breaks="A dead-letter record has the reason of its worker, also after a failover.",
        needs="A failover between a rejection and the commit of its dead-letter record.",
        edits=(edit(f"{CORE}.progress:_put_states", ("progress.reasons.append(step)", "pass")),),
        judge="unit",
    ),
    Mutant(
        name="ends-locks-during-an-outage",
        breaks="A new leader gives our own workers time to renew their locks.",
        needs="A job that runs through an outage that is longer than its lock.",
        edits=(edit(f"{CORE}.loading:deliveries_of", ("until=now + TAKEOVER_S, ", "")),),
        judge="unit",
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
        name="skips-what-follows-an-abort",
        breaks="An abort hides only the records of its own transaction.",
        needs="A producer that aborts and then commits, and one read that has both.",
        edits=(edit("quorumlog.partitions.results:ReadResult.is_aborted", (" <= transaction.last_offset", "")),),
        judge="unit",
    ),
    Mutant(
        name="keeps-the-position-of-a-lost-log",
        breaks="A position is truncated where the leader epoch that stored it ends.",
        needs="An unclean election, and new records before the next fetch.",
        edits=(
            edit(
                "quorumlog.node.features.shares.share_partition:SharePartition._continued",
                ("partition.log_end_offset if end_offset < 0 else end_offset", "partition.log_end_offset"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="writes-letters-for-unread-records",
        breaks="A dead letter has its record, unless the log has lost it.",
        needs="More rejected bytes than one batch of letters takes.",
        edits=(edit("quorumlog.node.features.shares.dead_letters:_records", (" if offset <= record.offset", "")),),
        judge="unit",
    ),
    Mutant(
        name="begins-inside-an-open-transaction",
        breaks="A group with read_committed that begins at the end begins at the last stable offset.",
        needs="A transaction that is open at the first fetch.",
        edits=(
            edit(
                "quorumlog.node.features.shares.reading:ShareReader.end_offset",
                ("self._partition.last_stable_offset", "self._partition.high_watermark"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="answers-for-an-earlier-state",
        breaks="A response waits until its own change is stored.",
        needs="An acknowledgment while an earlier one is on its way to the coordinator.",
        edits=(
            edit(
                "quorumlog.node.features.shares.share_partition:SharePartition.on_answer",
                ("self._waits[0][0] <= request.version", "True"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="keeps-deliveries-as-a-follower",
        breaks="A node that stops leading drops its deliveries.",
        needs="A leadership that moves away and returns within seconds.",
        edits=(
            edit(
                "quorumlog.node.leading.partition_tasks:PartitionTasks.reconcile",
                (
                    "if (purpose, partition.role) == (old_purpose, role) and",
                    "if hasattr(task, 'by_group') or (purpose, partition.role) == (old_purpose, role) and",
                ),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="forwards-without-the-last-record",
        breaks="A forwarded batch, such as one of dead letters, is answered when all of it is committed.",
        needs="Two forwarded batches that are committed one after the other.",
        edits=(
            edit("quorumlog.node.leading.forwarding:Forwarder._append", ("appended.last_offset + 1", "appended.last_offset")),
        ),
        judge="unit",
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
        name="purges-later-records",
        breaks="A purge spares the records after its end offset.",
        needs="A record that arrives during a purge.",
        edits=(edit(f"{CORE}.deliveries:DeliveryState.purge", ("self.end_offset, end)", "self.end_offset, end + 1)")),),
        judge="unit",
    ),
    Mutant(
        name="replays-twice",
        breaks="A repeated replay has no effect.",
        needs="An operator who repeats a request after the record has run.",
        edits=(edit(f"{CORE}.interventions:replay", ("(offset) < number", "(offset) <= number")),),
        seeds=60,
        judge="shares",
    ),
    Mutant(
        name="loads-without-the-locks",
        breaks="A running job of a queue keeps its lock when the leader changes.",
        needs="A move of the leader during a job.",
        edits=(edit(f"{CORE}.loading:deliveries_of", ("config.keeps_locks and state", "False and state")),),
        judge="unit",
    ),
    Mutant(
        name="keeps-backlogs-below-their-level",
        breaks="After a downgrade, an older version finds each unfinished record.",
        needs="A downgrade while a key has a backlog.",
        edits=(edit(f"{POSITIONS}.downgrade_to_level", ("without_backlogs(progress)", "progress")),),
        judge="unit",
    ),
)
