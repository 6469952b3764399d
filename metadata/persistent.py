"""`PersistentMap` is an immutable mapping whose changed copies share most of their memory with the original.

The entries lie in about sqrt(n) dictionaries, chosen by the key's hash. A change copies the list of these buckets and one of
them, so it takes a few microseconds also with 100,000 keys.
Libraries for this are compiled, and would need a compiler on each Python for which they have no wheel yet.
"""

from collections.abc import ItemsView, Iterable, Iterator, Mapping, ValuesView
from itertools import chain
from typing import Any, Generic, TypeVar, overload

K = TypeVar("K")
V_co = TypeVar("V_co", covariant=True)
T = TypeVar("T")

SMALL_MAX = 32  # keys of a map with one bucket

Entries = Mapping[K, T] | Iterable[tuple[K, T]]


class PersistentMap(Mapping[K, V_co], Generic[K, V_co]):  # noqa: UP046 (mypy does not infer that it is covariant)
    """An immutable mapping whose methods return changed copies that share memory with the original.

    It is hashable if its values are. Only a small map has a defined order: that of its keys' hashes, so node ids ascend.
    """

    __slots__ = ("_buckets", "_hash", "_mask", "_size")
    _buckets: list[dict[K, V_co]]  # never changed; their number is a power of two
    _hash: int | None
    _mask: int
    _size: int

    def __init__(self, entries: Entries[K, V_co] = ()) -> None:
        initial = _as_dict(entries) if entries else {}
        buckets = _buckets_of(initial)
        self._buckets = buckets
        self._mask = len(buckets) - 1
        self._size = len(initial)
        self._hash = None

    def set(self, key: K, value: T) -> PersistentMap[K, V_co | T]:
        """Return a copy in which the key has this value, or the same map if the key already has this very object."""
        index = hash(key) & self._mask
        bucket = self._buckets[index]
        is_new = key not in bucket
        if is_new and self._size >= 2 * self._mask**2:
            return self.update({key: value})
        if not is_new and bucket[key] is value:
            return self
        buckets: list[dict[K, Any]] = self._buckets.copy()
        buckets[index] = {**bucket, key: value}
        return _of(buckets, self._size + is_new)

    def update(self, entries: Entries[K, T]) -> PersistentMap[K, V_co | T]:
        """Return a copy with these entries added or replaced. Each bucket is copied at most once."""
        if not self._mask:
            merged: dict[K, Any] = {**self._buckets[0], **_as_dict(entries)}
            return _of([merged] if len(merged) == self._size else _buckets_of(merged), len(merged))
        buckets: list[dict[K, Any]] = self._buckets.copy()
        size = self._size
        for key, value in _as_dict(entries).items():
            index = hash(key) & self._mask
            if buckets[index] is self._buckets[index]:
                buckets[index] = buckets[index].copy()
            size += key not in buckets[index]
            buckets[index][key] = value
        changed = _of(buckets, size)
        return PersistentMap(changed) if size > max(self._size, 2 * self._mask**2) else changed

    def delete(self, key: K) -> PersistentMap[K, V_co]:
        """Return a copy without the key. Raises KeyError if the key is missing."""
        index = hash(key) & self._mask
        buckets = self._buckets.copy()
        buckets[index] = buckets[index].copy()
        del buckets[index][key]
        smaller = _of(buckets, self._size - 1)
        return PersistentMap(smaller) if self._size == SMALL_MAX + 1 else smaller

    def discard(self, key: K) -> PersistentMap[K, V_co]:
        """Return a copy without the key, or the same map if the key is missing."""
        return self.delete(key) if key in self else self

    def put(self, key: K, value: T | None) -> PersistentMap[K, V_co | T]:
        """Return a copy in which the key has this value, or without the key if the value is None."""
        if value is None:
            return self.discard(key)
        return self.set(key, value)

    @overload
    def get(self, key: K, /) -> V_co | None: ...
    @overload
    def get(self, key: K, /, default: V_co | T) -> V_co | T: ...
    def get(self, key: K, /, default: Any = None) -> Any:
        return self._buckets[hash(key) & self._mask].get(key, default)

    def values(self) -> ValuesView[V_co]:
        return _Values(self) if self._mask else self._buckets[0].values()

    def items(self) -> ItemsView[K, V_co]:
        return _Items(self) if self._mask else self._buckets[0].items()

    def __getitem__(self, key: K) -> V_co:
        return self._buckets[hash(key) & self._mask][key]

    def __contains__(self, key: object) -> bool:
        return key in self._buckets[hash(key) & self._mask]

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._buckets)

    def __len__(self) -> int:
        return self._size

    def __eq__(self, other: object) -> bool:
        if isinstance(other, PersistentMap) and (other._mask == self._mask or other._size != self._size):
            return other._buckets == self._buckets  # a shared bucket is not searched
        return super().__eq__(other)

    def __hash__(self) -> int:
        if self._hash is None:
            self._hash = hash(frozenset(self.items()))
        return self._hash

    def __repr__(self) -> str:
        return f"Map({dict(self.items())!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        return PersistentMap, (dict(self.items()),)  # another process has other hashes


def _of[K, T](buckets: list[dict[K, T]], size: int) -> PersistentMap[K, T]:
    """Create a map that uses these buckets without copying them."""
    result: PersistentMap[K, T] = PersistentMap.__new__(PersistentMap)
    result._buckets = buckets
    result._mask = len(buckets) - 1
    result._size = size
    result._hash = None
    return result


def _as_dict[K, T](entries: Entries[K, T]) -> dict[K, T]:
    """Return the entries as a dict, without a copy if they are one. The test for a `Mapping` is slow, so it comes last."""
    if type(entries) is dict:
        return entries
    return dict(entries.items() if isinstance(entries, Mapping) else entries)


def _buckets_of[K, T](entries: dict[K, T]) -> list[dict[K, T]]:
    """Distribute entries over new buckets by their keys' hashes: one bucket for a small map, otherwise about sqrt(n)."""
    if len(entries) <= 1:
        return [entries.copy()]
    if len(entries) <= SMALL_MAX:
        return [{key: entries[key] for key in sorted(entries, key=hash)}]
    count = 2 << len(entries).bit_length() // 2
    buckets: list[dict[K, T]] = [{} for _ in range(count)]
    for key, value in entries.items():
        buckets[hash(key) & count - 1][key] = value
    return buckets


class _Values(ValuesView[T]):
    _mapping: PersistentMap[Any, T]

    def __iter__(self) -> Iterator[T]:
        return chain.from_iterable(map(dict.values, self._mapping._buckets))


class _Items(ItemsView[K, T]):
    _mapping: PersistentMap[K, T]

    def __iter__(self) -> Iterator[tuple[K, T]]:
        return chain.from_iterable(map(dict.items, self._mapping._buckets))
