"""Tests of the advice that `quorumlog features describe` gives during an upgrade.

tests/upgrade has complete upgrades.
"""

import pytest

from quorumlog.admin.features import FEATURE, Feature, Levels


@pytest.mark.parametrize(
    ("level", "ranges", "expected"),
    [
        (1, {1: (1, 2), 2: (1, 1)}, ["node 2 runs an older version: it supports 1 to 1"]),
        (1, {1: (1, 2), 2: (1, 2)}, ["all nodes support level 2 of quorumlog.version: quorumlog features upgrade"]),
        (2, {1: (1, 2), 2: (1, 2)}, []),
    ],
)
def test_the_next_step_is_named(level: int, ranges: dict[int, tuple[int, int]], expected: list[str]) -> None:
    assert Levels({FEATURE: Feature(level, 1, 2)}, ranges).findings() == expected
    assert Levels({"metadata.version": Feature(25, 7, 25)}, {}).findings() == []  # Apache Kafka
