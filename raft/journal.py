"""The durable state of a voter: its log, its term and its vote, in the node's key-value store.

    b"raft/entry/" + index u64  ->  term u64 | crc u32 | command        crc over key, term and command
    b"raft/vote"                ->  term u64 | vote i64 | crc u32       vote -1 = none; crc over the rest
    b"raft/admitted"            ->  proto Admitted | crc u32            voters that count at the first entry kept; empty: unknown
    b"raft/committed"           ->  index u64 | index u64 | crc u32     the commit index, the last index that all voters have

If `raft/admitted` is absent, the log was begun by a version that did not have that key.

Changes are collected in memory and become durable together at `barrier`: one atomic batch, one sync. Nothing may leave the
process between a change and its barrier. If the journal refuses a change, an invariant of Raft is broken, so it raises Fatal.
"""

import struct
import zlib
from collections.abc import Callable
from typing import NamedTuple, overload

from quorumlog.host.ports import KVStore, StorageError, WriteBatch
from quorumlog.raft.errors import Fatal
from quorumlog.raft.voter_configuration import VoterConfiguration, encode_admitted, parse_admitted

# The first byte of an entry's command is its kind.
COMMAND = 0  # a command for the state machine follows
NO_OP = 1  # a new leader's empty entry; its commit also commits all earlier entries (Raft, sections 5.4.2 and 8)
ADMITTED = 2  # a voter configuration follows (voter_configuration.py)

_ENTRY_PREFIX = b"raft/entry/"
_ENTRY_END = b"raft/entry0"
_VOTE_KEY = b"raft/vote"
_ADMITTED_KEY = b"raft/admitted"
_COMMITTED_KEY = b"raft/committed"
_INDEX = struct.Struct(">Q")
_TERM_CRC = struct.Struct(">QI")
_TERM_VOTE = struct.Struct(">Qq")
_COMMITTED = struct.Struct(">QQ")
_CRC = struct.Struct(">I")
_NO_VOTE = -1


class Entry(NamedTuple):
    """One entry of the Raft log. The fields are in the order that pysyncobj expects."""

    command: bytes
    index: int  # type: ignore[assignment]  # hides tuple.index, which entries do not need
    term: int


FIRST_ENTRY = Entry(bytes([NO_OP]), 1, 0)
"""Every log begins with this entry, so that there is always an entry before the next one. It is committed by construction."""


def begin_journal(batch: WriteBatch, admitted: VoterConfiguration | None = None) -> None:
    """Add an empty journal to the batch that formats a store."""
    batch.put(_entry_key(FIRST_ENTRY.index), _entry_value(FIRST_ENTRY))
    batch.put(_VOTE_KEY, _vote_value(0, None))
    batch.put(_ADMITTED_KEY, _admitted_value(admitted))


def admitted_entry(admitted: VoterConfiguration, *, index: int, term: int, time_ms: int = 0) -> Entry:
    """Return the log entry that makes `admitted` the voter configuration. `time_ms` is the current wall time."""
    return Entry(bytes([ADMITTED]) + encode_admitted(admitted, time_ms=time_ms), index, term)


def has_raft_log(store: KVStore) -> bool:
    """Return whether the store has a Raft log beyond the initial entry. The node may then be a voter, whatever is configured."""
    last = store.floor(_ENTRY_END, _ENTRY_PREFIX)
    return last is not None and last[0] != _entry_key(FIRST_ENTRY.index)


def read_entry(get: Callable[[bytes], bytes | None], index: int) -> Entry | None:
    """Read one entry with a store's `get`, or return None if it is absent. Raises Fatal if it is invalid."""
    key = _entry_key(index)
    value = get(key)
    return None if value is None else _parse_entry(key, value)


class RaftJournal:
    """The persistent Raft state of one voter (log, term and vote), mirrored in memory.

    Changes become durable at `barrier`. Owned by its Quorum; the store outlives it.
    """

    def __init__(self, store: KVStore) -> None:
        self._store = store
        self._batch = WriteBatch()
        self._term, self._vote = _load_vote(store)
        # Never empty. The indexes are consecutive, and the terms neither decrease nor exceed `_term`.
        self._entries = _load_entries(store)
        self._refuse_broken_log()
        # (index, voter configuration), ascending. The first pair is the configuration in effect at the first entry that is kept;
        # each later pair comes from an ADMITTED entry. The last one applies now.
        self._admissions = [(self.first.index, _load_admitted(store)), *_admissions_in(self._entries[1:])]
        self._predates_storage_ids = store.get(_ADMITTED_KEY) is None  # the log was begun by a version that did not record disks
        self._committed, self._held_by_all = self._saved = _load_committed(store)

    def _refuse_broken_log(self) -> None:
        """Raise Fatal if the loaded log is empty, has a gap, or has terms that decrease or exceed the current term."""
        if not self._entries:
            raise Fatal("the raft journal holds no entry at all")
        for before, after in zip(self._entries, self._entries[1:], strict=False):
            if after.index != before.index + 1 or after.term < before.term:
                raise Fatal(f"the raft journal is broken between {before.index} and {after.index}")
        if self.last.term > self._term:
            raise Fatal(f"the raft journal ends in term {self.last.term}, above the voter's term {self._term}")

    @property
    def term(self) -> int:
        """The latest term that this voter has seen. It never decreases."""
        return self._term

    @property
    def vote(self) -> int | None:
        """The candidate that this voter has voted for in the current term, or None."""
        return self._vote

    @property
    def first(self) -> Entry:
        """The oldest entry that the log keeps. It is always committed: it is the initial entry, or a snapshot covers it."""
        return self._entries[0]

    @property
    def last(self) -> Entry:
        return self._entries[-1]

    @property
    def is_blank(self) -> bool:
        """Whether the log has only its initial entry and admits no disks, as in a new cluster or on a replaced disk."""
        return self.last.index == FIRST_ENTRY.index and self.admitted is None

    @property
    def is_partial(self) -> bool:
        """Whether the log is an incomplete copy that has entries, but not yet the one that names the voters.

        A voter with such a log does not know whether its own disk is admitted.
        """
        return self.admitted is None and not self.is_blank and not self._predates_storage_ids

    @property
    def admitted(self) -> VoterConfiguration | None:
        """The current voter configuration, from the newest entry that has one, committed or not. None if there is none yet."""
        return self._admissions[-1][1]

    @property
    def admitted_index(self) -> int:
        """The log index of the current voter configuration. If its entry is not in the log, the index of the first entry."""
        return self._admissions[-1][0]

    def admitted_at(self, index: int) -> VoterConfiguration | None:
        """Return the voter configuration that was in effect at log index `index`, which must not have been trimmed."""
        return next(
            (admitted for entry_index, admitted in reversed(self._admissions) if entry_index <= index), self._admissions[0][1]
        )

    @property
    def committed(self) -> int:
        """The last commit index that was recorded. The current one may be higher."""
        return self._committed

    def on_committed(self, index: int) -> None:
        """Raise the recorded commit index to `index`. It is saved with the next change, or by `save_committed`."""
        self._committed = max(self._committed, index)

    @property
    def all_replicated_index(self) -> int:
        """The highest committed index that every voter is known to have stored.

        A voter whose log ends below it runs on an older copy of its disk.
        """
        return self._held_by_all

    def on_all_replicated(self, index: int) -> None:
        """Record that every voter has stored the log up to `index`. This is saved together with the commit index."""
        self._held_by_all = max(self._held_by_all, index)

    def reset_all_replicated_index(self) -> None:
        """Reset the index that all voters are known to have stored, so that voters with empty disks can count again."""
        self._held_by_all = 0
        self.save_committed()

    @property
    def has_unsaved_commits(self) -> bool:
        """Whether `committed` or `all_replicated_index` has changed since `save_committed` was last called."""
        return (self._committed, self._held_by_all) != self._saved

    def save_committed(self) -> None:
        """Add `committed` and `all_replicated_index` to the changes that the next `barrier` makes durable."""
        self._batch.put(_COMMITTED_KEY, _with_crc(_COMMITTED.pack(self._committed, self._held_by_all)))
        self._saved = (self._committed, self._held_by_all)

    def __len__(self) -> int:
        return len(self._entries)

    @overload
    def __getitem__(self, position: int) -> Entry: ...
    @overload
    def __getitem__(self, position: slice) -> list[Entry]: ...
    def __getitem__(self, position: int | slice) -> Entry | list[Entry]:
        """Return entries by their position among those that are kept (0 is `first`), not by log index."""
        return self._entries[position]

    def entry(self, index: int) -> Entry | None:
        """Return the entry at a log index, or None if it was trimmed or does not exist yet."""
        position = index - self._entries[0].index
        return self._entries[position] if 0 <= position < len(self._entries) else None

    def append(self, entry: Entry) -> None:
        if entry.index != self.last.index + 1 or entry.term < self.last.term:
            self._refuse(f"entry {entry.index} of term {entry.term} cannot follow {self.last.index} of term {self.last.term}")
        self._entries.append(entry)
        self._batch.put(_entry_key(entry.index), _entry_value(entry))
        if entry.command[0] == ADMITTED:
            self._admissions += _admissions_in([entry])

    def truncate_from(self, index: int) -> None:
        """Drop the entry at `index` and all later ones. Raises Fatal if that includes the first entry, which is committed."""
        if index <= self.first.index:
            self._refuse(f"truncating from {index} would drop the committed entry {self.first.index}")
        if index <= self.last.index:
            self._delete_keys(index, self.last.index)
            del self._entries[index - self.first.index :]
            while len(self._admissions) > 1 and self.admitted_index >= index:
                del self._admissions[-1]

    def trim_before(self, index: int) -> None:
        """Drop the entries before `index`, which must be in the log. The caller has a durable snapshot that covers them."""
        position = index - self.first.index
        if not 0 <= position < len(self._entries):
            self._refuse(f"cannot trim to {index}: the log holds {self.first.index} to {self.last.index}")
        if position:
            admitted = self.admitted_at(index)
            self._delete_keys(self.first.index, index - 1)
            del self._entries[:position]
            self._begin_admissions(
                index,
                admitted,
                [(entry_index, configuration) for entry_index, configuration in self._admissions if entry_index > index],
            )

    def _begin_admissions(
        self, index: int, admitted: VoterConfiguration | None, later: list[tuple[int, VoterConfiguration | None]]
    ) -> None:
        """Record `admitted` as the voter configuration at the log's new first index, followed by the `later` ones."""
        if admitted != self._admissions[0][1]:
            self._batch.put(_ADMITTED_KEY, _admitted_value(admitted))
        self._admissions = [(index, admitted), *later]

    def restart_at(self, index: int, term: int, admitted: VoterConfiguration | None = None) -> None:
        """Replace the whole log by one no-op with `index` and `term`. The caller has a durable snapshot that ends there."""
        self._delete_keys(self.first.index, self.last.index)
        entry = Entry(bytes([NO_OP]), index, term)
        self._entries = [entry]
        self._batch.put(_entry_key(index), _entry_value(entry))
        self._begin_admissions(index, admitted, [])

    def set_vote(self, term: int, vote: int | None) -> None:
        """Set the current term and the vote in it. Raises Fatal if the term would decrease, or its vote would change."""
        if term < self._term:
            self._refuse(f"the term would go back from {self._term} to {term}")
        if term == self._term and self._vote is not None and vote != self._vote:
            self._refuse(f"a second vote in term {term}: {self._vote} has it, {vote} would get it")
        self._term = term
        self._vote = vote
        self._batch.put(_VOTE_KEY, _vote_value(term, vote))

    @property
    def is_durable(self) -> bool:
        """Whether `barrier` has nothing to write."""
        return not self._batch

    def barrier(self) -> None:
        """Make every change so far durable, all or none. Raises Fatal if storage fails: an fsync that failed is never retried."""
        if not self._batch:
            return
        if self.has_unsaved_commits:
            self.save_committed()
        batch, self._batch = self._batch, WriteBatch()
        try:
            self._store.write(batch)
            self._store.sync()
        except StorageError as error:
            raise Fatal(f"the raft journal could not be written: {error}") from error

    def _refuse(self, reason: str) -> None:
        raise Fatal(f"raft journal: {reason}")

    def _delete_keys(self, first: int, last: int) -> None:
        self._batch.delete_range(_entry_key(first), _entry_key(last + 1))


def _entry_key(index: int) -> bytes:
    return _ENTRY_PREFIX + _INDEX.pack(index)


def _entry_value(entry: Entry) -> bytes:
    return _TERM_CRC.pack(entry.term, _entry_crc(entry)) + entry.command


def _entry_crc(entry: Entry) -> int:
    return zlib.crc32(entry.command, zlib.crc32(_entry_key(entry.index) + _INDEX.pack(entry.term)))


def _load_entries(store: KVStore) -> list[Entry]:
    return [_parse_entry(key, value) for key, value in store.scan(_ENTRY_PREFIX, _ENTRY_END)]


def _parse_entry(key: bytes, value: bytes) -> Entry:
    try:
        (index,) = _INDEX.unpack(key[len(_ENTRY_PREFIX) :])
        term, crc = _TERM_CRC.unpack_from(value)
    except struct.error as error:
        raise Fatal(f"raft journal: malformed entry at key {key!r}") from error
    entry = Entry(value[_TERM_CRC.size :], index, term)
    if _entry_crc(entry) != crc or not entry.command:
        raise Fatal(f"raft journal: entry {index} fails its checksum")
    return entry


def _admissions_in(entries: list[Entry]) -> list[tuple[int, VoterConfiguration | None]]:
    """Return the index and the parsed voter configuration of each ADMITTED entry. Raises Fatal if one is invalid."""
    try:
        return [(entry.index, parse_admitted(entry.command[1:])) for entry in entries if entry.command[0] == ADMITTED]
    except ValueError as error:
        raise Fatal(f"raft journal: {error}") from error


def _admitted_value(admitted: VoterConfiguration | None) -> bytes:
    return b"" if admitted is None else _with_crc(encode_admitted(admitted))


def _load_admitted(store: KVStore) -> VoterConfiguration | None:
    value = store.get(_ADMITTED_KEY)
    if not value:
        return None
    if _with_crc(value[: -_CRC.size]) != value:
        raise Fatal("raft journal: the record of the admitted voters fails its checksum")
    return parse_admitted(value[: -_CRC.size])


def _load_committed(store: KVStore) -> tuple[int, int]:
    """Read the saved commit index and `all_replicated_index` from the store. Raises Fatal if the record is damaged."""
    value = store.get(_COMMITTED_KEY) or _with_crc(_COMMITTED.pack(FIRST_ENTRY.index, 0))
    if len(value) != _COMMITTED.size + _CRC.size or _with_crc(value[: _COMMITTED.size]) != value:
        raise Fatal("raft journal: the record of the committed index fails its checksum")
    committed, held_by_all = _COMMITTED.unpack_from(value)
    return committed, held_by_all


def _with_crc(body: bytes) -> bytes:
    return body + _CRC.pack(zlib.crc32(body))


def _vote_value(term: int, vote: int | None) -> bytes:
    return _with_crc(_TERM_VOTE.pack(term, _NO_VOTE if vote is None else vote))


def _load_vote(store: KVStore) -> tuple[int, int | None]:
    value = store.get(_VOTE_KEY)
    # Without the record the voter must stop: if it voted again, one term could have two leaders.
    if value is None or len(value) != _TERM_VOTE.size + _CRC.size:
        raise Fatal("raft journal: the record of term and vote is missing or malformed")
    body = value[: _TERM_VOTE.size]
    crc = value[_TERM_VOTE.size :]
    if _CRC.pack(zlib.crc32(body)) != crc:
        raise Fatal("raft journal: the record of term and vote fails its checksum")
    term, vote = _TERM_VOTE.unpack(body)
    return term, None if vote == _NO_VOTE else vote
