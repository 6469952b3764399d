"""Tests of quota precedence and of rate accounting, compared with naive implementations."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.access.entries import QuotaEntity
from quorumlog.metadata.access.quotas import (
    CONNECTION_CREATION_RATE,
    CONTROLLER_MUTATION_RATE,
    NAME_LENGTH_MAX,
    PRODUCER_BYTE_RATE,
)
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.security import quotas
from quorumlog.security.quotas import QuotaUsage, Reserve, limit_of_client

EACH = ""
ORDER = [
    ("alice", "app"), ("alice", EACH), ("alice", None), (EACH, "app"), (EACH, EACH), (EACH, None), (None, "app"), (None, EACH),
]  # fmt: skip
SEPARATE_FOR_BOTH, SEPARATE_FOR_USER = {0, 1, 3, 4}, {2, 5}


@given(held=st.sets(st.integers(0, len(ORDER) - 1)))
def test_the_most_precise_limit_applies(held: set[int]) -> None:
    """The first quota in Kafka's precedence order applies, and its entity decides which clients share it."""
    limits = PersistentMap({QuotaEntity(*ORDER[index]): PersistentMap({PRODUCER_BYTE_RATE: index + 1.0}) for index in held})
    found = limit_of_client(limits, PRODUCER_BYTE_RATE, "alice", "app")
    if not held:
        assert found is None
        return
    first = min(held)
    assert found is not None
    assert found.value == first + 1
    user = "alice" if first in SEPARATE_FOR_BOTH | SEPARATE_FOR_USER else None
    assert found.sharers == QuotaEntity(user, None if first in SEPARATE_FOR_USER else "app")


@pytest.mark.parametrize("index", range(len(ORDER)))
def test_each_kind_of_limit_applies_if_there_is_no_more_precise_one(index: int) -> None:
    limits = PersistentMap(
        {
            QuotaEntity(*entity): PersistentMap({PRODUCER_BYTE_RATE: float(rank)})
            for rank, entity in enumerate(ORDER)
            if rank >= index
        }
    )
    assert limit_of_client(limits, PRODUCER_BYTE_RATE, "alice", "app").value == index


@given(steps=st.lists(st.tuples(st.integers(0, 15), st.integers(1, 1_000)), min_size=1, max_size=40))
def test_no_period_has_more_than_its_share_and_the_reserve(steps: list[tuple[int, int]]) -> None:
    """The throttle time ensures that no period exceeds the rate by more than a ten-second burst."""
    reserve, now, limit, used = Reserve(burst_s=10.0), 0, 50.0, list[tuple[int, int]]()
    for pause, amount in steps:
        now += pause
        used.append((now, amount))
        excess = max(sum(size for at, size in used if at >= start) / limit - (now - start) - 10 for start, _ in used)
        assert reserve.use(amount, limit, now) == pytest.approx(excess, abs=1e-6)


def test_a_client_that_obeys_throttling_keeps_to_its_limit() -> None:
    """A greedy client that obeys its throttle times sends one initial burst, and then its quota every second."""
    reserve, now, sent = Reserve(burst_s=10.0), 0.0, Counter[int]()
    while now < 3600:
        sent[int(now)] += 100
        now += max(0.0, reserve.use(100, 1000.0, now)) + 0.001
    assert sent[0] == pytest.approx(11_000, abs=200)
    assert {sent[second] for second in range(1, 3600)} <= {900, 1000, 1100}


def test_usage_beyond_the_maximum_throttle_time_is_dropped() -> None:
    """Usage beyond the maximum throttle time is dropped, so one costly request does not delay a client for minutes."""
    reserve = Reserve(burst_s=10.0)
    assert reserve.use(100_000, 100.0, now=5.0, wait_max_s=1.0) == 1.0
    assert reserve.use(0, 100.0, now=6.0, wait_max_s=1.0) == 0.0


def test_a_lower_limit_does_not_punish_what_the_former_one_allowed() -> None:
    """After its quota is lowered, a client that had used half of its burst allowance has half of the new one."""
    reserve = Reserve(burst_s=10.0)
    assert reserve.use(500_000_000, 100_000_000.0, now=5.0) == -5.0
    assert reserve.use(1_000, 1_000.0, now=5.0) == -4.0


def test_partitions_are_changed_in_bursts() -> None:
    """The partition mutation quota allows a burst of eleven seconds' worth, and throttles any excess."""
    usage = QuotaUsage(PersistentMap({QuotaEntity("alice"): PersistentMap({CONTROLLER_MUTATION_RATE: 2.0})}))
    limit = usage.limit(CONTROLLER_MUTATION_RATE, "alice", "any", now=0.0)
    assert limit is not None
    assert [usage.use(CONTROLLER_MUTATION_RATE, limit, amount, now=5.0) for amount in (22, 10, 0)] == [0, 5, 5]
    assert usage.use(CONTROLLER_MUTATION_RATE, limit, 0, now=8.0) == 2


def test_the_number_of_tracked_addresses_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Quota usage is tracked for a bounded number of recent addresses, and an active address is not evicted."""
    monkeypatch.setattr(quotas, "REMEMBERED_MAX", 10)
    usage = QuotaUsage(PersistentMap({QuotaEntity(ip=EACH): PersistentMap({CONNECTION_CREATION_RATE: 1.0})}))
    for number in range(100):
        for ip in ("10.0.0.1", f"10.0.1.{number}"):
            limit = usage.limit(CONNECTION_CREATION_RATE, ip, now=0.0)
            assert limit is not None
            waited = usage.use(CONNECTION_CREATION_RATE, limit, 1, now=0.0)
            assert (waited > 0) == (ip == "10.0.0.1" and number >= 10)
    long = usage.limit(CONNECTION_CREATION_RATE, "x" * 30_000, now=0.0)
    assert long is not None
    assert len(long.sharers.ip or "") <= NAME_LENGTH_MAX
    assert len(usage._used) <= 10
    assert len(usage._limits) <= 10


def test_a_client_is_forgotten_when_its_reserve_is_full_again() -> None:
    """Clients that come and go leave nothing, and one that is still in debt is remembered."""
    usage = QuotaUsage(PersistentMap({QuotaEntity(ip=EACH): PersistentMap({CONNECTION_CREATION_RATE: 1.0})}))

    def connect(ip: str, count: int, now: float) -> float:
        limit = usage.limit(CONNECTION_CREATION_RATE, ip, now=now)
        assert limit is not None
        return usage.use(CONNECTION_CREATION_RATE, limit, count, now)

    for number in range(100):
        connect(f"10.0.1.{number}", 1, now=2.0 * number)
    assert len(usage._used) == 1
    wait_s = connect("10.0.0.1", 100, now=200.0)
    connect("10.0.0.2", 1, now=210.0)
    assert connect("10.0.0.1", 0, now=210.0) == wait_s - 10 > 0


def test_the_limits_of_former_clients_are_forgotten() -> None:
    usage = QuotaUsage()
    for number in range(100):
        usage.limit(CONTROLLER_MUTATION_RATE, "alice", f"client-{number}", now=number * quotas.REMEMBERED_S / 10)
    assert len(usage._limits) <= 10
