"""The subscription and assignment formats of Kafka's classic consumer protocol, and two partition assignors."""

import struct
from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import NamedTuple

Key = tuple[str, int]
VERSION = 2  # owned partitions since 1, their generation since 2
NO_DATA = struct.pack(">i", -1)


class Subscription(NamedTuple):
    topics: tuple[str, ...]
    owned: tuple[Key, ...]
    generation: int  # in which they were assigned


def encode_subscription(subscription: Subscription) -> bytes:
    """Encode a subscription in version 2 of Kafka's consumer protocol.

    Layout: int16 version | topics | nullable user data | owned partitions | int32 generation.
    """
    topics = struct.pack(">i", len(subscription.topics)) + b"".join(map(_text, subscription.topics))
    owned = _encode_keys(subscription.owned)
    return struct.pack(">h", VERSION) + topics + NO_DATA + owned + struct.pack(">i", subscription.generation)


def decode_subscription(data: bytes) -> Subscription:
    (version, count), position = struct.unpack_from(">hi", data), 6
    assert version == VERSION, version
    topics = []
    for _ in range(count):
        topic, position = _read_text(data, position)
        topics.append(topic)
    owned, position = _decode_keys(data, position + 4)
    (generation,) = struct.unpack_from(">i", data, position)
    return Subscription(tuple(topics), owned, generation)


class Assignment(NamedTuple):
    """A member's assigned partitions, and the partition count per topic that the group leader saw.

    `counts` is empty if the leader did not include it.
    """

    keys: tuple[Key, ...]
    counts: dict[str, int]


def encode_assignment(keys: Iterable[Key], counts: Mapping[str, int]) -> bytes:
    """Encode an assignment in Kafka's consumer protocol, with the topics' partition counts as its user data.

    Layout: int16 version | partitions | nullable user data. The counts use the format of the partitions, with one number per
    topic.
    """
    user_data = _encode_keys(counts.items())
    return (
        struct.pack(">h", VERSION) + _encode_keys(keys) + (struct.pack(">i", len(user_data)) + user_data if counts else NO_DATA)
    )


def decode_assignment(data: bytes) -> Assignment:
    """Decode a consumer protocol assignment, treating empty data as an empty assignment."""
    if not data:
        return Assignment((), {})
    keys, position = _decode_keys(data, 2)
    (size,) = struct.unpack_from(">i", data, position)
    return Assignment(keys, dict(_decode_keys(data, position + 4)[0]) if size > 0 else {})


def _encode_keys(keys: Iterable[Key]) -> bytes:
    by_topic = [(topic, [key[1] for key in topic_keys]) for topic, topic_keys in groupby(sorted(keys), key=lambda key: key[0])]
    parts = [_text(topic) + struct.pack(f">{len(numbers) + 1}i", len(numbers), *numbers) for topic, numbers in by_topic]
    return struct.pack(">i", len(by_topic)) + b"".join(parts)


def _decode_keys(data: bytes, position: int) -> tuple[tuple[Key, ...], int]:
    (count,) = struct.unpack_from(">i", data, position)
    position += 4
    keys: list[Key] = []
    for _ in range(count):
        topic, position = _read_text(data, position)
        (size,) = struct.unpack_from(">i", data, position)
        numbers = struct.unpack_from(f">{size}i", data, position + 4)
        position += 4 + 4 * size
        keys += [(topic, number) for number in numbers]
    return tuple(keys), position


def _text(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def _read_text(data: bytes, position: int) -> tuple[str, int]:
    (size,) = struct.unpack_from(">h", data, position)
    return data[position + 2 : position + 2 + size].decode(), position + 2 + size


# --- sharing out


def assign_round_robin(members: Iterable[str], partitions: Iterable[Key]) -> dict[str, list[Key]]:
    """Assign the partitions to the members round-robin, for eager rebalancing."""
    names = sorted(members)
    shares: dict[str, list[Key]] = {name: [] for name in names}
    for place, key in enumerate(sorted(partitions)):
        shares[names[place % len(names)]].append(key)
    return shares


def assign_cooperatively(claims: Mapping[str, Subscription], partitions: Iterable[Key]) -> dict[str, list[Key]]:
    """Assign the partitions cooperatively, letting each member keep what it owns up to a fair share.

    A partition that must move stays unassigned in this round. Its owner revokes it, and the group rebalances again.
    """
    shares: dict[str, list[Key]] = {name: [] for name in sorted(claims)}
    everything = sorted(partitions)
    owner = _owners(claims, everything)
    most = -(-len(everything) // len(shares))
    for key, name in owner.items():
        if len(shares[name]) < most:
            shares[name].append(key)
    for key in everything:
        if key not in owner:
            min(shares.values(), key=len).append(key)
    return shares


def _owners(claims: Mapping[str, Subscription], partitions: list[Key]) -> dict[Key, str]:
    """Map each claimed partition to the member that claims it with the latest generation."""
    owner: dict[Key, str] = {}
    for name in sorted(claims, key=lambda name: (claims[name].generation, name)):
        owner.update(dict.fromkeys(claims[name].owned, name))
    return {key: owner[key] for key in partitions if key in owner}
