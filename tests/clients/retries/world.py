"""A simulated cluster for retry workers, with virtual time, atomic transactions, and random kills and outages."""

import random
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence

from quorumlog.clients.retries.names import dead_letter_topic, retry_topic
from quorumlog.clients.retries.records import ConsumedRecord, Output, Record, Spot, decode_headers, header_number
from quorumlog.clients.retries.worker import (
    LINGER_S,
    ChainId,
    GroupOffset,
    OpenedChain,
    RefusedOutput,
    RetryPolicy,
    RetryWorker,
    Unready,
)

SOURCE, DONE, GROUP = "orders", "done", "billing"
LEVELS = 3
IDLE_S = 5.0  # a poll without a record may take longer than it should: the machine is busy
STEPS_MAX = 100_000


class Killed(BaseException):
    """An exception that simulates the death of a worker's process."""


class RetrySimulation:
    """The topics, committed offsets and virtual clock of a simulated cluster for retry workers.

    `kills` and `outages` are the probabilities per call that a member dies, or that the cluster does not respond.
    """

    def __init__(self, partitions: int = 2, *, seed: int = 0, kills: float = 0.0, outages: float = 0.0) -> None:
        self.rng = random.Random(seed)
        self.kills, self.outages = kills, outages
        self.time_s = 1_000.0
        self.partitions = partitions
        self.logs: defaultdict[tuple[str, int], list[ConsumedRecord]] = defaultdict(list)
        self.positions: dict[Spot, GroupOffset] = {}
        self.refused: set[str] = set()  # topics that accept no records
        self.commits = 0

    def produce(self, key: bytes | None, value: bytes = b"", headers: tuple[tuple[str, bytes | None], ...] = ()) -> None:
        self.append(Output(SOURCE, sum(key or b"") % self.partitions, key, value, headers))

    def append(self, output: Output) -> None:
        partition = 0 if output.partition is None else output.partition
        log = self.logs[output.topic, partition]
        level = next((level for level in range(1, LEVELS + 1) if retry_topic(GROUP, SOURCE, level) == output.topic), 0)
        spot = Spot(SOURCE if level else output.topic, partition, level)
        log.append(ConsumedRecord(spot, len(log), output.key, output.value, output.headers, round(self.time_s * 1000)))

    def log_of(self, spot: Spot) -> list[ConsumedRecord]:
        return self.logs[retry_topic(GROUP, SOURCE, spot.level) if spot.level else SOURCE, spot.partition]

    def all_of(self, topic: str) -> list[ConsumedRecord]:
        return [message for number in range(self.partitions) for message in self.logs[topic, number]]

    def letters(self) -> dict[tuple[int, int], dict[str, str]]:
        """Return the headers of each dead-letter record, keyed by the original record's partition and offset."""
        all_headers = [decode_headers(message.headers) for message in self.all_of(dead_letter_topic(GROUP, SOURCE))]
        places = Counter((letter["__connect.errors.partition"], letter["__connect.errors.offset"]) for letter in all_headers)
        assert not places or max(places.values()) == 1, places
        return {
            (
                header_number(letter, "__connect.errors.partition", -1),
                header_number(letter, "__connect.errors.offset", -1),
            ): letter
            for letter in all_headers
        }

    def is_finished(self) -> bool:
        """Return whether the group has committed the end offset of every source and retry partition."""
        spots = [Spot(SOURCE, number, level) for number in range(self.partitions) for level in range(LEVELS + 1)]
        return all(self.positions.get(spot, GroupOffset(0)).offset == len(self.log_of(spot)) for spot in spots)


class Member:
    """One worker's connection to the simulated cluster, whose calls can fail or kill the worker at random."""

    def __init__(self, world: RetrySimulation) -> None:
        self._world = world
        self._next: dict[Spot, int] = {}
        self._paused: set[Spot] = set()
        self.worker: RetryWorker | None = None

    def _maybe_kill(self) -> None:
        if self._world.rng.random() < self._world.kills:
            raise Killed

    def now(self) -> float:
        return self._world.time_s

    def poll(self, timeout_s: float) -> ConsumedRecord | None:
        self._maybe_kill()
        ready = [spot for spot in self._next if spot not in self._paused and self._next[spot] < len(self._world.log_of(spot))]
        if not ready:
            self._world.time_s += IDLE_S if timeout_s > LINGER_S else timeout_s
            return None
        self._world.time_s += 0.001
        spot = self._world.rng.choice(ready)
        self._next[spot] += 1
        return self._world.log_of(spot)[self._next[spot] - 1]

    def keep_membership(self) -> None:
        self._maybe_kill()
        self._world.time_s += 0.1

    def open(self, chains: Sequence[ChainId]) -> Mapping[ChainId, OpenedChain]:
        self._maybe_kill()
        self._fail()
        opened = {}
        for chain in chains:
            spots = [Spot(*chain, level) for level in range(LEVELS + 1)]
            known = {spot: self._world.positions[spot] for spot in spots if spot in self._world.positions}
            self._next |= {spot: known.get(spot, GroupOffset(0)).offset for spot in spots}
            waiting = [
                (
                    message.key,
                    header_number(decode_headers(message.headers), "__connect.errors.offset", message.offset),
                    spot.level,
                )
                for spot in spots[1:]
                for message in self._world.log_of(spot)[self._next[spot] :]
            ]
            opened[chain] = OpenedChain(known, waiting)
        return opened

    def release(self, chains: Sequence[ChainId]) -> None:
        self._next = {spot: offset for spot, offset in self._next.items() if spot[:2] not in chains}
        self._paused = {spot for spot in self._paused if spot[:2] not in chains}

    def commit(self, outputs: Sequence[Output], positions: Mapping[Spot, GroupOffset]) -> RefusedOutput | None:
        self._maybe_kill()
        self._fail()
        self._world.commits += 1
        self._world.time_s += 0.01
        for index, output in enumerate(outputs):
            if output.topic in self._world.refused:
                return RefusedOutput(index, ValueError("too large"))
        for output in outputs:
            self._world.append(output)
        for spot, position in positions.items():
            assert position.offset >= self._world.positions.get(spot, GroupOffset(0)).offset, (spot, position)
            self._world.positions[spot] = position
        self._maybe_kill()  # the transaction is committed, and the member does not know it
        return None

    def past_markers(self, spot: Spot, offset: int) -> int:
        return offset

    def pause(self, spot: Spot) -> None:
        self._paused.add(spot)

    def resume(self, spot: Spot) -> None:
        self._paused.remove(spot)

    def _fail(self) -> None:
        if self._world.rng.random() < self._world.outages:
            raise Unready("no answer")


def run(
    world: RetrySimulation,
    policy: RetryPolicy,
    handle: Callable[[Record], None],
    *,
    moves: float = 0.0,
    steps_max: int = STEPS_MAX,
) -> int:
    """Run two retry workers until all records are handled, restarting them after each kill, and return the kill count.

    `moves` is the probability with which, in a step, the members exchange their partitions.
    """
    chains: list[ChainId] = [(SOURCE, number) for number in range(world.partitions)]
    kills = 0

    def start(owned: Sequence[ChainId]) -> RetryWorker:
        worker = RetryWorker(Member(world), policy, handle)
        worker.on_assigned(owned)
        return worker

    owned = [chains[::2], chains[1::2]]
    workers = [start(part) for part in owned]
    for _ in range(steps_max):
        if world.is_finished():
            return kills
        index = world.rng.randrange(2)
        try:
            if world.rng.random() < moves:
                for worker, part in zip(workers, owned, strict=True):
                    worker.on_revoked(part) if world.rng.random() < 0.5 else worker.on_lost(part)
                owned.reverse()
                for worker, part in zip(workers, owned, strict=True):
                    worker.on_assigned(part)
            workers[index].step()
        except Killed:
            kills += 1
            workers = [start(part) for part in owned]
    raise AssertionError(f"not finished after {steps_max} steps: {world.positions}")
