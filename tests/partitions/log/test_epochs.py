"""Tests of the leader epoch history, compared with a list of the epoch of every offset."""

import random

import hypothesis.strategies as st
from hypothesis import given

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.epochs import LeaderEpochs
from quorumlog.partitions.log.part import DropPoint
from tests.fakes.store import SimStore
from tests.partitions.stage import TOPIC_ID


@given(
    runs=st.lists(st.tuples(st.integers(1, 3), st.integers(1, 4)), min_size=1, max_size=12),
    cut=st.one_of(st.none(), st.integers(0, 40)),
    asked=st.lists(st.integers(0, 40), max_size=5),
)
def test_history_equals_a_list_of_epochs(runs: list[tuple[int, int]], cut: int | None, asked: list[int]) -> None:
    """Lookups in the epoch history match a plain list, also after a truncation and after reloading from the store."""
    store, keys = SimStore(random.Random(1)), Keys(TOPIC_ID, 0)
    history, epoch = LeaderEpochs(keys), 0
    twin: list[int] = []
    for step, count in runs:
        epoch += step
        batch = WriteBatch()
        history.assign(epoch, len(twin), batch)
        store.write(batch)
        twin += [epoch] * count
    if cut is not None:
        batch = WriteBatch()
        history.truncate(cut, batch)
        store.write(batch)
        twin = twin[:cut]
    for view in (history, LeaderEpochs.load(store, keys)):
        assert view.latest == (twin[-1] if twin else -1)
        for offset, expected in enumerate(twin):
            assert view.epoch_at(offset) == expected
            assert view.has_data_from(offset) == (twin[-1] not in twin[:offset])
        for epoch in asked:
            assert view.end_of(epoch, len(twin)) == end_in(twin, epoch)


def end_in(twin: list[int], epoch: int) -> tuple[int, int]:
    held = [e for e in twin if e <= epoch]
    return (max(held) if held else epoch), len(held)


def test_epochs_below_the_log_start_go_and_the_newest_stays() -> None:
    """Epochs below the log start are dropped, except the newest, which is the lower bound for later appends."""
    store, keys = SimStore(random.Random(1)), Keys(TOPIC_ID, 0)
    history, batch = LeaderEpochs(keys), WriteBatch()
    for epoch, start in ((1, 0), (2, 10), (3, 20)):
        history.assign(epoch, start, batch)
    history.drop_below(DropPoint(15, 0, 0), batch)
    assert list(history.epochs) == [2, 3]
    history.drop_below(DropPoint(500, 0, 0), batch)
    store.write(batch)
    assert list(LeaderEpochs.load(store, keys).epochs) == list(history.epochs) == [3]
