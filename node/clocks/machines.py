"""Chooses the nodes whose clocks a node reads. Nodes on one host share its clock, so they count as one. No I/O."""

import zlib

from quorumlog.metadata.image import Image
from quorumlog.wire.ids import NodeId


def machine_of(image: Image, node_id: NodeId) -> str:
    """Return a name for the machine of a node."""
    broker = image.brokers.get(node_id)
    return (broker.host if broker is not None else None) or f"node {node_id}"


def other_machines(image: Image, node_id: NodeId) -> dict[str, list[NodeId]]:
    """Return the registered nodes of each other machine, in the order in which this node asks them for the time.

    Live nodes and their machines come first. Otherwise the order is arbitrary and differs between nodes, so that the calls are
    spread, and the first machines are not all in one rack.
    """
    own = machine_of(image, node_id)
    machines: dict[str, list[NodeId]] = {}
    for other in sorted(image.brokers, key=lambda other: (not image.is_live(other), zlib.crc32(b"%d %d" % (node_id, other)))):
        if (machine := machine_of(image, other)) != own:
            machines.setdefault(machine, []).append(other)
    return machines
