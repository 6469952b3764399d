"""The faults that the simulator injects. Each function starts a fault and returns a callback that ends it."""

import errno
import random
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from quorumlog.node.replication.node_health.disk_space import BYTES_MAX, FLOOR_MAX
from quorumlog.partitions.journal.blocks import BLOCK_BYTES
from quorumlog.partitions.journal.file import JOURNAL
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.wire.batches import HEADER, HEADER_SIZE, BatchHeader
from quorumlog.wire.levels import SUPPORTED, Levels
from tests.fakes.disk import SECTOR_BYTES
from tests.sim.machine import FIRST_PORT, VOLUME_BYTES, Machine
from tests.sim.pipe import Direction
from tests.sim.plan import (
    BALANCE,
    BUSY,
    CHANGE_LEVEL,
    CHANGE_VOTERS,
    DECOMMISSION,
    DRAIN,
    FULL_DISK,
    FULL_DISKS,
    HANDOVER,
    HUNG_DISK,
    JOURNAL_FULL,
    JOURNAL_ROT,
    JOURNAL_TORN,
    MOVE_NODE,
    NEW_VERSION,
    NEW_VERSION_OF_ALL,
    OLD_ROT,
    OLDER_COPY,
    OVERLOAD,
    REPLACE_VOTER_DISK,
    SICK_DISK,
    SICK_DISKS,
    SICK_LINKS,
    STARVATION,
    STUTTER,
    WIPE,
    Fault,
)
from tests.sim.steps import STEPS, Trap

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster

End = Callable[[], None]

LAST_VERSION = Levels(SUPPORTED.least, SUPPORTED.least)  # today's code, which then writes only the formats of the last release
NEXT_VERSION = Levels(SUPPORTED.least, SUPPORTED.least + 1)
SLOW_LINK_S = 0.3
SLOW_SYNC_S = (0.05, 0.4)
SICK_LINK_S, SICK_SYNC_S = 0.1, (0.2, 0.22)
HUNG_SYNC_S = (2.5, 4.0)
STUTTER_RESTS_S, STUTTER_RUNS_S = 0.8, 0.05
OVERLOAD_RUNS_S, OVERLOAD_WAITS_S = (0.002, 0.02), (0.005, 0.06)
OVERLOAD_BURST_S, OVERLOAD_BURST_CHANCE = (0.2, 0.7), 0.04
SPACE_LIMITS = (BYTES_MAX, FLOOR_MAX, FLOOR_MAX // 2, FLOOR_MAX // 2)  # the reserve, the floor, and the limit of compaction
LOSS = 0.2
EPOCH_BYTES = range(12, 16)  # of a batch header
WALL_JUMP_MS = 3_600_000
UPGRADE, SAFE_DOWNGRADE = 1, 2
ROTTEN_PLACES_MAX = 3
GOLDEN_RATIO = 0.618  # its multiples lie far from each other
BUSY_EVERY_S, BUSY_STEPS_MAX = 0.0003, 4
TORN_POLL_S = 0.001
PASSED_MAX = 5  # of the same step, until a trap strikes


def inject_fault(world: SimulatedCluster, fault: Fault) -> tuple[str, End]:
    """Inject the fault. Return its description and a callback that ends it."""
    victim = find_victim(world, fault)
    other = _other_machine(world, victim, fault.chance)
    return f"{fault.kind} of node {victim.node_id}", STRIKES[fault.kind](world, victim, other, fault)


def find_victim(world: SimulatedCluster, fault: Fault) -> Machine:
    """Return the machine that now has the role that the fault targets, or else a random eligible machine."""
    node_id = None
    if fault.victim == "leader":
        node_id = world.leader_of_some_partition(fault.chance)
    elif fault.victim == "controller":
        node_id = world.active_controller()
    machines = [world.machines[number] for number in sorted(world.machines)]
    if fault.kind == WIPE:
        machines = [machine for machine in machines if machine.node_id not in world.voters]
        node_id = None
    if fault.kind in (REPLACE_VOTER_DISK, OLDER_COPY):
        machines = [machine for machine in machines if machine.node_id in world.voters]
        node_id = node_id if node_id in world.voters else None
    return world.machines[node_id] if node_id is not None else machines[int(fault.chance * len(machines))]


def _other_machine(world: SimulatedCluster, victim: Machine, chance: float) -> Machine:
    others = [world.machines[number] for number in sorted(world.machines) if number != victim.node_id]
    return others[int(chance * 1000) % len(others)] if others else victim


# --- processes and machines


def _kill(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    victim.kill()
    return lambda: world.ensure_up(victim)


def _kill_at_start(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Kill the node, restart it, and kill it again during startup."""
    victim.kill()
    victim.boot()
    world.loop.call_later(fault.chance * min(1.0, fault.lasts_s), victim.kill)
    return lambda: world.ensure_up(victim)


def _cut_power(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    victim.kill(power=True)
    return lambda: world.ensure_up(victim)


def _cut_power_of_all(world: SimulatedCluster, _victim: Machine, _other: Machine, _fault: Fault) -> End:
    for number in sorted(world.machines):
        world.machines[number].kill(power=True)

    def boot_all() -> None:
        for number in sorted(world.machines):
            world.ensure_up(world.machines[number])

    return boot_all


def _pause(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    process = victim.process
    assert process is not None
    process.is_paused = True
    return lambda: process.resume(world.loop)


def _busy(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Slow down each event loop step of the node, so that its input queues up as on a busy machine."""
    process = victim.process
    assert process is not None
    steps = 1 + int(fault.chance * BUSY_STEPS_MAX)
    is_over = False

    def go_on() -> None:
        if not is_over and world.loop.run_slowly(process, steps):
            world.loop.call_later(BUSY_EVERY_S, go_on)

    def end() -> None:
        nonlocal is_over
        is_over = True
        process.resume(world.loop)

    go_on()
    return end


def _stutter(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Pause the node repeatedly, letting it run just long enough to send its heartbeats."""
    process = victim.process
    assert process is not None

    def rest() -> None:
        nonlocal timer
        process.is_paused = True
        timer = world.loop.call_later(STUTTER_RESTS_S, run)

    def run() -> None:
        nonlocal timer
        if fault.kind == STARVATION:
            victim.cpu_waited_s += STUTTER_RESTS_S
        if victim.node is not None:  # otherwise it is starting, or about to be killed
            process.resume(world.loop)
        timer = world.loop.call_later(STUTTER_RUNS_S, rest)

    def end() -> None:
        timer.cancel()
        process.resume(world.loop)

    timer = world.loop.call_later(0, rest)
    return end


def _overload(world: SimulatedCluster, _victim: Machine, _other: Machine, fault: Fault) -> End:
    """Make all nodes wait for a CPU most of the time, with occasional long waits.

    Unlike a pause, these waits show in the machine's CPU statistics.
    """
    rng, is_over = random.Random(fault.chance), False

    def wait(machine: Machine) -> None:
        if not is_over:
            machine.process.is_paused = True
            wait_s = rng.uniform(*(OVERLOAD_BURST_S if rng.random() < OVERLOAD_BURST_CHANCE else OVERLOAD_WAITS_S))
            world.loop.call_later(wait_s, run, machine, wait_s)

    def run(machine: Machine, waited_s: float) -> None:
        machine.cpu_waited_s += waited_s
        machine.process.resume(world.loop)
        world.loop.call_later(rng.uniform(*OVERLOAD_RUNS_S), wait, machine)

    def end() -> None:
        nonlocal is_over
        is_over = True

    for machine in world.machines.values():
        wait(machine)
    return end


def _restart(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    world.stop_and_start(victim)
    return lambda: None


def _trap(step: str, *, power: bool) -> Callable[[SimulatedCluster, Machine, Machine, Fault], End]:
    """Return a fault that kills a node that reaches `step`, or the coordinator, after a random number of passes."""

    def arm(world: SimulatedCluster, _victim: Machine, _other: Machine, fault: Fault) -> End:
        trap = Trap(step, to_pass=int(fault.chance * PASSED_MAX), victim=fault.victim, power=power)
        world.traps.append(trap)
        return lambda: world.traps.remove(trap)

    return arm


# --- maintenance


def _drain(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Drain the node, either until the fault ends or for the rest of the run."""
    world.operate(lambda operator: operator.take_out(DRAINED_NODES, victim.node_id))
    if int(fault.chance * 1e5) % 2:
        return lambda: None
    return lambda: world.operate(lambda operator: operator.take_back(victim.node_id))


def _hand_over(world: SimulatedCluster, victim: Machine, other: Machine, fault: Fault) -> End:
    """Move leadership away from `victim` and back, while its responses are delayed and a slow follower lags."""
    end_slow_disk = _slow_disk(world, other, victim, fault)
    world.wire.cut(victim.node_id, Direction.FROM_NODE)
    world.operate(lambda operator: operator.hand_over(victim.node_id, through=other.node_id, step_s=fault.lasts_s / 5))

    def end() -> None:
        end_slow_disk()
        world.wire.heal(victim.node_id)

    return end


def _decommission(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    world.operate(lambda operator: operator.take_out(DECOMMISSIONED_NODES, victim.node_id))
    return lambda: None


def _balance(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Start balancing the replicas. In half of the cases, the end of the fault cancels the moves in progress."""
    moves_max = 1 + int(fault.chance * 1e3) % 5
    world.operate(lambda operator: operator.balance(moves_max, victim.node_id))
    if int(fault.chance * 1e5) % 2:
        return lambda: None
    return lambda: world.operate(lambda operator: operator.end_balance())


def _change_voters(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Remove `victim` from the Raft voters if the newest metadata log lists it as a voter, or else add it."""
    if victim.node_id in world.present_voters():
        world.operate(lambda operator: operator.remove_voter(victim.node_id))
    else:
        world.operate(lambda operator: operator.add_voter(victim.node_id))
    return lambda: None


def _new_version(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Restart the node cleanly with a version that also supports the next level."""
    victim.levels = NEXT_VERSION
    world.stop_and_start(victim)
    return lambda: None


def _new_version_of_all(world: SimulatedCluster, victim: Machine, other: Machine, fault: Fault) -> End:
    for machine in world.machines.values():
        machine.levels = SUPPORTED
    return _cut_power_of_all(world, victim, other, fault)


def _change_level(world: SimulatedCluster, _victim: Machine, _other: Machine, fault: Fault) -> End:
    """Request the next format level, or in one of four cases a downgrade to that of the last release."""
    level, kind = (SUPPORTED.least, SAFE_DOWNGRADE) if int(fault.chance * 1e5) % 4 == 0 else (NEXT_VERSION.most, UPGRADE)
    world.operate(lambda operator: operator.change_level(level, kind))
    return lambda: None


def _move_node(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Kill the node, and restart it at a new address.

    The configurations of the other nodes lack that address, so only one node moves at a time.
    """
    if not world.is_settled() or not _would_find_a_voter(world, victim):
        return lambda: None
    victim.kill(power=fault.chance < 0.2)
    victim.move()
    return lambda: world.ensure_up(victim)


def _would_find_a_voter(world: SimulatedCluster, machine: Machine) -> bool:
    """Return whether the machine could find another voter after a move, from its log or configuration alone.

    Otherwise its move would be that of all voters at once, for which an operator must change `voters` (docs/operations/nodes.md).
    """
    voters = world.present_voters()
    if machine.node_id not in voters or len(voters) == 1:
        return True
    stored_ports = {voter: address.port for voter, address in machine.node.addresses.logged.items()}
    others = (voter for voter in voters if voter != machine.node_id)
    return any(stored_ports.get(voter, FIRST_PORT) == world.machines[voter].port for voter in others)


# --- links


def _cut_one_way(world: SimulatedCluster, victim: Machine, other: Machine, fault: Fault) -> End:
    ends = (victim.node_id, other.node_id) if fault.chance < 0.5 else (other.node_id, victim.node_id)
    world.network.cut(*ends)
    return lambda: world.network.heal_link(*ends)


def _cut_both(world: SimulatedCluster, victim: Machine, other: Machine, _fault: Fault) -> End:
    return _cut_links(world, [(victim.node_id, other.node_id)])


def _isolate(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Cut the links between `victim` and all other nodes. Clients can still reach it."""
    return _cut_links(world, [(victim.node_id, number) for number in sorted(world.machines) if number != victim.node_id])


def _bridge(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Split the network into two halves, such that only `victim` can reach both."""
    rest = [number for number in sorted(world.machines) if number != victim.node_id]
    left, right = rest[: len(rest) // 2], rest[len(rest) // 2 :]
    return _cut_links(world, [(left_id, right_id) for left_id in left for right_id in right])


def _cut_links(world: SimulatedCluster, links: list[tuple[int, int]]) -> End:
    for one, other in links:
        world.network.cut_both(one, other)

    def heal() -> None:
        for one, other in links:
            world.network.heal_link(one, other)
            world.network.heal_link(other, one)

    return heal


def _half_open(world: SimulatedCluster, victim: Machine, other: Machine, fault: Fault) -> End:
    """Make the connections between two nodes half-open: one side reconnects while the other keeps the old streams."""
    world.network.break_streams(victim.node_id, other.node_id, late_s=fault.lasts_s)
    return lambda: None


def _slow_link(world: SimulatedCluster, victim: Machine, other: Machine, _fault: Fault) -> End:
    link = (victim.node_id, other.node_id)
    world.slow_links[link] = SLOW_LINK_S

    def end() -> None:
        world.slow_links.pop(link, None)

    return end


def _sick_links(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Add latency to all links to and from `victim`."""
    links = [link for other in sorted(world.machines) for link in ((victim.node_id, other), (other, victim.node_id))]
    world.slow_links.update(dict.fromkeys(links, SICK_LINK_S))

    def end() -> None:
        for link in links:
            world.slow_links.pop(link, None)

    return end


def _lossy_link(world: SimulatedCluster, victim: Machine, other: Machine, _fault: Fault) -> End:
    link = (victim.node_id, other.node_id)
    world.lossy_links[link] = LOSS

    def end() -> None:
        world.lossy_links.pop(link, None)

    return end


def _isolate_from_clients(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    world.wire.cut(victim.node_id)
    return lambda: world.wire.heal(victim.node_id)


def _reset(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Reset the client connections of the node, which drops the responses in flight."""
    world.wire.reset(victim.node_id)
    return lambda: None


# --- disks and clocks


def _slow_disk(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    return _slow_syncs(world, [victim], SLOW_SYNC_S)


def _sick_disk(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    return _slow_syncs(world, [victim], SICK_SYNC_S)


def _hung_disk(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    return _slow_syncs(world, [victim], HUNG_SYNC_S)


def _sick_disks(world: SimulatedCluster, _victim: Machine, _other: Machine, _fault: Fault) -> End:
    return _slow_syncs(world, list(world.machines.values()), SICK_SYNC_S)


def _slow_syncs(world: SimulatedCluster, machines: list[Machine], sync_s: tuple[float, float]) -> End:
    def set_all(to: tuple[float, float]) -> None:
        for machine in machines:
            machine.sync_s = to

    set_all(sync_s)
    return lambda: set_all(world.plan.options.sync_s)


def _full_disk(_world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    return _fill([victim], fault)


def _full_disks(world: SimulatedCluster, _victim: Machine, _other: Machine, fault: Fault) -> End:
    return _fill(list(world.machines.values()), fault)


def _fill(machines: list[Machine], fault: Fault) -> End:
    """Leave so little space that the nodes are at one of their limits, or reach it with their next writes."""

    def leave_free(size: int) -> None:
        for machine in machines:
            machine.leave_free(size)

    rng = random.Random(fault.chance)
    leave_free(rng.choice(SPACE_LIMITS) + rng.choice((-1, 300, 2_000, 10_000)))
    return lambda: leave_free(VOLUME_BYTES // 2)


def _failing_disk(operation: str, error: int) -> Callable[[SimulatedCluster, Machine, Machine, Fault], End]:
    def fail(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
        victim.is_damaged = True
        victim.disk.fail_next(operation, error)
        return lambda: world.ensure_up(victim)

    return fail


def _unreadable(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Make the next read of one segment fail, as a bad sector does."""
    paths = _segments(victim, newest=int(fault.chance * 1e5) % 2 == 0)
    if paths:
        path = paths[int(fault.chance * len(paths))]
        world.on_rotten(victim, path)
        victim.disk.fail_next("read", errno.EIO, path)
    return lambda: None


def _failing_store(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    victim.is_damaged = True
    victim.store.fail_next("write" if fault.chance < 0.5 else "sync")
    return lambda: world.ensure_up(victim)


def _corrupt_segments(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Corrupt one to three bytes in the log segments of the node."""
    paths = _segments(victim, newest=int(fault.chance * 1e5) % 2 == 0)
    for place in range(1 + int(fault.chance * 1e4) % ROTTEN_PLACES_MAX if paths else 0):
        chance = (fault.chance + place * GOLDEN_RATIO) % 1.0
        path = paths[int(chance * len(paths))]
        world.on_rotten(victim, path)
        victim.disk.corrupt(path, _skip_epoch_field(victim, path, int(chance * 1e6) % victim.disk.size(path)))
    return lambda: None


def _corrupt_closed_segment(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Corrupt one byte of a closed log segment of the node."""
    newest = set(_segments(victim, newest=True))
    if paths := [path for path in _segments(victim, newest=False) if path not in newest]:
        path = paths[int(fault.chance * 1e4 % 1.0 * len(paths))]
        world.on_rotten(victim, path)
        victim.disk.corrupt(path, _skip_epoch_field(victim, path, int(fault.chance * 1e6) % victim.disk.size(path)))
    return lambda: None


def _skip_epoch_field(victim: Machine, path: str, offset: int) -> int:
    """Return the file position `offset`, moved past a batch's leader epoch field if it falls inside one.

    tests/partitions/log/test_rot.py covers corrupt epochs.
    """
    data, start = victim.disk.read_file(path), 0
    while start + HEADER_SIZE <= len(data):
        if start + EPOCH_BYTES.start <= offset < start + EPOCH_BYTES.stop:
            return start + EPOCH_BYTES.stop
        size = BatchHeader._make(HEADER.unpack_from(data, start)).size
        if size < HEADER_SIZE:  # it has rotted before
            break
        start += size
    return offset


def _segments(victim: Machine, *, newest: bool) -> list[str]:
    """Return the paths of the non-empty segments: all, or only each log's newest, which crash recovery reads."""
    victim.write_out_logs()
    paths = [path for path in victim.disk.files(LOGS_DIRECTORY) if path.endswith(".log") and victim.disk.size(path)]
    return list({path.rpartition("/")[0]: path for path in sorted(paths)}.values()) if newest else paths


def _journal_rot(world: SimulatedCluster, victim: Machine, other: Machine, fault: Fault) -> End:
    """Crash the node, and delete or corrupt its journal, mostly in the blocks that recovery needs.

    If all nodes lose power, its replicas stay eligible, and only their torn tails prevent their election.
    """
    rng, disk, entries = random.Random(fault.chance), victim.disk, victim.journal.entries
    end = rng.choice((_kill, _cut_power, _cut_power_of_all, _cut_power_of_all))(world, victim, other, fault)
    if disk.exists(JOURNAL) and world.may_lose_records(victim):
        for name in disk.list(LOGS_DIRECTORY):
            world.watch.on_rot(victim.node_id, f"{LOGS_DIRECTORY}/{name}")
        size, needed = disk.size(JOURNAL), range(entries.start * BLOCK_BYTES, entries.end * BLOCK_BYTES)
        for _ in range(rng.randint(1, ROTTEN_PLACES_MAX)):
            disk.corrupt(JOURNAL, rng.choice(needed if needed and rng.random() < 0.8 else range(size)) % size)
        if rng.random() < 0.25:
            disk.delete(JOURNAL)
            disk.sync_directory("")
    return end


def _torn_journal(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Cut the power between a journal write and its fsync, on a disk where only single sectors are atomic."""

    def poll() -> None:
        nonlocal timer
        if victim.disk.is_being_overwritten(JOURNAL):
            victim.disk.atomic_bytes = (SECTOR_BYTES,)
            victim.kill(power=True)
        else:
            timer = world.loop.call_later(TORN_POLL_S, poll)

    def end() -> None:
        timer.cancel()
        world.ensure_up(victim)

    timer = world.loop.call_later(0, poll)
    return end


def _no_space_for_journal(world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    """Fail a journal operation with ENOSPC: a write, or the replay or file creation after a power cut.

    A write in place can fail in this way on a copy-on-write file system.
    """
    step = random.Random(fault.chance).choice(("write", "replay", "creation"))
    if step != "write":
        victim.kill(power=True)
    victim.is_damaged = True
    victim.disk.fail_next("append", errno.ENOSPC, LOGS_DIRECTORY if step == "replay" else JOURNAL)
    return lambda: world.ensure_up(victim)


def _wipe(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Kill the node, and replace its disk with an empty one."""
    victim.kill()
    world.on_wiped(victim)
    victim.format()
    return lambda: world.ensure_up(victim)


def _replace_voter_disk(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Replace a voter's disk with an empty one, unless it has the only copy of committed data."""
    if not world.may_lose_disk(victim):
        return lambda: None
    victim.kill()
    world.on_wiped(victim)
    victim.format()
    return lambda: world.ensure_up(victim)


def _older_copy(world: SimulatedCluster, victim: Machine, _other: Machine, _fault: Fault) -> End:
    """Copy the disk of a running node, and roll the node back to that copy when the fault ends."""
    copy = victim.copied_disk()

    def put_in_place() -> None:
        victim.kill()
        world.on_wiped(victim)
        victim.set_back(copy)
        world.ensure_up(victim)

    return put_in_place


def _wall_clock(_world: SimulatedCluster, victim: Machine, _other: Machine, fault: Fault) -> End:
    victim.clock.wall_start_ms += int((fault.chance - 0.5) * 2 * WALL_JUMP_MS)
    return lambda: None


def _object_fault(**faults: float) -> Callable[[SimulatedCluster, Machine, Machine, Fault], End]:
    def begin(world: SimulatedCluster, _victim: Machine, _other: Machine, _fault: Fault) -> End:
        store = world.objects
        assert store is not None
        store.faults = replace(store.faults, **faults)

        def end() -> None:
            store.faults = replace(store.faults, **dict.fromkeys(faults, 0.0))

        return end

    return begin


def _lost_manifest(world: SimulatedCluster, _victim: Machine, _other: Machine, fault: Fault) -> End:
    assert world.tiers is not None
    world.tiers.lose_manifest(int(fault.at_s * 10_000))
    return lambda: None


STRIKES: dict[str, Callable[[SimulatedCluster, Machine, Machine, Fault], End]] = {
    "kill": _kill,
    "kill at start": _kill_at_start,
    "power": _cut_power,
    "power of all": _cut_power_of_all,
    "pause": _pause,
    BUSY: _busy,
    STUTTER: _stutter,
    STARVATION: _stutter,
    OVERLOAD: _overload,
    SICK_DISK: _sick_disk,
    SICK_DISKS: _sick_disks,
    HUNG_DISK: _hung_disk,
    FULL_DISK: _full_disk,
    FULL_DISKS: _full_disks,
    SICK_LINKS: _sick_links,
    "restart": _restart,
    "cut one way": _cut_one_way,
    "cut both": _cut_both,
    "isolate": _isolate,
    "bridge": _bridge,
    "half open": _half_open,
    "slow link": _slow_link,
    "lossy link": _lossy_link,
    "isolate from clients": _isolate_from_clients,
    "reset": _reset,
    "slow disk": _slow_disk,
    "write error": _failing_disk("append", errno.EIO),
    "no space": _failing_disk("append", errno.ENOSPC),
    "sync error": _failing_disk("sync", errno.EIO),
    "store error": _failing_store,
    "rot": _corrupt_segments,
    OLD_ROT: _corrupt_closed_segment,
    JOURNAL_ROT: _journal_rot,
    JOURNAL_TORN: _torn_journal,
    JOURNAL_FULL: _no_space_for_journal,
    "read error": _unreadable,
    WIPE: _wipe,
    DRAIN: _drain,
    HANDOVER: _hand_over,
    DECOMMISSION: _decommission,
    BALANCE: _balance,
    CHANGE_VOTERS: _change_voters,
    NEW_VERSION: _new_version,
    NEW_VERSION_OF_ALL: _new_version_of_all,
    CHANGE_LEVEL: _change_level,
    MOVE_NODE: _move_node,
    REPLACE_VOTER_DISK: _replace_voter_disk,
    OLDER_COPY: _older_copy,
    "wall clock": _wall_clock,
    "objects down": _object_fault(failing=1.0),
    "objects flaky": _object_fault(failing=0.2, stale_listings_s=2.0),
    "objects slow": _object_fault(jitter_s=1.0),
    "objects hang": _object_fault(hanging=0.3),
    "objects late": _object_fault(late_writes=0.3),
    "objects garbled": _object_fault(flipped_bits=0.2),
    "manifest lost": _lost_manifest,
    "objects unanswered": _object_fault(lost_responses=0.3),
    **{f"kill at {step}": _trap(step, power=False) for step in STEPS},
    **{f"power at {step}": _trap(step, power=True) for step in STEPS},
}
