"""The workload's producer, which uses librdkafka's defaults except for the settings that prevent duplicates."""

import logging
import random
import threading
import time
from collections.abc import Sequence

from confluent_kafka import KafkaError, Producer

from quorumlog.chaos.load.transacting import FATAL
from quorumlog.checker.history import Outcome
from tests.chaos.workloads import WorkloadError

from .ledger import Event, Ledger
from .plan import Feature
from .values import encode

logger = logging.getLogger(__name__)

BATCH_EVENTS = 8
BATCHES_PER_KEY = 3
PAUSE_S = 0.5
DELAY_MS_MAX = 5000
ABORTED_SHARE = RESENT_SHARE = 0.2


class EventWriter:
    """A producer that sends one batch of events at a time to a topic, and records each outcome in the ledger.

    `late_ms` is the due time of the timers that must still be waiting during the drill.
    """

    def __init__(self, ledger: Ledger, rng: random.Random, *, schema_id: int, late_ms: int) -> None:
        self.ledger, self.topic, self.late_ms = ledger, ledger.topic, late_ms
        self.resent_count = 0
        self.first_id_after_growth = 0
        self._rng, self._schema_id = rng, schema_id

    def connect(self, bootstrap: str) -> None:
        """Replace the producer with a new one for `bootstrap`, which also ends any open transaction."""
        self._bootstrap = bootstrap
        settings = {"bootstrap.servers": bootstrap, "logger": logger}
        if Feature.TRANSACTIONS in self.topic:
            self._producer = Producer(settings | {"transactional.id": self.topic.name})
            self._producer.init_transactions()
        else:
            self._producer = Producer(settings | {"enable.idempotence": Feature.DEDUPLICATION not in self.topic})

    def run(self, stopping: threading.Event) -> None:
        while not stopping.wait(PAUSE_S):
            events = self._write(aborts=self._rng.random() < ABORTED_SHARE)
            if self._rng.random() < RESENT_SHARE:
                self._resend(events)

    def write_some(self) -> None:
        """Write two batches, and raise WorkloadError unless the cluster accepts both.

        In a transactional topic, the first batch is aborted.
        """
        for aborts in (True, False):
            self._require(self.ledger.sent[self._write(aborts=aborts)[0]])

    def resend_all(self) -> None:
        """Resend the acknowledged events that the topic must deduplicate.

        Half of the timers are omitted, because a resent timer would hide the loss of the original.
        """
        events = list(self.ledger.sent)
        if Feature.COMPACTION in self.topic:  # a new replica learns only the ids of records that still exist
            events = list({event.key: event for event in events if self.ledger.sent[event] is not Outcome.FAIL}.values())
        self._require(self._resend([event for event in events if event.due_ms is None or event.id // BATCH_EVENTS % 2]))

    def send_invalid(self) -> None:
        """Send a record with an unknown schema id, and raise WorkloadError unless the cluster refuses it."""
        errors: list[KafkaError | None] = []
        producer = Producer({"bootstrap.servers": self._bootstrap, "logger": logger})
        producer.produce(self.topic.name, encode(-1, schema_id=999), "invalid", on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if errors != [KafkaError(KafkaError.INVALID_RECORD)]:
            raise WorkloadError(f"{self.topic.name}: an invalid record got the errors {errors}")

    def _require(self, outcome: Outcome) -> None:
        if outcome is Outcome.UNKNOWN:
            raise WorkloadError(f"{self.topic.name}: a healthy cluster did not accept a batch; see clients.log")

    def _write(self, *, aborts: bool) -> list[Event]:
        events = [self._event(len(self.ledger.sent) + index) for index in range(BATCH_EVENTS)]
        self.ledger.sent |= dict.fromkeys(events, Outcome.UNKNOWN)
        self.ledger.sent |= dict.fromkeys(events, self._send(events, aborts=aborts and Feature.TRANSACTIONS in self.topic))
        return events

    def _event(self, event_id: int) -> Event:
        batch, index = divmod(event_id, BATCH_EVENTS)
        if Feature.DELAYS in self.topic and index < 3:
            soon_ms = int(time.time() * 1000) + self._rng.randrange(DELAY_MS_MAX)
            return Event(event_id, f"timer-{event_id}", soon_ms if index else self.late_ms)
        return Event(event_id, f"key-{batch // BATCHES_PER_KEY}-{index}")

    def _resend(self, events: Sequence[Event]) -> Outcome:
        again = [event for event in events if self.ledger.sent[event] is Outcome.OK and self._is_deduplicated(event)]
        self.resent_count += len(again)
        return self._send(again, aborts=False) if again else Outcome.OK

    def _is_deduplicated(self, event: Event) -> bool:
        """Return whether the topic would drop a resent copy of the event.

        Events from before the topic grew are not deduplicated. In a transactional topic, only timers are.
        """
        is_exempt = event.id < self.first_id_after_growth or (Feature.TRANSACTIONS in self.topic and event.due_ms is None)
        return Feature.DEDUPLICATION in self.topic and not is_exempt

    def _send(self, events: Sequence[Event], *, aborts: bool) -> Outcome:
        try:
            return self._transact(events, aborts=aborts) if Feature.TRANSACTIONS in self.topic else self._produce(events)
        except FATAL:
            logger.exception("the producer of %s is replaced", self.topic.name)
            self.connect(self._bootstrap)
            return Outcome.FAIL if aborts else Outcome.UNKNOWN

    def _transact(self, events: Sequence[Event], *, aborts: bool) -> Outcome:
        self._producer.begin_transaction()
        self._produce(events)
        if aborts:
            self._producer.abort_transaction()
            return Outcome.FAIL
        self._producer.commit_transaction()
        return Outcome.OK

    def _produce(self, events: Sequence[Event]) -> Outcome:
        errors: list[KafkaError | None] = []
        for event in events:
            headers = {"event-id": str(event.id)} | ({"deliver-at": str(event.due_ms)} if event.due_ms else {})
            value = encode(event.id, self._schema_id)
            self._producer.produce(
                self.topic.name, value, event.key, headers=headers, on_delivery=lambda error, _: errors.append(error)
            )
        self._producer.flush()
        if errors == [None] * len(events):
            return Outcome.OK
        logger.warning("%s: %s", self.topic.name, errors)
        return Outcome.UNKNOWN
