"""A well-behaved producer and consumer that detect whether a test disturbs ordinary clients."""

import statistics
import threading
import time
from types import TracebackType
from typing import Any, Self

import confluent_kafka

from tests.support.events import create_topic
from tests.support.waiting import wait_until


class Bystander:
    """A background client that produces one record at a time with acks=all, reads it back, and times the round trip.

    It runs during the `with` block. Every error, including a closed connection, is added to `complaints`.
    """

    def __init__(self, bootstrap: str, topic: str = "bystander") -> None:
        create_topic(bootstrap, topic, partitions=3)
        self.topic = topic
        self.complaints: list[str] = []
        self.round_trips_s: list[float] = []
        self._stop = threading.Event()
        quiet = {"bootstrap.servers": bootstrap, "error_cb": self._on_error, "logger": _NullLogger()}
        self._producer = confluent_kafka.Producer(quiet | {"acks": "all", "enable.idempotence": True, "linger.ms": 0})
        self._consumer = confluent_kafka.Consumer(
            quiet | {"group.id": "bystander", "enable.auto.commit": False, "fetch.wait.max.ms": 100}
        )
        self._consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in range(3)])
        self._thread = threading.Thread(target=self._run, name="bystander")

    def __enter__(self) -> Self:
        self._thread.start()
        self.wait_round_trips(5)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /) -> None:
        self._stop.set()
        self._thread.join(60)
        self._consumer.close()
        self._producer.purge()
        self._producer.close()

    def wait_round_trips(self, count: int, timeout_s: float = 60.0) -> None:
        """Wait until `count` more records have been produced and read back, or until an error occurs."""
        target = len(self.round_trips_s) + count
        wait_until(
            lambda: len(self.round_trips_s) >= target or self.complaints,
            lambda: f"{target} round trips, of which {len(self.round_trips_s)} are done",
            timeout_s=timeout_s,
            pause_s=0.01,
        )

    def assert_undisturbed(self, *, since: int = 0, median_s: float = 0.5, worst_s: float = 5.0) -> None:
        """Assert that the client saw no error, and that its median and slowest round trips are within the limits."""
        assert not self.complaints, self.complaints
        took = self.round_trips_s[since:]
        assert took, "no round trip at all"
        assert statistics.median(took) < median_s, f"median {statistics.median(took):.3f} s of {len(took)}"
        assert max(took) < worst_s, f"worst {max(took):.3f} s of {len(took)}"

    def _run(self) -> None:
        number = 0
        while not self._stop.is_set() and not self.complaints:
            started = time.monotonic()
            value = b"%d" % number
            self._producer.produce(self.topic, value, on_delivery=self._on_delivery)
            if self._producer.flush(30):
                self.complaints.append(f"record {number} was not acknowledged within 30 s")
            elif not self._comes_back(value):
                self.complaints.append(f"record {number} did not come back within 30 s")
            self.round_trips_s.append(time.monotonic() - started)
            number += 1
            self._stop.wait(0.005)

    def _comes_back(self, value: bytes) -> bool:
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            message = self._consumer.poll(1.0)
            if message is not None and message.error() is None and message.value() == value:
                return True
        return False

    def _on_delivery(self, error: Any, _message: Any) -> None:
        if error is not None:
            self.complaints.append(f"delivery failed: {error}")

    def _on_error(self, error: Any) -> None:
        self.complaints.append(f"client error: {error}")


class _NullLogger:
    def log(self, *_: object) -> None:
        """Discard a log message of librdkafka. Errors also reach the error callback."""
