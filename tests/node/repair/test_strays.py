"""Tests the limits of the tails under `stray/`."""

import json
import random
from unittest.mock import Mock, patch

from quorumlog.node.repair import strays
from tests.fakes.disk import SimDisk

LOG = "t-0-" + "0" * 32


def disk_with(*names):
    """Return a disk whose `stray/` has 100 bytes under each name, saved one millisecond apart."""
    disk = SimDisk(random.Random(1))
    for name in names:
        disk.make_directory(f"stray/{name}")
        disk.write_atomic(f"stray/{name}/0.log", bytes(100))
    reasons = {name: {"reason": "a reason", "at_ms": at_ms} for at_ms, name in enumerate(names, 1)}
    disk.write_atomic("stray/reasons.json", json.dumps(reasons).encode())
    return disk


def strays_at(disk, wall_ms, *, may_expire=True):
    return strays.Strays(disk, clock=None, agreed_clock=Mock(read=lambda: (wall_ms, may_expire)), tasks=None)


def test_only_tails_expire_and_only_by_a_trusted_clock():
    disk = disk_with(LOG, f"{LOG}.5.1", f"{LOG}.5.2.tail")
    assert strays_at(disk, 2 * strays.TAIL_KEPT_MS, may_expire=False)._expire_tails() == 1
    assert strays_at(disk, 2 * strays.TAIL_KEPT_MS)._expire_tails() == 0
    assert sorted(disk.list("stray")) == ["reasons.json", LOG, f"{LOG}.5.1"]


def test_the_oldest_tails_make_room_but_the_newest_stays(monkeypatch):
    disk = disk_with(*(f"{LOG}.5.{epoch}.tail" for epoch in (9, 10, 11)))
    for bytes_max, kept_epochs in ((250, (10, 11)), (50, (11,))):
        monkeypatch.setattr(strays, "TAIL_BYTES_MAX", bytes_max)
        strays_at(disk, 10)._expire_tails()
        assert sorted(disk.list("stray")) == ["reasons.json", *(f"{LOG}.5.{epoch}.tail" for epoch in kept_epochs)]


def test_the_files_of_a_tail_are_opened_once():
    disk = disk_with(f"{LOG}.5.1.tail", f"{LOG}.5.2.tail")
    owner = strays_at(disk, 10)
    with patch.object(disk, "open", wraps=disk.open) as opened:
        assert [owner._expire_tails() for _ in range(3)] == [2, 2, 2]
    assert sum(call.args[0].endswith(".log") for call in opened.call_args_list) == 2
