"""Tests that the corruption faults cause detectable damage, and restore files only when that is safe."""

import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.wire.batches import BatchError, check_crc, iterate_headers
from tests.chaos.faults.damage import (
    DamagedSnapshot,
    DamagedStore,
    batch_byte_ranges,
    corrupt_file,
    fresh_lines,
    pick,
    position_in,
)
from tests.chaos.stage import ClusterMisbehaved
from tests.partitions.stage import batch_of, changed

BATCHES = [changed(batch_of([b"value"] * 3), base_offset=3 * number, leader_epoch=0) for number in range(4)]
SHARES = [number / 149 for number in range(149)]


@pytest.fixture
def segment(tmp_path: Path) -> Path:
    path = tmp_path / "segment.log"
    path.write_bytes(b"".join(BATCHES))
    return path


def is_sound(path: Path) -> bool:
    """Return whether the segment has complete, contiguous batches with valid CRCs, up to the expected end offset."""
    log, offset = path.read_bytes(), 0
    try:
        for position, header in iterate_headers(log):
            check_crc(memoryview(log)[position : position + header.size], header)
            if header.base_offset != offset:
                return False
            offset = header.next_offset
    except BatchError:
        return False
    return offset == 12


def test_every_bit_flip_in_a_segment_is_detectable(segment: Path) -> None:
    """The fault flips exactly one bit, can hit any batch of the segment, and always makes the segment invalid."""
    sound, struck = segment.read_bytes(), set()
    assert is_sound(segment)
    for share in SHARES:
        position = position_in(segment, share)
        corrupt_file(segment, position, cut=False)
        damaged = segment.read_bytes()
        assert [place for place in range(len(sound)) if sound[place] != damaged[place]] == [position]
        assert (sound[position] ^ damaged[position]).bit_count() == 1
        assert not is_sound(segment), position
        struck.add(position // len(BATCHES[0]))
        segment.write_bytes(sound)
    assert struck == {0, 1, 2, 3}


def test_truncating_a_segment_always_loses_records(segment: Path) -> None:
    """The truncation fault always leaves a strict prefix of the segment."""
    sound = segment.read_bytes()
    for share in SHARES[::10]:
        corrupt_file(segment, position_in(segment, share), cut=True)
        assert sound.startswith(segment.read_bytes())
        assert not is_sound(segment)
        segment.write_bytes(sound)


def test_only_complete_batches_of_a_torn_segment_are_damaged(segment: Path) -> None:
    """The fault ignores a torn last batch, and damages the first byte if the segment has no complete batch."""
    with segment.open("r+b") as file:
        file.truncate(len(BATCHES[0]) * 3 + 20)
    assert batch_byte_ranges(segment) == [
        range(start, start + len(BATCHES[0])) for start in (0, len(BATCHES[0]), 2 * len(BATCHES[0]))
    ]
    segment.write_bytes(BATCHES[0][:20])
    assert position_in(segment, 0.9) == 0


def test_pick_maps_a_fraction_to_an_element() -> None:
    """`pick` maps fractions from 0 to 1 to the first through last element, and returns None for an empty sequence."""
    assert [pick("abc", share) for share in (0.0, 0.5, 0.999)] == ["a", "b", "c"]
    assert pick("", 0.5) is None


class FakeFaultContext:
    """A fake `FaultContext` with one stopped node, which starts on a damaged store or snapshot only if `does_start`."""

    living = (1,)

    def __init__(self, data_dir: Path, *, does_start: bool) -> None:
        self.data_dir, self.does_start = data_dir, does_start
        self.log = '1 up\n2 cannot go on\n  File "old.py"\n'  # of an earlier fault; real lines begin with the time
        self.dies_at_work = False
        self.target: Any = SimpleNamespace(
            stop_node=lambda node: None,
            kill=lambda node: None,
            data_dirs=lambda: {1: data_dir},
            log_tails=lambda: {1: self.log},
        )
        for name in ("store/000009.log", "store/000011.sst", "store/CURRENT", "store/MANIFEST-000005", "raft/snapshot"):
            (data_dir / name).parent.mkdir(exist_ok=True)
            (data_dir / name).write_bytes(b"0123456789")
        self.sound = self.files()

    def starts(self, _node: int) -> bool:
        assert self.files() != self.sound, "nothing was damaged"
        if self.does_start or self.dies_at_work:
            (self.data_dir / "store" / "000012.log").write_bytes(b"new")
        self.log += '3 up\n4 cannot go on\n  File "new.py"\n' if self.dies_at_work else "refused\n"
        return self.does_start

    def files(self) -> dict[str, bytes]:
        paths = (path for part in ("store", "raft") for path in (self.data_dir / part).glob("*"))
        return {path.name: path.read_bytes() for path in paths}


@pytest.mark.parametrize("fault", [DamagedStore, DamagedSnapshot])
@pytest.mark.parametrize("cut", [True, False])
def test_the_files_are_restored_if_the_node_refuses_to_start(tmp_path: Path, fault: type[DamagedStore], cut: bool) -> None:
    """If the node refuses to start on damaged files, the fault restores all files and deletes its backup copy."""
    stage: Any = FakeFaultContext(tmp_path, does_start=False)
    for share in (0.1, 0.4, 0.6, 0.9):
        struck = fault(0.0, 0, clean=True, cut=cut, place=share).begin(stage)
        assert "start refused" in struck.detail
        assert stage.files() == stage.sound
    assert not (tmp_path / "lost+found" / "kept").exists()


def test_damage_faults_handle_a_node_without_a_snapshot(tmp_path: Path) -> None:
    """If a node has no snapshot yet, the snapshot fault damages nothing, and the store fault restores only the store."""
    stage: Any = FakeFaultContext(tmp_path, does_start=False)
    shutil.rmtree(tmp_path / "raft")
    assert "nothing damaged" in DamagedSnapshot(0.0, 0, clean=True, cut=True, place=0.5).begin(stage).detail
    del stage.sound["snapshot"]
    assert "refused" in DamagedStore(0.0, 0, clean=True, cut=True, place=0.5).begin(stage).detail
    assert stage.files() == stage.sound


def test_a_node_that_starts_keeps_its_damaged_files(tmp_path: Path) -> None:
    """If the node starts despite the damage, the old files are not restored, because that would erase newer writes."""
    stage: Any = FakeFaultContext(tmp_path, does_start=True)
    struck = DamagedStore(0.0, 0, clean=False, cut=False, place=0.5).begin(stage)
    assert struck.detail.endswith("started")
    assert stage.files()["000012.log"] == b"new"
    assert stage.files() != stage.sound


def test_a_node_that_crashes_after_starting_keeps_what_it_has_written(tmp_path: Path) -> None:
    """If the node starts and then crashes, only the flipped bit is repaired, because it may have voted or acknowledged."""
    stage: Any = FakeFaultContext(tmp_path, does_start=False)
    stage.dies_at_work = True
    struck = DamagedStore(0.0, 0, clean=False, cut=False, place=0.5).begin(stage)
    assert "flipped back" in struck.detail
    assert stage.files() == stage.sound | {"000012.log": b"new"}


def test_a_damaged_snapshot_must_be_refused(tmp_path: Path) -> None:
    """The fault fails the round if a node starts on a damaged snapshot, because a CRC covers the entire snapshot.

    Damage to the store, in contrast, may hit unused bytes.
    """
    stage: Any = FakeFaultContext(tmp_path, does_start=True)
    with pytest.raises(ClusterMisbehaved, match="snapshot"):
        DamagedSnapshot(0.0, 0, clean=False, cut=False, place=0.5).begin(stage)


@pytest.mark.parametrize(
    ("before", "after", "fresh"),
    [
        ("", "cannot go on", "cannot go on"),
        ("up\ncannot go on\n", "up\ncannot go on\nrefused\n", "\nrefused\n"),
        ("long ago\n", "all\nof it\nis new\n", "all\nof it\nis new\n"),
    ],
)
def test_fresh_lines_returns_only_new_log_output(before: str, after: str, fresh: str) -> None:
    """`fresh_lines` returns only new log output, so that an earlier crash is not attributed to the current fault."""
    assert fresh_lines(before, after) == fresh
