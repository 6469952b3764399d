"""Planted bugs in log storage: fsync, checkpoints, recovery, indexes, producer state and retention."""

from .mutant import Mutant, edit

PARTITION = "quorumlog.partitions.partition:Partition"
LOG = "quorumlog.partitions.log.log"
FLUSH = "quorumlog.partitions.flushing"
RECOVERY = "quorumlog.partitions.log.recovery:_Recovery"
REPLICAS = "quorumlog.node.replication.replicas:Replicas"

STORAGE: tuple[Mutant, ...] = (
    Mutant(
        name="skips-the-fsync",
        breaks="What is said to be flushed is on the disk.",
        needs="Any record, if the disk is asked; for clients, power cuts of all, or of one that leads afterwards.",
        edits=(edit(f"{FLUSH}:sync_together", ("in flush.files:", "in flush.files[:0]:")),),
        seeds=40,
    ),
    Mutant(
        name="leaves-the-name-unsynced",
        breaks="A new segment is durable when its name is, too.",
        needs="A partition that was just made, or a log that just rolled; for clients, a power cut then.",
        edits=(
            edit(f"{FLUSH}:sync_together", ("for directory in flush.directories:", "for directory in flush.directories[:0]:")),
        ),
        seeds=40,
    ),
    Mutant(
        name="syncs-one-segment-only",
        breaks="A flush syncs every segment that was written since the last one.",
        needs="A log that rolls between two flushes (small segments, a slow sync); for clients, a power cut then.",
        edits=(
            edit(
                "quorumlog.partitions.log.open_files:OpenFiles.take_unsynced",
                ("in segments]", "in list(segments)[-1:]]"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="checkpoint-ahead-of-the-sync",
        breaks="A checkpoint speaks of what is synced.",
        needs="Records that come during a sync, and a power cut after it: the replica takes itself for damaged without any "
        "fault of its disk; where all are cut at once, nobody is left to repair from.",
        edits=(
            edit(
                "quorumlog.partitions.flushing:Flushes.end",
                (
                    "    if not self._status.is_closed:\n",
                    "    batch, mark = WriteBatch(), self._replica.high_watermark\n"
                    "    put_checkpoint(batch, log.keys, Checkpoint(log.end_offset, mark, log.truncations))\n"
                    "    log.store.write(batch)\n"
                    "    if not self._status.is_closed:\n",
                ),
            ),
        ),
        seeds=120,
        judge="trio",
    ),
    Mutant(
        name="recovery-skips-the-crc",
        breaks="After a crash only batches whose CRC matches are taken for sound.",
        needs="A power cut that tears an unsynced tail in the middle of a batch (batches larger than a sector), on a follower.",
        edits=(edit("quorumlog.partitions.log.scan:_check_crc", ("if crc != header.crc:", "if False:")),),
        judge="unit",
    ),
    Mutant(
        name="recovery-cuts-at-the-checkpoint",
        breaks="What was synced after the last checkpoint is found again after a crash: it may be committed.",
        needs="A power cut that takes the newest checkpoints with it (the store is synced once a second only).",
        edits=(
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._scan_from",
                (
                    "            self._note(batch,",
                    "            if batch.header.base_offset >= self.recovery_point:\n"
                    "                raise DamagedBatch(current, batch.position, expected, 'behind the checkpoint')\n"
                    "            self._note(batch,",
                ),
            ),
        ),
        seeds=80,
    ),
    Mutant(
        name="recovery-does-not-sync",
        breaks="What recovery takes over is synced before it counts as flushed: the process before may not have done it.",
        needs="kill -9 between an append and its sync, and a new start; for clients, a power cut soon after.",
        edits=(
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._save_scanned",
                ("segment.file.sync()", "segment.file.size()"),
                ("self.unsaved.files.append(self.segments[-1].file)", "pass"),
            ),
        ),
        seeds=70,
        judge="trio",
    ),
    Mutant(
        name="shared-recovery-does-not-sync",
        breaks="The files of logs that are recovered together are synced before their checkpoints are written.",
        needs="kill -9 between an append and its sync, and a new start; for clients, a power cut soon after.",
        edits=(edit("quorumlog.partitions.log.unsaved:PendingSyncs.save", ("sync_all(self.files,", "sync_all([],")),),
        seeds=70,
        judge="trio",
    ),
    Mutant(
        name="takes-every-log-for-blank",
        breaks="A log is opened without recovery only if its partition was created after this process had registered.",
        needs="A node that starts again with records on its disk.",
        edits=(edit(f"{REPLICAS}._open_some", ("is_blank=is_blank", "is_blank=True")),),
        seeds=40,
    ),
    Mutant(
        name="leads-before-its-logs-are-open",
        breaks="A broker is unfenced only when all its logs are recovered: one that waits may be damaged.",
        needs="A start whose recovery takes longer than a heartbeat, and a damaged replica that is elected meanwhile.",
        edits=(edit("quorumlog.node.node:Node._make_session", ("self.replicas.is_opening or ", "")),),
        judge="unit",
    ),
    Mutant(
        name="takes-damage-for-a-torn-tail",
        breaks="Bytes that were synced and are not sound any more are never cut silently by a member of the ISR.",
        needs="Flipped bits near the end of a log (between the last producer snapshot and the recovery point), and a crash "
        "of that node with a new start.",
        edits=(
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._end_at",
                ("if not is_damage and is_half_written(damaged, self.segment_bytes):", "if True:"),
            ),
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._open_segments",
                ("if self.end_offset < self.promised_end and self.damage is None:", "if False:"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="takes-rot-for-a-torn-tail",
        breaks="Only the beginning of a batch is truncated after a crash; other bytes may have been acknowledged.",
        needs="A flipped bit in what was synced in the last tenth of a second before a crash, of a replica that stays eligible.",
        edits=(edit("quorumlog.partitions.log.half_written:is_half_written", ("if size < HEADER_SIZE:", "if size >= 0:")),),
        judge="unit",
    ),
    Mutant(
        name="elects-any-replica-in-doubt",
        breaks="If all complete replicas may have lost the ends of their logs, the one with the longest log leads.",
        needs="A power failure of all nodes that tears the logs of several replicas, and a flipped bit in one of them.",
        edits=(edit("quorumlog.metadata.torn_tails:with_best_torn_replica", ("best = max(", "best = min(")),),
        judge="unit",
    ),
    Mutant(
        name="leads-before-it-reports-damage",
        breaks="A broker is unfenced only when the controller knows which of its replicas may lack records.",
        needs="A replica in doubt that is elected in the milliseconds before its report arrives.",
        edits=(edit("quorumlog.node.controller.broker_session:BrokerSession._heartbeat", (" and self._is_ready()", "")),),
        judge="unit",
    ),
    Mutant(
        name="follows-a-voter-that-is-cut-off",
        breaks="A broker that is not a voter stays in service while it reaches the controller.",
        needs="A change of the metadata while the broker's voter is silent, or cut off from the quorum.",
        edits=(
            edit("quorumlog.node.controller.metadata_stream:MetadataObserver.change_to", ("await self._stream.close()", "pass")),
        ),
        judge="unit",
    ),
    Mutant(
        name="believes-a-rotten-count",
        breaks="What a header says is believed when the batch's CRC matches, also where it says that the batch is not wanted.",
        needs="A flipped bit in the count of a batch's offsets, and a reader that comes to it from the one before.",
        edits=(
            edit(
                "quorumlog.partitions.log.scan:cut_to_batches",
                (": batch_end]) != crc:", ": batch_end]) != crc and offset < batch_next_offset <= limit:"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="believes-a-rotten-epoch",
        breaks="No CRC covers a batch's leader epoch, so it is compared with the history of epochs.",
        needs="A flipped bit in a leader epoch, and a reader, a follower or a start after a crash that comes to it.",
        edits=(
            edit(
                "quorumlog.partitions.log.scan:cut_to_batches", ("elif leader_epoch != epoch != UNDEFINED_EPOCH:", "elif False:")
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="repairs-only-at-news",
        breaks="A damaged replica that nobody counts as complete is repaired, also if it was excluded before the damage was met.",
        needs="A replica that lags or has just restarted, and bytes of it that rotted: no other news comes to begin the repair.",
        edits=(edit("quorumlog.partitions.status:ReplicaStatus.note_damage", ("self._note_membership()", "pass")),),
        judge="unit",
    ),
    Mutant(
        name="cuts-before-its-leader-agrees",
        breaks="A damaged replica is cut only when its leader counts it nowhere, also not in an ISR that it asked for.",
        needs="Damage that is met while the replica is about to join the ISR.",
        edits=(
            edit(
                "quorumlog.node.repair.range_repairs:RangeRepairs._prepare_truncation",
                ("self._replicas.effects.perform(partition)", "partition.follower.repair()"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="forgets-the-name-of-a-new-log",
        breaks="The directory of a log is durable when its first record is.",
        needs="A power failure after the first record of a partition.",
        edits=(edit("quorumlog.partitions.log.log:Log._create_files", ("self.durable.on_created()", "pass")),),
        seeds=40,
    ),
    Mutant(
        name="proposes-a-damaged-follower",
        breaks="A follower that has reported damage to its leader is proposed for the ISR only after its repair.",
        needs="A partition without new records, and a follower that learns of its exclusion later than its leader.",
        edits=(
            edit(
                "quorumlog.partitions.replication.replica:ReplicaCore.allow_truncation",
                ("progress.is_fetching = progress.is_awaited = False", "progress.is_fetching = follower in self.effective_isr"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="compares-only-where-epochs-end",
        breaks="A follower whose last epoch began before the leader's has a log that is none of the leader's.",
        needs="A store that is lost, and a flipped bit in a leader epoch besides: what is fetched then falls below it, for ever.",
        edits=(edit("quorumlog.partitions.replication.leading:Leader.on_position", (" or self._misplaced(position)", "")),),
        judge="unit",
    ),
    Mutant(
        name="stored-index-off-by-one",
        breaks="The index leads to the last entry at or below an offset.",
        needs="A node that restarts and leads: what it reads of its index then comes from the store. A consumer that reads "
        "from the beginning, or a follower far behind; an index entry every few batches.",
        edits=(
            edit(
                "quorumlog.partitions.log.index:_Block.floor",
                (
                    "bisect_right(self.deltas, offset - self.segment_base) - 1",
                    "min(bisect_right(self.deltas, offset - self.segment_base), len(self.deltas) - 1)",
                ),
            ),
        ),
        seeds=50,
    ),
    Mutant(
        name="follower-misplaces-its-index",
        breaks="A follower's index says where in the segment's file a batch lies, not where in the message.",
        needs="A follower that took several messages into one segment, then leads, and is read from the middle of its log.",
        edits=(
            edit(
                "quorumlog.partitions.log.log:Log._append_run",
                ("active.size + position - start", "position - start + bool(active.size)"),
            ),
            edit("quorumlog.partitions.replication.following:Follower._append_any", ("if len(batches) == 1 and", "if False and")),
            edit(
                "quorumlog.partitions.replication.following:Follower.append_live", ("if is_next and is_valid and", "if False and")
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="keeps-the-cut-epochs",
        breaks="Epochs whose records are cut are forgotten: they tell where logs part.",
        needs="A follower whose whole last epoch is cut: a leader that falls soon after its election with records nobody has.",
        edits=(
            edit("quorumlog.partitions.log.epochs:LeaderEpochs.forget_from", ("self.truncate(cut.epochs_from, batch)", "pass")),
        ),
        seeds=40,
    ),
    Mutant(
        name="retention-above-the-mark",
        breaks="Retention deletes nothing that is not committed.",
        needs="Small segments and a small retention.bytes or retention.ms, while an in-sync follower holds the high "
        "watermark back for longer than a segment.",
        edits=(
            edit(
                "quorumlog.partitions.log.retention:retained_from",
                ("segment.next_offset > high_watermark or not (exceeds_size", "not (exceeds_size"),
            ),
        ),
        seeds=80,
    ),
    Mutant(
        name="refuses-the-producer-of-a-deleted-topic",
        breaks="An idempotent producer goes on with its next sequence when its topic was deleted and made again.",
        needs="A producer that writes to both; its first batch to the new one.",
        edits=(
            edit(
                "quorumlog.partitions.producers.states:ProducerStates.check",
                ("self._send_back_once(header)\n        return None", "raise _out_of_order(header, 0)\n        return None"),
            ),
        ),
        judge="unit",  # in the simulator, a late request for the deleted topic can cause the same refusal
    ),
    Mutant(
        name="lets-the-first-batch-be-overtaken",
        breaks="Of a new producer's batches that are under way the first is stored before those behind it.",
        needs="A producer that is new to a partition, with several batches under way.",
        edits=(
            edit(
                "quorumlog.partitions.producers.states:ProducerStates.check",
                ("header.base_sequence != 0", "header.base_sequence == 0"),
                ("if checks_sequence and is_pipelined:", "if False:"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="appends-a-repeat",
        breaks="A batch that an idempotent producer sends again is not appended again.",
        needs="A producer that lost an answer (its connection, or its leader) and sends again what had been appended.",
        edits=(
            edit(
                "quorumlog.partitions.producers.states:ProducerStates.check",
                (
                    "if batch.first_sequence == header.base_sequence and batch.last_sequence == header.last_sequence:\n"
                    "                self._check_same_transaction(header, batch)\n"
                    "                return batch\n",
                    "if header.base_sequence <= batch.last_sequence:\n                return None\n",
                ),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="does-not-load-the-producers",
        breaks="What was known of producers is known after a new start.",
        needs="A node that restarts, then leads, and gets a batch again that was appended before (a leader falls while "
        "answers are on their way).",
        edits=(
            edit(
                "quorumlog.partitions.producers.history:ProducerHistory.restore",
                ("self._states.restore(snapshot.encoded)", "pass"),
            ),
        ),
        seeds=40,
    ),
    Mutant(
        name="forgets-the-producers-in-the-store",
        breaks="A producer that does not fit the node's share of memory is still known.",
        needs="A small share, and a producer that sends a batch again.",
        edits=(edit("quorumlog.partitions.producers.states:ProducerStates.check", (" or self._read_idle(producer_id)", "")),),
        seeds=40,
    ),
    Mutant(
        name="saves-only-the-producers-in-memory",
        breaks="A snapshot has the producers that wait in the store, too.",
        needs="A small share, and a node that restarts, then leads, and gets a batch again.",
        edits=(edit("quorumlog.partitions.producers.states:ProducerStates.encode", ("if self._idle else", "if False else")),),
        seeds=80,
    ),
    Mutant(
        name="begins-without-the-earlier-producers",
        breaks="A replica that begins at its leader's log start knows the producers of the deleted records.",
        needs="A batch that is deleted while its producer resends it, and a replica that begins behind it and then leads.",
        edits=(edit("quorumlog.partitions.replication.following:Follower.position", ("self._lacks_producers()", "False")),),
        judge="unit",
    ),
    Mutant(
        name="ignores-the-snapshot-at-the-log-start",
        breaks="The producers of deleted records survive a crash before the next checkpoint.",
        needs="A crash of a replica that has just begun at its leader's log start; it then leads and gets a deleted batch again.",
        edits=(
            edit(
                "quorumlog.partitions.log.recovery:_Recovery._scan",
                ("max(self.recovery_point, self.start_offset)", "self.recovery_point"),
            ),
        ),
        judge="unit",
    ),
    Mutant(
        name="keeps-the-cut-producers",
        breaks="With the records of a log that is cut go the sequences of their producers: sent again, they must be appended.",
        needs="A leader that falls out of favour with several batches of one producer that nobody has, is cut, and leads "
        "again before the producer has sent them all to the leader between. Leaders that move often, producers with "
        "requests under way.",
        edits=(edit("quorumlog.partitions.log.log:Log.truncate", ("self._restore_producers()", "pass")),),
        seeds=140,
    ),
    Mutant(
        name="remembers-a-failed-append",
        breaks="No snapshot of the producers knows a batch that the log lacks: its retry would count as a duplicate.",
        needs="A write error, a pipelined batch that rolls the segment before the process exits, and a retry after the restart.",
        edits=(edit("quorumlog.partitions.log.derived:Derived.on_append_failed", ("self._failure or ", "self._failure and ")),),
        judge="unit",
    ),
    Mutant(
        name="reuses-a-directory",
        breaks="A topic that is made again shares nothing with the deleted one of that name.",
        needs="A topic with records that is deleted and made again at once, or while a node is down.",
        edits=(edit("quorumlog.partitions.log.directory:directory_name", ("{tp.partition}-{topic_id.hex}", "{tp.partition}")),),
        seeds=40,
    ),
    Mutant(
        name="believes-the-times-of-headers",
        breaks="The greatest timestamp in a stored batch's header is that of its records.",
        needs="A client library that writes another one, as older versions of sarama do.",
        edits=(
            edit(
                "quorumlog.partitions.checks.inspection:_corrected",
                ("if newest == header.max_timestamp and not header", "if not header"),
            ),
        ),
        seeds=4,
    ),
    Mutant(
        name="takes-records-that-do-not-end",
        breaks="A record takes the bytes that its length says, or its batch is refused: no consumer could read on.",
        needs="A client library that writes lengths wrongly, under a right checksum.",
        edits=(edit("quorumlog.wire.records.walks:_read", ("if position != end or end > size or length & 1:", "if False:")),),
        judge="unit",
    ),
    Mutant(
        name="sets-aside-what-is-being-deleted",
        breaks="Files stay where they are until no sync uses them.",
        needs="A node that starts, opens a partition, and learns during a sync of it that the topic was deleted.",
        edits=(edit("quorumlog.node.replication.replicas:Replicas._is_in_use", (" or key in self._deleting", "")),),
        judge="unit",
    ),
)
