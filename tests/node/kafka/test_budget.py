"""Tests of `Budget`, which bounds the memory that all clients together can hold on a node."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.kafka.budget import Budget

HOLDINGS = st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 50), st.booleans()), max_size=40)


@given(HOLDINGS)
def test_the_sum_and_the_order_are_those_of_a_list(holdings: list[tuple[str, int, bool]]) -> None:
    """A `Budget` matches a list model in its total, and in ordering owners by their time without progress."""
    budget: Budget[str] = Budget(100)
    twin: list[tuple[str, int]] = []
    for owner, size, progress in holdings:
        budget.hold(owner, size, progress=progress)
        place = next((index for index, (name, _) in enumerate(twin) if name == owner), None)
        if place is not None and (progress or not size):
            del twin[place]
            place = None
        if place is not None:
            twin[place] = (owner, size)
        elif size:
            twin.append((owner, size))
        assert budget.bytes == sum(size for _, size in twin)
        assert budget.owners == tuple(name for name, _ in twin)
        assert budget.is_exceeded is (budget.bytes > 100)
        assert 0 <= budget.room <= max(0, 100 - budget.bytes)


def test_a_stalled_client_is_evicted_before_an_active_one() -> None:
    """A stalled client is first in line for eviction, even if an active client holds more bytes."""
    budget: Budget[str] = Budget(100)
    budget.hold("half a frame", 3)
    for _ in range(3):
        budget.hold("busy", 90)
        budget.hold("busy", 20, progress=True)
    assert budget.owners[0] == "half a frame"
