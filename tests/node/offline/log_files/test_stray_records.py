"""Tests of `quorumlog stray salvage`, which takes only intact, committed records from a log."""

from pathlib import Path
from uuid import UUID

import pytest

from quorumlog.node.offline.log_files.stray_records import StrayRecords, StrayUnreadable
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.record import Record, build_batch

EIGHT = [build_batch([Record(value=b"%d" % number)]) for number in range(8)]
SIZE = len(EIGHT[0])
OFFSET, LENGTH, MAGIC, BODY = 6, 9, 16, 65  # a byte of each, within a batch


def records(value: bytes, producer_id: int = -1) -> bytes:
    """Build a batch with one record, which is transactional if a producer id is given."""
    if producer_id < 0:
        return build_batch([Record(value=value)])
    return build_batch([Record(value=value)], producer_id=producer_id, producer_epoch=0, base_sequence=0, is_transactional=True)


def end(producer_id: int, *, is_commit: bool) -> bytes:
    return build_marker(Marker(is_commit, 0), producer_id=producer_id, producer_epoch=0, wall_ms=0)


def store(directory: Path, *batches: bytes) -> Path:
    """Write a log in which batch i has offset i and leader epoch 0, and return its directory.

    A leader sets both fields, which are outside the CRC.
    """
    log = directory / f"orders-2-{UUID(int=5).hex}"
    log.mkdir()
    content = b"".join(offset.to_bytes(8, "big") + batch[8:12] + bytes(4) + batch[16:] for offset, batch in enumerate(batches))
    (log / "00000000000000000000.log").write_bytes(content)
    return log


def test_only_committed_records_are_restored(tmp_path: Path) -> None:
    """Salvage skips the records of aborted and open transactions, even if transactions overlap."""
    log = StrayRecords(
        store(
            tmp_path,
            records(b"plain"),
            records(b"aborted", 1),
            records(b"committed", 2),
            end(1, is_commit=False),
            records(b"second try", 1),
            end(2, is_commit=True),
            end(1, is_commit=True),
            records(b"open", 2),
        )
    )
    found = [record.value for batch in log.batches() for record in batch]
    assert found == [b"plain", b"committed", b"second try"]
    assert (log.topic, log.partition, log.count, log.largest, log.incomplete) == ("orders", 2, 3, 10, None)


def flip(log: Path, *positions: int) -> None:
    file = min(log.iterdir())
    data = bytearray(file.read_bytes())
    for position in positions:
        data[position] ^= 0x10
    file.write_bytes(data)


def values(log: StrayRecords) -> list[bytes]:
    return [bytes(record.value or b"") for batch in log.batches() for record in batch]


def test_a_partial_last_batch_is_not_a_gap(tmp_path: Path) -> None:
    """A partial last batch is not reported as a gap, because the killed node never acknowledged it."""
    log = store(tmp_path, records(b"first"), records(b"second"), records(b"third"))
    (file,) = log.iterdir()
    file.write_bytes(file.read_bytes()[:-3])
    found = StrayRecords(log)
    assert values(found) == [b"first", b"second"]
    assert found.incomplete is not None and not found.gaps


def test_another_directory_is_refused(tmp_path: Path) -> None:
    with pytest.raises(StrayUnreadable, match="not the directory of a partition"):
        StrayRecords(tmp_path)


@pytest.mark.parametrize("field", [LENGTH, MAGIC, BODY])
@pytest.mark.parametrize(
    ("corrupt", "gaps"),
    [
        ([0], ["offset 0"]),
        ([3], ["offset 3"]),
        ([7], ["offsets from 7 on"]),
        ([1, 2, 5], ["offsets 1 to 2", "offset 5"]),
        (list(range(8)), ["offsets from 0 on"]),
    ],
)
def test_the_batches_around_corrupt_ones_are_read(tmp_path: Path, field: int, corrupt: list[int], gaps: list[str]) -> None:
    log = store(tmp_path, *EIGHT)
    flip(log, *(number * SIZE + field for number in corrupt))
    found = StrayRecords(log)
    assert values(found) == [b"%d" % number for number in range(8) if number not in corrupt]
    assert ([str(gap) for gap in found.gaps], found.incomplete) == (gaps, None)


def test_a_raised_offset_before_a_corrupt_batch_hides_no_later_ones(tmp_path: Path) -> None:
    log = store(tmp_path, *EIGHT)
    flip(log, 2 * SIZE + OFFSET, 3 * SIZE + BODY)
    assert values(StrayRecords(log)) == [b"0", b"1", b"4", b"5", b"6", b"7"]


def test_a_missing_file_is_a_gap_and_compaction_leaves_none(tmp_path: Path) -> None:
    log = store(tmp_path, records(b"first"))
    (log / f"{5:020}.log").write_bytes((9).to_bytes(8, "big") + records(b"compacted")[8:])
    found = StrayRecords(log)
    assert (values(found), [str(gap) for gap in found.gaps]) == ([b"first", b"compacted"], ["offsets 1 to 4"])


def test_a_commit_after_a_gap_does_not_decide_records_before_it(tmp_path: Path) -> None:
    before = [records(b"committed", 2), records(b"aborted", 1), end(2, is_commit=True)]
    log = store(tmp_path, *before, end(1, is_commit=False), records(b"second try", 1), end(1, is_commit=True))
    flip(log, sum(map(len, before)) + BODY)
    found = StrayRecords(log)
    assert (values(found), found.undecided) == ([b"committed", b"second try"], [range(1, 2)])


@pytest.mark.slow
def test_no_corrupt_byte_revives_an_aborted_record_or_loses_one_silently(tmp_path: Path) -> None:
    batches = [records(b"aborted", 1), end(1, is_commit=False), records(b"kept", 1), end(1, is_commit=True), records(b"open", 1)]
    log = store(tmp_path, *batches)
    for position in range(sum(map(len, batches))):
        flip(log, position)
        found = StrayRecords(log)
        assert values(found) == [b"kept"] or (found.gaps and not values(found)), position
        flip(log, position)
