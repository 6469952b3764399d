"""Tests that generated records follow the clients' partitioner, and that only one process sends each key."""

import functools
import gzip
import itertools
import random
from pathlib import Path

import pytest
from aiokafka.partitioner import DefaultPartitioner

from quorumlog.chaos.load.pieces import unkeyed

from .pieces import NO_KEY_GIVEN, REAL_EVENTS, keyed, partition_of, share_of

PARTITIONS = 7


@pytest.fixture
def no_real_events(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(REAL_EVENTS, raising=False)


def test_keys_go_where_clients_put_them() -> None:
    """`partition_of` matches the default partitioner, so the history can name a partition without a response."""
    everywhere = list(range(PARTITIONS))
    for key in (b"key-%d" % number for number in range(200)):
        assert partition_of(key, PARTITIONS) == DefaultPartitioner()(key, everywhere, everywhere)


def is_of_share(share: int, key: bytes) -> bool:
    return share_of(key, 4) == share


@pytest.mark.usefixtures("no_real_events")
def test_each_key_has_one_process() -> None:
    """No two producer processes share a key, and each process sends to more than one partition."""
    keys: list[set[bytes]] = []
    for share in range(4):
        sent = list(itertools.islice(keyed(PARTITIONS, functools.partial(is_of_share, share)), 300))
        assert len({piece.partition for piece in sent}) > 1
        keys.append({piece.key or b"" for piece in sent})
    assert len(set[bytes]().union(*keys)) == sum(len(some) for some in keys)


def test_real_order_lines_are_repeated_endlessly(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The order lines of a file are sent in a loop, and a line without a customer gets a placeholder key."""
    with gzip.open(tmp_path / "lines.csv.gz", "wt") as file:
        file.write("CustomerID,Quantity\n17850,6\n,2\n")
    monkeypatch.setenv(REAL_EVENTS, str(tmp_path / "lines.csv.gz"))
    sent = list(itertools.islice(keyed(PARTITIONS, lambda key: True), 5))
    assert [piece.key for piece in sent] == [b"17850", NO_KEY_GIVEN, b"17850", NO_KEY_GIVEN, b"17850"]
    assert sent[0].body == b'{"CustomerID": "17850", "Quantity": "6"}'


def test_the_seed_determines_the_unkeyed_records() -> None:
    """The same seed generates the same unkeyed records, and only for the given partitions."""
    first, again, other = (list(itertools.islice(unkeyed(random.Random(seed), [2, 5]), 50)) for seed in (1, 1, 2))
    assert first == again != other
    assert {piece.partition for piece in first} == {2, 5}
