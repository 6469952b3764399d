"""The errors of this package, and the distinction between transient and permanent errors of a database."""

import contextlib
from collections.abc import Iterator

GONE = "its records were deleted before they were processed, the cluster has lost records, or the topic was created anew"


class OnceError(Exception):
    """The base class of the exactly-once consumer's errors. The message names the problem in one sentence."""


class Fenced(OnceError):
    """The error when another process has claimed the partition, or `move_to` has changed its offset.

    The transaction was rolled back.
    """

    def __init__(self, consumer: str, partition: tuple[str, int]) -> None:
        super().__init__(f"{partition[0]}-{partition[1]} of consumer {consumer!r} has another owner, or another offset")


class Unconfirmed(OnceError):
    """The error when the cluster cannot confirm a stored position now. The consumer retries without a time limit."""


class GapError(OnceError):
    """The error when the log does not continue at the stored offset, or compaction may have removed an unread tombstone.

    `offset` is where the consumer can continue if the gap is acceptable, or None if that is not known.
    """

    def __init__(self, topic: str, partition: int, cause: str = GONE, offset: int | None = None) -> None:
        self.topic = topic
        self.partition = partition
        self.offset = offset
        where = "another offset" if offset is None else f"offset {offset}"
        super().__init__(f"{cause}; `once.move_to` lets the consumer continue in {topic}-{partition} at {where}")


TRANSIENT_ERRORS = {
    *("OperationalError", "InterfaceError"),  # PEP 249: connections, deadlocks, time limits
    *("ConnectionError", "TimeoutError", "WatchError", "BusyLoadingError"),  # redis-py
    Unconfirmed.__name__,
    *("KafkaException", "KafkaError"),  # confluent-kafka and aiokafka: a partition without a leader, for example
}
"""The class names of transient errors. They are compared by name, so that no driver needs to be imported."""


def is_transient(error: BaseException) -> bool:
    """Return whether an error is transient, so that the same transaction may succeed soon."""
    cause = getattr(error, "orig", None) or error  # SQLAlchemy wraps the errors of drivers
    if type(error).__module__.startswith("django.db"):  # and so does Django
        cause = error.__cause__ or error
    if name := getattr(cause, "sqlite_errorname", None):  # SQLite's OperationalError is also that of a missing table
        return str(name).startswith(("SQLITE_BUSY", "SQLITE_LOCKED"))
    return bool(TRANSIENT_ERRORS & {base.__name__ for kind in (type(error), type(cause)) for base in kind.__mro__})


@contextlib.contextmanager
def suppress_transient_errors() -> Iterator[None]:
    """Suppress transient errors in a block of periodic work, which is repeated anyway."""
    try:
        yield
    except Exception as error:
        if not is_transient(error):
            raise
