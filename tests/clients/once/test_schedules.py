"""Tests that records take effect exactly once and in order under random crashes, database failures and rebalances."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from quorumlog.clients.once import Fenced, tables
from quorumlog.clients.once.ownership import Claim, Ownership
from tests.clients.once.group import ExactlyOnceSimulation, simulation_factory
from tests.sorting import slow_except

SEEDS = 40


@pytest.fixture
def world_of() -> Iterator[Callable[..., ExactlyOnceSimulation]]:
    with simulation_factory() as create:
        yield create


@pytest.mark.parametrize("by_event_id", slow_except([True], [False, True]))
def test_each_record_takes_effect_once_and_in_order(world_of: Callable[..., ExactlyOnceSimulation], by_event_id: bool) -> None:
    effects = 0
    for seed in range(SEEDS):
        world = world_of(seed, by_event_id=by_event_id)
        world.run()
        assert (seed, world.anomalies()) == (seed, set())
        effects += len(world.effects())
    assert effects > 20 * SEEDS


def test_a_move_takes_effect_without_a_new_record(world_of: Callable[..., ExactlyOnceSimulation]) -> None:
    world = world_of(0)
    world.run()
    with world.database.begin() as connection:
        assert connection.execute("DELETE FROM effects WHERE part = 0").rowcount
        tables.move_to(connection, "billing", "orders", 0, 0)
    world.run(ticks=0)
    assert world.anomalies() == set()


def without_fencing(target: Any, name: str, claim: Claim, next_offset: int) -> None:
    with contextlib.suppress(Fenced):
        real_advance(target, name, claim, next_offset)


def with_the_current_epoch(target: Any, name: str, claim: Claim, next_offset: int) -> None:
    """Advance the offset with the stored owner epoch instead of the claim's, a planted bug that defeats fencing."""
    epoch, _ = target.execute(
        "SELECT owner_epoch, next_offset FROM quorumlog_offsets WHERE partition_ = ?", claim.partition[1:]
    ).fetchone()
    real_advance(target, name, Claim(claim.partition, epoch, claim.offset), next_offset)


def in_its_own_transaction(target: Any, name: str, claim: Claim, next_offset: int) -> None:
    real_advance(target, name, claim, next_offset)
    target.commit()


real_advance = tables.advance


@pytest.mark.parametrize(
    ("planted", "anomaly"),
    [(without_fencing, "twice"), (with_the_current_epoch, "twice"), (in_its_own_transaction, "lost")],
)
def test_planted_bugs_are_found(
    world_of: Callable[..., ExactlyOnceSimulation], monkeypatch: pytest.MonkeyPatch, planted: Callable[..., None], anomaly: str
) -> None:
    monkeypatch.setattr(tables, "advance", planted)
    monkeypatch.setattr(tables, "check_advanced", lambda *_: None)  # it would notice the first of them
    for seed in range(SEEDS):
        world = world_of(seed)
        world.run()
        if anomaly in world.anomalies():
            return
    pytest.fail(f"{SEEDS} seeds do not find it")


def test_the_backoff_grows_until_records_are_processed() -> None:
    ownership, partition = Ownership(), ("orders", 0)
    now = 0.0
    for pause_s in (0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 10.0, 10.0):
        ownership.on_claimed(Claim(partition, 1, 0))
        assert ownership.on_failed(partition, now) == now
        assert list(ownership.due(now + 0.99 * pause_s)) == []
        now += 1.01 * pause_s
        assert list(ownership.due(now)) == [partition]
    ownership.on_claimed(Claim(partition, 1, 0))
    ownership.on_processed(partition, 1)
    assert ownership.on_failed(partition, now) == 0.0
    ownership.on_revoked(partition)
    assert list(ownership.due(now + 100)) == []
