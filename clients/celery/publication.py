"""Stores one message for each of its destinations, within the caller's time, and only once however often it is retried."""

import time
from contextvars import ContextVar

from quorumlog.admin import AdminError, ErrorCode, InvalidInput, NotFound, Refused
from quorumlog.admin.batching import Submission
from quorumlog.admin.delays import delay_header
from quorumlog.admin.errors import if_permitted

from .broker import Broker
from .envelope import Envelope
from .topics import LARGE_MESSAGE_BYTES, SIZE_LIMIT, Destination

REQUEST_BYTES_MAX = 100 << 20  # by default, a node closes the connection at a larger request
SETTING_PAUSE_S = 0.1  # for a new size limit to reach the leader

# kombu and Celery retry in the caller's thread, and pass the same object of headers again.
_unfinished: ContextVar[Publication | None] = ContextVar("unfinished publication", default=None)


def publish(broker: Broker, envelope: Envelope, timeout_s: float) -> None:
    """Store a message, and return when it is committed. If the call retries one that has failed, it continues that one.

    Raises AdminError. If that `is_retriable`, the message may have been stored.
    """
    publication = _unfinished.get()
    if publication is not None and publication.is_repeated_by(broker, envelope):
        _unfinished.set(None)
    else:
        publication = Publication(broker, envelope)
    deadline = time.monotonic() + timeout_s
    try:
        publication.start(deadline)
        publication.finish(deadline)
    except AdminError as error:
        if error.is_retriable:
            _unfinished.set(publication)
        raise


class Publication:
    """One message on its way. After a transient AdminError, `start` and `finish` can be called again."""

    def __init__(self, broker: Broker, envelope: Envelope) -> None:
        self._broker = broker
        self._envelope = envelope
        self._submissions: dict[Destination, Submission] = {}

    def is_repeated_by(self, broker: Broker, other: Envelope) -> bool:
        return broker is self._broker and other.headers is self._envelope.headers and other == self._envelope

    def start(self, deadline: float) -> None:
        """Route the message, and pass it to the sender."""
        broker = self._broker
        for destination in broker.destinations_of(self._envelope, deadline):
            if destination not in self._submissions:
                topic = broker.topics.known(destination) or broker.ensure(destination, deadline - time.monotonic())
                self._submissions[destination] = self._submission(destination, topic)
        for submission in self._submissions.values():
            broker.sender.submit(submission, deadline)

    def finish(self, deadline: float) -> None:
        """Wait until the message is committed in all its topics."""
        for destination in list(self._submissions):
            while (topic := self._wait_or_repair(destination, deadline)) is not None:
                self._submissions[destination] = self._submission(destination, topic)
                self._broker.sender.submit(self._submissions[destination], deadline)

    def _wait_or_repair(self, destination: Destination, deadline: float) -> str | None:
        """Return None when the message is committed. If a refusal has been remedied, return the topic for another attempt."""
        broker = self._broker
        submission = self._submissions[destination]
        try:
            broker.sender.wait(submission)
        except NotFound:
            return broker.ensure(destination, deadline - time.monotonic())
        except Refused as error:
            if error.code is not ErrorCode.message_too_large:
                raise
            if submission.size > LARGE_MESSAGE_BYTES or not self._allow_large_messages(destination, deadline):
                raise _too_large(submission, f"raise {SIZE_LIMIT} of that topic, or send less") from error
            time.sleep(SETTING_PAUSE_S)
            return submission.topic
        return None

    def _allow_large_messages(self, destination: Destination, deadline: float) -> bool:
        topics = self._broker.topics
        is_allowed = self._broker.calls.call(
            (SIZE_LIMIT, destination),
            lambda: if_permitted(lambda: topics.allow_large_messages(destination)),
            timeout_s=deadline - time.monotonic(),
            subject=f"raising {SIZE_LIMIT} for {destination.name!r}",
        )
        return bool(is_allowed)

    def _submission(self, destination: Destination, topic: str) -> Submission:
        headers = [self._envelope.record_header()]
        if destination.is_queue and (delay_s := self._envelope.seconds_until_due()) > 0:
            headers.append(delay_header(delay_s))
        submission = Submission(topic, self._envelope.body, headers)
        if submission.size >= REQUEST_BYTES_MAX:
            raise _too_large(submission, f"allowed are less than {REQUEST_BYTES_MAX:,}")
        return submission


def _too_large(submission: Submission, remedy: str) -> InvalidInput:
    return InvalidInput(f"a message of {submission.size:,} bytes is too large for topic {submission.topic!r}; {remedy}")
