"""The sticky assignor, which computes the target tasks of each member of a streams group.

State is stored by a process, and a member is one of its threads. So tasks are first divided among the processes, in proportion to
their members, and then among the members of each process. Stateful tasks are balanced by themselves, and stateless ones fill up.
As far as the balance allows, a task stays where it is, or else goes to a process that has a copy of its state.

The copies of a task are in different processes, and if possible in different *zones*: the values of selected client tags. The
copies of one process's tasks are spread over the others, so that these can share its work if it fails:

                 A                  B                  C
    before       0 1, standby 2 4   2 3, standby 0 5   4 5, standby 1 3      C fails
    after        0 1 4, st. 2 3 5   2 3 5, st. 0 1 4                         4 and 5 continue where their standbys were
"""

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from operator import eq, itemgetter

from quorumlog.wire.values import Value

from .tasks import Task, Tasks

NAME = "sticky"

Zone = tuple[str | None, ...]
Computation = Generator[int, None, dict[str, Tasks]]
Rank = tuple[int, bool, float, str]  # see `_Standbys._rank`
Places = Mapping[Task, Sequence[str]]  # the processes, or the members, at which each task is


class AssignorMember(Value, frozen=True):
    member_id: str
    process_id: str
    previous: Tasks  # its last target
    zone: Zone = ()
    stored: frozenset[Task] = frozenset()  # the tasks of which it reports state on its disk


def assign(
    members: Iterable[AssignorMember], *, stateful: Iterable[Task], stateless: Iterable[Task], standby_count: int
) -> Computation:
    """Compute the target of each member in steps, and return the targets by member id.

    After each step, it yields the number of tasks or processes that it has handled, so that the caller can pause. The order of
    the arguments' items has no effect.
    """
    ordered = sorted(members, key=lambda member: member.member_id)
    if not ordered:
        return {}
    threads = defaultdict[str, list[AssignorMember]](list)
    for member in ordered:
        threads[member.process_id].append(member)
    weights = {process_id: len(of_process) for process_id, of_process in threads.items()}
    was_active = _places((member.process_id, member.previous.active) for member in ordered)
    was_standby = _places((member.process_id, member.previous.standby) for member in ordered)
    is_stored = _places((member.process_id, member.stored) for member in ordered)
    yield len(was_active)

    balance = _Balance(weights)
    with_state = balance.divide(stateful, was_active, was_standby, is_stored)
    without_state = balance.divide(stateless, was_active)
    yield sum(map(len, [*with_state.values(), *without_state.values()]))
    zones = {member.process_id: member.zone for member in ordered}
    standbys = _Standbys(with_state, weights, zones, min(standby_count, len(weights) - 1))
    yield from standbys.keep(was_standby, was_active, is_stored)
    yield from standbys.fill()

    targets: dict[str, Tasks] = {}
    for process_id, of_process in threads.items():
        targets |= _among_threads(
            of_process, stateful=with_state[process_id], stateless=without_state[process_id], standby=standbys.tasks[process_id]
        )
        yield len(with_state[process_id]) + len(without_state[process_id])
    return targets


def _among_threads(
    threads: list[AssignorMember], *, stateful: list[Task], stateless: list[Task], standby: list[Task]
) -> dict[str, Tasks]:
    """Divide the tasks of one process among its members."""
    was_active = _places((member.member_id, member.previous.active) for member in threads)
    was_standby = _places((member.member_id, member.previous.standby) for member in threads)
    balance = _Balance({member.member_id: 1 for member in threads})
    with_state = balance.divide(stateful, was_active, was_standby)
    without_state = balance.divide(stateless, was_active)
    copies = balance.divide(standby, was_standby, was_active)
    return {name: Tasks(frozenset(with_state[name] + without_state[name]), frozenset(copies[name])) for name in copies}


def _places(holdings: Iterable[tuple[str, Iterable[Task]]]) -> Places:
    places = defaultdict[Task, list[str]](list)
    for holder, tasks in holdings:
        for task in tasks:
            places[task].append(holder)
    return places


class _Balance:
    """The loads of processes or members, which stay in proportion to their weights while tasks are added."""

    def __init__(self, weights: Mapping[str, int]) -> None:
        self._weights = weights
        self._loads = Counter[str]()

    def divide(self, tasks: Iterable[Task], *preferences: Places) -> dict[str, list[Task]]:
        """Give each task to its first preferred owner that has room, or else to the least loaded one. Return them by owner."""
        loads = self._loads
        # In the order of partitions, so that an overloaded owner gives up some tasks of each subtopology.
        free = dict.fromkeys(sorted(tasks, key=itemgetter(1, 0)))
        total = loads.total() + len(free)
        total_weight = sum(self._weights.values())
        shares = {owner: divmod(total * weight, total_weight) for owner, weight in self._weights.items()}
        round_ups = total - sum(max(quota, loads[owner]) for owner, (quota, _) in shares.items())  # owners that may get one more
        divided: dict[str, list[Task]] = {owner: [] for owner in shares}

        def take_if_room(owner: str, task: Task) -> bool:
            nonlocal round_ups
            quota, remainder = shares[owner]
            if loads[owner] == quota and remainder and round_ups > 0:
                round_ups -= 1
            elif loads[owner] >= quota:
                return False
            loads[owner] += 1
            divided[owner].append(task)
            del free[task]
            return True

        for places in preferences:
            for task in list(free):
                for owner in places.get(task, ()):
                    if take_if_room(owner, task):
                        break
        least_loaded = sorted((loads[owner] / weight, owner) for owner, weight in self._weights.items())
        for task in sorted(free):
            while task in free:
                _, owner = heappop(least_loaded)
                if take_if_room(owner, task):
                    heappush(least_loaded, (loads[owner] / self._weights[owner], owner))
        return divided


class _Standbys:
    """The placement of `count` standby copies for each stateful task. There must be more processes than that."""

    def __init__(self, active: dict[str, list[Task]], weights: Mapping[str, int], zones: Mapping[str, Zone], count: int) -> None:
        self.tasks: dict[str, list[Task]] = {process_id: [] for process_id in weights}
        self._active = active
        self._backups = Counter[tuple[str, str]]()  # by two processes: the copies that the second has of the first one's tasks
        self._total_weight = sum(weights.values())
        self._holders = {task: [process_id] for process_id, tasks in active.items() for task in sorted(tasks)}  # owner first
        self._weights = weights
        self._zones = zones
        self._count = count
        self._zone_weights = Counter[Zone]()
        for process_id, zone in zones.items():
            self._zone_weights[zone] += weights[process_id]

    def keep(self, *preferences: Places) -> Iterator[int]:
        """Leave copies in the processes that have their state, unless these have their quota or another zone is better."""
        fair_loads = self._fair_loads()
        for places in preferences:
            for task, holders in self._holders.items():
                for process_id in places.get(task, ()):
                    if len(holders) > self._count or process_id in holders:
                        continue
                    yield 1
                    if self._load(process_id) >= fair_loads[self._zones[process_id]] or self._has_quota(
                        process_id, of=holders[0]
                    ):
                        continue
                    overlap = self._overlap(self._zones[process_id], holders)
                    if not overlap or all(overlap <= self._overlap(zone, holders) for zone in self._zone_weights):
                        self._add(process_id, task)

    def fill(self) -> Iterator[int]:
        """Place each missing copy in the process with the best rank."""
        for owner, tasks in self._active.items():
            lacking = [task for task in sorted(tasks) if len(self._holders[task]) <= self._count]
            if not lacking:
                continue
            by_zone = defaultdict[Zone, list[Rank]](list)
            for process_id, zone in self._zones.items():
                if process_id != owner:
                    heappush(by_zone[zone], self._rank(process_id, [owner]))
            leading = sorted(map(heappop, by_zone.values()))
            yield len(self._zones)
            for task in lacking:
                while len(self._holders[task]) <= self._count:
                    self._place(task, leading, by_zone)
                    yield 1

    def _place(self, task: Task, leading: list[Rank], by_zone: Mapping[Zone, list[Rank]]) -> None:
        """Place one copy of a task, and update the heaps.

        `leading` has the best process of each zone, and `by_zone` the others. They are ranked as if only the owner held the
        task. Its other copies can only worsen a rank, so the search ends as soon as the next process cannot win.
        """
        holders = self._holders[task]
        examined = []
        best: Rank | None = None
        while best is None or (leading and leading[0] < best):
            process_id = heappop(leading)[-1]
            examined.append(process_id)
            if process_id not in holders:
                rank = self._rank(process_id, holders)
                best = rank if best is None else min(best, rank)
            elif others := by_zone[self._zones[process_id]]:
                heappush(leading, heappop(others))
        self._add(best[-1], task)
        for process_id in examined:
            heappush(by_zone[self._zones[process_id]], self._rank(process_id, holders[:1]))
        for zone in dict.fromkeys(self._zones[process_id] for process_id in examined):
            heappush(leading, heappop(by_zone[zone]))

    def _rank(self, process_id: str, holders: list[str]) -> Rank:
        """Rate a process for a task's next copy: by its zone, then by its quota, and then by its load. Lower is better."""
        overlap = self._overlap(self._zones[process_id], holders)
        return overlap, self._has_quota(process_id, of=holders[0]), self._load(process_id), process_id

    def _fair_loads(self) -> dict[Zone, float]:
        """Return the copies that a member of each zone must hold. In a small zone, these are more than the average."""
        average = len(self._holders) * self._count / self._total_weight
        sent = dict.fromkeys(self._zone_weights, 0.0)  # by a zone, to each member of the other zones
        for owner, tasks in self._active.items():
            sent[self._zones[owner]] += len(tasks) * self._count / self._weight_of_candidates(owner)
        total = sum(sent.values())
        return {zone: max(average, total - sent_by_zone) for zone, sent_by_zone in sent.items()}

    def _has_quota(self, process_id: str, *, of: str) -> bool:
        """Return whether a process has its quota of the copies of another one's tasks. It could take over no more than that."""
        share = len(self._active[of]) * self._count * self._weights[process_id] / self._weight_of_candidates(of)
        return self._backups[of, process_id] >= share

    def _weight_of_candidates(self, owner: str) -> int:
        """Count the members that share the copies of a process's tasks: those of other zones, or else of other processes."""
        in_other_zones = self._total_weight - self._zone_weights[self._zones[owner]]
        return in_other_zones or max(1, self._total_weight - self._weights[owner])

    def _add(self, process_id: str, task: Task) -> None:
        self._backups[self._holders[task][0], process_id] += 1
        self._holders[task].append(process_id)
        self.tasks[process_id].append(task)

    def _load(self, process_id: str) -> float:
        return len(self.tasks[process_id]) / self._weights[process_id]

    def _overlap(self, zone: Zone, holders: list[str]) -> int:
        """Count the values of tags that a zone has in common with these processes."""
        return sum(sum(map(eq, zone, self._zones[holder], strict=False)) for holder in holders) if zone else 0
