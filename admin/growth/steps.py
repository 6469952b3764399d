"""The two steps of a growth in order. Each can be repeated after a failure."""

from collections.abc import Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import AdminError, InvalidInput, Unsupported
from quorumlog.admin.records.last import last_of_each
from quorumlog.admin.records.positions import spans
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader
from quorumlog.admin.retry import poll
from quorumlog.admin.topics import LATEST
from quorumlog.admin.wording import counted
from quorumlog.metadata.growth import GROWTH, Step, parse_steps, steps_text
from quorumlog.wire.ids import TopicPartition

__all__ = ["Step", "begin_growth", "finish_growth", "read_steps", "steps_towards", "write_steps"]

TRANSACTIONS_S = 70.0  # longer than the default timeout of a transaction
PAUSE_S = 0.2


def read_steps(admin: Admin, topic: str) -> tuple[Step, ...]:
    """Return the steps in which the topic has grown in order, oldest first. Raises AdminError."""
    text = admin.configs.of_topic(topic).get(GROWTH)
    if text is None:
        raise Unsupported("this cluster cannot keep the order when a topic grows: its nodes lack the setting quorumlog.growth")
    return parse_steps(text)


def write_steps(admin: Admin, topic: str, steps: Sequence[Step], *, validate_only: bool = False) -> None:
    """Store the steps of a topic's growth in its settings."""
    admin.configs.alter(Resource.topic(topic), {GROWTH: steps_text(steps)}, validate_only=validate_only)


def steps_towards(admin: Admin, topic: str, count: int) -> tuple[Step, ...]:
    """Return the topic's growth steps, ending with an open step to `count` partitions. Raises InvalidInput."""
    current = len(admin.topics.describe(topic).partitions)
    steps = read_steps(admin, topic)
    if steps and steps[-1].ends is None:
        if count != steps[-1].after:
            raise InvalidInput(
                f"{topic} is growing to {counted(steps[-1].after, 'partition')}; finish that first, with this number"
            )
        return steps
    if count <= current or count % current:
        least = current * max(2, -(-count // current))
        raise InvalidInput(
            f"{topic} has {counted(current, 'partition')}; to keep the order it needs a larger multiple, such as {least}"
        )
    return (*steps, Step(current, count))


def begin_growth(admin: Admin, topic: str, count: int) -> None:
    """Record an open growth step, and increase the topic's partitions to `count`.

    No group gets them before `finish_growth`. Raises AdminError.
    """
    write_steps(admin, topic, steps_towards(admin, topic, count))
    if len(admin.topics.describe(topic).partitions) < count:
        admin.topics.add_partitions(topic, count)


def finish_growth(admin: Admin, topic: str, transactions_s: float = TRANSACTIONS_S) -> Step:
    """Close the open growth step by recording where the records of the old partitions end.

    Call it when all producers use the new partitions. Raises AdminError.
    """
    steps = read_steps(admin, topic)
    if not steps or steps[-1].ends is not None:
        raise InvalidInput(f"{topic} is not growing")
    step = replace(steps[-1], ends=_ends(admin, topic, steps[-1].before, transactions_s))
    write_steps(admin, topic, (*steps[:-1], step))
    return step


def _ends(admin: Admin, topic: str, count: int, transactions_s: float) -> tuple[int, ...]:
    """Wait for open transactions, and return the offset after the last committed record of each parent partition.

    The end of the log would not do: no consumer commits a marker or an aborted record.
    """
    parents = [TopicPartition(topic, number) for number in range(count)]
    written = admin.topics.offsets(parents, LATEST)

    def undecided() -> list[TopicPartition]:
        stable = admin.topics.offsets(parents, LATEST, committed=True)
        return [partition for partition in parents if (stable[partition] or 0) < (written[partition] or 0)]

    if blocked := poll(undecided, lambda pending: not pending, timeout_s=transactions_s, pause_s=PAUSE_S):
        raise AdminError(f"a transaction is still open in {blocked[0]} after {transactions_s:g} s; try again when it has ended")
    with Reader(replace(admin.servers, tuning=()), SKIPS_DELETED) as reader:
        last = last_of_each(reader, spans(admin, parents), 1)
    return tuple((last[partition][-1].offset() or 0) + 1 if last[partition] else 0 for partition in parents)
