"""One pass over the records of some partitions: where it begins and where it ends."""

import time
from collections.abc import Callable, Sequence

from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, TopicPartition

from quorumlog.cli import clients
from quorumlog.cli.groups.resets import Ago, At, Earliest, Exactly, Goal, Latest, Shift


def start_positions(consumer: Consumer, topic: str, partition: int | None, start: Goal) -> list[TopicPartition]:
    """Where to begin in each partition. Raises ClickException for an unknown topic or partition."""
    chosen = clients.chosen_partitions(consumer, topic, () if partition is None else (partition,))
    places = [TopicPartition(topic, number) for number in chosen]
    match start:
        case Earliest():
            return _at(places, lambda _place: OFFSET_BEGINNING)
        case Latest():
            return _at(places, lambda _place: OFFSET_END)
        case Exactly(offset=offset):
            return _at(places, lambda _place: offset)
        case Shift(count=count):
            return _at(places, lambda place: _shifted(*clients.watermarks(consumer, place), count))
        case Ago(seconds=seconds):
            return _since(consumer, places, round(1000 * (time.time() - seconds)))
        case At(timestamp_ms=timestamp_ms):
            return _since(consumer, places, timestamp_ms)


def _at(places: Sequence[TopicPartition], offset: Callable[[TopicPartition], int]) -> list[TopicPartition]:
    return [TopicPartition(place.topic, place.partition, offset(place)) for place in places]


def _shifted(low: int, high: int, count: int) -> int:
    return max(low, high + count) if count < 0 else min(low + count, high)


def _since(consumer: Consumer, places: Sequence[TopicPartition], timestamp_ms: int) -> list[TopicPartition]:
    times = _at(places, lambda _place: timestamp_ms)
    found: list[TopicPartition] = clients.patiently(lambda: consumer.offsets_for_times(times, timeout=clients.REQUEST_TIMEOUT_S))
    return found
