"""The interfaces through which chaos tests control a cluster's processes, links and disks.

A target lists its abilities, and each fault names the abilities that it needs.
"""

from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from typing import Protocol


class Ability(StrEnum):
    """An optional capability of a chaos target, beyond starting, stopping, killing and pausing nodes."""

    ISOLATE = "isolate"
    """The target can disconnect a node from all other nodes and clients (`isolate`, `rejoin`)."""
    LINKS = "links"
    """The target can block individual links between nodes, in each direction separately (`links`)."""
    DISKS = "disks"
    """The target can fill a node's disk, and simulate a power failure of disks (`disks`)."""
    DELAYS = "delays"
    """The target can slow down a node's disk syncs or its links (`delay`)."""
    OBJECTS = "objects"
    """The target can kill and start the object store of tiered topics (`objects`)."""
    FILES = "files"
    """The target lets a fault change the files of a stopped node: `data_dirs` stays valid while the node is down."""


class TargetError(Exception):
    """A failed operation on the target cluster. The message ends with the tail of the node's log, if there is one."""


class Links(Protocol):
    """The interface for cutting network links between nodes. Clients can still reach every node."""

    def cut(self, sender: int, receiver: int) -> None:
        """Drop every packet from `sender` to `receiver`, without affecting the opposite direction."""

    def heal(self) -> None:
        """Restore all links that were cut, if any."""


class Disks(Protocol):
    """The interface for disk faults on a target in which each node has its own file system."""

    def fill(self, node: int) -> None:
        """Use up all free space on the node's file system."""

    def free(self, node: int) -> None:
        """Release the disk space that `fill` allocated on the node, if any."""

    def cut_power(self, *nodes: int) -> None:
        """Cut the power of these nodes' disks at once: unsynced data is lost, and later writes fail with EIO."""

    def mount_again(self, *nodes: int) -> None:
        """Remount the nodes' disks after a power cut. The nodes must not be running."""


class Target(Protocol):
    """The interface of a cluster of three or more nodes into which chaos tests inject faults.

    The cluster exists from `start` to `close`. Every call has a timeout, after which it raises TargetError.
    """

    @property
    def name(self) -> str:
        """The target's name on the command line, such as "local" or "compose"."""

    @property
    def bootstrap(self) -> str:
        """The comma-separated host:port addresses at which clients in this process reach the nodes."""

    @property
    def nodes(self) -> tuple[int, ...]:
        """The ids of all nodes, ascending."""

    @property
    def abilities(self) -> frozenset[Ability]:
        """The optional kinds of faults that the target supports, fixed at its creation; `shortcomings` explains gaps."""

    @property
    def shortcomings(self) -> tuple[str, ...]:
        """A message for each ability that the target normally has, but that this machine does not support."""

    @property
    def links(self) -> Links | None:
        """The controller of the links between nodes, or None if the target lacks `Ability.LINKS`."""

    @property
    def disks(self) -> Disks | None:
        """The controller of the nodes' disks, or None if the target lacks `Ability.DISKS`."""

    def start(self) -> None:
        """Start an empty cluster, and wait until every node is ready."""

    def stop(self) -> None:
        """Stop every running node cleanly, and keep its data for `data_dirs`."""

    def close(self) -> None:
        """End all node processes, and remove everything that `start` created and that still exists."""

    def data_dirs(self) -> Mapping[int, Path]:
        """Return each node's local data directory, which can be read between `stop` and `close`."""

    def keep(self, directory: Path) -> None:
        """Copy the nodes' logs and data into `directory`, for investigating a failed round."""

    def log_tails(self) -> Mapping[int, str]:
        """Return the last lines of each node's log, by node id."""

    def wait_ready(self, timeout_s: float) -> None:
        """Wait until every running node is ready for clients. Raises TargetError if a node exits, or on a timeout."""

    def active_controller(self) -> int:
        """Wait for an active controller, and return its node id. Raises TargetError after ten seconds."""

    def is_running(self, node: int) -> bool:
        """Return whether the node's process exists, even if it is paused."""

    def kill(self, *nodes: int) -> None:
        """Send SIGKILL to those of the nodes that are running or paused, and wait until their processes have ended."""

    def pause(self, node: int) -> None:
        """Suspend the node with SIGSTOP, which leaves its connections open."""

    def resume(self, node: int) -> None:
        """Resume the node with SIGCONT if it is paused."""

    def stop_node(self, node: int) -> None:
        """Stop the node cleanly, so that it hands over its leaderships, and wait until its process has ended."""

    def start_node(self, node: int, *, wait: bool = True) -> None:
        """Start a stopped node on its existing data, and wait until it is ready if `wait` is true."""

    def replace_disk(self, node: int) -> None:
        """Give a stopped node an empty, newly formatted disk. Requires `Ability.FILES`."""

    def delay(self, node: int, *, sync_s: float = 0, link_s: float = 0) -> None:
        """Delay each fsync of the node by `sync_s`, and each direction of its links by `link_s`. Requires `Ability.DELAYS`."""

    def isolate(self, node: int) -> None:
        """Disconnect the node from all other nodes and clients. Requires `Ability.ISOLATE`."""

    def rejoin(self, node: int) -> None:
        """Reconnect the node to the network if it is isolated."""
