"""Tracks the records that a producer sends: counts acknowledgments and failures, and notifies the user of delays and errors."""

import contextlib
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from quorumlog.admin.wording import counted
from quorumlog.host.waiting import attempts
from quorumlog.wire.delays import REQUEST_HEADERS

from .ages import is_too_old, why_too_old
from .lines import Record

NOTICE_S = 5.0
POLL_S = 0.1


class Receipt(NamedTuple):
    """The partition and offset at which a sent record was stored, with its input line.

    Without acknowledgments (acks=0), the offset is None.
    """

    line: int | None
    partition: int
    offset: int | None


class TooOld(Exception):
    """A record was not sent, because the topic's retention would delete it at once."""


class Delivery:
    """Sends records through one producer, and counts how many are acknowledged or fail.

    Call `finish` at the end, also after an exception. A thread polls for responses, so that a failure is reported even while the
    caller waits for input. `notify` gets a line about the first record that fails, and one every few seconds while no waiting
    record gets a response. `explain` returns the reason for such a wait, if it is known. `age_limit` returns the topic's
    `age_limit_ms`, and is called for each record with a timestamp.
    """

    def __init__(
        self,
        producer: Producer,
        topic: str,
        *,
        notify: Callable[[str], None],
        explain: Callable[[], str | None],
        on_stored: Callable[[Receipt], None] | None = None,
        age_limit: Callable[[], int | None] = lambda: None,
        notice_s: float = NOTICE_S,
    ) -> None:
        self._producer = producer
        self._topic = topic
        self._on_stored = on_stored
        self._crash: Exception | None = None  # of a callback in the thread
        self._notify = notify
        self._explain = explain
        self._age_limit = age_limit
        self._notice_s = notice_s
        self._quiet_since = time.monotonic()
        self._noticed_at = self._quiet_since
        self._is_over = False
        self.sent = 0
        self.acknowledged = 0
        self.failed = 0
        self.delay_headers: set[str] = set()  # of all records that were sent
        self.first_error: KafkaError | None = None
        self.first_failed: Message | None = None
        self.first_failed_at = ""  # its input and line, if they are known
        self._thread = threading.Thread(target=self._poll_responses, name="deliveries", daemon=True)
        self._thread.start()

    @property
    def waiting(self) -> int:
        """The number of sent records that are neither acknowledged nor failed yet."""
        return self.sent - self.acknowledged - self.failed

    def send(self, record: Record, partition: int, line: int | None = None, origin: str = "") -> None:
        """Pass one record to the producer, and wait while its queue is full.

        Raises BufferError if the record exceeds an empty queue, and TooOld.

        `origin` names the input that has the line.
        """
        self.check()
        limit_ms = self._age_limit() if record.timestamp_ms else None
        if limit_ms is not None and is_too_old(record.timestamp_ms or 0, limit_ms):
            raise TooOld(why_too_old(self._topic, limit_ms))
        while True:
            was_empty = not self.waiting
            try:
                self._producer.produce(
                    self._topic,
                    record.value,
                    record.key,
                    partition,
                    on_delivery=partial(self._on_delivery, line=line, origin=origin),
                    timestamp=record.timestamp_ms or 0,  # 0: now
                    headers=list(record.headers),
                )
            except BufferError:
                if was_empty:
                    raise
                time.sleep(POLL_S)
                continue
            self.sent += 1
            if record.headers:
                self.delay_headers |= REQUEST_HEADERS.intersection(name.lower() for name, _ in record.headers)
            return

    def check(self) -> None:
        """Raise the exception that a callback has raised in the polling thread, if there is one."""
        if self._crash is not None:
            raise self._crash

    def wait(self, timeout_s: float) -> None:
        """Wait until every record is acknowledged or has failed, for at most `timeout_s`."""
        for _ in attempts(timeout_s, pause_s=POLL_S / 10):
            if not self.waiting:
                return

    def finish(self, timeout_s: float) -> None:
        """Wait up to `timeout_s` for the last responses, and stop the polling thread.

        Records without a response count as failed.
        """
        self.wait(timeout_s)
        self._is_over = True
        self._thread.join()
        with contextlib.suppress(KafkaException):  # a fatal error is raised again by each call
            self._producer.purge()
            self._producer.flush(1)
        self.failed += self.waiting

    def _poll_responses(self) -> None:
        while not self._is_over:
            try:
                self._producer.poll(POLL_S)
                self._watch(time.monotonic())
            except KafkaException as error:
                self.first_error = self.first_error or error.args[0]
            except OSError as error:  # the output of a callback is full or closed
                self._crash = self._crash or error

    def _watch(self, now: float) -> None:
        """Notify the user if records have waited for `notice_s` without any response."""
        if self.waiting <= 0:
            self._quiet_since = now
        elif now - max(self._quiet_since, self._noticed_at) >= self._notice_s:
            reason = self._explain()
            waiting = f"{counted(self.waiting, 'record')}, none for {now - self._quiet_since:.0f} s"
            self._notify(f"still waiting for the acknowledgment of {waiting}{f': {reason}' if reason else ''}")
            self._noticed_at = time.monotonic()

    def _on_delivery(self, error: KafkaError | None, message: Message, line: int | None = None, origin: str = "") -> None:
        self._quiet_since = time.monotonic()
        if error is None:
            self.acknowledged += 1
            if self._on_stored is not None and self._crash is None:
                try:
                    self._on_stored(Receipt(line, message.partition() or 0, message.offset()))
                except OSError as crash:  # within `poll`, it would discard the other responses
                    self._crash = crash
            return
        self.failed += 1
        if self.first_error is None:
            self.first_error = error
            self.first_failed = message
            self.first_failed_at = f"{origin}, line {line}" if origin and line else origin
            self._notify(f"{self.first_failed_at or 'a record'} was not stored: {error.str()} ({error.name()})")
