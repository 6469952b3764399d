"""Planted bugs in replication: the high watermark, ISR changes, and the truncation of followers' logs."""

from .mutant import Mutant, edit

CORE = "quorumlog.partitions.replication.replica:ReplicaCore"
FOLLOWER_STREAM = "quorumlog.partitions.replication.stream.follower_stream:FollowerStream"
LEADER_STREAM = "quorumlog.partitions.replication.stream.leader_stream:LeaderStream"

_IS_BEHIND = "if follower.flushed_offset < committed and ("

REPLICATION: tuple[Mutant, ...] = (
    Mutant(
        name="commits-on-its-own-flush",
        breaks="The high watermark is the smallest flushed offset over the ISR, not the leader's own.",
        needs="Any record, looked at between the leader's sync and a follower's; for clients, the leader's end in that moment.",
        edits=(edit(f"{CORE}._advance", (_IS_BEHIND, "if False and (")),),
        seeds=40,
    ),
    Mutant(
        name="commits-on-a-majority",
        breaks="Every member of the ISR has flushed what is committed; a majority is not enough.",
        needs="Three in sync, one slower than the others (a slow link or disk); for clients, the slow one elected.",
        edits=(
            edit(
                f"{CORE}._advance",
                (
                    "    if committed > self.high_watermark and",
                    "    flushed = sorted(map(self._flushed_offset_of, {self.node_id, *self.effective_isr}))\n"
                    "    committed = flushed[(len(flushed) - 1) // 2]\n"
                    "    if committed > self.high_watermark and",
                ),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="commits-its-unflushed-end",
        breaks="The leader counts itself with what it has synced, as it counts others.",
        needs="A leader whose sync is slower than a follower's round; for clients, its power cut then, and its election "
        "afterwards.",
        edits=(edit(f"{CORE}._advance", ("committed = self.flushed_offset", "committed = self.log_end_offset")),),
        seeds=40,
    ),
    Mutant(
        name="ignores-silent-members",
        breaks="A member of the ISR of which the leader knows nothing yet holds the high watermark back.",
        needs="An election by the fall of a leader, with a member that lacks the end of the new leader's log and comes late.",
        edits=(edit(f"{CORE}._advance", (_IS_BEHIND, "if UNKNOWN_OFFSET < follower.flushed_offset < committed and (")),),
        seeds=40,
    ),
    Mutant(
        name="commits-below-min-insync",
        breaks="Nothing is committed while the ISR has fewer than min.insync.replicas members (KIP-966).",
        needs="min.insync.replicas=2 and a leader that goes on alone with records appended before the others left; for "
        "clients, its end and the election of an eligible replica.",
        edits=(edit(f"{CORE}._advance", (" and len(self.isr) >= self.min_insync_replicas", "")),),
        seeds=40,
    ),
    Mutant(
        name="acknowledges-before-the-sync",
        breaks="A follower acknowledges what it has synced.",
        needs="A follower's sync that takes longer than the way of an acknowledgment; for clients, power cuts of all, or of "
        "it followed by its election.",
        edits=(
            edit(
                "quorumlog.node.replication.effects:Effects.perform_fetched",
                ("if next(iter(partitions)).settings.fsync:", "if False:"),
            ),
            edit(
                f"{FOLLOWER_STREAM}._acknowledge",
                ("partition.flushed_offset,", "partition.log_end_offset,"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="counts-the-smaller-set",
        breaks="While a change of the ISR is under way, whoever it would add counts already.",
        needs="A replica that joins under load: the controller has decided, the leader has not heard of it yet.",
        edits=(edit(f"{CORE}.effective_isr", ("{*self.isr, *self._proposed}", "set(self.isr)")),),
        seeds=40,
    ),
    Mutant(
        name="counts-the-proposed-set",
        breaks="While a change of the ISR is under way, whoever it would remove still counts.",
        needs="A leader that proposes to go on without a slow follower, and the time until the controller's decision is back.",
        edits=(edit(f"{CORE}.effective_isr", ("{*self.isr, *self._proposed}", "set(self._proposed or self.isr)")),),
        seeds=40,
    ),
    Mutant(
        name="forgets-a-proposal",
        breaks="A proposed ISR without an answer may still be decided, and goes on counting.",
        needs="A leader that reaches the controller late, by more than the proposal timeout, while a follower joins: a cut "
        "on the way to the controller that delays instead of losing, or an answer that is lost.",
        edits=(
            edit(
                f"{CORE}.isr_wanted",
                ("        return None\n    wanted", "        return None\n    self._forget_proposals()\n    wanted"),
            ),
        ),
        judge="model",
        case="lost-request",
    ),
    Mutant(
        name="joins-too-early",
        breaks="The ISR grows only by a follower that has all that is committed (rule 4).",
        needs="A follower that catches up (after a crash, a pause, a cut) while records keep coming.",
        edits=(
            edit(
                f"{CORE}._may_join",
                ("required_offset = max(self.high_watermark, self.epoch_start_offset)", "required_offset = 0"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="believes-a-mark-beyond-its-log",
        breaks="A follower's high watermark is at most the end of its own log.",
        needs="A follower far behind (after a crash, while records keep coming), elected or asked before it has caught up; "
        "records that come in several messages.",
        edits=(edit(f"{CORE}.on_leader_high_watermark", ("min(high_watermark, self.log_end_offset)", "high_watermark")),),
        seeds=40,
    ),
    Mutant(
        name="truncates-to-its-high-watermark",
        breaks="A follower cuts where its log parts from the leader's, not at its own high watermark (KIP-101).",
        needs="Any change of leader under load: a follower's high watermark is always a little old.",
        edits=(
            edit(
                "quorumlog.partitions.partition:Partition.apply_state",
                (
                    "    status.begin_epoch(state, now)\n",
                    "    status.begin_epoch(state, now)\n"
                    "    if role is ReplicaRole.FOLLOWER and self.damage is None:\n"
                    "        self.follower._truncate(max(self.high_watermark, self.log.start_offset))\n",
                ),
            ),
            edit(
                "quorumlog.partitions.replication.leading:Leader.on_position",
                ("log.divergence(position.last_epoch, position.fetch_offset) or self._misplaced(position)", "None"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="fetches-without-comparing",
        breaks="When the epoch rises, a follower is cut to match before it fetches (rule 1).",
        needs="A leader that falls with records which not all others have, and comes back as a follower; or two followers "
        "of which one had more.",
        edits=(
            edit(
                "quorumlog.partitions.replication.leading:Leader.on_position",
                ("log.divergence(position.last_epoch, position.fetch_offset) or self._misplaced(position)", "None"),
            ),
        ),
        seeds=50,
    ),
    Mutant(
        name="compares-only-the-epoch",
        breaks="Two logs part where an epoch ends earlier in one of them, also when both hold that epoch.",
        needs="As above, with records of the same epoch on both sides.",
        edits=(
            edit(
                "quorumlog.partitions.log.log:Log.divergence",
                ("epoch < last_epoch or own_end < end_offset", "epoch < last_epoch"),
            ),
        ),
        seeds=50,
    ),
    Mutant(
        name="never-cuts",
        breaks="A follower that is told where its log parts from the leader's cuts it there.",
        needs="A leader that falls with records which its successor lacks: it never gets into the ISR again.",
        edits=(
            edit(
                "quorumlog.partitions.replication.following:Follower.on_diverging",
                ("self.discard_from(offset)", "return"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="writes-the-old-epoch",
        breaks="A leader writes its own epoch into what it appends.",
        needs="A change of leader that leaves a follower with records which the new leader lacks.",
        edits=(
            edit(
                "quorumlog.partitions.appending:Appender._write",
                ("base_offset, self._replica.leader_epoch)", "base_offset, max(0, log.epochs.latest))"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="deletes-on-the-leader-alone",
        breaks="DeleteRecords is answered when the whole ISR has the new log start.",
        needs="Any deletion, if the followers' disks are asked; for clients, a failover before the followers have heard of it.",
        edits=(edit(f"{CORE}.low_watermark", ("return min([own_start, *(", "return max([own_start, *(")),),
        seeds=40,
    ),
    Mutant(
        name="forgets-to-sync-the-log-start",
        breaks="A log start is on the disk before it counts.",
        needs="A deletion that takes no segment; for clients, a power cut soon after its answer.",
        edits=(
            edit(
                "quorumlog.partitions.flushing:Flushes.begin",
                (" or log.start_offset > log.durable.start_offset else None", " else None"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="follows-without-the-earlier-producers",
        breaks="A leader accepts a follower whose log begins after deleted records only when it has their producers.",
        needs="A deletion during a follower's absence; for clients, its election and a retry.",
        edits=(edit("quorumlog.partitions.replication.leading:Leader._earlier_state", ("if earlier is not None:", "if False:")),),
        judge="model",
        case="deletion",
    ),
    Mutant(
        name="deletes-all-that-is-committed",
        breaks="DeleteRecords deletes only the records below the requested offset.",
        needs="A deletion below the high watermark.",
        edits=(
            edit(
                "quorumlog.partitions.appending:Appender.delete_records", ("raise_start(offset)", "raise_start(high_watermark)")
            ),
        ),
        judge="model",
        case="deletion",
    ),
    Mutant(
        name="never-ends-a-backoff",
        breaks="A follower that backs off sets its alarm for the next attempt.",
        needs="A refusal, as by a leader whose metadata is late, on a stream that carries nothing else.",
        edits=(edit(f"{FOLLOWER_STREAM}._back_off", ("self._wake_by(retry_at)", "pass")),),
        judge="model",
        case="slow-metadata",
    ),
    Mutant(
        name="requests-no-sync",
        breaks="A follower requests a sync of the batches that it has appended.",
        needs="A round that no section follows.",
        edits=(edit(f"{FOLLOWER_STREAM}._end_appends", ("self._node.on_appended(partitions)", "pass")),),
        judge="model",
        case="slow-disks",
    ),
    Mutant(
        name="reuses-a-handle",
        breaks="Each position has a new handle, so that the follower ignores what the leader has sent for an earlier one.",
        needs="A follower that rejects committed records, and begins again while the next ones are in flight: it takes the gap "
        "for a compaction.",
        edits=(edit(f"{FOLLOWER_STREAM}._take_begins", ("self._next_handle += 1", "pass")),),
        judge="model",
        case="shared-rejected-copy",
    ),
    Mutant(
        name="forgets-to-end-a-handle",
        breaks="A follower reports the end of a handle no later than it acknowledges a round without that partition.",
        needs="A follower that rejects a batch of a round, and sends a message during its backoff.",
        edits=(edit(f"{FOLLOWER_STREAM}._enter", ("self._unsent.ends.append(followed.handle)", "pass")),),
        judge="model",
        case="shared-rejection",
    ),
    Mutant(
        name="counts-a-dropped-round",
        breaks="The acknowledgment of a round says nothing about a partition whose handle has ended.",
        needs="A follower that rejects a batch of a round, and then acknowledges that round.",
        edits=(edit(f"{LEADER_STREAM}._note_flushed", ("if progress.state is DROPPED:", "if False:")),),
        judge="model",
        case="shared-rejection",
    ),
)
