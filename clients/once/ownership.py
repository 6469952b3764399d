"""Tracks which partitions this process owns, and decides when to claim one again. It does no I/O.

claimed ── records processed ──▶ claimed, with the next offset
   │ ▲
   │ └──── the pause is over: the shell claims again, and continues at the offset that the database has
   ▼
waiting    after Fenced, an error of the database, or of the handler
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Self

from quorumlog.admin.records.history import StoredPosition
from quorumlog.admin.retry import pause_after

PAUSE_S, PAUSE_MAX_S = 0.2, 10.0
NO_HISTORY = StoredPosition(0)

Partition = tuple[str, int]
"""Topic and number."""


@dataclass(frozen=True, slots=True)
class Claim:
    """This process's ownership of a partition in the database: its owner epoch, and the next offset to process."""

    partition: Partition
    epoch: int  # grows with each claim or `move_to`; the database refuses writes with an older one
    offset: int  # of the next record
    last_known: StoredPosition = NO_HISTORY  # the last known topic id and leader epoch; `offset` above overrides its offset
    harmless_to: int = 0  # of a compacted topic: the consumer began too late to need a tombstone below this offset

    @property
    def position(self) -> StoredPosition:
        """The next offset to process, with its topic id and leader epoch."""
        return self.last_known.advanced(self.offset)

    def with_position(self, position: StoredPosition) -> Self:
        """Return a copy of the claim that is moved to `position`."""
        return replace(self, offset=position.offset, last_known=position)

    def history(self, offset: int | None = None) -> str:
        """Return the JSON to store with `offset` (by default the current one).

        It has the fields of a StoredPosition, and then `harmless_to` until the consumer has reached that.
        """
        position = self.position if offset is None else self.last_known.advanced(offset)
        return json.dumps([*position, self.harmless_to] if position.offset < self.harmless_to else position)

    def with_history(self, text: str | bytes) -> Self:
        """Return the claim with the topic id and leader epoch from a stored history, unless that belongs to another offset."""
        offset, topic_id, epoch, epoch_offset, *rest = json.loads(text)
        if offset != self.offset:
            return self
        position = StoredPosition(offset, topic_id, epoch, epoch_offset)
        return replace(self, last_known=position, harmless_to=rest[0] if rest else 0)


class Ownership:
    """The state of each partition assigned to this process: claimed, or waiting to be claimed again.

    Times are seconds of any monotonic clock.
    """

    def __init__(self) -> None:
        self._claims: dict[Partition, Claim] = {}
        self._waiting: dict[Partition, float] = {}  # until when
        self._failures: dict[Partition, int] = {}  # in a row
        self._failed_since: dict[Partition, float] = {}

    def claim_of(self, partition: Partition) -> Claim | None:
        """Return the claim of a partition, or None if it is waiting or not assigned. Its records must then be dropped."""
        return self._claims.get(partition)

    def on_claimed(self, claim: Claim) -> None:
        self._waiting.pop(claim.partition, None)
        self._claims[claim.partition] = claim

    def on_processed(self, partition: Partition, next_offset: int, last_known: StoredPosition = NO_HISTORY) -> None:
        """Advance a partition's claim after its transaction was committed, and reset its backoff."""
        claim = self._claims[partition]
        assert next_offset > claim.offset, (claim, next_offset)
        self._claims[partition] = replace(claim, offset=next_offset, last_known=last_known)
        self._failures.pop(partition, None)
        self._failed_since.pop(partition, None)

    def on_failed(self, partition: Partition, now: float) -> float:
        """Drop a partition's claim, schedule the next attempt, and return for how many seconds it has been failing.

        Its transaction was rolled back, or the outcome is unknown.

        The pause doubles. Otherwise two processes that both believe to be the owner could fence each other without end. During a
        pause, one of them learns that the group has excluded it.
        """
        self._claims.pop(partition, None)
        self._failures[partition] = self._failures.get(partition, 0) + 1
        self._waiting[partition] = now + pause_after(self._failures[partition], first_s=PAUSE_S, max_s=PAUSE_MAX_S)
        return now - self._failed_since.setdefault(partition, now)

    def on_offsets(self, stored: Mapping[Partition, int], now: float) -> None:
        """Compare the claims with the stored offsets, and make a partition due at once if `move_to` has changed its offset."""
        for partition, claim in list(self._claims.items()):
            if stored.get(partition, claim.offset) != claim.offset:
                del self._claims[partition]
                self._waiting[partition] = now

    def on_revoked(self, partition: Partition) -> None:
        for by_partition in (self._claims, self._waiting, self._failures, self._failed_since):
            by_partition.pop(partition, None)

    def due(self, now: float) -> Iterator[Partition]:
        """Yield the partitions whose pause is over, and which should be claimed again."""
        yield from sorted(partition for partition, until in self._waiting.items() if until <= now)
