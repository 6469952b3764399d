"""Planted bugs in the journal of small batches: replay, revocations and write-back."""

from .mutant import Mutant, edit

BLOCKS = "quorumlog.partitions.journal.blocks"
REPLAY = "quorumlog.partitions.journal.replay"
RING = "quorumlog.partitions.journal.journal:Journal"
LOG = "quorumlog.partitions.log.log:Log"
WRITE_BACK = "quorumlog.node.replication.live.write_back:WriteBack"

JOURNAL: tuple[Mutant, ...] = (
    Mutant(
        name="replays-only-the-first-write",
        breaks="A start restores all records that only the journal has.",
        needs="A power cut after two rounds of one log.",
        edits=(edit(f"{REPLAY}:_restore", ("in writes:", "in writes[:1]:")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="truncates-without-a-revocation",
        breaks="A replay does not bring truncated records back.",
        needs="A deposed leader that truncates records of the journal; for clients, a crash then.",
        edits=(edit(f"{LOG}.truncate", ("    self._files.before_rewrite(self.active)\n", "")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="revokes-without-a-sync",
        breaks="A revocation follows the sync of the records that the log keeps.",
        needs="A truncation; for clients, a power cut during it.",
        edits=(edit(f"{RING}.revoke", ("return\n    self._sync_segments(revoked)", "return")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="takes-a-torn-block-for-damage",
        breaks="An interrupted write to the journal puts no log in doubt.",
        needs="A power cut that tears a block into old and new sectors.",
        edits=(edit(f"{BLOCKS}:_damage", ("{number - len(slots), number}", "set()")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="ignores-a-damaged-journal",
        breaks="A replica whose journal is damaged does not count as complete.",
        needs="A power cut, and damage in records that only the journal has, behind the last checkpoint.",
        edits=(edit(f"{REPLAY}:replay_journal", ("if contents.damage is not None:", "if False:")),),
        seeds=80,
        judge="journal",
    ),
    Mutant(
        name="writes-back-one-segment",
        breaks="The journal releases only what the segments have synced.",
        needs="A write-back of several logs; for clients, a power cut then.",
        edits=(edit(f"{WRITE_BACK}._write_back", ("list(segments), spread_s", "list(segments)[:1], spread_s")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="releases-rounds-during-a-write-back",
        breaks="A write-back releases only the blocks from before its beginning.",
        needs="A round during a write-back; for clients, a power cut then.",
        edits=(edit(f"{RING}.note_start", ("self._start = start", "self._start = self._next")),),
        seeds=40,
        judge="journal",
    ),
    Mutant(
        name="gives-up-a-replay-without-space",
        breaks="A full disk loses no record of the journal.",
        needs="A power cut, and no space for the replay.",
        edits=(edit(f"{REPLAY}:_restore", ("if present is not None:", "if False:")),),
        seeds=40,
        judge="journal",
    ),
)
