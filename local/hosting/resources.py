"""The cores and the memory that this process may use, and how many nodes they are enough for."""

from dataclasses import dataclass
from pathlib import Path

from quorumlog.host.cgroups import PROCESS, read_core_limit, read_memory_limit
from quorumlog.host.peer_identity import NODES_MAX

NODE_BYTES = 1280 << 20  # 1 GiB of requests and responses at their default limits, and a process with thousands of replicas


@dataclass(frozen=True, slots=True)
class Resources:
    cores: int
    memory_bytes: int

    @property
    def node_count(self) -> int:
        """The number of nodes that the cores and the memory suffice for.

        One core is left for the kernel, and for the threads that sync and compact.
        """
        return max(1, min(self.cores - 1, self.memory_bytes // NODE_BYTES, NODES_MAX))


def read_resources(process: Path = PROCESS) -> Resources:
    """Return the whole cores and the memory that the machine, the CPU affinity and the cgroups allow this process."""
    return Resources(read_core_limit(process), read_memory_limit(process))
