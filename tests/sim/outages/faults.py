"""The disk faults that are injected during an outage. Each function returns a callback that ends its fault."""

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from quorumlog.wire.batches import CRC_START, HEADER_SIZE
from tests.sim.faults import End
from tests.sim.machine import Machine

from .committed import CommittedBatches
from .disks import BatchOnDisk, batches_in, segment_paths
from .drawing import GONE_BACK, NEVER_RETURNS, ROT_APART, ROT_TOGETHER, TWO_GONE_BACK, VOTER_GONE_BACK, ZEROED_TAILS

if TYPE_CHECKING:
    from .world import OutageWorld

ZEROED_BYTES = (1, 60, 512, 4096)  # the most, of which a fault draws one


def _roll_back_disks(world: OutageWorld, rng: random.Random, *, count: int) -> End:
    """Copy the disks of up to `count` running nodes, and roll back to the copies during the outage.

    A voter whose log has changed meanwhile keeps its disk, because an older copy can lose committed metadata.
    """
    candidates = [machine for machine in _dispensable(world) if machine.node is not None]
    victims = rng.sample(candidates, min(count, len(candidates)))
    older = {victim: (victim.copied_disk(), world.raft_position(victim)) for victim in victims}

    def put_in_place() -> None:
        for victim, (disk_and_store, raft_stand) in older.items():
            if victim.is_up or victim not in _dispensable(world) or world.raft_position(victim) != raft_stand:
                continue
            world.note(f"the disk of node {victim.node_id} goes back in time")
            world.struck["older disk in place"] += 1
            with world.last_copies.harming():
                victim.set_back(disk_and_store)
            if count > 1 or rng.random() < 0.7:  # the first to return is the most likely to lead
                world.ensure_up(victim)

    return put_in_place


def _roll_back_voter(world: OutageWorld, rng: random.Random) -> End:
    """Copy the disk of a voter, and roll back to the copy during the outage, unless another voter lags behind it.

    Each majority then still has all committed metadata, although no voter may be able to detect the older copy.
    """
    voters = [world.machines[node_id] for node_id in world.voters]
    victim = rng.choice(voters)
    older = victim.copied_disk()

    def put_in_place() -> None:
        if victim.is_up or any(world.raft_position(voter) < world.raft_position(victim) for voter in voters):
            return
        world.note(f"the disk of voter {victim.node_id} goes back in time")
        world.struck["older disk of a voter in place"] += 1
        with world.last_copies.harming():
            victim.set_back(older)
        world.watch.on_older_voter(victim.node_id)
        if rng.random() < 0.7:
            world.ensure_up(victim)

    return put_in_place


def _never_return(world: OutageWorld, rng: random.Random) -> End:
    """Remove one machine and its disk permanently, unless a machine has been removed already."""
    if len(world.last_copies.reachable) == len(world.machines):
        victim = rng.choice(_dispensable(world))
        world.note(f"node {victim.node_id} never returns")
        if victim.is_up:
            victim.kill(power=True)
        with world.last_copies.harming():
            del world.last_copies.reachable[victim.node_id]
    return _nothing


def _corrupt_different_batches(world: OutageWorld, rng: random.Random) -> End:
    """Corrupt one or two independently chosen batches on each replica of a partition, often near the log end."""
    with world.last_copies.harming():
        for machine, on_disk in _replicas(world, rng).items():
            for _ in range(rng.randint(1, 2)):
                _corrupt_batch(world, machine, rng.choice(on_disk[-rng.choice((4, len(on_disk))) :]), rng)
    return _nothing


def _corrupt_same_batch(world: OutageWorld, rng: random.Random) -> End:
    """Corrupt the same batch on all replicas of a partition, or on all but one."""
    replicas = list(_replicas(world, rng).items())
    rng.shuffle(replicas)
    if replicas:
        batch = rng.choice(replicas[0][1]).data
        with world.last_copies.harming():
            for machine, on_disk in replicas[: rng.choice((2, 3, 3))]:
                for located in on_disk:
                    if located.data == batch:
                        _corrupt_batch(world, machine, located, rng)
    return _nothing


def _zero_tails(world: OutageWorld, rng: random.Random) -> End:
    """Replace the last bytes of one, two or all replicas of a partition with zeros, whether they were synced or not."""
    replicas = list(_replicas(world, rng).items())
    with world.last_copies.harming(loses_writes=True):
        for machine, on_disk in rng.sample(replicas, min(len(replicas), rng.randint(1, 3))):
            path = on_disk[-1].path
            size = min(machine.disk.size(path), rng.randint(1, rng.choice(ZEROED_BYTES)))
            machine.disk.zero_tail(path, size)
            world.note(f"node {machine.node_id}: the last {size} of {machine.disk.size(path)} bytes of {path} are zeros")
    return _nothing


def _end(located: BatchOnDisk) -> int:
    return located.position + located.header.size


def _corrupt_batch(world: OutageWorld, machine: Machine, located: BatchOnDisk, rng: random.Random) -> None:
    """Corrupt one byte of a batch on disk, often in its header."""
    byte = rng.randrange(rng.choice((HEADER_SIZE, located.header.size)))
    machine.disk.corrupt(located.path, located.position + byte)
    if byte < CRC_START:
        world.last_copies.forged.add(bytes(machine.disk._files[located.path].live[located.position : _end(located)]))
    world.note(f"node {machine.node_id}: byte {byte} of the batch at offset {located.header.base_offset} rots in {located.path}")


def _replicas(world: OutageWorld, rng: random.Random) -> dict[Machine, list[BatchOnDisk]]:
    """Choose a partition, and return the valid batches of each reachable replica that has any."""
    partitions: list[CommittedBatches] = [committed for _, committed in sorted(world.last_copies.partitions.items())]
    replicas: dict[Machine, list[BatchOnDisk]] = {}
    for committed in rng.sample(partitions, min(1, len(partitions))):
        for machine in world.last_copies.reachable.values():
            machine.write_out_logs()
            paths = segment_paths(machine.disk, committed.log_name)
            if on_disk := [located for path in paths for located in batches_in(machine.disk, path)]:
                replicas[machine] = on_disk
    return replicas


def _dispensable(world: OutageWorld) -> list[Machine]:
    """Return the reachable machines without which the quorum can work."""
    return [machine for machine in world.last_copies.reachable.values() if world.voters != [machine.node_id]]


def _nothing() -> None:
    """Do nothing. This is the end callback of a permanent fault."""


STRIKES: dict[str, Callable[[OutageWorld, random.Random], End]] = {
    GONE_BACK: partial(_roll_back_disks, count=1),
    TWO_GONE_BACK: partial(_roll_back_disks, count=2),
    VOTER_GONE_BACK: _roll_back_voter,
    NEVER_RETURNS: _never_return,
    ROT_APART: _corrupt_different_batches,
    ROT_TOGETHER: _corrupt_same_batch,
    ZEROED_TAILS: _zero_tails,
}
