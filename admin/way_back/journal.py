"""Stores the progress of the copy in a compacted topic of the source cluster, so that any machine can continue it.

    key             value
    PARTITION       MessagePack: the `Head`, and the number of runs of its `Numbering`
    PARTITION/7     MessagePack: page 7 of these runs
    owner           empty; it is written to find out whether another run has taken over

PARTITION is `Progress.key`. Each save is a transaction with one fixed transactional id, so a new run fences the previous one.
"""

import logging
from collections.abc import Iterable, Mapping

import msgspec
from confluent_kafka import KafkaError, KafkaException, Producer

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.observer import SILENT
from quorumlog.admin.records import clients
from quorumlog.admin.records.gapless import TopicReading, stable_spans
from quorumlog.admin.records.renumbering import Numbering

from .checks import JOURNAL_TOPIC
from .progress import Head, Progress

TRANSACTIONAL_ID = "quorumlog-copy"
TIMEOUT_S = 120.0  # longer than a failover
PAGE_RUNS = 256
# Small segments are compacted soon, so that a run reads little more than the present state.
SETTINGS = {"cleanup.policy": "compact", "segment.bytes": str(8 << 20), "min.cleanable.dirty.ratio": "0.1"}
FENCED = (KafkaError._FENCED, KafkaError.PRODUCER_FENCED, KafkaError.INVALID_PRODUCER_EPOCH)


class Journal:
    """The progress of all partitions. One run of the command owns it, and calls `close`. Its methods raise AdminError."""

    def __init__(self, admin: Admin, *, is_read_only: bool) -> None:
        """Load the journal. Unless it `is_read_only`, create its topic and fence the previous run first."""
        self._admin = admin
        self._producer = None if is_read_only else self._take_over()
        self._stored: dict[str, bytes] = {}
        if admin.topics.find(JOURNAL_TOPIC):
            spans = stable_spans(admin, JOURNAL_TOPIC, SILENT.notify)
            for block in TopicReading(admin, JOURNAL_TOPIC, spans, SILENT.notify).blocks():
                pairs = zip(block.keys, block.values, strict=True)
                self._stored.update((key.decode(errors="replace"), value) for key, value in pairs if key and value)

    def close(self) -> None:
        self._producer = None

    def load(self, key: str) -> Progress | None:
        """Return the progress that an earlier run has saved for a partition, if there is any."""
        if key not in self._stored:
            return None
        try:
            head, run_count = msgspec.msgpack.decode(self._stored[key], type=tuple[Head, int])
            pages = (self._stored[f"{key}/{page}"] for page in _pages(0, run_count))
            runs = (run for page in pages for run in msgspec.msgpack.decode(page, type=list[tuple[int, int]]))
            return Progress(key, head, Numbering.from_runs(runs, head.end), run_count)
        except (KeyError, msgspec.DecodeError) as error:
            raise AdminError(f"topic {JOURNAL_TOPIC!r} has a damaged or incomplete entry {key}: {error}") from error

    def save(self, partitions: Iterable[Progress]) -> None:
        """Store the progress of these partitions atomically."""
        changed = list(partitions)
        entries: dict[str, bytes] = {}
        for progress in changed:
            numbering = progress.numbering
            entries[progress.key] = msgspec.msgpack.encode((progress.head, numbering.run_count))
            for page in _pages(progress.saved_runs, numbering.run_count):
                runs = numbering.runs(page * PAGE_RUNS, (page + 1) * PAGE_RUNS)
                entries[f"{progress.key}/{page}"] = msgspec.msgpack.encode(runs)
        self._write(entries)
        for progress in changed:
            progress.saved_runs = progress.numbering.run_count

    def require_ownership(self) -> None:
        """Raise AdminError if another run has taken over."""
        self._write({"owner": b""})

    def _take_over(self) -> Producer:
        self._admin.topics.create(JOURNAL_TOPIC, partitions=1, configs=SETTINGS, exist_ok=True)
        quiet = logging.Logger("producer", logging.CRITICAL + 1)  # librdkafka would also log the error that is raised here
        settings = {"compression.type": "lz4", "linger.ms": 0, "logger": quiet}
        producer = clients.producer(self._admin.servers, settings, {"transactional.id": TRANSACTIONAL_ID})
        with clients.translated(self._admin.servers):
            producer.init_transactions(TIMEOUT_S)
            producer.list_topics(JOURNAL_TOPIC, TIMEOUT_S)  # otherwise the first record waits a second for the metadata
        return producer

    def _write(self, entries: Mapping[str, bytes]) -> None:
        assert self._producer is not None, "the journal is read-only or closed"
        try:
            self._producer.begin_transaction()
            for key, value in entries.items():
                self._producer.produce(JOURNAL_TOPIC, value, key, 0)
            self._producer.commit_transaction(TIMEOUT_S)
        except KafkaException as error:
            cause = clients.cause_of(error.args[0], self._producer)
            if cause.code() in FENCED:
                raise AdminError("another `quorumlog copy --since-promotion` has taken over from this one") from error
            raise AdminError(f"cannot save the progress in topic {JOURNAL_TOPIC!r}: {clients.sentence(cause)}") from error


def _pages(first_run: int, run_count: int) -> range:
    """Return the numbers of the pages that have the runs from `first_run` on."""
    return range(first_run // PAGE_RUNS, (run_count - 1) // PAGE_RUNS + 1) if first_run < run_count else range(0)
