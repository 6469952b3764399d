"""Tests that the streams assignor is complete, balanced and sticky, and separates active and standby copies."""

import random
from collections import Counter

from quorumlog.coordinators.groups.streams import assignor
from quorumlog.coordinators.groups.streams.assignor import AssignorMember
from quorumlog.coordinators.groups.streams.tasks import NO_TASKS


def assign(members, **how):
    computation = assignor.assign(members, **how)
    try:
        while True:
            next(computation)
    except StopIteration as finished:
        return finished.value


def tasks(name, count):
    return [(name, partition) for partition in range(count)]


def assigned(names, previous, stateful, stateless=0, standby_count=1, zones=None):
    members = [AssignorMember(name, name[0], previous.get(name, NO_TASKS), (zones[name],) if zones else ()) for name in names]
    return assign(members, stateful=tasks("s", stateful), stateless=tasks("t", stateless), standby_count=standby_count)


def test_random_groups_get_complete_balanced_and_stable_assignments():
    rng = random.Random(1)
    targets = {}
    for _ in range(300):
        names = rng.sample([process + thread for process in "abcd" for thread in "123"], rng.randint(1, 9))
        shape = stateful, stateless, standby_count = rng.randrange(16), rng.randrange(9), rng.randrange(3)
        previous, targets = targets, assigned(names, targets, *shape)
        assert assigned(names[::-1], previous, *shape) == targets
        assert sorted(task for target in targets.values() for task in target.active) == tasks("s", stateful) + tasks(
            "t", stateless
        )
        copies = min(standby_count, len({name[0] for name in names}) - 1)
        assert Counter(task for target in targets.values() for task in target.standby) == Counter(tasks("s", stateful) * copies)
        in_processes = [(name[0], task) for name, target in targets.items() for task in (*target.active, *target.standby)]
        assert len(in_processes) == len(set(in_processes))
        for kinds in ("s", "st"):
            loads = [sum(kind in kinds for kind, _ in target.active) for target in targets.values()]
            assert max(loads) - min(loads) <= 1
        assert all(target.active == targets[name].active for name, target in assigned(names, targets, *shape).items())


def test_a_new_member_takes_only_its_share():
    before = assigned("ab", {}, 12)
    after = assigned("abc", before, 12)
    assert all(after[name].active < before[name].active for name in "ab")


def test_the_tasks_of_a_failed_process_continue_at_their_standbys():
    for count in (12, 24, 60):  # they divide evenly; otherwise the balance can require another process
        for steps in (["abc"], ["a", "ab", "abc"], ["a", "ab", "abc", "abcd"]):
            before = {}
            for names in steps:
                before = assigned(names, before, count)
            for failed in steps[-1]:
                after = assigned(steps[-1].replace(failed, ""), before, count)
                assert all(target.active <= before[name].in_any_role for name, target in after.items()), (count, steps, failed)


def test_a_restarted_process_gets_the_tasks_on_its_disk():
    members = [AssignorMember(name, name, NO_TASKS, stored=frozenset({("s", index)})) for index, name in enumerate("cba")]
    targets = assign(members, stateful=tasks("s", 3), stateless=[], standby_count=0)
    assert all(targets[member.member_id].active == member.stored for member in members)


def test_copies_move_to_another_zone():
    zones = {"a": "east", "b": "east", "c": "west", "d": "west"}
    targets = assigned("abcd", assigned("ab", {}, 8), 8, zones=zones)
    assert len({(zones[name], task) for name, target in targets.items() for task in target.in_any_role}) == 16


def test_copies_are_balanced_within_each_zone_and_stay():
    for layout, standby_count in (("xxxyyy", 1), ("xxxxyy", 1), ("xxyyzz", 2)):
        zones = dict(zip("abcdef", layout, strict=True))
        targets = assigned(zones, {}, 180, standby_count=standby_count, zones=zones)
        assert len({(zones[name], len(target.standby)) for name, target in targets.items()}) == len(set(layout))
        assert assigned(zones, targets, 180, standby_count=standby_count, zones=zones) == targets
