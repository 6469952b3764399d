"""Tests that the journal's block format distinguishes an interrupted write from corruption."""

import itertools
import random

import pytest

from quorumlog.partitions.journal.blocks import (
    BLOCK_BYTES,
    PAYLOAD_BYTES,
    JournalContents,
    Write,
    decode_ring,
    encode_entry,
    revocation,
)
from tests.fakes.disk import SECTOR_BYTES

RING_SIZE = 4
A, B, C = (Write("d/f", 3900 * number, random.Random(number).randbytes(3900)) for number in range(3))


def ring_of(*entries: list[Write], start: int = RING_SIZE) -> bytearray:
    """Build a journal ring with the given entries, each synced before the next, over a full lap of stale blocks."""
    ring, number = bytearray(RING_SIZE * BLOCK_BYTES), start - RING_SIZE
    for writes in (*[[Write("old/f", 0, b"o" * 3900)]] * RING_SIZE, *entries):
        blocks = encode_entry(writes, number=number, start=start, synced=number, ring_size=RING_SIZE)
        for at in range(0, len(blocks), BLOCK_BYTES):
            ring[place(number % RING_SIZE)] = blocks[at : at + BLOCK_BYTES]
            number += 1
    return ring


def place(index: int, size: int = BLOCK_BYTES) -> slice:
    return slice(index * size, (index + 1) * size)


@pytest.mark.parametrize("start", range(RING_SIZE, 2 * RING_SIZE))
def test_writes_are_read_back_across_blocks_and_the_end_of_the_ring(start: int) -> None:
    for size in (1, *range(PAYLOAD_BYTES - 50, PAYLOAD_BYTES)):
        writes = [Write("é/f", 1 << 40, b"x" * size), Write("é/g", 0, b"\0")]
        assert decode_ring(ring_of(writes, [A], start=start)) == JournalContents({"é": writes, "d": [A]})


def test_a_revocation_concerns_the_earlier_writes_of_one_directory() -> None:
    other = Write("d2/f", 0, b"x")
    assert decode_ring(ring_of([A, other], [revocation("d")], [B])) == JournalContents({"d2": [other], "d": [B]})


@pytest.mark.parametrize(("torn", "other"), [(3, 0), (0, 3)])
def test_a_torn_entry_is_ignored_and_not_reported_as_damage(torn: int, other: int) -> None:
    """A torn two-block entry is ignored without a damage report, whichever of its sectors were written."""
    old, new = ring_of([A], start=6), ring_of([A], [B, C], start=6)
    for written, of_other in itertools.product(range(256), (0, 0x5A, 0xFF)):
        ring, sectors = old.copy(), written << 8 * torn | of_other << 8 * other
        for sector in range(8 * RING_SIZE):
            if sectors >> sector & 1:
                ring[place(sector, SECTOR_BYTES)] = new[place(sector, SECTOR_BYTES)]
        assert decode_ring(ring) == JournalContents({"d": [A, B, C] if ring == new else [A]}), sectors


@pytest.mark.parametrize("slot", [0, 1], ids=["an earlier block", "the newest block"])
def test_every_damaged_byte_is_reported_or_harmless(slot: int) -> None:
    """A flipped bit in any byte of a journal block is either reported as damage or loses no write.

    The chosen bit turns the number in a sector into that of the previous lap.
    """
    ring = ring_of([A], [B])
    for at in range(slot * BLOCK_BYTES, (slot + 1) * BLOCK_BYTES):
        ring[at] ^= RING_SIZE
        found = decode_ring(ring)
        assert found.writes == {"d": [A, B] if found.damage is None else [(B, A)[slot]]}, at
        ring[at] ^= RING_SIZE


def test_a_zeroed_or_misplaced_sector_of_the_newest_block_is_damage() -> None:
    for sector, is_zeroed in itertools.product(range(8), (True, False)):
        ring = ring_of([A])
        ring[place(sector, SECTOR_BYTES)] = bytes(SECTOR_BYTES) if is_zeroed else ring[place(sector + 8, SECTOR_BYTES)]
        assert decode_ring(ring).damage == "the block at byte 0 is not valid"


@pytest.mark.parametrize("size", [SECTOR_BYTES, BLOCK_BYTES])
def test_old_sectors_in_a_synced_block_are_damage(size: int) -> None:
    ring = ring_of([A], [B])
    ring[:size] = ring_of()[:size]
    assert decode_ring(ring) == JournalContents({"d": [B]}, "the disk has lost a write of the block at byte 0")


def test_damage_of_a_free_block_is_harmless() -> None:
    ring = ring_of([A])
    ring[place(2)] = bytes(BLOCK_BYTES)
    assert decode_ring(ring) == JournalContents({"d": [A]})


@pytest.mark.parametrize("size", [0, 100, BLOCK_BYTES, RING_SIZE * BLOCK_BYTES - 1, RING_SIZE * BLOCK_BYTES + 1])
def test_a_journal_of_the_wrong_size_is_damaged(size: int) -> None:
    assert decode_ring((ring_of([A], [B]) + b"x")[:size]).damage is not None
