"""What a node uses of the machine that it runs on. The simulator and the test kit pass their own."""

import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from uuid import UUID

from quorumlog.host.ballast import Ballast
from quorumlog.host.dialing import Dial, dial_tcp
from quorumlog.host.disk_counters import DiskCounters
from quorumlog.host.objects import ObjectStore
from quorumlog.host.ports import Clock, Disk, KVStore, Peers, Volume, Worker
from quorumlog.raft.driver import QuorumDriver
from quorumlog.wire.levels import SUPPORTED, Levels

from .compaction.cleaner import Cleaner


@dataclass(frozen=True, slots=True)
class Host:
    """The resources of the machine that a node uses: clock, disk, store, network, randomness and threads.

    Its creator closes it, after the node has stopped.
    """

    clock: Clock
    disk: Disk
    store: KVStore
    peers: Peers
    rng: random.Random
    make_worker: Callable[[str], Worker]
    make_driver: Callable[..., QuorumDriver]  # with the arguments of QuorumDriver
    make_cleaner: Callable[[], Cleaner] | None = None  # None: the node compacts on its own loop
    volume: Callable[[], Volume] = Volume  # measures the file system of the data directory
    occupied: Callable[[], Iterable[tuple[str, int]]] = tuple  # lists the paths of the data directory, with their bytes
    ballast: Ballast | None = None
    levels: Levels = SUPPORTED  # tests pass others to imitate another version
    object_store: ObjectStore | None = None  # that of `remote_storage_url`
    dial: Dial = dial_tcp  # to the sources of mirrors
    cpu_waited_s: Callable[[], float | None] = lambda: None  # by the event loop, so far; None if the machine does not count it
    used_memory_bytes: Callable[[], int] = lambda: 0  # by the node's process; 0 if the machine does not count it
    disk_counters: DiskCounters | None = None  # of the data directory's device
    unknown_variables: Mapping[str, str] = field(default_factory=dict)  # in the environment, each with advice

    def new_uuid(self) -> UUID:
        return UUID(int=self.rng.getrandbits(128), version=4)
