"""Wrappers that run librdkafka's share consumer in this process or in a child process.

librdkafka 2.16 fails an assertion if a request fails after its share session was cleared, as by `close`. That is a crash of the
client: its acknowledgments have an unknown outcome, and the member makes a new one.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Message, ShareConsumer

from quorumlog.chaos.load import hanging
from quorumlog.chaos.load.isolated import IsolatedClient
from quorumlog.chaos.load.transacting import Unusable
from quorumlog.chaos.load.values import name_in
from quorumlog.checker.history import Outcome, Queued
from tests.support.events import place_of

ASSERTION = "!rkb->rkb_share_fetch_session.toppars_to_add"
POLL_S, COMMIT_S = 0.2, 5.0


@dataclass(frozen=True, slots=True)
class Subscription:
    bootstrap: str
    topic: str
    group: str
    is_ordered: bool


class ShareClient:
    """A subscribed share consumer. After an error, its methods raise Unusable."""

    def __init__(self, subscription: Subscription, settings: dict[str, object]) -> None:
        self._subscription = subscription
        self._messages: list[Message] = []
        self._consumer = ShareConsumer(settings)
        self._consumer.subscribe([subscription.topic])

    def poll(self) -> list[Queued]:
        with _unusable_after_errors():
            self._messages = list(self._consumer.poll(POLL_S))
        return [self._queued(message) for message in self._messages]

    def acknowledge(self, verdicts: list[str]) -> dict[str, Outcome]:
        """Accept, release or reject each record of the last poll as `verdicts` says, and return the outcome by partition."""
        with _unusable_after_errors():
            for message, verdict in zip(self._messages, verdicts, strict=True):
                self._consumer.acknowledge(message, AcknowledgeType[verdict.upper()])
            return _outcomes(self._consumer.commit_sync(COMMIT_S))

    def close(self) -> list[str]:
        """Leave the group, and return the names of the hung client calls that this process has abandoned."""
        hanging.close(self._consumer)
        return hanging.abandoned

    def _queued(self, message: Message) -> Queued:
        assert message.error() is None, message.error()
        (partition, offset), key = place_of(message), message.key()
        order = key.decode() if self._subscription.is_ordered and key is not None else None
        count = message.delivery_count() or 0
        return Queued(f"{self._subscription.topic}-{partition}", offset, name_in(key, message.value()), count, order)


class IsolatedShareClient(IsolatedClient):
    """A proxy for a `ShareClient` in a child process, so that a crash of librdkafka does not end the test."""

    def __init__(self, connect: Callable[[], ShareClient]) -> None:
        super().__init__(connect, ASSERTION)

    def poll(self) -> list[Queued]:
        return self._call("poll")

    def acknowledge(self, verdicts: list[str]) -> dict[str, Outcome]:
        return self._call("acknowledge", verdicts)

    def close(self) -> None:
        with contextlib.suppress(Unusable):
            hanging.abandoned.extend(self._call("close"))
        self.leave()


@contextlib.contextmanager
def _unusable_after_errors() -> Iterator[None]:
    try:
        yield
    except KafkaException as error:
        raise Unusable(str(error)) from error


def _outcomes(results: Mapping) -> dict[str, Outcome]:
    """Convert acknowledgment results to outcomes by partition name. Only a lost lock counts as a definite failure."""
    known = {None: Outcome.OK, KafkaError.INVALID_RECORD_STATE: Outcome.FAIL}
    codes = {f"{place.topic}-{place.partition}": error and error.args[0].code() for place, error in results.items()}
    return {key: known.get(code, Outcome.UNKNOWN) for key, code in codes.items()}
