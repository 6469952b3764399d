"""Tracks the rows that wait in the outbox table, according to PostgreSQL's log. No I/O: `following.py` accesses the database.

The log names each inserted row when its transaction commits. The relay reads exactly these rows, by their primary key. The table
remains the only state, so a stream can be given up at any time, and the relay then polls.

`relay.py` needs one thing of a read: if it contains a row, it contains all that were committed before this row was added.

- The log has rows in the order of their commits. A read is for the first rows of this order.
- Rows from before the start of the stream come first. The table is listed for them, when the transactions have ended that
  were running at the start. Until then, the relay polls.
- A commit is in the log before others can see it; long before, if it waits for a standby. A row that is not found is therefore
  forgotten only if its transaction had ended before the read. Then somebody has removed it.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import islice

from quorumlog.connect.outbox.relay import ReadRows

WAITING_MAX = 100_000  # rows. With such a backlog, polling never waits either.
LIST_S = 30.0  # between listings: somebody may have taken the table out of its publication


class WaitingRows:
    """The outbox rows that await publishing, in commit order, as one replication stream reports them.

    Transactions are named by their ids; `now` is in seconds.
    """

    def __init__(self, running: frozenset[int]) -> None:
        """Start with no rows. `running` are the transactions that had not ended just after the start of the stream."""
        self._earlier = running  # transactions from before the stream that are still running
        self._waiting: dict[int, int | None] = {}  # numbers of rows, each with its transaction until that is known to have ended
        self._listed_at: float | None = None
        self._has_missed = False  # the last read lacked a row whose transaction may still be running

    @property
    def is_complete(self) -> bool:
        """Whether the table has been listed, so that rows from before the start of the stream are known too."""
        return self._listed_at is not None

    @property
    def is_empty(self) -> bool:
        return not self._waiting

    @property
    def is_full(self) -> bool:
        """Whether so many rows wait that the relay must close the stream and poll."""
        return len(self._waiting) >= WAITING_MAX

    def on_insert(self, seq: int, *, transaction: int) -> None:
        self._waiting[seq] = transaction

    @property
    def needs_running(self) -> bool:
        """Whether the caller must query the running transactions and pass them to `on_running`."""
        return bool(self._earlier) or self._has_missed

    def on_running(self, running: frozenset[int]) -> None:
        """Record which transactions are still running; all others have ended."""
        self._earlier &= running
        self._waiting = {seq: transaction if transaction in running else None for seq, transaction in self._waiting.items()}
        self._has_missed = False

    def needs_listing(self, now: float) -> bool:
        """Return whether it is time to list the table's row numbers and pass them to `on_listing`."""
        return not self._earlier and (self._listed_at is None or now - self._listed_at >= LIST_S)

    def on_listing(self, seqs: Sequence[int], now: float) -> None:
        """Put the listed rows at the front of the waiting rows.

        `seqs` has the numbers of the table's first WAITING_MAX rows, in order.
        """
        self._waiting = dict.fromkeys(seqs) | self._waiting
        self._listed_at = now

    def narrowed(self, step: ReadRows) -> ReadRows:
        """Return the read restricted to the next waiting rows.

        It is unchanged before the first listing, and while events are held: only the table has their keys.
        """
        if not self.is_complete or step.only or step.excluded:
            return step
        return replace(step, after=0, among=tuple(islice(self._waiting, step.rows_max)))

    def on_rows(self, step: ReadRows, seqs: Sequence[int]) -> None:
        """Forget the rows that a narrowed read did not find, if their transactions have ended.

        The read may have ended early, so it says nothing about rows after its last one.
        """
        missing = [seq for seq in {*(step.among or ())} - {*seqs} if not seqs or seq < seqs[-1]]
        self._has_missed = any(self._waiting[seq] is not None for seq in missing)
        self.on_removed(seq for seq in missing if self._waiting[seq] is None)

    def on_removed(self, seqs: Iterable[int]) -> None:
        for seq in seqs:
            self._waiting.pop(seq, None)
