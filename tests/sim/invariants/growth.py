"""Checks that a group gets a topic's new partition only after the earlier records of its keys, and skips nothing there."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from quorumlog.metadata.growth import Step

from .sight import Violation

Key = tuple[str, int]  # topic, partition
Steps = Callable[[str], Sequence[Step]]  # of a topic, in the newest metadata


@dataclass(slots=True)
class GrowthBook:
    """Checks that one consumer group keeps the order of keys when a topic gains partitions."""

    group: str = ""
    steps: Steps = lambda _topic: ()
    first_commits: dict[Key, int] = field(default_factory=dict)  # the number of steps that the topic had then

    def is_child(self, key: Key) -> bool:
        return any(step.before <= key[1] < step.after for step in self.steps(key[0]))

    def on_partitions_granted(self, key: Key, processed_to: Mapping[Key, int]) -> None:
        """Check that the group has processed the parents of a newly assigned partition up to the growth."""
        topic, partition = key
        for step in reversed(self.steps(topic)):
            if partition >= step.before:
                partition %= step.before
                done = processed_to.get((topic, partition), 0)
                if step.ends is None or done < step.ends[partition]:
                    reason = f"has processed {topic}-{partition} only up to {done}; the growth is {step}"
                    raise Violation("parents-first", f"group {self.group} gets {topic}-{key[1]}, and {reason}")

    def on_committed(self, key: Key) -> None:
        self.first_commits.setdefault(key, len(self.steps(key[0])))

    def on_no_offset(self, key: Key) -> None:
        """Raise Violation if an assigned child partition has no offset although the group had committed in its parent.

        The owner would start where its `auto.offset.reset` says.
        """
        topic, partition = key
        for number, step in enumerate(self.steps(topic)):
            if step.before <= partition < step.after:
                parent = topic, partition % step.before
                if self.first_commits.get(parent, number + 1) <= number:
                    reason = f"has no offset in {topic}-{partition}, although it read {topic}-{parent[1]} before the growth"
                    raise Violation("children-from-the-start", f"group {self.group} {reason}")
