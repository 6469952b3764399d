"""The chaos workload of consumer groups: one with the classic protocol, and one with the consumer protocol."""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from confluent_kafka import Consumer, KafkaException, TopicPartition

from quorumlog.chaos.load.hanging import close
from quorumlog.chaos.load.settings import CLASSIC, CONSUMER, member_settings
from tests.sim.invariants.groups import Key

from .group_members import CommittedOffsetPoller, GroupMember
from .group_watch import GroupWatch

LOOK_EVERY_S = 0.1
ENDS_S = 5.0


@dataclass(frozen=True, slots=True)
class GroupKind:
    """The definition of a workload group: librdkafka's group protocol, the topic kind that it reads, and its size.

    `reads` names a kind in `kinds.py`.
    """

    protocol: str
    reads: str
    members: int = 2


GROUPS = (GroupKind(CLASSIC, "unkeyed"), GroupKind(CONSUMER, "keyed"))


class Group:
    """A consumer group under test, with one permanent member, members that rejoin, and a poller of committed offsets.

    `Running` owns it.
    """

    def __init__(
        self, kind: GroupKind, topic: str, *, bootstrap: str, partitions: int, rng: random.Random, now: Callable[[], float]
    ) -> None:
        name = f"{kind.protocol}-group-of-{topic}"
        self.protocol = kind.protocol
        self.watch = GroupWatch(name, topic, partitions, now)
        self._settings = member_settings(bootstrap, name, kind.protocol)
        members = (
            GroupMember(place, self.watch, topic, self._settings, stays=place == 0, rng=random.Random(rng.getrandbits(64)))
            for place in range(kind.members)
        )
        self.threads: list[GroupMember | CommittedOffsetPoller] = [
            *members,
            CommittedOffsetPoller(self.watch, member_settings(bootstrap, name, CLASSIC)),
        ]

    def read_to_the_end(self, deadline: float) -> list[str]:
        """Wait until the group has processed and committed all records, and return failure messages if it does not.

        `deadline` is a value of `time.monotonic`.
        """
        missing: str | None = "the ends of its partitions are not known"
        ends: dict[Key, int] = {}
        while missing is not None and time.monotonic() < deadline:
            ends = ends or self._ends()
            missing = self.watch.missing(ends) if ends else missing
            time.sleep(LOOK_EVERY_S)
        return [] if missing is None else [f"group {self.watch.name}: {missing}"]

    def leave(self) -> None:
        for thread in self.threads:
            thread.finish()

    def _ends(self) -> dict[Key, int]:
        """Return the end offset of each of the group's partitions, or an empty dictionary if a request fails."""
        consumer = Consumer(self._settings)
        try:
            return {key: consumer.get_watermark_offsets(TopicPartition(*key), timeout=ENDS_S)[1] for key in self.watch.keys}
        except KafkaException:
            return {}
        finally:
            close(consumer)
