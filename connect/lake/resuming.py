"""Checks that a topic continues at the offsets of its table, and says what to do if it does not."""

from collections.abc import Mapping, Sequence

from quorumlog.admin import Admin, NotFound, PartialFailure
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records.history import Diverged, OtherTopic, StoredPosition, resume

from .errors import LakeError
from .fingerprints import Fingerprint, diverged_partitions
from .state import SinkCheckpoint


def topic_of(admin: Admin, name: str, state: SinkCheckpoint) -> Topic:
    """Return the metadata of topic `name`. Raises LakeError if it does not exist, or if the state belongs to another topic."""
    if state.topic != name:
        raise LakeError(f"the table for topic {name!r} has the records of topic {state.topic!r}: use another place or namespace")
    try:
        return admin.topics.describe(name)
    except NotFound:
        raise LakeError(f"topic {name!r} was deleted, or this is another cluster") from None


def resume_positions(admin: Admin, topic: Topic, known: Sequence[StoredPosition]) -> list[StoredPosition]:
    """Return the position at which each partition continues, after checking the stored ones against the cluster.

    Raises LakeError if the topic lacks records that were captured.
    """
    positions = dict.fromkeys(range(len(topic.partitions)), StoredPosition(0))
    positions |= {number: position for number, position in enumerate(known) if position.offset or number in positions}
    try:
        return list(resume(admin, topic.name, positions).values())
    except PartialFailure as failure:
        lost = {number: error for number, error in sorted(failure.errors.items()) if isinstance(error, Diverged | NotFound)}
        if not lost:
            raise
        offsets = {number: 0 if isinstance(error, OtherTopic | NotFound) else error.offset for number, error in lost.items()}
        raise LakeError(f"{lost[min(lost)]}. {_remedy(topic.name, offsets)}") from None


def check_records(admin: Admin, topic: str, known: Mapping[int, Fingerprint]) -> None:
    """Raise LakeError if the topic no longer has the fingerprinted records at their offsets."""
    if numbers := diverged_partitions(admin, topic, known):
        raise LakeError(
            f"{topic}-{numbers[0]} no longer has the record that was read at offset {known[numbers[0]][0]}: the topic was "
            f"created again, or the cluster has replaced records. {_remedy(topic, dict.fromkeys(numbers))}"
        )


def _remedy(topic: str, offsets: Mapping[int, int | None]) -> str:
    """Return the advice for an operator whose topic has lost captured records.

    `offsets` has where the new records of each partition begin, if that is known.
    """
    moves = " ".join(f"--to {number}={'OFFSET' if offset is None else offset}" for number, offset in offsets.items())
    return (
        "Capture the topic into another place, or keep the rows of the lost records and continue: "
        f"quorumlog lake move DESTINATION --topic {topic} {moves}"
    )


def lost_text(topic: str, number: int, offset: int, end: int) -> str:
    """Return the message for a partition that has lost records that were already captured."""
    return (
        f"{topic}-{number} does not continue at offset {offset}; it ends at {end}. The cluster has lost or replaced records that "
        f"were captured. {_remedy(topic, {number: None})}"
    )
