"""A machine of the simulated cluster: its disk and store outlive the processes of the node that run on it."""

import asyncio
import copy
import random
from contextlib import suppress
from typing import TYPE_CHECKING, Any
from uuid import UUID

from quorumlog.host.ports import StorageError, Volume
from quorumlog.node.compaction.cleaner import InlineCleaner
from quorumlog.node.config import NodeConfig, load_config
from quorumlog.node.machine import Host
from quorumlog.node.node import Node
from quorumlog.raft.errors import DiskRolledBack
from quorumlog.raft.identity import format_quorum, needs_journal
from quorumlog.raft.quorum import Quorum
from quorumlog.wire.levels import SUPPORTED
from tests.fakes.disk import SimDisk
from tests.fakes.loop import Process
from tests.fakes.store import SimStore
from tests.sim.invariants.journals import JournalWatch
from tests.sim.invariants.sight import Violation
from tests.sim.runners import NodeClock, QuorumOnLoop, SlowWorker

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster

WALL_START_MS = 1_700_000_000_000
VOLUME_BYTES = 20 << 30
FIRST_PORT = 19192  # for other nodes


class Machine:
    """A simulated machine that boots, kills and stops one real node. `node` is None while no process runs."""

    def __init__(self, world: SimulatedCluster, node_id: int) -> None:
        options = world.plan.options
        self.node_id = node_id
        self.node: Node | None = None
        self.process: Process | None = None
        self.lives = 0
        self.port = FIRST_PORT  # for other nodes; their configurations keep the first one
        self.is_damaged = False  # its storage was made to fail: it may stop by itself
        self.was_set_back = False  # an older copy of its storage is in place: it may stop once, to begin as another one
        self.levels = SUPPORTED  # of the version that its next process runs
        self.sync_s = options.sync_s
        self._world = world
        self._rng = random.Random(f"{world.plan.seed} machine {node_id}")
        self._offset_s = _nth(options.clock_offsets_s, node_id, 0.0)
        self._rate = _nth(options.clock_rates, node_id, 1.0)
        self.cpu_waited_s = 0.0
        self._capacity: int | None = None  # what the files may take; None until a fault fills the disk
        self.clock = NodeClock(world.loop, WALL_START_MS + _nth(options.wall_offsets_ms, node_id, 0))
        self._life: asyncio.Task[None] | None = None
        self.format()

    @property
    def is_up(self) -> bool:
        return self.process is not None and not self.process.is_dead

    def write_out_logs(self) -> None:
        """Let a running node write its newest batches to their segments, as any reader can, so that a fault can reach them."""
        for partition in self.node.replicas.by_id.values() if self.is_up and self.node is not None else ():
            with suppress(StorageError):  # the node meets it again
                partition.log.active.write_out()

    @property
    def journal(self) -> JournalWatch:
        """The checker of this machine's journal. It is attached to the disk, so a copy of the disk has its own."""
        return self.disk.on_write_at

    @property
    def has_journal(self) -> bool:
        return self.disk.exists("journal") or needs_journal(self.store)

    def replace_disk(self, rng: random.Random) -> None:
        self.disk, self.store = SimDisk(rng), SimStore(rng)
        self.disk.on_write_at = JournalWatch(self.disk)

    def format(self) -> None:
        """Install an empty disk, and format it for this node with a new storage id."""
        self.replace_disk(self._rng)
        self.storage_id = storage_id = str(UUID(int=self._rng.getrandbits(128), version=4))
        world = self._world
        format_quorum(self.store, cluster_id=world.cluster_id, node_id=self.node_id, storage_id=storage_id, voters=world.voters)

    def copied_disk(self) -> tuple[SimDisk, SimStore]:
        return copy.deepcopy((self.disk, self.store))

    def set_back(self, older: tuple[SimDisk, SimStore]) -> None:
        """Replace the disk and store of the stopped node with an older copy."""
        self.disk, self.store = older
        self.disk.crash(power=False)
        self.store.crash(power=False)
        self.was_set_back = True

    def move(self) -> None:
        """Give the stopped node a new peer port for its next start."""
        self.port += 1
        self._world.network.ports[self.node_id] = self.port

    def boot(self) -> None:
        """Start the node's next process."""
        assert not self.is_up, self.node_id
        self.lives += 1
        self.store.reopen()
        name = f"{self._world.node_title} {self.node_id}" + (f" life {self.lives}" if self.lives > 1 else "")
        self.process = Process(name, node_id=self.node_id, offset_s=self._offset_s, rate=self._rate)
        self._world.loop.call_soon(self._begin, context=self.process.main.context)

    def _begin(self) -> None:
        assert self.process is not None
        self._life = self._world.loop.create_task(self._start_node(self.process), name=self.process.name)

    async def _start_node(self, process: Process) -> None:
        try:
            node = Node(self._config(), self._host(), on_fatal=lambda error: self._on_fatal(process, error))
            if steps_max := self._world.plan.options.steps_per_turn:
                node.leading.loop_budget.steps_max = steps_max
            self.node = node
            await node.start()
            await node.registered()
            await node.kafka.start(node.config.listeners[0])
        except Exception as error:
            self._on_fatal(process, error)

    def _host(self) -> Host:
        rng = random.Random(self._rng.getrandbits(64))

        def make_driver(quorum: Quorum, **settings: Any) -> QuorumOnLoop:
            return QuorumOnLoop(quorum, round_trip=self.draw_sync_s, **settings)

        return Host(
            self.clock,
            self.disk,
            self.store,
            self._world.network.peers(self.node_id),
            rng,
            make_worker=lambda _name: SlowWorker(rng, self.draw_sync_s),
            make_driver=make_driver,
            make_cleaner=lambda: InlineCleaner(self.disk, self.draw_sync_s, volume=self.volume),
            volume=self.volume,
            levels=self.levels,
            object_store=self._world.objects,
            cpu_waited_s=lambda: self.cpu_waited_s,
            **self._world.more_ports(self.node_id),
        )

    def _config(self) -> NodeConfig:
        overrides: dict[str, Any] = {
            "node_id": self.node_id,
            "cluster_id": self._world.cluster_id,
            "data_dir": "simulated",
            "voters": ",".join(f"{voter}@node-{voter}:{FIRST_PORT}" for voter in self._world.voters),
            "kafka_listen": f"{self._world.kafka_host}-{self.node_id}:19092",
            "allow_anonymous_network_access": "true",
            "peer_listen": f"node-{self.node_id}:{self.port}",
            "scrub_interval_s": 0,  # other runs find out what a cluster does with damage that only readers meet
            "journal_bytes": 1 << 18,
            **self._world.plan.options.settings,
        }
        for setting, values in (("rack", self._world.plan.options.racks), ("host", self._world.plan.options.hosts)):
            if values:
                overrides[setting] = values[self.node_id - 1]
        if self._world.plan.access is not None:
            overrides |= {"authorization": "acl", "allow_everyone_if_no_acl_found": "true"}
        if self._world.plan.tenants is not None:
            overrides |= {"authorization": "acl", "allow_everyone_if_no_acl_found": "true", "auto_create_topics": "true"}
            overrides["super_users"] = "User:ANONYMOUS"
        return load_config(environment={}, overrides=overrides)

    def volume(self) -> Volume:
        """Return the size and the free space of the disk. Writes use that space up, and deletions add to it."""
        return Volume() if self._capacity is None else Volume(VOLUME_BYTES, max(0, self._capacity - self.disk.used_bytes()))

    def leave_free(self, size: int) -> None:
        self._capacity = self.disk.used_bytes() + size

    def draw_sync_s(self) -> float:
        """Return a random duration for one fsync, in seconds."""
        low, high = self.sync_s
        return low + (high - low) * self._rng.random() ** 2

    # --- the end of a process

    def kill(self, *, power: bool = False) -> None:
        """Kill the node's process. With `power`, unsynced writes are lost at random."""
        if self.process is not None:
            self._world.keep_tasks()
            self.process.kill()
        self.node = None
        self._world.on_killed(self.node_id, power=power)
        self.disk.crash(power=power)
        self.store.crash(power=power)

    async def stop(self, timeout_s: float) -> None:
        """Stop the node cleanly, as SIGTERM does. Raise TimeoutError if that takes longer than `timeout_s`.

        A disk failure during the stop also ends the process, and its supervisor restarts it.
        """
        node, process = self.node, self.process
        if node is None or process is None or process.is_dead:
            return
        stopping = self._world.loop.create_task(node.stop(), name=f"stop {process.name}", context=process.main.context.copy())
        done, _ = await asyncio.wait({stopping}, timeout=timeout_s)
        if process.is_dead:
            return  # killed meanwhile
        if not done:
            raise TimeoutError(f"{process.name} has not stopped within {timeout_s} s")
        error = stopping.exception()
        if error is None:
            if self.has_journal:
                raise Violation("no-journal-remains", f"{process.name} has stopped cleanly, and left its journal")
            self.kill()
        elif self.is_damaged and _is_about_storage(error):
            self._on_fatal(process, error)
        else:
            raise error

    def _on_fatal(self, process: Process, error: BaseException) -> None:
        """Report a node's fatal error to the simulation, and whether an injected fault explains it."""
        if not process.is_dead:
            is_expected = (self.is_damaged and _is_about_storage(error)) or (
                self.was_set_back and isinstance(error, DiskRolledBack)
            )
            self._world.on_fatal(self, error, expected=is_expected)


def _is_about_storage(error: BaseException | None) -> bool:
    while error is not None:
        if isinstance(error, StorageError):
            return True
        error = error.__cause__ or error.__context__
    return False


def _nth(values: Any, node_id: int, default: Any) -> Any:
    return values[node_id - 1] if values else default
