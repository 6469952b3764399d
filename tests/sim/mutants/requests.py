"""Planted bugs in request handling, such as early acknowledgments, uncommitted reads and requests applied twice."""

from .mutant import Mutant, edit

REPLICAS = "quorumlog.node.replication.replicas:Replicas"

REQUESTS: tuple[Mutant, ...] = (
    Mutant(
        name="ignores-receipts",
        breaks="A request that has taken effect gets its first reply from every controller.",
        needs="A controller that falls between a commit and its answer.",
        edits=(edit("quorumlog.metadata.controller:Controller.earlier_reply", ("self.image.receipts.find(origin)", "None")),),
        seeds=40,
        judge="requests",
    ),
    Mutant(
        name="decides-a-stale-request",
        breaks="A delayed request does not change a topic that was created after it.",
        needs="A node that is cut off with a request, while the topic is created again.",
        edits=(edit("quorumlog.metadata.recent_changes:RecentChanges.check", ("if is_stale:", "if False:")),),
        seeds=40,
        judge="requests",
    ),
    Mutant(
        name="drops-receipts-from-snapshots",
        breaks="A snapshot has the receipts.",
        needs="A node that starts from a snapshot.",
        edits=(edit("quorumlog.metadata.machine:records_that_make", ("yield from image.receipts.kept", "pass")),),
        seeds=40,
        judge="requests",
    ),
    Mutant(
        name="answers-at-append",
        breaks="acks=all is answered when the record is committed.",
        needs="Any record, if answers are compared with what is committed; for clients, a leader that falls.",
        edits=(
            edit(
                "quorumlog.node.handlers.produce:Appends._append",
                ("if acks == ALL and partition.replica.high_watermark < end_offset:", "if acks not in (ALL, LEADER):"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="answers-acks-1-early",
        breaks="acks=1 is answered when the record is committed, unless the topic has early acks.",
        needs="A producer with acks=1.",
        edits=(edit("quorumlog.node.handlers.produce:Appends._effective_acks", ("ALL if acks == LEADER else acks", "acks")),),
        seeds=40,
    ),
    Mutant(
        name="answers-one-record-early",
        breaks="acks=all is answered when all records of the batch are committed, the last one too.",
        needs="A record while the one before is committed already; for clients, a leader that falls then.",
        edits=(
            edit(
                "quorumlog.node.handlers.produce:Appends._append",
                ("= appended.last_offset + 1", "= appended.last_offset"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="answers-a-repeat-at-once",
        breaks="A batch that was appended before is acknowledged when it is committed, as the first one would have been.",
        needs="A producer that loses its connection and sends again to the same leader while the batch is not committed yet "
        "(a slow follower).",
        edits=(
            edit(
                "quorumlog.node.handlers.produce:Appends._append",
                ("end_offset = appended", "end_offset = 0 if appended.duplicate else appended"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="reports-a-gap-behind-a-refused-batch",
        breaks="A batch behind one that was refused for now gets a retriable error, and not OUT_OF_ORDER_SEQUENCE_NUMBER.",
        needs="A leader that refuses a batch and leads again before the producer's next one, while a batch of another partition "
        "is stored but not acknowledged.",
        edits=(
            edit("quorumlog.node.handlers.produce:Appends._append", ("is_pipelined=outcome.is_pipelined", "is_pipelined=False")),
        ),
        seeds=80,
    ),
    Mutant(
        name="reads-above-the-mark",
        breaks="Consumers read what is committed.",
        needs="A consumer at the end of a log whose leader falls with records that its successor lacks.",
        edits=(
            edit(
                "quorumlog.partitions.reading:PartitionReader.read",
                ("limit = log.end_offset if up_to_end else self._readable_end(isolation_committed)", "limit = log.end_offset"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="follower-takes-records",
        breaks="Only the leader appends what producers send.",
        needs="A producer with old metadata: it sends to a leader of the past that lives. Leaders that move under load.",
        edits=(
            edit(
                "quorumlog.partitions.appending:Appender._check_accepts_writes", ("status.check_leads(leader_epoch)\n", "pass\n")
            ),
            edit("quorumlog.node.handlers.produce:Appends._led_partition", ("partition.status.check_leads()", "pass")),
        ),
        seeds=40,
    ),
    Mutant(
        name="leads-by-its-old-registration",
        breaks="A node leads only by the registration of this process: its old epoch may have had more than was synced.",
        needs="A leader that restarts at once after a power cut, and is written to before its registration is through, "
        "while a follower that has more of that epoch is away.",
        edits=(
            edit(
                f"{REPLICAS}.on_image",
                ("if broker is None or broker.incarnation_id != self._incarnation_id:", "if broker is None:"),
                ("cause_of(records), created)", "cause_of(records))"),  # or an assertion ends the node before it can lead
            ),
        ),
        seeds=40,
    ),
)
