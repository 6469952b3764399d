"""Reads the letters of a topic that are not replayed yet."""

import contextlib
from collections import defaultdict
from collections.abc import Iterator

from confluent_kafka import OFFSET_END, Message, TopicPartition

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.groups.resets import Earliest, Goal
from quorumlog.cli.records.dlq.letters import Letter, letter_of, replayed_offsets
from quorumlog.cli.records.reading import Reading, start_positions


class Letters:
    """Two passes over the same records: a letter comes before the record that says that it was replayed.

    Only the offsets of replayed letters are in memory.
    """

    def __init__(self, servers: Servers, topic: str, start: Goal | None = None) -> None:
        """Raises ClickException if there is no such topic."""
        self._servers, self._topic, self._start = servers, topic, start or Earliest()
        self._replayed: defaultdict[int, set[int]] = defaultdict(set)
        for message in self._messages():
            self._replayed[message.partition() or 0].update(replayed_offsets(message) or ())

    @property
    def replayed_count(self) -> int:
        return sum(map(len, self._replayed.values()))

    def __iter__(self) -> Iterator[Letter]:
        for message in self._messages():
            if replayed_offsets(message) is None and message.offset() not in self._replayed[message.partition() or 0]:
                yield letter_of(message)

    def _messages(self) -> Iterator[Message]:
        """Up to the present end."""
        with contextlib.closing(clients.consumer(self._servers, {"enable.partition.eof": True})) as consumer:
            starts = start_positions(consumer, self._topic, None, self._start)
            limits = [TopicPartition(one.topic, one.partition, OFFSET_END) for one in starts]
            yield from Reading(consumer, starts, limits=limits).messages()
