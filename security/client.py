"""The identity and the state of the client on one connection."""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from quorumlog.partitions.producers.unacknowledged import UnacknowledgedBatches

from .principal import ANONYMOUS, Principal
from .sasl.session import SaslSession


class Reading(IntEnum):
    """What is known about whether a client will read the response to its present fetch. See `node/kafka/memory/responses.py`."""

    UNKNOWN = 0
    IMPATIENT = 1  # the fetch does not wait for records, so the client may take an empty response for the end of the log
    SHOWN = 2  # it has sent the fetch after the response to its previous one


@dataclass(slots=True, eq=False)
class Client:
    """The identity and the throttling state of the client on one connection.

    The connection owns it, and all its requests share it. Authentication replaces `principal`.
    """

    host: str  # its address, without a port
    listener: str = ""  # name of the listener to which it is connected
    principal: Principal = ANONYMOUS
    token_id: str | None = None  # of the delegation token with which it authenticated
    throttled_until: float = 0.0  # end of the throttling by a quota, in event loop time; 0: not throttled
    in_burst_until: float = 0.0  # until then it counts as using a quota's burst reserve, in event loop time; 0: it never did
    used_rates: set[str] = field(default_factory=set)  # the byte rate quotas under which it has produced or fetched
    sasl: SaslSession | None = None  # None: the listener does not use SASL
    software: tuple[str, str] = ("", "")  # name and version, as the client reports them (KIP-511)
    tenant: str = ""  # the tenant of its user when it authenticated, whose limit on memory applies to it; "" for none
    # No other request may start before the response to the present one; the connection resets it.
    is_pipelining_paused: bool = False
    reading: Reading = Reading.UNKNOWN
    is_probed: bool = False  # it has got a response without records, and has not yet shown that it reads
    has_passed_probe: bool = False
    received_at: float = 0.0  # arrival time of the request that is being dispatched, by the node's clock
    # Its batches, if it is an idempotent producer.
    unacknowledged: UnacknowledgedBatches = field(default_factory=UnacknowledgedBatches)


def host_of(socket_address: Any) -> str:
    """Return the IP address of a socket address, as ACLs and quotas write it, or "?" if it is unknown.

    An IPv6 socket shows 10.0.0.5 as ::ffff:10.0.0.5, so that prefix is removed.
    """
    return str(socket_address[0]).removeprefix("::ffff:") if socket_address else "?"
