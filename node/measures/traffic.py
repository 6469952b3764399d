"""Bytes and records that clients send and receive, by topic.

Appends and the handlers of fetches add to the counts directly, which saves a call.
"""

from collections import defaultdict
from collections.abc import Callable

from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record, RemoveTopic


class TrafficCounters:
    """Counters of the bytes and records that clients produce and fetch, by topic. The node's `Writes` owns them."""

    def __init__(self) -> None:
        self.bytes_in: defaultdict[str, int] = defaultdict(int)
        self.records_in: defaultdict[str, int] = defaultdict(int)
        self.bytes_out: defaultdict[str, int] = defaultdict(int)
        self.refused: defaultdict[str, int] = defaultdict(int)  # records that the topic does not accept

    def on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Drop the counts of the topics that a change of the metadata has deleted, also if nobody reads the metrics."""
        if records is None:
            self.forget(image.topic)
        for record in records or ():
            if isinstance(record, RemoveTopic) and record.topic_id in old.topic_names:
                for counts in (self.bytes_in, self.records_in, self.bytes_out, self.refused):
                    counts.pop(old.topic_names[record.topic_id], None)

    def forget(self, is_known: Callable[[str], object]) -> None:
        """Drop the counts of deleted topics."""
        for counts in (self.bytes_in, self.records_in, self.bytes_out, self.refused):
            for topic in [topic for topic in list(counts) if not is_known(topic)]:
                counts.pop(topic, None)  # a scrape and a collector can read at the same time
