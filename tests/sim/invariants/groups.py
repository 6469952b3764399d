"""Checks the responses to consumer group members: one owner per partition, rising epochs, no lost commits or skips.

A member owns a partition from its assignment until it reports the revocation. It cannot know when it was expelled. But a response
that treats it as a member proves that it still owned its partitions when it sent the request. A response that needed no log
record may come from a deposed coordinator, so it is compared only with responses of the same node. A commit response is compared
with those of all nodes. A loading coordinator accepts every classic heartbeat, as Kafka does, so that response proves nothing.
"""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from .growth import GrowthBook
from .registers import Register
from .sight import Violation

Key = tuple[str, int]  # topic, partition
EVERYBODY = -1  # in place of a node id: the response is backed by the log


def named(keys: Iterable[Key]) -> str:
    return ", ".join(f"{topic}-{partition}" for topic, partition in sorted(keys)) or "nothing"


@dataclass(slots=True, eq=False)
class OwnershipPeriod:
    """The period in which a member certainly owned a partition: from `told_at` until `shown[node]`."""

    member: str
    node_id: int  # that sent the assignment
    asked_at: float
    told_at: float
    shown: dict[int, float] = field(default_factory=dict)

    def until(self, node_id: int) -> float:
        """Return the latest time at which a commit or a response of `node_id` confirmed the ownership."""
        return max(self.shown.get(EVERYBODY, self.told_at), self.shown.get(node_id, self.told_at))


def _overlap(first: OwnershipPeriod, second: OwnershipPeriod) -> bool:
    """Return whether two members certainly owned a partition at the same time.

    The ownership of `second` began at some time between its request and the response.
    """
    if first.until(second.node_id) <= second.told_at:
        return False
    is_given_meanwhile = first.told_at < second.asked_at
    both_go_on = min(first.until(EVERYBODY), second.until(EVERYBODY)) > second.told_at
    return is_given_meanwhile or both_go_on


@dataclass(slots=True)
class GroupBook:
    """Records the assignments, epochs and commits of one consumer group, and checks them as they occur."""

    name: str
    keeps_epochs: bool = True  # a group that is empty as it changes its protocol begins anew
    growth: GrowthBook = field(default_factory=GrowthBook)
    registers: dict[Key, Register] = field(default_factory=dict)
    processed: dict[Key, set[int]] = field(default_factory=dict)
    processed_to: dict[Key, int] = field(default_factory=dict)  # all below were
    tenures: dict[Key, dict[str, OwnershipPeriod]] = field(default_factory=dict)
    told: dict[int, dict[str, frozenset[Key]]] = field(default_factory=dict)  # generation -> who was assigned what
    greatest: list[tuple[float, int, int]] = field(default_factory=list)  # when, node, generation or epoch: whenever it rose
    epochs: dict[str, int] = field(default_factory=dict)  # of each member (KIP-848)
    loading_until: dict[int, float] = field(default_factory=dict)  # by node; infinite while it loads the group's shard

    # --- owning

    def on_partitions_granted(self, member: str, keys: Iterable[Key], *, node_id: int, asked_at: float, now: float) -> None:
        """Record that a response assigned the partitions `keys` to the member, and check that they have no other owner."""
        for key in keys:
            held = self.tenures.setdefault(key, {})
            if member not in held:
                self.growth.on_partitions_granted(key, self.processed_to)
                held[member] = OwnershipPeriod(member, node_id, asked_at, now)
                self._check_owners(key, held[member])

    def on_ownership_confirmed(self, member: str, *, node_id: int, asked_at: float) -> None:
        """Record that a response confirmed the member's current assignment. For a commit, pass EVERYBODY as `node_id`."""
        for key, held in self.tenures.items():
            tenure = held.get(member)
            if tenure is not None and tenure.until(node_id) < asked_at:
                tenure.shown[node_id] = asked_at
                self._check_owners(key, tenure)

    def on_classic_heartbeat(self, member: str, *, node_id: int, asked_at: float) -> None:
        """Record an accepted Heartbeat request. It confirms the assignment unless the node was loading the group meanwhile."""
        if self.loading_until.get(node_id, -math.inf) < asked_at:
            self.on_ownership_confirmed(member, node_id=node_id, asked_at=asked_at)

    def note_loading(self, node_id: int, *, is_loading: bool, now: float) -> None:
        """Record whether a node is loading the group's shard."""
        if is_loading:
            self.loading_until[node_id] = math.inf
        elif self.loading_until.get(node_id) == math.inf:
            self.loading_until[node_id] = now

    def on_given_up(self, member: str, keys: Iterable[Key] | None = None) -> None:
        """Record that the member no longer owns the partitions `keys`, or any partition if `keys` is None."""
        for key in self.tenures if keys is None else keys:
            self.tenures.get(key, {}).pop(member, None)

    def owners(self, key: Key) -> list[str]:
        return sorted(self.tenures.get(key, {}))

    def _check_owners(self, key: Key, tenure: OwnershipPeriod) -> None:
        for other in self.tenures[key].values():
            if other is not tenure:
                first, second = sorted((tenure, other), key=lambda period: period.told_at)
                if _overlap(first, second):
                    raise Violation(
                        "one-owner-at-a-time",
                        f"group {self.name}: {second.member} was told at {second.told_at:.3f} s that it has {named([key])}; "
                        f"{first.member} has it since {first.told_at:.3f} s, and was still taken for its owner later",
                    )

    # --- generations (classic)

    def on_assigned(
        self, member: str, generation: int, keys: Iterable[Key], *, node_id: int, asked_at: float, now: float
    ) -> None:
        """Record a SyncGroup response, and check that the assignments of its generation are stable and disjoint.

        Pass the instance id for a static member, because its next process has the same assignment.
        """
        assigned = frozenset(keys)
        self._check_rises("generation", generation, node_id=node_id, asked_at=asked_at)
        self._rise(generation, node_id, now)
        assignments = self.told.setdefault(generation, {})
        if assignments.get(member, assigned) != assigned:
            change = f"{member} was assigned {named(assignments[member])}, and later {named(assigned)}"
            raise Violation("one-assignment-a-generation", f"group {self.name}: in generation {generation} {change}")
        for other, other_keys in assignments.items():
            if other != member and assigned & other_keys:
                both = f"both {other} and {member} were assigned {named(assigned & other_keys)}"
                raise Violation("one-owner-a-generation", f"group {self.name}: in generation {generation} {both}")
        assignments[member] = assigned

    def _check_rises(self, what: str, number: int, *, node_id: int, asked_at: float) -> None:
        """Raise Violation if `node_id` (any node, for EVERYBODY) had already returned a higher generation or epoch."""
        for at, node, greater in self.greatest:
            if at < asked_at and greater > number and node_id in (node, EVERYBODY):
                raise Violation(
                    "generations-rise",
                    f"group {self.name}: {what} {number} was told to one that asked at {asked_at:.3f} s, after {greater} had "
                    f"been told at {at:.3f} s",
                )

    def _rise(self, number: int, node_id: int, now: float) -> None:
        if all(number > greater for _, _, greater in self.greatest):
            self.greatest.append((now, node_id, number))

    # --- epochs (KIP-848)

    def on_joined(self, member: str, epoch: int, *, node_id: int, asked_at: float, now: float) -> None:
        """Record the epoch of a joining member, and check that it is not below any epoch returned earlier."""
        if self.keeps_epochs:
            self._check_rises("epoch", epoch, node_id=EVERYBODY, asked_at=asked_at)
        self.epochs[member] = epoch
        self._rise(epoch, node_id, now)

    def on_epoch(self, member: str, epoch: int, *, node_id: int, now: float) -> None:
        """Record the epoch of an existing member, and check that it has not decreased."""
        if epoch < self.epochs[member]:
            raise Violation(
                "generations-rise",
                f"group {self.name}: {member} was in epoch {self.epochs[member]} and is told {epoch} at {now:.3f} s",
            )
        self.epochs[member] = epoch
        self._rise(epoch, node_id, now)

    # --- committing and processing

    def on_processed(self, key: Key, offsets: Iterable[int]) -> None:
        done = self.processed.setdefault(key, set())
        done.update(offsets)
        end = self.processed_to.get(key, 0)
        while end in done:
            end += 1
        self.processed_to[key] = end

    def register(self, key: Key) -> Register:
        return self.registers.setdefault(key, Register())

    def on_commit(self, key: Key, token: str, offset: int, *, is_of_member: bool, now: float) -> None:
        """Record an offset commit that is about to be sent, and check that a member skips no unprocessed record."""
        self.register(key).write(token, offset, now)
        if is_of_member and offset > self.processed_to.get(key, 0):
            raise Violation(
                "nothing-is-skipped",
                f"group {self.name}: {token} goes on to commit offset {offset} of {named([key])}, of which all was processed "
                f"below {self.processed_to.get(key, 0)} only",
            )

    def on_committed(self, key: Key, token: str, *, generation: int, asked_at: float, now: float) -> None:
        """Record an acknowledged offset commit, and check that its generation was not stale.

        `generation` is that of the classic protocol, or -1 if there is none.
        """
        later = next((rise for rise in self.greatest if 0 <= generation < rise[2] and rise[0] < asked_at), None)
        if later is not None:
            raise Violation(
                "old-generations-are-refused",
                f"group {self.name}: a commit of {named([key])} by generation {generation}, sent at {asked_at:.3f} s, was "
                f"accepted, though generation {later[2]} had been told at {later[0]:.3f} s",
            )
        self.register(key).acknowledge(token, now)
        self.growth.on_committed(key)

    def on_fetched(self, key: Key, token: str, offset: int, *, asked_at: float, now: float) -> None:
        if offset < 0 and any(tenure.told_at <= asked_at for tenure in self.tenures.get(key, {}).values()):
            self.growth.on_no_offset(key)
        if (token, offset) == ("", 0) and self.growth.is_child(key):  # the coordinator has written it
            offset = -1
        if (complaint := self.register(key).read(token, offset, asked_at, now)) is not None:
            raise self._forgotten(key, complaint)

    def finish(self, note: Callable[[str], None] = lambda _text: None) -> None:
        """Check at the end of the run that the committed offsets of each partition are linearizable."""
        for key, register in sorted(self.registers.items()):
            if (complaint := register.check_linearizable()) is not None:
                raise self._forgotten(key, complaint)
            note(f"group {self.name}: {named([key])}: {len(register.writes) - 1} commits")

    def _forgotten(self, key: Key, complaint: str) -> Violation:
        return Violation("commits-stay", f"group {self.name}, {named([key])}: {complaint}")
