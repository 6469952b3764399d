"""Follows the end of a topic, and notices what a consumer does not report: new partitions, and those that send nothing."""

import time
from collections.abc import Generator

from confluent_kafka import Message

from quorumlog.admin import AdminError, previews
from quorumlog.admin.pins import topic_pin
from quorumlog.admin.records.positions import END, ENDLESS, Span
from quorumlog.admin.records.reading import partition_of
from quorumlog.admin.wording import join_limited
from quorumlog.web.console.viewers import Viewer

from .selection import CommittedRanges, Source, reader_of

CHECK_S = 3.0
SETTINGS = {"fetch.wait.max.ms": 500}  # an idle tail must cost the nodes little


class Tail:
    """The positions of one live tail. `problem` says why records may not arrive, as of the last check."""

    def __init__(self, viewer: Viewer, source: Source, logs: CommittedRanges) -> None:
        self._viewer = viewer
        self._source = source
        self._pin = previews.of_topic(viewer.admin, source.topic)
        self._offsets = {partition: log.end for partition, log in logs.spans.items()} | dict.fromkeys(logs.missing, END)
        self.problem: str | None = None

    def batches(self) -> Generator[list[Message]]:
        """Yield the new records without an end, and empty lists while none arrive. Raises AdminError."""
        while True:
            yield from self._batches_until_growth()

    def _batches_until_growth(self) -> Generator[list[Message]]:
        """Yield new records until the topic has more partitions, which a consumer would learn of only after minutes."""
        wanted = {partition: Span(offset, ENDLESS) for partition, offset in self._offsets.items()}
        check_at = 0.0
        with reader_of(self._viewer, SETTINGS) as reader:
            for batch in reader.batches(wanted, None):
                self._offsets |= {partition_of(message): (message.offset() or 0) + 1 for message in batch}
                yield batch
                if time.monotonic() >= check_at:
                    self._check()
                    check_at = time.monotonic() + CHECK_S
                if len(self._offsets) > len(wanted):
                    return

    def _check(self) -> None:
        """Update `problem`, and add new partitions from their start. Raises AdminError if the topic is gone."""
        try:
            topic = self._viewer.admin.topics.describe(self._source.topic)
        except AdminError as error:
            if not error.is_retriable:
                raise
            self.problem = str(error)
            return
        topic_pin(topic).require(self._pin.state)
        if self._source.partition is None:
            self._offsets = dict.fromkeys(topic.places(), 0) | self._offsets
        leaderless = sorted(self._offsets.keys() - topic.leaders().keys())
        self.problem = f"no leader: {join_limited(leaderless)}" if leaderless else None
