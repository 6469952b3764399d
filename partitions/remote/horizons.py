"""The horizon of each partition: the transactions whose markers it has uploaded or deleted. No I/O.

    horizons/RANDOM-ID    JSON, sealed: [decided, [[[horizon, time], {topic id: [partition, ...]}], ...]]

A horizon has one offset for each partition of `__transaction_state`, and covers the decisions below them. It stays true for ever,
so any node may merge any of these objects into a new one, and then delete them. The time is only for reports: all that the
partition had committed by then is uploaded or deleted.
"""

import json
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from itertools import zip_longest
from uuid import UUID

from quorumlog.host.ports import Buffer
from quorumlog.wire.ids import Offset

from .commits import Place
from .sealed import CorruptObject, opened, sealed

HORIZONS, MAGIC = "horizons/", b"QLH1"
Decisions = tuple[Offset, ...]  # by shard


@dataclass(frozen=True, slots=True)
class Horizons:
    decided: Decisions = ()  # high watermarks, for the nodes that have no replica of a shard
    reached: Mapping[Place, Decisions] = field(default_factory=dict)
    times_ms: Mapping[Place, int] = field(default_factory=dict)

    def of(self, place: Place, shard: int) -> Offset:
        horizon = self.reached.get(place, ())
        return horizon[shard] if shard < len(horizon) else 0

    def merged(self, other: "Horizons") -> "Horizons":
        pairs = {place: (self.reached.get(place, ()), horizon) for place, horizon in other.reached.items()}
        latest = {pair: _latest(*pair) for pair in set(pairs.values())}  # most partitions have the same
        reached = {place: latest[pair] for place, pair in pairs.items()}
        times_ms = {place: max(self.times_ms.get(place, 0), other.times_ms.get(place, 0)) for place in reached}
        return Horizons(_latest(self.decided, other.decided), {**self.reached, **reached}, {**self.times_ms, **times_ms})

    def within(self, topic_ids: Container[UUID]) -> "Horizons":
        reached = {place: horizon for place, horizon in self.reached.items() if place[0] in topic_ids}
        return Horizons(self.decided, reached, {place: self.times_ms.get(place, 0) for place in reached})

    def encode(self) -> bytes:
        groups: dict[tuple[Decisions, int], dict[str, list[int]]] = {}
        for (topic_id, partition), horizon in self.reached.items():
            time_ms = self.times_ms.get((topic_id, partition), 0)
            groups.setdefault((horizon, time_ms), {}).setdefault(topic_id.hex, []).append(partition)
        return sealed([json.dumps([self.decided, list(groups.items())]).encode()], MAGIC)


def decode_horizons(data: Buffer) -> Horizons:
    """Raises CorruptObject."""
    try:
        decided, groups = json.loads(bytes(opened(data, MAGIC)))
        reached, times_ms = dict[Place, Decisions](), dict[Place, int]()
        for (horizon, time_ms), topics in groups:
            places = [(UUID(topic), number) for topic, numbers in topics.items() for number in numbers]
            reached |= dict.fromkeys(places, tuple(horizon))
            times_ms |= dict.fromkeys(places, time_ms)
        return Horizons(tuple(decided), reached, times_ms)
    except (ValueError, TypeError) as error:
        raise CorruptObject(str(error)) from error


def _latest(one: Decisions, other: Decisions) -> Decisions:
    return tuple(max(pair) for pair in zip_longest(one, other, fillvalue=0))
