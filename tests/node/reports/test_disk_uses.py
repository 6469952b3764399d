"""Tests that each file of a data directory is counted for its use."""

from uuid import UUID

import pytest

from quorumlog.node.data_directory import STORE_DIRECTORY
from quorumlog.node.features.tiering import cache
from quorumlog.node.reports.disk_uses import sum_by_use
from quorumlog.partitions.log.directory import directory_name
from quorumlog.wire.ids import TopicPartition

ORDERS = directory_name(TopicPartition("orders", 0), UUID(int=1))
OFFSETS = directory_name(TopicPartition("__consumer_offsets", 0), UUID(int=2))


@pytest.mark.parametrize(
    ("path", "use"),
    [
        (f"{ORDERS}/0.log", "topics"),
        (f"{ORDERS}/0.log.cleaned", "copies"),
        (f"{OFFSETS}/0.log", "internal_topics"),
        (f"{STORE_DIRECTORY}/000009.sst", "store"),
        (f"{cache.DIRECTORY}/1/0.log", "cache"),
        ("stray/incomplete/0.log", "copies"),
        ("stray/orders-0/0.log", "stray"),
        ("lost+found/1", None),
    ],
)
def test_a_file_counts_for_one_use(path, use):
    assert sum_by_use([(path, 4096)]) == ({use: 4096} if use else {})
