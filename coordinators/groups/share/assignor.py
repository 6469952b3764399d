"""Kafka's assignor `simple`: even first, then sticky. If there are more members than partitions, members share them.

Topics with the same subscribers are assigned together. Each of their partitions gets the same number of members, so that all
are read equally fast. The assignor `all` gives each partition to each of its subscribers.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping
from heapq import heapify, heappop, heappush
from uuid import UUID

from .records import TopicIdPartition


def assign(
    subscriptions: Mapping[str, Collection[UUID]],
    partition_counts: Mapping[UUID, int],
    held: Mapping[str, Collection[TopicIdPartition]],
    withheld: Collection[TopicIdPartition] = (),
    *,
    to_all: bool = False,
) -> dict[str, list[TopicIdPartition]]:
    """The sorted partitions of each member. `held` is the assignment so far. No member gets what is `withheld`."""
    by_subscribers: defaultdict[tuple[str, ...], list[TopicIdPartition]] = defaultdict(list)
    for topic_id, count in sorted(partition_counts.items()):
        if members := tuple(sorted(member for member, topics in subscriptions.items() if topic_id in topics)):
            by_subscribers[members] += [(topic_id, index) for index in range(count) if (topic_id, index) not in withheld]
    assigned: dict[str, list[TopicIdPartition]] = {member: [] for member in subscriptions}
    for members, places in by_subscribers.items():
        for place, readers in (dict.fromkeys(places, members) if to_all else _spread(members, places, held)).items():
            for member in readers:
                assigned[member].append(place)
    return {member: sorted(places) for member, places in assigned.items()}


def _spread(
    members: tuple[str, ...], places: list[TopicIdPartition], held: Mapping[str, Collection[TopicIdPartition]]
) -> dict[TopicIdPartition, list[str]]:
    readers: dict[TopicIdPartition, list[str]] = {place: [] for place in places}
    sharing = -(-len(members) // len(places))
    least, extras = divmod(sharing * len(places), len(members))
    loads = dict.fromkeys(members, 0)
    for member in members:
        for place in sorted(held.get(member, ())):
            is_extra = loads[member] == least
            if place in readers and len(readers[place]) < sharing and (loads[member] < least or (is_extra and extras)):
                readers[place].append(member)
                loads[member] += 1
                extras -= is_extra
    _fill(readers, loads, sharing)
    return readers


def _fill(readers: dict[TopicIdPartition, list[str]], loads: dict[str, int], sharing: int) -> None:
    """Give each vacancy to the member with the fewest partitions that does not have this one."""
    queue = [(load, member) for member, load in loads.items()]
    heapify(queue)
    for chosen in readers.values():
        seen = []
        while len(chosen) < sharing:
            load, member = heappop(queue)
            if member not in chosen:
                chosen.append(member)
                load += 1
            seen.append((load, member))
        for item in seen:
            heappush(queue, item)
