"""Quotas of users, clients and addresses (KIP-546): `Admin.quotas`."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumlog.security.authorizer import address_of
from quorumlog.wire.codes import ApiKey

from .errors import InvalidInput, checked
from .suggest import unknown
from .transport import Transport
from .units import bytes_per_s

__all__ = ["Limit", "Quotas"]

EXACT, DEFAULT = 0, 1  # types of matches
BYTE_RATES = ("producer_byte_rate", "consumer_byte_rate")
KEYS = (*BYTE_RATES, "request_percentage", "controller_mutation_rate", "connection_creation_rate")
TYPES = ("user", "client-id", "ip")
EACH = "(each)"

Entity = Mapping[str, str | None]  # "user", "client-id" or "ip" -> name; None: each one without a quota of its own


@dataclass(frozen=True, slots=True)
class Limit:
    """One quota, such as `producer_byte_rate`."""

    entity: Entity
    key: str
    value: float


class Quotas:
    """Reads and changes the quotas of users, clients and addresses. Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def describe(self, entity: Entity | None = None, *, strict: bool = False) -> list[Limit]:
        """Return all quotas, or those of an entity. Unless `strict` is set, also those of entities with further parts."""
        components = [
            {"entity_type": kind, "match_type": DEFAULT if name is None else EXACT, "match": name}
            for kind, name in (entity or {}).items()
        ]
        body = {"components": components, "strict": strict}
        return [
            Limit({part.entity_type: part.entity_name for part in entry.entity}, limit.key, limit.value)
            for entry in self._transport.request(ApiKey.DESCRIBE_CLIENT_QUOTAS, body, subject="listing quotas").entries or ()
            for limit in entry.values
        ]

    def alter(self, entity: Entity, limits: Mapping[str, float | None], *, validate_only: bool = False) -> None:
        """Set quotas of an entity such as `{"user": "alice"}`; other keys are `client-id` and `ip`. None deletes one."""
        entry = {
            "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()],
            "ops": [{"key": key, "value": float(value or 0), "remove": value is None} for key, value in limits.items()],
        }
        body = {"entries": [entry], "validate_only": validate_only}
        send = self._transport.send
        self._transport.persist(lambda: checked(send(ApiKey.ALTER_CLIENT_QUOTAS, body).entries[0], "changing quotas"))


def value_of(key: str, text: str) -> float:
    """Parse the value of a quota, such as 10MB/s or 50%. Raises InvalidInput."""
    if key not in KEYS:
        raise InvalidInput(unknown("quota", key, KEYS))
    if key in BYTE_RATES:
        return float(bytes_per_s(text))
    try:
        return float(text.strip().removesuffix("%").removesuffix("/s"))
    except ValueError:
        raise InvalidInput(f"{text!r} is not a number") from None


def as_node_knows(entity: Entity) -> Entity:
    """Normalize the names of an entity to the node's spelling: `User:alice` becomes `alice`, and an IP is canonical."""
    user = entity.get("user")
    ip = entity.get("ip")
    return {**entity, **({"user": user.removeprefix("User:")} if user else {}), **({"ip": address_of(ip) or ip} if ip else {})}
