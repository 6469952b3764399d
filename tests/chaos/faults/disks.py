"""Disk faults: a full disk, a replaced disk, a power loss, and a damaged journal."""

import random
from dataclasses import dataclass
from typing import ClassVar, Self

from quorumlog.node.offline.log_files.journaled import find_incomplete
from quorumlog.partitions.journal.file import DAMAGED, JOURNAL
from tests.chaos.faults.damage import damage_journal
from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import ClusterMisbehaved, FaultContext, Victim
from tests.chaos.targets import Ability, Disks, TargetError

IN_SYNC_TIMEOUT_S = 30.0  # of a node that fetches everything
EXIT_S = 3.0  # from a failed write to the end of the process


@dataclass
class DiskFull(Fault):
    """A fault that fills a node's disk, later frees the space, and restarts the node if it has stopped."""

    name: ClassVar[str] = "disk-full"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DISKS})
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(1.0, 6.0), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        disks_of(stage).fill(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        disks_of(stage).free(self._node)
        if stage.has_exited(self._node, EXIT_S):  # a write may have failed just before
            stage.target.start_node(self._node, wait=False)


@dataclass
class ReplaceDiskOfVoter(Fault):
    """A fault that kills a voter, and restarts it with an empty disk. Every node of the test cluster is a voter."""

    name: ClassVar[str] = "replace-disk-of-voter"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.FILES})
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([0.0, rng.uniform(0.0, 3.0)]), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        # A disk that is lost while another node is not in sync may be the last one with some record.
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        stage.target.kill(self._node)
        stage.target.replace_disk(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node)
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)


@dataclass
class PowerLoss(Fault):
    """A fault that cuts the power of one or more nodes, so that they lose their unsynced writes.

    With `stand_still` the nodes are paused first, so that all fail at the same instant. Otherwise a node must detect its disk
    failure and stop by itself.
    """

    name: ClassVar[str] = "power-loss"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DISKS})
    victim: Victim
    count: int
    stand_still: bool

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        count = rng.choice([1, 1, 2, 3])
        return cls(hold_s=rng.uniform(0.0, 2.0), victim=Victim.draw(rng), count=count, stand_still=rng.random() < 0.7)

    def begin(self, stage: FaultContext) -> FaultImpact:
        first = stage.node_of(self.victim)
        self._nodes = tuple(sorted((first, *stage.others(first))[: self.count]))
        if self.stand_still:
            for node in self._nodes:
                stage.target.pause(node)
        disks_of(stage).cut_power(*self._nodes)
        if not self.stand_still:
            self._expect_exits(stage)
        stage.target.kill(*self._nodes)
        disks_of(stage).mount_again(*self._nodes)
        return FaultImpact(self._nodes, f"{self.victim}{' and others' if self.count > 1 else ''}; {_replays(stage, self._nodes)}")

    def end(self, stage: FaultContext) -> None:
        for node in self._nodes:
            stage.target.start_node(node, wait=False)

    def _expect_exits(self, stage: FaultContext) -> None:
        # One exit is enough: after it, the other nodes may have no further write that could fail.
        stage.wait_for(
            f"one of nodes {self._nodes} stops when its disk fails",
            lambda: any(not stage.target.is_running(node) for node in self._nodes),
            timeout_s=10.0,
        )


@dataclass
class DamagedJournal(Fault):
    """A fault that cuts a node's power, and flips a bit in its journal's newest block.

    The node must detect the damage, and fetch the missing records.
    """

    name: ClassVar[str] = "damage-journal"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DISKS})
    victim: Victim
    place: float

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0), victim=Victim.draw(rng), place=rng.random())

    def begin(self, stage: FaultContext) -> FaultImpact:
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
        self._node = stage.node_of(self.victim)
        stage.target.pause(self._node)
        disks_of(stage).cut_power(self._node)
        stage.target.kill(self._node)
        disks_of(stage).mount_again(self._node)
        directory, replays = stage.target.data_dirs()[self._node], _replays(stage, (self._node,))
        (directory / DAMAGED).unlink(missing_ok=True)
        self._is_damaged = (directory / JOURNAL).exists() and damage_journal(directory / JOURNAL, self.place)
        return FaultImpact((self._node,), f"{self.victim}; {replays if self._is_damaged else 'no entry: nothing damaged'}")

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node)
        if self._is_damaged and not (stage.target.data_dirs()[self._node] / DAMAGED).exists():
            raise ClusterMisbehaved(f"node {self._node} has not noticed the damage of its journal")
        stage.wait_in_sync(IN_SYNC_TIMEOUT_S)


def _replays(stage: FaultContext, nodes: tuple[int, ...]) -> str:
    logs = [str(log) for node in nodes for log in stage.target.data_dirs()[node].glob("logs/*")]
    return f"{len(find_incomplete(logs))} of {len(logs)} logs need the journal"


def disks_of(stage: FaultContext) -> Disks:
    if stage.target.disks is None:
        raise TargetError(f"the target {stage.target.name} has no disks of its own")
    return stage.target.disks
