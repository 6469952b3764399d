"""Tests of the backup file format without a cluster: round trips, and detection of damage."""

import errno
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import AdminError
from quorumlog.admin.backup import files
from quorumlog.admin.backup.blocks import encode, read_block, summaries
from quorumlog.admin.backup.catalogue import Catalogue, locked
from quorumlog.admin.backup.verify import check
from quorumlog.admin.records.block import Block
from tests.admin.backing_up import write
from tests.cli.conftest import Run

content = st.none() | st.binary(max_size=9)
record = st.tuples(
    st.integers(1, 5),  # to the next offset
    st.integers(-1, 1 << 42),
    content,
    content,
    st.none() | st.lists(st.tuples(st.text(max_size=3), content), max_size=2).map(tuple),
)


def block_of(records: list[tuple[Any, ...]], start: int = 0) -> Block:
    """Return a backup block of the records, each of which begins with its distance from the previous offset."""
    offsets = [start + sum(record_fields[0] for record_fields in records[: index + 1]) for index in range(len(records))]
    return Block(0, offsets, *([record_fields[column] for record_fields in records] for column in range(1, 5)))


def rows_of(block: Block) -> list[tuple[Any, ...]]:
    return list(zip(block.offsets, block.times_ms, block.keys, block.values, block.headers, strict=True))


@given(st.lists(st.lists(record, min_size=1, max_size=6), min_size=1, max_size=4), st.data())
def test_records_come_back_and_are_counted_as_in_a_list(
    tmp_path_factory: pytest.TempPathFactory, found: list[list[tuple[Any, ...]]], data: st.DataObject
) -> None:
    """Range reads, and counts of records before an offset or a time, match those of a plain list of the records."""
    root = tmp_path_factory.mktemp("backup")
    blocks: list[Block] = []
    for records in found:
        blocks.append(block_of(records, blocks[-1].offsets[-1] if blocks else 0))
    with mock.patch.object(files, "FILE_BYTES", data.draw(st.sampled_from([1, 300, 1 << 20]))):
        partition = write(root, blocks).partitions[0]
    folder = root / "topics" / "orders"
    rows = [
        row
        for block in blocks
        for row in zip(block.offsets, block.times_ms, block.keys, block.values, block.headers, strict=True)
    ]
    start, end = sorted(data.draw(st.tuples(st.integers(0, len(rows)), st.integers(0, len(rows)))))
    read = [row for block in files.records(folder, 0, partition, start, end) for row in rows_of(block)]
    assert read == rows[start:end]
    offset = data.draw(st.integers(0, rows[-1][0] + 2))
    assert files.count_below(folder, partition, offset) == sum(row[0] < offset for row in rows)
    until_ms = data.draw(st.sampled_from([row[1] for row in rows]) | st.integers(0, 1 << 43))
    first = next((index for index, row in enumerate(rows) if row[1] >= until_ms), len(rows))
    assert files.count_before(folder, partition, until_ms) == first
    assert check(Catalogue(root)).problems == []


def test_verify_names_what_is_damaged(run: Run, tmp_path: Path) -> None:
    """`backup verify` names any file that has a flipped bit, is truncated, or is missing."""
    write(tmp_path, [block_of([(1, 5, b"k", b"v" * 50, None)] * 3)])
    assert run("backup", "verify", tmp_path).output.startswith("valid: 1 topic, 3 records, ")
    for path in sorted(tmp_path.rglob("*.*")):
        before = path.read_bytes()
        for position in range(0, len(before), 1 if path.suffix == ".records" else 40):
            path.write_bytes(before[:position] + bytes([before[position] ^ 1]) + before[position + 1 :])
            found = run("backup", "verify", tmp_path)
            assert found.exit_code == 1 and path.name in found.output, (position, found.output)
        path.write_bytes(before[:-1])
        assert path.name in run("backup", "verify", tmp_path).output
        path.unlink()
        assert path.name in run("backup", "verify", tmp_path).output
        path.write_bytes(before)
    assert run("backup", "verify", tmp_path).exit_code == 0


def test_a_full_disk_leaves_the_existing_backup_valid(tmp_path: Path) -> None:
    """A backup stays valid after a failed write: a half-written block is ignored, and the next run removes it."""
    topic = write(tmp_path, [block_of([(1, 5, None, b"first", None)])])
    catalogue, (file,) = Catalogue(tmp_path), topic.partitions[0].files
    path = catalogue.folder("orders") / file.name
    with path.open("ab") as half:
        half.write(b"half a block")
    assert check(catalogue).problems == []
    full = OSError(errno.ENOSPC, "No space left on device")
    with mock.patch("os.open", side_effect=full), pytest.raises(AdminError, match="No space left on device"):
        files.TopicWriter(catalogue, topic).append(block_of([(1, 5, None, b"second", None)], start=1))
    stored = catalogue.load_topic("orders")
    assert stored.partitions[0].files == [file] and stored.records == 1
    catalogue.remove_leftovers(stored)
    assert path.stat().st_size == file.size


def test_a_block_header_has_the_documented_layout(tmp_path: Path) -> None:
    """A block header has the layout in docs/architecture/backup.md, so that old backups stay readable."""
    block = Block(0, [7, 9], [1000, 900], [b"k", None], [None, b""], [(("h", b"1"), ("h", None)), None])
    path = tmp_path / "0-000001.records"
    path.write_bytes(b"QLRECS\x00\x01" + encode(block))
    data = path.read_bytes()
    assert [int.from_bytes(data[start:end]) for start, end in ((8, 12), (16, 20), (20, 28), (28, 36), (36, 44))] == [
        len(data) - 44,
        2,
        7,
        9,
        1000,
    ]
    (summary,) = summaries(path, len(data))
    read = read_block(path, 0, summary)
    assert (list(read.offsets), list(read.values), list(read.headers)) == ([7, 9], [None, b""], list(block.headers))


def test_a_locked_backup_directory_is_refused(run: Run, tmp_path: Path) -> None:
    with locked(tmp_path):
        refused = run("backup", "restore", tmp_path)
    assert refused.exit_code == 1 and "another command uses" in refused.output
    nothing = run("backup", "verify", tmp_path)
    assert nothing.exit_code == 1 and "contains no backup" in nothing.output
