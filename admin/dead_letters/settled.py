"""Deletes the old records of a dead-letter topic that were replayed or discarded, so that the topic does not grow forever."""

import time
from contextlib import closing

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, if_permitted
from quorumlog.admin.records.letters import letter_batches
from quorumlog.admin.records.positions import EARLIEST, spans
from quorumlog.metadata.configs.share import TAKES_DEAD_LETTERS
from quorumlog.wire.ids import TopicPartition

SETTLED_KEPT_MS = 28 * 24 * 3600 * 1000  # other consumers of the topic have had time to read them


def delete_settled(admin: Admin, topic: str) -> str | None:
    """Delete the records before the first one that is pending or recent, in each partition of a share group's DLQ.

    Return a warning if that fails: the replay or the discard before it has succeeded. Other topics are left alone, and so is
    one whose settings the user may not read.
    """
    try:
        settings = if_permitted(lambda: admin.configs.of_topic(topic)) or {}
        if settings.get(TAKES_DEAD_LETTERS) == "true" and (ends := _settled_ends(admin, topic)):
            admin.topics.delete_records(ends)
    except AdminError as error:
        return f"old records that were replayed or discarded stay in {topic}: {error}"
    return None


def _settled_ends(admin: Admin, topic: str) -> dict[TopicPartition, int]:
    """Return the offset below which all records are old and settled, for each partition that has such records."""
    logs = spans(admin, admin.topics.describe(topic).places(), EARLIEST)
    recent = admin.topics.offsets(logs, round(1000 * time.time()) - SETTLED_KEPT_MS)
    ends = {place: logs[place].end if first is None else min(first, logs[place].end) for place, first in recent.items()}
    with_old = {place: log for place, log in logs.items() if ends[place] > log.start}
    if with_old:
        with closing(letter_batches(admin, with_old)) as batches:
            for letters, _ in batches:
                for number, offset in (letter.place for letter in letters):
                    place = TopicPartition(topic, number)
                    ends[place] = min(ends[place], offset)
    return {place: ends[place] for place, log in with_old.items() if ends[place] > log.start}
