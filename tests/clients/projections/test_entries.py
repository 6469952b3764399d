"""Tests of the in-memory and on-disk stores of a view's entries, compared with a dictionary."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.clients.projections.entries import ENTRY_BYTES, Change, Entries, MemoryEntries, ViewError, decoded, open_entries
from quorumlog.clients.projections.topics import TopicEnds, TopicInfo, now_ms
from quorumlog.clients.projections.view import View, is_outdated

KEYS = st.sampled_from([b"a", b"b", "é".encode(), b"\xff", b""]).map(decoded)
BATCHES = st.lists(st.lists(st.tuples(KEYS, st.none() | st.binary(max_size=3), st.just(7)), max_size=5), max_size=5)


def in_memory(_: Path) -> Entries:
    return MemoryEntries(2**20)


def on_disk(path: Path) -> Entries:
    return open_entries(path, "customers")


@pytest.mark.parametrize("create", [in_memory, on_disk])
def test_entries_are_a_dictionary(create: Callable[[Path], Entries], tmp_path_factory: pytest.TempPathFactory) -> None:
    @settings(max_examples=15)
    @given(BATCHES)
    def check(batches: list[list[Change]]) -> None:
        entries, expected = create(tmp_path_factory.mktemp("view") / "file"), dict[str, bytes]()
        for number, batch in enumerate(batches):
            entries.apply(batch, {0: number, number: 1})
            for key, value, _ in batch:
                if value is None:
                    expected.pop(key, None)
                else:
                    expected[key] = value
            assert {key: entries.get(key) for key in entries.keys()} == expected  # noqa: SIM118
            assert len(entries) == len(expected)
            assert entries.partitions_of([*expected, "other"]) == dict.fromkeys(expected, 7)
        entries.close()

    check()


def test_entries_on_disk_survive_a_restart_and_an_unfinished_rebuild(tmp_path: Path) -> None:
    path = tmp_path / "file"
    entries = open_entries(path, "customers")
    entries.topic_id, entries.complete_ms = "T1", 17
    entries.apply([("a", b"1", 0)], {0: 5, 1: 7})
    successor = entries.successor()  # the process ends before it is complete
    successor.apply([("b", b"2", 0)], {0: 1})
    assert entries.keys() == ["a"]
    entries.close()

    entries = open_entries(path, "customers")
    assert (entries.keys(), entries.positions, entries.topic_id, entries.complete_ms) == (["a"], {0: 5, 1: 7}, "T1", 17)
    successor = entries.successor()
    successor.apply([("c", b"3", 0)], {0: 9})
    successor.publish()
    assert entries.get("a") == b"1", "a reader can still be using the former entries"
    successor.close()

    entries = open_entries(path, "customers")
    assert (entries.keys(), entries.positions) == (["c"], {0: 9})
    entries.close()
    with pytest.raises(ViewError, match="has a view of customers, not of orders"):
        open_entries(path, "orders")
    path.write_bytes(b"no database" * 100)
    with pytest.raises(ViewError, match="is not the file of a view"):
        open_entries(path, "customers")


def test_memory_is_bounded() -> None:
    entries = MemoryEntries(2 * (ENTRY_BYTES + 2))
    for number in range(10):
        entries.apply([("a", b"%d" % number, 0), ("b", b"1", 0)], {})
        entries.apply([("b", None, 0)], {})
    with pytest.raises(ViewError, match="raise memory_max_bytes"):
        entries.apply([("b", b"1", 0), ("c", b"1", 0)], {})


def test_old_entries_are_outdated() -> None:
    """A view's entries are outdated if the topic id has changed, or if compaction may have removed unread tombstones."""
    entries = MemoryEntries(2**20)
    entries.topic_id, entries.complete_ms = "T1", now_ms() - 3_000_000
    assert not is_outdated(entries, TopicInfo("T1", 7_000_000))
    assert is_outdated(entries, TopicInfo("T1", 5_000_000))
    assert is_outdated(entries, TopicInfo("T2", 7_000_000))
    assert not is_outdated(entries, TopicInfo("", 7_000_000)), "the cluster does not say it"
    entries.complete_ms = now_ms() + 3_000_000
    assert is_outdated(entries, TopicInfo("T1", 5_000_000)), "the clock was set back, so the age is unknown"


class BusyTopic:
    """A fake topic whose end offset grows at each lookup, so that a view never catches up with it."""

    end = 0

    def info(self) -> TopicInfo:
        return TopicInfo("T1", 7_000_000)

    def ends(self) -> TopicEnds:
        self.end += 100
        return TopicEnds(now_ms(), {0: self.end})

    def add(self, spans: object) -> None:
        """Ignore the added partitions; this method lets the fake topic also stand in for the view's reader."""


def test_a_busy_topic_does_not_outdate_its_view() -> None:
    view: Any = View.__new__(View)
    view._topic = "customers"
    view._topics = topic = BusyTopic()
    entries, ends = MemoryEntries(2**20), topic.ends()
    for _ in range(3):
        entries.apply([], {0: topic.end + 1})
        before = ends
        ends = view._refresh(topic, entries, ends)
        assert entries.complete_ms == before.at_ms
    assert view._refresh(topic, entries, ends) is not ends
    assert entries.complete_ms == before.at_ms, "the entries have not reached the last ends"
