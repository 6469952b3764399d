"""Tests that fault injection works on a disk that is already corrupt."""

import random
from types import SimpleNamespace
from typing import Any

from quorumlog.wire.batches import HEADER_SIZE
from tests.fakes.disk import SimDisk
from tests.partitions.stage import batch_of
from tests.sim.faults import EPOCH_BYTES, _skip_epoch_field


def test_corruption_injection_skips_epochs_and_tolerates_a_corrupt_length() -> None:
    """Corruption injection skips leader epochs, and stops parsing safely at a batch with a negative length."""
    disk = SimDisk(random.Random(1))
    batch = batch_of([b"a"])
    victim: Any = SimpleNamespace(disk=disk)
    disk.write_atomic("log", batch + batch)
    second = len(batch) + EPOCH_BYTES.start
    assert _skip_epoch_field(victim, "log", second) == len(batch) + EPOCH_BYTES.stop
    disk._files["log"].live[8] ^= 0x80
    assert _skip_epoch_field(victim, "log", second) == second
    assert _skip_epoch_field(victim, "log", HEADER_SIZE) == HEADER_SIZE
