"""Ports for the servers that tests start."""

import functools
import itertools

from quorumlog.local.layout import PORT_BLOCK, ReservedPorts, is_free

# The first ports of a block are left out: the cluster in the block below uses them for containers.
_offsets = itertools.cycle(range(10, PORT_BLOCK))


def free_port() -> int:
    """Return a port of 127.0.0.1 that stays free before a server's start, and between its kill and its restart.

    A port that the kernel has chosen does not: any outgoing connection may take it.
    """
    ports = (_block().base_port + offset for offset in itertools.islice(_offsets, PORT_BLOCK))
    return next(filter(is_free, ports))


@functools.cache
def _block() -> ReservedPorts:
    return ReservedPorts(1)
