"""Tests that a follower without consumers evicts its synced bytes from the page cache."""

from dataclasses import replace

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.page_cache import KEPT_BYTES, RELEASED_BYTES_MIN
from quorumlog.partitions.partition import PartitionSettings
from tests.fakes.disk import SimFile
from tests.partitions.follower_reads import in_state, read, take
from tests.partitions.stage import Host, send

MUCH = KEPT_BYTES + RELEASED_BYTES_MIN
CONFIG = TopicConfig(segment_bytes=3 * MUCH)


class Pair:
    """A leader and its follower, with the sizes of their page cache evictions recorded in `released`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, follower_host: Host | None = None) -> None:
        self.released: list[int] = []
        monkeypatch.setattr(SimFile, "forget_cached", lambda _file, size: self.released.append(size))
        self._hosts = Host(config=CONFIG), follower_host or Host(node_id=2, config=CONFIG)
        self.leader, self.follower = (in_state(host.open()) for host in self._hosts)

    def write(self, size: int) -> None:
        send(self.leader, [bytes(size)])
        take(self.follower, self.leader, high_watermark=self.leader.log_end_offset, epoch=self.leader.leader_epoch)
        for host, partition in zip(self._hosts, (self.leader, self.follower), strict=True):
            host.flush(partition)


def test_only_the_follower_releases_and_keeps_the_end_of_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair(monkeypatch)
    pair.write(MUCH)
    assert pair.released == [pair.follower.size - KEPT_BYTES]


def test_small_batches_are_released_together(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair(monkeypatch)
    for _ in range(19):
        pair.write(MUCH // 10)
    assert len(pair.released) == 2


def test_a_new_segment_is_released_from_its_beginning(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair(monkeypatch)
    pair.write(2 * MUCH)
    pair.write(MUCH)
    assert len(pair.follower.log.segments) == 2
    assert pair.released[1:] == [pair.follower.log.active.size - KEPT_BYTES]


def test_a_consumer_keeps_the_cache_until_the_next_leader_epoch(monkeypatch: pytest.MonkeyPatch) -> None:
    pair = Pair(monkeypatch)
    pair.write(1)
    read(pair.follower, 0)
    pair.write(MUCH)
    assert pair.released == []
    for partition in (pair.leader, pair.follower):
        in_state(partition, epoch=2, change=2)
    pair.write(1)
    assert len(pair.released) == 1


@pytest.mark.parametrize("reason", ["compacted", "setting"])
def test_a_follower_may_keep_everything(reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    config = replace(CONFIG, cleanup_policy="compact") if reason == "compacted" else CONFIG
    pair = Pair(monkeypatch, Host(node_id=2, config=config, settings=PartitionSettings(caches_followers=reason == "setting")))
    pair.write(MUCH)
    assert pair.released == []
