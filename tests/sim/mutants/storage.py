"""Planted bugs in log storage: fsync, checkpoints, recovery, indexes, producer state and retention."""

from .mutant import Mutant, edit

FLUSH = "quorumlog.partitions.flushing"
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
        name="forgets-the-name-of-a-new-log",
        breaks="The directory of a log is durable when its first record is.",
        needs="A power failure after the first record of a partition.",
        edits=(edit("quorumlog.partitions.log.log:Log._create_files", ("self.durable.on_created()", "pass")),),
        seeds=40,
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
            edit("quorumlog.partitions.log.epochs:LeaderEpochs.forget_from", ("self.truncate(point.epochs_from, batch)", "pass")),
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
        edits=(edit("quorumlog.partitions.producers.states:ProducerStates.check", (" or self._read_stored(producer_id)", "")),),
        seeds=40,
    ),
    Mutant(
        name="saves-only-the-producers-in-memory",
        breaks="A snapshot says which producers in the store belong to it.",
        needs="A small share, and a node that restarts.",
        edits=(edit("quorumlog.partitions.producers.states:ProducerStates.encode", ("= self.next_move", "= 0")),),
        seeds=20,
    ),
    Mutant(
        name="keeps-the-cut-producers-in-the-store",
        breaks="The producers in the store return to their state at a snapshot, as those in memory do.",
        needs="A small share, a snapshot, and a later batch that is truncated or lost in a power failure.",
        edits=(
            edit(
                "quorumlog.partitions.producers.stored:StoredProducers.undo_from",
                ("self._undo(move, oldest_number=self.oldest.number)", "pass"),
            ),
        ),
        seeds=60,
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
)
