"""Topics that grow in order. If N partitions become a multiple of N, each new one, a *child*, takes keys from one *parent*: the
partition with its number modulo N. A group reads a child only when it has finished what the parent had before.

A topic keeps its steps in one setting, which `quorumlog topics grow --keep-order` writes:

    2>4:310,295;4>12

It grew from 2 to 4 partitions, and the parents' earlier records end at these offsets. Its growth to 12 is *open*: producers may
still choose among 4 partitions, so the ends are not known yet.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

from quorumlog.wire.ids import Offset

from .image import Image

GROWTH = "quorumlog.growth"
GROWTH_WAIT = "quorumlog.growth.wait.ms"
WAIT_MS = 30_000
STEP = r"[1-9][0-9]{0,8}>[1-9][0-9]{0,8}(:[0-9]{1,18}(,[0-9]{1,18})*)?"
PATTERN = rf"({STEP}(;{STEP})*)?"

Positions = Callable[[int], Offset | None]
"""The next offset that a group reads in a partition; None if it has committed none."""


@dataclass(frozen=True, slots=True)
class Step:
    """One increase of a topic's partition count, from `before` to `after`.

    `ends` has, for each parent, the offset at which its earlier records end. It is None while the step is open.
    """

    before: int
    after: int
    ends: tuple[Offset, ...] | None = None

    @property
    def children(self) -> range:
        """The numbers of the partitions that this step adds."""
        return range(self.before, self.after)

    def parent(self, child: int) -> int:
        """Return the partition from which a new partition takes its keys."""
        return child % self.before

    def __str__(self) -> str:
        return f"{self.before}>{self.after}" + ("" if self.ends is None else f":{','.join(map(str, self.ends))}")


@lru_cache(maxsize=1024)
def parse_steps(text: str) -> tuple[Step, ...]:
    """Parse the value of the setting `quorumlog.growth`, which must match PATTERN, into its steps."""
    steps = []
    for part in filter(None, text.split(";")):
        counts, _, ends = part.partition(":")
        before, after = map(int, counts.split(">"))
        steps.append(Step(before, after, tuple(map(int, ends.split(","))) if ends else None))
    return tuple(steps)


def steps_text(steps: Iterable[Step]) -> str:
    """Format steps as a value of the setting `quorumlog.growth`."""
    return ";".join(map(str, steps))


def steps_of(image: Image, topic: str) -> tuple[Step, ...]:
    """Return the steps in which a topic has grown in order, oldest first."""
    settings = image.topic_configs.get(topic)
    return () if settings is None else parse_steps(settings.get(GROWTH, ""))


def open_step(steps: Sequence[Step]) -> Step | None:
    """Return the step of a growth that is not finished, or None."""
    return steps[-1] if steps and steps[-1].ends is None else None


def finishing_command(topic: str, count: int) -> str:
    """Return the command that finishes an open step to `count` partitions."""
    return f"quorumlog topics grow {topic} {count} --keep-order"


def truncated_steps(steps: Iterable[Step], log_ends: Mapping[int, Offset]) -> tuple[Step, ...]:
    """Return the steps with each parent's end offset capped at its log end, after the partitions have lost records.

    No group could reach a later end.
    """
    return tuple(
        replace(step, ends=step.ends and tuple(min(end, log_ends.get(parent, 0)) for parent, end in enumerate(step.ends)))
        for step in steps
    )


def grown_topics(image: Image) -> list[str]:
    """Return the sorted names of the topics that have growth steps."""
    return sorted(name for name, settings in image.topic_configs.items() if settings.get(GROWTH))


def waiting_children(steps: Sequence[Step], position: Positions, count: int, *, waits_for_commits: bool = True) -> frozenset[int]:
    """Return those of `count` partitions that a group must not read yet, because it has not finished their parents.

    With `waits_for_commits`, a parent without a committed position counts as unread. Even then it does not block a child that the
    group has begun to read, because the parent's offset may have expired.
    """
    waiting: set[int] = set()
    for step in steps:
        for parent in range(min(step.before, count)):
            children = range(parent + step.before, min(step.after, count), step.before)
            if step.ends is None or parent in waiting:
                waiting.update(children)
            elif (offset := position(parent)) is not None:
                waiting.update(children if offset < step.ends[parent] else ())
            elif waits_for_commits and step.ends[parent]:
                waiting.update(child for child in children if not position(child))
    return frozenset(waiting)
