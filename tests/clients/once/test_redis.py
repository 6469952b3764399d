"""Tests of storing an exactly-once consumer's offsets and event ids in Redis."""

import subprocess
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import redis

from quorumlog.admin.records.history import StoredPosition
from quorumlog.clients import once
from quorumlog.clients.once.errors import is_transient
from quorumlog.clients.once.stores import store_for
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("redis")
PLACE = ("orders", 3)


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    directory: Path = tmp_path_factory.mktemp("redis")
    socket = str(directory / "socket")
    words = ["redis-server", "--port", "0", "--unixsocket", socket, "--save", "", "--dir", str(directory)]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as server:
        try:
            client = redis.Redis(unix_socket_path=socket)
            wait_until(Path(socket).exists, "Redis listens", timeout_s=30)
            yield client
            client.close()
        finally:
            server.kill()


def test_effects_and_offsets_are_one_transaction(client: Any) -> None:
    first, second = store_for(client, timedelta(days=1)), store_for(client, timedelta(days=1))
    first.prepare()
    former = first.claim("billing", PLACE, lambda: 40)
    with first.advance("billing", former, 41, ["a", "a", None]) as (pipeline, is_new):
        assert is_new == [True, False, True]
        pipeline.incrby("total", 5)
    with pytest.raises(ZeroDivisionError), first.advance("billing", former, 42, ["b"]) as (pipeline, _):
        pipeline.incrby("total", 100)
        raise ZeroDivisionError

    current = second.claim("billing", PLACE, lambda: 0)
    assert current.offset == 41
    with pytest.raises(once.Fenced), first.advance("billing", former, 42):
        pytest.fail("a former owner gets no transaction")
    with second.advance("billing", current, 43, ["a", "b"]) as (pipeline, is_new):
        assert is_new == [False, True]
        pipeline.incrby("total", 1)
    assert client.get("total") == b"6"


def test_a_former_owner_in_its_transaction_is_refused(client: Any) -> None:
    store = store_for(client, timedelta(days=1))
    former = store.claim("late", PLACE, lambda: 0)
    with pytest.raises(redis.WatchError) as refused, store.advance("late", former, 1) as (pipeline, _):
        pipeline.set("late", 1)
        store.claim("late", PLACE, lambda: 0)
    assert is_transient(refused.value)
    assert client.get("late") is None


@pytest.mark.extended
def test_the_start_offsets_of_a_topic_are_stored_only_once(client: Any) -> None:
    store = store_for(client, timedelta(days=1))
    store.begin_topic("late", "orders", lambda: {0: 5, 1: 6})
    store.begin_topic("late", "orders", lambda: {0: 7, 1: 8, 2: 9})
    assert [store.claim("late", ("orders", number), lambda: 0).offset for number in range(3)] == [5, 6, 0]


@pytest.mark.extended
def test_a_history_lasts_until_a_move_or_an_earlier_version_takes_over(client: Any) -> None:
    store, key = store_for(client, timedelta(days=1)), "quorumlog:offsets:known:orders:3"
    client.hset(key, mapping={"epoch": 7, "offset": 5})  # as 6a475b0d stores it
    for discard in (lambda: client.hincrby(key, "epoch", 1), lambda: once.move_to(client, "known", *PLACE, 5)):
        store.store_confirmed("known", store.claim("known", PLACE, int).with_position(known := StoredPosition(5, "ab", 2, 4)))
        assert [store.claim("known", PLACE, int).position for _ in range(2)] == [known] * 2
        discard()
        assert [store.claim("known", PLACE, int).position for _ in range(2)] == [StoredPosition(5)] * 2
