"""The controller's checks for a topic that gets more partitions while keeping the order of keys. See `metadata/growth.py`."""

from itertools import pairwise

from quorumlog.wire.cursor import TEXT_BYTES_MAX
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..growth import GROWTH, Step, steps_of, steps_text
from ..image import Image

PARTITIONS_MAX = 10_000  # coordinators visit each for each group that waits
END_CHARACTERS = 15  # reserved for each parent's end offset: a step that cannot be closed would block its children


def check_growth(before: Image | None, image: Image, topic: str) -> None:
    """Validate a topic's growth steps after it was created (`before` is None) or its settings changed. Raises INVALID_CONFIG."""
    steps = steps_of(image, topic)
    if not steps:
        return
    if before is None:
        reason: str | None = "has the offsets of another topic; create this one without it"
    else:
        reason = _why_malformed(steps) or _why_unsuitable(steps, steps_of(before, topic), len(image.topics[topic].partitions))
    if reason:
        raise ClusterError(ErrorCode.invalid_config, f"{GROWTH} {reason}")


def check_count(image: Image, topic: str, count: int) -> None:
    """Refuse a new partition count that differs from the target of the topic's unfinished growth step.

    Any other count would give a child partition several parents. Raises INVALID_PARTITIONS.
    """
    steps = steps_of(image, topic)
    if steps and steps[-1].ends is None and count != steps[-1].after:
        reason = (
            f"topic {topic!r} is growing to {steps[-1].after} partitions in order; finish that with "
            f"`quorumlog topics grow {topic} {steps[-1].after} --keep-order`"
        )
        raise ClusterError(ErrorCode.invalid_partitions, reason)


def _why_malformed(steps: tuple[Step, ...]) -> str | None:
    """Return why the growth steps are inconsistent in themselves, or None if they are consistent."""
    for step in steps:
        if step.after <= step.before or step.after % step.before:
            return (
                f"needs a multiple of {step.before} partitions, such as {2 * step.before}; {step.after} is not a larger multiple"
            )
        if step.ends is not None and len(step.ends) != step.before:
            return f"has {len(step.ends)} offsets for {step.before} partitions"
    for earlier, later in pairwise(steps):
        if earlier.ends is None or later.before < earlier.after:
            return f"has a growth from {later.before} partitions before the one to {earlier.after} has ended"
    return None


def _why_unsuitable(steps: tuple[Step, ...], previous_steps: tuple[Step, ...], partition_count: int) -> str | None:
    """Return why the last growth step exceeds a limit or does not fit the topic's partition count, or None if it fits."""
    last = steps[-1]
    if last.after > PARTITIONS_MAX:
        return f"allows {PARTITIONS_MAX} partitions, not {last.after}"
    if last.ends is not None:
        return f"names {last.after} partitions, and the topic has {partition_count}" if partition_count < last.after else None
    if last not in previous_steps and partition_count != last.before:
        return f"begins at {last.before} partitions, and the topic has {partition_count}"
    if len(steps_text(steps)) + END_CHARACTERS * last.before > TEXT_BYTES_MAX:
        return f"has no room for the offsets of {last.before} partitions"
    return None
