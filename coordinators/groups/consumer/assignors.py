"""The server-side assignors of KIP-848, which compute the target partitions of each member of a consumer group.

They are pure functions, and do not depend on the order of the members, so the next coordinator would compute the same result.

`range` gives each subscriber of a topic a contiguous range of its partitions: 5 partitions for A and B become 0-2 and 3-4. Topics
with equal subscribers and partition counts are split alike, so a member gets the same partition numbers in each.

`uniform` makes the members' *loads*, their numbers of partitions, as even as the subscriptions allow, and moves few partitions.
Each member begins with its previous target. If all have the same subscription, each gives up what exceeds its *quota*, an equal
share of the partitions, and the free partitions fill the other quotas:

                 A          B          C
    before       0, 1, 2    3, 4, 5                C joins; the quota is 6 / 3 = 2
    after        0, 1       3, 4       2, 5

If subscriptions differ, each free partition goes to its least loaded subscriber. Then partitions move along chains of members,
from a more loaded member to the least loaded one, while their loads differ by 2 or more. Here A subscribes to topic x, B to x and
y, and the new member C to y. A has nothing that C can read, so B is the link:

                 A              B        C
    before       x0 x1 x2 x3    y0 y1              loads 4, 2, 0
    chain 1      x0 x1 x2       y0 x3    y1        A gives x3 to B, and B gives y1 to C
    chain 2      x0 x1          x3 x2    y1 y0     A gives x2 to B, and B gives y0 to C
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from heapq import heapify, heappop, heappush, heapreplace
from itertools import islice
from operator import attrgetter
from uuid import UUID

from quorumlog.wire.values import Value

from .records import Partitions

STEPS_MAX = 100_000
"""The limit on the steps of one search for a better balance: about 20 ms. The next run continues from its result."""
STEPS_PER_LINK = 50  # the cost of moving one partition
STEPS_PER_VISIT = 4  # the cost of a member or topic from which a search continues
TOPICS_PER_STEP = 4  # in an operation on sets


class UnfinishedAssignment(dict[str, Partitions]):
    """A valid assignment that another run of the assignor would make more even."""


class AssignorMember(Value, frozen=True):
    """A member as input to an assignor: its subscribed `topics`, which all exist, and its `current` target assignment."""

    member_id: str
    instance_id: str | None
    topics: frozenset[UUID]
    current: Partitions


Counts = Mapping[UUID, int]
"""The number of partitions by topic id, for at least all subscribed topics."""

Assignor = Callable[[Sequence[AssignorMember], Counts], dict[str, Partitions]]


def assign_range(candidates: Sequence[AssignorMember], counts: Counts) -> dict[str, Partitions]:
    """Assign to each subscriber of a topic a contiguous range of its partitions. Return the partitions by member id.

    Static members come first, ordered by instance id, so that a restart does not change any range.
    """
    ordered = sorted(
        candidates, key=lambda candidate: (candidate.instance_id is None, candidate.instance_id or candidate.member_id)
    )
    assigned: dict[str, Partitions] = {candidate.member_id: {} for candidate in ordered}
    for topic, subscribers in sorted(_subscribers(ordered, frozenset(counts)).items()):
        quota, extra = divmod(counts[topic], len(subscribers))
        start = 0
        for position, member_id in enumerate(ordered[index].member_id for index in subscribers[: counts[topic]]):
            end = start + quota + (position < extra)
            assigned[member_id][topic] = tuple(range(start, end))
            start = end
    return assigned


def assign_uniform(candidates: Sequence[AssignorMember], counts: Counts) -> dict[str, Partitions]:
    """Assign partitions as evenly as the subscriptions allow, moving few. Return the partitions by member id.

    A partition that stays with its member is read without a pause during the rebalance.
    """
    ordered = sorted(candidates, key=lambda candidate: candidate.member_id)
    if not ordered:
        return {}
    draft = _Draft(ordered, counts)
    if all(candidate.topics == ordered[0].topics for candidate in ordered):
        draft.balance_equals()
    else:
        draft.hand_out()
        if not draft.level():
            return UnfinishedAssignment(draft.result())
    return draft.result()


ASSIGNORS: dict[str, Assignor] = {"uniform": assign_uniform, "range": assign_range}


def _subscribers(ordered: Sequence[AssignorMember], wanted: frozenset[UUID]) -> dict[UUID, list[int]]:
    """Return the subscribers of each `wanted` topic that has any, as indexes into `ordered`."""
    by_subscription: dict[frozenset[UUID], list[int]] = {}  # usually, all members have the same one
    for index, candidate in enumerate(ordered):
        by_subscription.setdefault(candidate.topics, []).append(index)
    subscribers: dict[UUID, list[int]] = {}
    for topics, indexes in by_subscription.items():
        for topic in topics & wanted:
            subscribers.setdefault(topic, []).extend(indexes)
    return {topic: sorted(indexes) for topic, indexes in subscribers.items()}


class _Draft:
    """The working state of the uniform assignor while it moves partitions between members.

    A member is identified by its index in `ordered`. Its partitions of a topic are listed in the order in which it got them, and
    it gives up the newest first, because it has not begun to read those.
    """

    def __init__(self, ordered: Sequence[AssignorMember], counts: Counts) -> None:
        """Begin with each member's previous partitions, as far as they still exist and it still subscribes to them."""
        self.ordered = ordered
        self.counts = counts
        topics = sorted(frozenset[UUID]().union(*(candidate.topics for candidate in self.ordered)))
        taken = {topic: bytearray(self.counts[topic]) for topic in topics}
        # The sort order of the topics. Comparing UUIDs directly takes ten times as long.
        self.rank = {topic: rank for rank, topic in enumerate(topics)}
        self.holdings = [_kept(candidate, taken) for candidate in self.ordered]  # by member and topic: its partitions
        self.loads = [sum(map(len, holding.values())) for holding in self.holdings]  # by member: its number of partitions
        self.free = {topic: [index for index, flag in enumerate(flags) if not flag] for topic, flags in taken.items()}
        self.holders: dict[UUID, dict[int, None]] = {topic: {} for topic in topics}  # by topic: the members that have some
        self.changed: set[int] = set()  # members whose partitions may differ from their previous target
        for member, holding in enumerate(self.holdings):
            for topic in holding:
                self.holders[topic][member] = None
            if self.loads[member] != sum(map(len, self.ordered[member].current.values())):
                self.changed.add(member)

    def result(self) -> dict[str, Partitions]:
        """Return the assignment by member id. An unchanged member gets its `current` object back."""
        return {
            candidate.member_id: self._held(member) if member in self.changed else candidate.current
            for member, candidate in enumerate(self.ordered)
        }

    def _held(self, member: int) -> Partitions:
        """Return a member's partitions, with topics and partitions sorted."""
        holding = self.holdings[member]
        return {topic: tuple(sorted(holding[topic])) for topic in sorted(holding, key=self.rank.__getitem__)}

    # --- all subscriptions are equal

    def balance_equals(self) -> None:
        """Balance members that all have the same subscription, so that their loads differ by at most one.

        If the division has a remainder, members that already exceed the quota are the first to keep one more partition.
        """
        quota, extra = divmod(sum(self.counts[topic] for topic in self.ordered[0].topics), len(self.ordered))
        above_quota_first = sorted(range(len(self.ordered)), key=lambda member: (self.loads[member] <= quota, member))
        limits = [quota] * len(self.ordered)
        for member in above_quota_first[:extra]:
            limits[member] += 1
        for member, limit in enumerate(limits):
            for _ in range(self.loads[member] - limit):
                topic = next(reversed(self.holdings[member]))
                self.free[topic].append(self._give_up(member, topic))
        self._fill(limits)

    def _fill(self, limits: list[int]) -> None:
        """Assign the free partitions to the members in order, until each has reached its limit."""
        free_partitions = iter([(topic, index) for topic in self.free for index in sorted(self.free[topic])])
        for member, limit in enumerate(limits):
            for topic, index in islice(free_partitions, limit - self.loads[member]):
                self._take(member, topic, index)

    # --- subscriptions differ

    def hand_out(self) -> None:
        """Assign each free partition to its least loaded subscriber. Topics with more partitions per subscriber go first."""
        subscribers = _subscribers(self.ordered, frozenset(topic for topic, indexes in self.free.items() if indexes))
        for topic in sorted(subscribers, key=lambda topic: (-self.counts[topic] / len(subscribers[topic]), self.rank[topic])):
            heap = [(self.loads[member], member) for member in subscribers[topic]]
            heapify(heap)
            for index in self.free[topic]:
                load, member = heap[0]
                self._take(member, topic, index)
                heapreplace(heap, (load + 1, member))

    def level(self) -> bool:
        """Move partitions from more loaded members to the least loaded one, through other members if necessary, until balanced.

        The search finds the members that have a chain to the least loaded one. If none of them has at least 2 more partitions
        than it, they are all *done*: no later chain that improves the balance can pass through them. When all members are done,
        the loads are as even as possible.

        The search starts at the least loaded member, usually a new one, so that it takes from the nearest of the most loaded
        members.

        Return False if STEPS_MAX prevents a move. Only searches that lead to a move count, so each run makes progress. The others
        visit each member and topic once in all.
        """
        heap = [(load, member) for member, load in enumerate(self.loads)]
        heapify(heap)
        members_by_load = Counter(self.loads)  # without those that are done
        max_load = max(members_by_load)
        done: set[int] = set()
        open_topics = set(self.holders)  # those that no member who is done subscribes to
        steps = 0
        while heap:
            load, least_loaded = heappop(heap)
            if least_loaded in done or load != self.loads[least_loaded]:
                continue
            while not members_by_load[max_load]:
                max_load -= 1
            if max_load < load + 2:
                break
            unvisited = open_topics.copy()
            gives_to, checked = self._find_chains(least_loaded, unvisited, done, max_load)
            most_loaded = max(gives_to, key=self.loads.__getitem__)  # in a tie the nearest, which comes first
            if self.loads[most_loaded] < load + 2:
                done.update(gives_to)
                members_by_load.subtract(self.loads[member] for member in gives_to)
                open_topics = unvisited
                continue
            if steps >= STEPS_MAX:
                return False
            members_by_load.subtract((load, self.loads[most_loaded]))
            steps += checked + STEPS_PER_LINK * self._move_along_chain(most_loaded, gives_to)
            members_by_load.update((load + 1, self.loads[most_loaded]))
            heappush(heap, (self.loads[least_loaded], least_loaded))
            heappush(heap, (self.loads[most_loaded], most_loaded))
        return True

    def _find_chains(
        self, least_loaded: int, unvisited: set[UUID], done: set[int], max_load: int
    ) -> tuple[dict[int, tuple[int, UUID] | None], int]:
        """Search breadth-first for the members that can pass a partition to `least_loaded`, directly or indirectly.

        Return a map from each such member, nearest first, to its next (receiver, topic), and the number of steps taken. The
        search ends at a member that has `max_load`, the highest load of those not done. Visited topics leave `unvisited`.
        """
        gives_to: dict[int, tuple[int, UUID] | None] = {least_loaded: None}
        queue = [least_loaded]
        steps = len(unvisited) // TOPICS_PER_STEP
        for receiver in queue:
            if not unvisited:
                break
            subscribed = self.ordered[receiver].topics
            topics = subscribed & unvisited
            steps += STEPS_PER_VISIT * (1 + len(topics)) + len(subscribed) // TOPICS_PER_STEP
            unvisited -= topics
            for topic in sorted(topics, key=attrgetter("int")):
                for giver in self.holders[topic]:
                    steps += 1
                    if giver not in gives_to and giver not in done:
                        gives_to[giver] = (receiver, topic)
                        if self.loads[giver] == max_load:
                            return gives_to, steps
                        queue.append(giver)
        return gives_to, steps

    def _move_along_chain(self, giver: int, gives_to: dict[int, tuple[int, UUID] | None]) -> int:
        """Move one partition over each link of the chain from `giver` to the start of the search. Return the number of links."""
        links = 0
        while (step := gives_to[giver]) is not None:
            receiver, topic = step
            self._take(receiver, topic, self._give_up(giver, topic))
            giver = receiver
            links += 1
        return links

    # --- one partition

    def _give_up(self, member: int, topic: UUID) -> int:
        """Remove from a member the partition of a topic that it got last, and return its number."""
        indexes = self.holdings[member][topic]
        index = indexes.pop()
        if not indexes:
            del self.holdings[member][topic], self.holders[topic][member]
        self.loads[member] -= 1
        self.changed.add(member)
        return index

    def _take(self, member: int, topic: UUID, index: int) -> None:
        self.holdings[member].setdefault(topic, []).append(index)
        self.holders[topic][member] = None
        self.loads[member] += 1
        self.changed.add(member)


def _kept(candidate: AssignorMember, taken: dict[UUID, bytearray]) -> dict[UUID, list[int]]:
    """Return the previous partitions that a member can keep, and mark them in `taken`.

    It can keep a partition that still exists, belongs to a subscribed topic, and is not taken by another member.
    """
    kept: dict[UUID, list[int]] = {}
    for topic, indexes in candidate.current.items():
        if topic in candidate.topics:
            flags = taken[topic]
            kept_indexes = [index for index in indexes if index < len(flags) and not flags[index]]
            for index in kept_indexes:
                flags[index] = 1
            if kept_indexes:
                kept[topic] = kept_indexes
    return kept
