"""Tests that `PersistentMap` behaves like an immutable dictionary, and copies little at each change."""

import copy
import pickle
import random

import pytest

from quorumlog.metadata.persistent import SMALL_MAX, PersistentMap


@pytest.mark.parametrize("key_count", [5, SMALL_MAX + 4, 3000])
@pytest.mark.parametrize("make_key", [int, str])
def test_agrees_with_copies_of_a_dictionary(key_count, make_key):
    rng, versions = random.Random(key_count), [(PersistentMap(), {})]
    for step in range(400):
        held, twin = versions[-1]
        key = make_key(rng.randrange(key_count))
        if step % 100 >= 50 and twin:
            key = rng.choice(list(twin))
            versions.append((held.delete(key), {other: value for other, value in twin.items() if other != key}))
        elif step % 3:
            versions.append((held.set(key, step), {**twin, key: step}))
        else:
            entries = {make_key(rng.randrange(key_count)): step for _ in range(rng.randrange(40))}
            versions.append((held.update(entries), twin | entries))
    for held, twin in versions[::3]:  # only now, so that a change of an older version shows
        assert dict(held.items()) == dict(held) == dict(zip(held, held.values(), strict=True)) == twin
        assert len(held) == len(held.items()) == len(twin) and held.keys() == twin.keys()
        assert held == PersistentMap(twin) == PersistentMap(reversed(twin.items())) and hash(held) == hash(PersistentMap(twin))
        assert held != held.set("other", 1) and "other" not in held and held.get("other", 7) == 7


def test_maps_with_other_values_differ_however_they_were_made():
    grown = PersistentMap(dict.fromkeys(range(40), 0)).update(dict.fromkeys(range(400), 0))
    assert grown == PersistentMap(dict.fromkeys(range(400), 0)) != grown.set(399, 1)


def test_a_small_map_of_node_ids_ascends():
    assert list(PersistentMap({3: "c"}).set(1, "a").update({7: "g", 2: "b"})) == [1, 2, 3, 7]
    assert list(PersistentMap(dict.fromkeys(range(SMALL_MAX + 1))).delete(0)) == list(range(1, SMALL_MAX + 1))


def test_a_missing_key_is_an_error():
    with pytest.raises(KeyError, match="orders"):
        PersistentMap({"refunds": 1}).delete("orders")
    with pytest.raises(KeyError, match="orders"):
        PersistentMap()["orders"]


def test_the_same_value_gives_the_same_map():
    """Setting a key to its current value returns the same map object, since readers detect changes by identity."""
    held = PersistentMap({"orders": (value := object())})
    assert held.set("orders", value) is held


def test_a_change_copies_a_small_part_of_a_large_map():
    held = PersistentMap()
    for number in range(10_000):
        held = held.set(number, None)
    changed = held.set(7, 7)
    copied = [bucket for bucket, old in zip(changed._buckets, held._buckets, strict=True) if bucket is not old]
    assert len(copied) == 1 and len(copied[0]) + len(changed._buckets) < 500


def test_a_copy_is_equal():
    held = PersistentMap({f"topic-{number}": number for number in range(100)})
    assert pickle.loads(pickle.dumps(held)) == copy.deepcopy(held) == held


def test_none_discards_a_key_and_a_missing_key_changes_nothing():
    held = PersistentMap({"a": 1})
    assert held.put("b", 0) == {"a": 1, "b": 0}
    assert held.put("a", None) == held.discard("a") == {}
    assert held.put("b", None) is held.discard("b") is held
