"""Client scenarios for consumer groups: commits, rebalances in both protocols, static members, and many groups."""

from functools import partial
from typing import Any

from tests.clients.driver import Member
from tests.clients.scenarios import Scenario
from tests.clients.scenarios.records import numbered
from tests.clients.stage import WAIT_S, ClientScenario
from tests.support.waiting import wait_until

PARTITIONS = 6
Assignor = tuple[str, str | None]  # protocol and assignor
PROTOCOLS: dict[str, Assignor] = {
    "range": ("classic", "range"),
    "cooperative-sticky": ("classic", "cooperative-sticky"),
    "KIP-848": ("consumer", None),
}


def fill(at: ClientScenario, topic: str, rounds: int, start: int = 0) -> None:
    """Produce `rounds` numbered records to each partition of the topic."""
    for partition in range(PARTITIONS):
        at.client.produce(topic, numbered(rounds, partition, start), acks="all")


def resume(protocol: str, at: ClientScenario) -> None:
    """Check that a new member resumes at the previous member's committed offset, and that commit metadata is stored."""
    topic, group = at.topic(retention_ms="-1"), at.name("g")
    at.client.produce(topic, numbered(30), acks="all")
    first = at.join("a", group, topic, protocol=protocol)
    wait_until(lambda: len(first.records) == 30, "30 records are read", timeout_s=WAIT_S)
    at.client.call("commit", member=first.name, metadata="so far")
    assert at.committed_offsets(group, topic) == {0: (30, "so far")}
    at.leave(first)
    at.client.produce(topic, numbered(5, start=30), acks="all")
    second = at.join("b", group, topic, protocol=protocol)
    wait_until(lambda: len(second.records) == 5, "5 records are read", timeout_s=WAIT_S)
    assert second.places == [(0, offset) for offset in range(30, 35)]
    assert not first.errors + second.errors, first.errors + second.errors


def not_committed(at: ClientScenario) -> None:
    """Check that the next member of a group rereads the records that the previous member did not commit."""
    topic, group = at.topic(retention_ms="-1"), at.name("g")
    at.client.produce(topic, numbered(10), acks="all")
    for turn in ("a", "b"):
        member = at.join(turn, group, topic)
        wait_until(lambda: len(member.records) == 10, "10 records are read", timeout_s=WAIT_S)  # noqa: B023
        at.leave(member)


def rewinds(at: ClientScenario) -> None:
    """Check that one of ten groups on a topic can seek backwards without affecting the other nine."""
    topic = at.topic(retention_ms="-1")
    at.client.produce(topic, numbered(20), acks="all")
    members = [at.join(f"m{index}", at.name(f"g{index}"), topic) for index in range(10)]
    for member in members:
        wait_until(lambda: len(member.records) == 20, f"{member.name} reads 20 records", timeout_s=WAIT_S)  # noqa: B023
        at.client.call("commit", member=member.name, metadata="")
    at.client.call("seek", member=members[0].name, topic=topic, partition=0, offset=5)
    wait_until(lambda: len(members[0].records) == 35, "15 records are read again", timeout_s=WAIT_S)
    at.client.produce(topic, numbered(1, start=20), acks="all")
    for member in members[1:]:
        wait_until(lambda: len(member.records) >= 21, f"{member.name} reads the new record", timeout_s=WAIT_S)  # noqa: B023
        assert member.places == [(0, offset) for offset in range(21)]


def is_evenly_assigned(topic: str, members: list[Member]) -> bool:
    """Return whether the topic's partitions are spread evenly over the members, with exactly one owner each."""
    assigned = [place for member in members for place in member.assigned]
    even = max(len(member.assigned) for member in members) - min(len(member.assigned) for member in members) <= 1
    return even and sorted(assigned) == [(topic, partition) for partition in range(PARTITIONS)]


def read_by(members: list[Member], since: dict[str, int]) -> set[tuple[int, int]]:
    """Return the partition and offset of each record that the members read, skipping the first `since[name]` of each.

    Raises AssertionError if a member has reported an error.
    """
    errors = [f"{member.name}: {error}" for member in members for error in member.errors]
    assert not errors, errors
    return {place for member in members for place in member.places[since.get(member.name, 0) :]}


def rebalance(assignor: Assignor, at: ClientScenario) -> None:
    """Check that each partition has one owner, and every record is read, while three members join and one leaves."""
    protocol, name = assignor
    topic, group = at.topic(PARTITIONS, retention_ms="-1"), at.name("g")
    fill(at, topic, 5)
    members: list[Member] = []
    sticky = name != "range"
    for turn in ("a", "b", "c"):
        before = {member.name: member.assigned for member in members}
        members.append(at.join(turn, group, topic, protocol=protocol, assignor=name))
        wait_until(
            lambda: is_evenly_assigned(topic, members), f"{len(members)} members share {PARTITIONS} partitions", timeout_s=WAIT_S
        )
        for member in members[:-1]:
            assert not sticky or member.assigned <= before[member.name], (
                f"{member.name} got what it had not: {member.assignments}"
            )
    wait_until(lambda: len(read_by(members, {})) == 5 * PARTITIONS, "all records are read", timeout_s=WAIT_S)
    for member in members:
        at.client.call("commit", member=member.name, metadata="")
    seen = {member.name: len(member.records) for member in members}
    kept = members[0].assigned
    at.leave(members[2])
    wait_until(lambda: is_evenly_assigned(topic, members[:2]), f"two members share {PARTITIONS} partitions", timeout_s=WAIT_S)
    assert not sticky or kept <= members[0].assigned, "a partition moved that need not"
    fill(at, topic, 5, start=5)
    new = {(partition, offset) for partition in range(PARTITIONS) for offset in range(5, 10)}
    wait_until(lambda: new <= read_by(members[:2], seen), "all new records are read", timeout_s=WAIT_S)
    assert not [error for member in members for error in member.errors]


def undisturbed(at: ClientScenario) -> None:
    """Check that a KIP-848 rebalance never revokes a partition that stays with its member."""
    topic, group = at.topic(PARTITIONS), at.name("g")
    first = at.join("a", group, topic, protocol="consumer")
    wait_until(lambda: is_evenly_assigned(topic, [first]), "one member has all", timeout_s=WAIT_S)
    second = at.join("b", group, topic, protocol="consumer")
    wait_until(lambda: is_evenly_assigned(topic, [first, second]), "two members share", timeout_s=WAIT_S)
    kept = first.assigned
    assert all(kept <= assigned for assigned in first.assignments if assigned), first.assignments


def static_member(protocol: str, at: ClientScenario) -> None:
    """Check that a static member gets its partitions back when it rejoins, without changing the other member's assignment."""
    topic, group = at.topic(PARTITIONS), at.name("g")
    how: dict[str, Any] = {"protocol": protocol, "session_ms": 20_000}
    first = at.join("a", group, topic, instance="one", **how)
    second = at.join("b", group, topic, instance="two", **how)
    wait_until(lambda: is_evenly_assigned(topic, [first, second]), "two members share", timeout_s=WAIT_S)
    previous, assignment_count = second.assigned, len(first.assignments)
    at.leave(second)
    again = at.join("c", group, topic, instance="two", **how)
    wait_until(lambda: again.assigned == previous, f"the static member has {sorted(previous)} again", timeout_s=WAIT_S)
    assert len(first.assignments) == assignment_count, f"the other member was disturbed: {first.assignments}"


def member_dies(at: ClientScenario) -> None:
    """Check that after one member's process is killed, the survivor takes over all partitions and their uncommitted records."""
    topic, group = at.topic(PARTITIONS, retention_ms="-1"), at.name("g")
    how: dict[str, Any] = {"protocol": "classic", "session_ms": 6000}
    another = at.start_another()
    try:
        fill(at, topic, 5)
        first = at.join("a", group, topic, **how)
        second = another.join(at.name("b"), group, [topic], **how)
        wait_until(lambda: is_evenly_assigned(topic, [first, second]), "two members share", timeout_s=WAIT_S)
        wait_until(lambda: len(read_by([first, second], {})) == 5 * PARTITIONS, "all is read", timeout_s=WAIT_S)
    finally:
        another.kill()
    fill(at, topic, 5, start=5)
    every = {(partition, offset) for partition in range(PARTITIONS) for offset in range(10)}
    wait_until(lambda: is_evenly_assigned(topic, [first]), "the member that lives has all", timeout_s=WAIT_S)
    wait_until(lambda: every <= read_by([first], {}), "it reads all, as nothing was committed", timeout_s=WAIT_S)


SCENARIOS = [
    Scenario("group", "commit, with metadata, and resume", partial(resume, "classic")),
    Scenario("group", "what is not committed comes again", not_committed),
    Scenario("group", "ten groups; one rewinds alone", rewinds),
    *(Scenario("group", f"three members come and go: {name}", partial(rebalance, how)) for name, how in PROTOCOLS.items()),
    Scenario("group", "a static member returns", partial(static_member, "classic")),
    Scenario("group", "a member is killed", member_dies),
    Scenario("group", "KIP-848: commit and resume", partial(resume, "consumer")),
    Scenario("group", "KIP-848: what stays is not disturbed", undisturbed),
    Scenario("group", "KIP-848: a static member returns", partial(static_member, "consumer")),
]
