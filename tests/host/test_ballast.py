"""Tests that the ballast occupies real blocks, and counts only those."""

import os

from quorumlog.host.ballast import BALLAST, Ballast

MIB = 1 << 20


def test_the_ballast_occupies_its_size_until_it_is_released(tmp_path):
    ballast = Ballast(str(tmp_path))
    for size in (2 * MIB, MIB):
        ballast.resize(size)
        assert Ballast(str(tmp_path)).size == size
    ballast.release()
    assert (ballast.size, (tmp_path / BALLAST).stat().st_size) == (0, 0)


def test_a_copy_with_a_hole_is_no_ballast(tmp_path):
    (tmp_path / BALLAST).touch()
    os.truncate(tmp_path / BALLAST, MIB)
    assert Ballast(str(tmp_path)).size == 0
