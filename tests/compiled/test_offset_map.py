"""Tests of compaction's `OffsetMap`, compared with a dictionary."""

import hypothesis.strategies as st
import pytest
from hypothesis import given

from quorumlog.compiled.offset_map import ENTRY_BYTES
from tests.compiled.forms import both_forms


@both_forms
@given(puts=st.lists(st.tuples(st.binary(max_size=3), st.integers(0, 2**62))), entries=st.integers(1, 60))
def test_map_is_a_dictionary_until_it_is_full(form, puts: list[tuple[bytes, int]], entries: int) -> None:
    """The offset map behaves like a dictionary, except that it refuses new keys when it is full."""
    offsets = form("offset_map").OffsetMap(bytes_max=entries * ENTRY_BYTES, load_max=0.9)
    twin: dict[bytes, int] = {}
    for key, offset in puts:
        if offsets.put(key, offset):
            twin[key] = offset
        else:
            assert key not in twin
            assert len(twin) >= int(0.9 * entries) - 1
        assert len(offsets) == len(twin) <= max(2, entries + 3)
    assert all(offsets.get(key) == twin.get(key, -1) for key, _ in puts)


@both_forms
@pytest.mark.extended
def test_the_map_grows_only_up_to_its_limit(form) -> None:
    """The offset map refuses new keys at its memory and load limits, and accepts them again after `widen`."""
    offsets = form("offset_map").OffsetMap(bytes_max=50_000 * ENTRY_BYTES, load_max=0.9)
    taken = sum(offsets.put(b"%d" % i, i) for i in range(100_000))
    assert 44_000 <= taken <= 45_100
    assert all(offsets.get(b"%d" % i) == i for i in range(taken))
    assert not offsets.put(b"another", 1)
    assert 0.99 <= len(offsets) / (50_000 * 0.9) <= 1.01
    offsets.widen()
    assert offsets.put(b"another", 1)
