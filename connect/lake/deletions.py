"""Finds the deletions whose tombstones compaction removed before the sink read them, and makes rows for them.

A tombstone stays for `delete.retention.ms`, and leaves an offset without a record. So do transaction markers and overwritten
values. If a late sink has passed such offsets, only a comparison can tell: a key that is current in the table, and of which the
partition has no record, was deleted.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from quorumlog.admin import Admin
from quorumlog.admin.errors import AdminError, if_permitted
from quorumlog.admin.records.gapless import TopicReading, stable_spans
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.tombstones import may_be_purged, purge_settings, tombstone_retention_ms
from quorumlog.admin.wording import counted
from quorumlog.connect.stopping import Stop

from .state import DeletionCheck, SinkCheckpoint, SinkTable

INFERRED = "quorumlog.inferred"  # the header of a row that stands for a removed tombstone
PASSES_MAX = 4  # over the topic; each reads what was written during the one before
CurrentKeys = dict[int, dict[bytes, int]]  # by partition: the offset of the last row of each key that is not deleted


class TopicEnds(NamedTuple):
    """The last stable offsets of a topic. At `at_ms`, compaction had seen no record from these offsets on."""

    offsets: list[int]
    at_ms: int


class ComparisonStopped(Exception):
    """The sink was stopped during a comparison. Its next run repeats it."""


class DeletionWatch:
    """Decides when a table must be compared with its topic. It lives until the sink resumes the table again.

    `checked` is stored with each commit. It does not advance while a comparison is owed, so a restart cannot forget one.
    """

    def __init__(self, admin: Admin, checked: DeletionCheck, ends: TopicEnds, notify: Callable[[str], None]) -> None:
        self.checked = checked
        self.is_comparison_due = False
        self._admin = admin
        self._goal = ends
        self._notify = notify
        self._may_read_settings = True
        self._retention_ms = checked.retention_ms  # in the settings that were read last

    def remember_settings(self, topic: str) -> None:
        """Note how long tombstones stay now, because the setting may be raised after they are gone."""
        with suppress(AdminError):  # `on_read` reports it, if the settings turn out to matter
            self._on_settings(purge_settings(self._admin, topic))

    def on_read(self, state: SinkCheckpoint, ends: TopicEnds) -> None:
        """Advance `checked`, or ask for a comparison, if `state` has reached the goal. Raises AdminError."""
        is_behind = any(offset < end for offset, end in zip(state.offsets, self._goal.offsets, strict=False))
        if is_behind or not self._may_read_settings:
            return
        if state.empty_offsets != self.checked.empty_offsets and not self.is_comparison_due:
            settings = if_permitted(lambda: purge_settings(self._admin, state.topic))
            if settings is None:
                self._may_read_settings = False
                self._notify(f"{state.topic}: if the topic is compacted, grant DESCRIBE_CONFIGS, or the sink can miss deletions")
                return
            self._on_settings(settings)
            retention_ms = self.checked.retention_ms
            self.is_comparison_due = retention_ms is not None and may_be_purged(
                complete_ms=self.checked.at_ms, retention_ms=retention_ms, now_ms=round(time.time() * 1000)
            )
        if not self.is_comparison_due:
            self.on_complete(state, ends)

    def on_complete(self, state: SinkCheckpoint, ends: TopicEnds) -> None:
        """Record that the table with this `state` lacks no deletion, and take `ends` as the next goal."""
        self.checked = DeletionCheck(self._goal.at_ms, state.empty_offsets, self._retention_ms)
        self.is_comparison_due = False
        self._goal = ends

    def _on_settings(self, settings: Mapping[str, str]) -> None:
        self._retention_ms = tombstone_retention_ms(settings)
        retentions_ms = [value for value in (self._retention_ms, self.checked.retention_ms) if value is not None]
        self.checked = self.checked._replace(retention_ms=min(retentions_ms, default=None))


class KeyComparison:
    """One comparison of the keys of a table with those of its topic. It holds the table's keys in memory."""

    def __init__(self, admin: Admin, table: SinkTable, state: SinkCheckpoint, stop: Stop, notify: Callable[[str], None]) -> None:
        self._admin = admin
        self._table = table
        self._state = state
        self._stop = stop
        self._notify = notify

    def missed_tombstones(self) -> list[dict[str, object]]:
        """Return a row for each deletion that the table lacks. Raises AdminError and ComparisonStopped."""
        state = self._state
        self._notify(f"{state.topic}: compaction may have removed unread tombstones; comparing the table's keys with the topic")
        absent = self._current_keys()
        logs = self._drop_keys_of_topic(absent)
        deleted = {
            number: {key: offset for key, offset in absent.get(number, {}).items() if offset >= logs[number].start}
            for number in range(len(state.offsets))
        }
        if expired := sum(map(len, absent.values())) - sum(map(len, deleted.values())):
            self._notify(
                f"{state.topic}: retention has removed {counted(expired, 'key')} from the topic, so their deletions cannot be "
                "detected. They stay in the current state; for one without them, write the topic to a new destination"
            )
        taken = self._offsets_of_rows([number for number, keys in deleted.items() if keys])
        marks = {"_tombstone": True, "_headers": [{"name": INFERRED, "value": b"true"}]}
        return [
            {state.layout.partition: number, "_offset": offset, "_key": key, **marks}
            for number, offsets in taken.items()
            for key, offset in place_tombstones(deleted[number], (item.as_py() for item in offsets), state.offsets[number])
        ]

    def _current_keys(self) -> CurrentKeys:
        """Read the table, whose rows come in any order, and return the keys whose last row is no tombstone."""
        lasts: defaultdict[int, dict[bytes, tuple[int, bool]]] = defaultdict(dict)
        for columns in self._scan("_offset", "_key", "_tombstone"):
            for number, offset, key, is_tombstone in zip(*(column.to_pylist() for column in columns), strict=True):
                if key is not None and offset > lasts[number].get(key, (-1, False))[0]:
                    lasts[number][key] = offset, is_tombstone
        return {
            number: {key: offset for key, (offset, is_tombstone) in keys.items() if not is_tombstone}
            for number, keys in lasts.items()
        }

    def _drop_keys_of_topic(self, keys: CurrentKeys) -> dict[int, Span]:
        """Remove from `keys` those that the topic has, and return the spans of its logs afterwards.

        During a pass, compaction can remove a record in favor of one beyond the end of the pass, so another pass follows.
        """
        topic = self._state.topic
        unread = logs = stable_spans(self._admin, topic, self._notify)
        for _ in range(PASSES_MAX):
            wanted = {number: span for number, span in unread.items() if keys.get(number)}
            for block in TopicReading(self._admin, topic, wanted, lambda _text: None).blocks():
                self._check_stop()
                for key in block.keys:
                    if key is not None:
                        keys[block.partition].pop(key, None)
            logs = stable_spans(self._admin, topic, lambda _text: None)
            unread = {number: Span(span.end, logs[number].end) for number, span in unread.items()}
        return logs

    def _offsets_of_rows(self, numbers: Sequence[int]) -> dict[int, pa.ChunkedArray]:
        """Return the sorted offsets of the table's rows in these partitions."""
        chunks: dict[int, list[pa.Array]] = {number: [] for number in numbers}
        for partitions, offsets in self._scan("_offset") if numbers else ():
            for number in numbers:
                chunks[number].append(offsets.filter(pc.equal(partitions, number)))
        return {number: pa.chunked_array(arrays, pa.int64()).sort() for number, arrays in chunks.items()}

    def _scan(self, *names: str) -> Iterator[list[pa.Array]]:
        """Yield the column of the partition and the named columns, for one batch of the table's rows after another."""
        columns = (self._state.layout.partition, *names)
        for batch in self._table.scan(columns):
            self._check_stop()
            yield [batch[name] for name in columns]

    def _check_stop(self) -> None:
        if self._stop.is_set():
            raise ComparisonStopped


def place_tombstones(lasts: dict[bytes, int], taken: Iterable[int], end: int) -> Iterator[tuple[bytes, int]]:
    """Yield each key with the first free offset after its last row, so that offsets stay unique. `taken` is ascending.

    Each removed tombstone has left a free offset. If there is none below `end`, the sink has yet to pass it, and will then
    compare again.
    """
    rows = iter(taken)
    next_taken = offset = -1
    for key in sorted(lasts, key=lasts.__getitem__):
        offset = max(offset, lasts[key]) + 1
        while next_taken <= offset < end:
            if next_taken == offset:
                offset += 1
            next_taken = next(rows, end)
        if offset < end:
            yield key, offset
