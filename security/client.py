"""The other end of one connection."""

from dataclasses import dataclass, field
from typing import Any

from quorumlog.partitions.producers.unacknowledged import Unacknowledged

from .principal import ANONYMOUS, Principal
from .sasl.session import SaslSession


@dataclass(slots=True, eq=False)
class Client:
    """Owned by the connection, and shared by all its requests. Authentication replaces `principal`."""

    host: str  # its address, without a port
    listener: str = ""  # name of the listener to which it is connected
    principal: Principal = ANONYMOUS
    token_id: str | None = None  # of the delegation token with which it authenticated
    throttled_until: float = 0.0  # by a quota, in the time of the event loop; 0: not throttled
    in_burst_until: float = 0.0  # it uses the reserve of a quota, in the time of the event loop; 0: it never did
    used_rates: set[str] = field(default_factory=set)  # the quotas of bytes under which it has produced or fetched
    sasl: SaslSession | None = None  # None: the listener does not use SASL
    software: tuple[str, str] = ("", "")  # name and version, as it says itself (KIP-511)
    is_alone: bool = False  # no other request may start before the response to the present one; the connection resets it
    received_at: float = 0.0  # when the request was received that is dispatched now, by the node's clock
    unacknowledged: Unacknowledged = field(default_factory=Unacknowledged)  # its batches, if it is an idempotent producer


def host_of(place: Any) -> str:
    """The address of a socket, as ACLs and quotas write it. An IPv6 socket shows 10.0.0.5 as ::ffff:10.0.0.5."""
    return str(place[0]).removeprefix("::ffff:") if place else "?"
