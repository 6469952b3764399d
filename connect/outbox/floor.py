"""Tracks the row number at which reads of the outbox can begin, so that they skip the rows that were removed.

PostgreSQL keeps removed rows for as long as any transaction might see them. If a report runs for hours, a read that begins with
the first row passes all events of these hours.

A row with a low number can still appear while the transaction that has taken the number runs. Therefore:

    1. A read has returned the row with the number N.
    2. All transactions are noted that write to the table. Each number up to N was given to one of them, or to one that has ended.
    3. All of these transactions have ended.
    4. A read that begins later returns no row up to N.

Then N is the floor: no row up to N will appear. Only a restart of the sequence can break this. From time to time, a read
therefore begins with the first row all the same.
"""

from collections.abc import Sequence

WHOLE_READ_S = 30.0


class Floor:
    """A relay's lower bound for reads: the row number up to which no row exists or can still appear.

    It stays 0 if the database cannot list the transactions that write to the table.
    """

    def __init__(self) -> None:
        self.forget()
        self._whole_read_at = 0.0

    def forget(self) -> None:
        """Reset the floor to 0, because the database may have been replaced or its row numbers restarted."""
        self._floor = 0
        self._last = 0  # the highest number that was read
        self._noted: tuple[int, frozenset[str]] | None = None  # N, and its possible writers (step 2)
        self._settled = 0  # the highest N whose writers have all ended (step 3)

    def start_of_read(self, now: float) -> int:
        """Return the row number after which the next read begins: the floor, or 0 once every WHOLE_READ_S."""
        if now - self._whole_read_at < WHOLE_READ_S:
            return self._floor
        self._whole_read_at = now
        return 0

    def on_writers(self, writers: frozenset[str]) -> None:
        """Record which transactions write to the table now (steps 2 and 3 above). They must be listed after all reads so far."""
        if self._noted and not self._noted[1] & writers:
            self._settled = self._noted[0]
            self._noted = None
        if self._noted is None and self._last > max(self._floor, self._settled):
            self._noted = self._last, writers

    def on_rows(self, seqs: Sequence[int], *, are_all: bool) -> None:
        """Raise the floor if the ascending row numbers that a read returned allow it (step 4 above).

        `are_all` is False if the read left some rows out.
        """
        if seqs and seqs[0] <= self._floor:
            self.forget()  # the numbers were restarted
        if seqs:
            self._last = max(self._last, seqs[-1])
        if are_all and (not seqs or seqs[0] > self._settled):
            self._floor = max(self._floor, self._settled)
