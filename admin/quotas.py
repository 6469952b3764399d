"""How much users, clients and addresses may use (KIP-546): `Admin.quotas`."""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumlog.wire.codes import ApiKey

from .errors import checked
from .transport import Transport

EXACT, DEFAULT = 0, 1  # types of matches

Entity = Mapping[str, str | None]  # "user", "client-id" or "ip" -> name; None: each one without a quota of its own


@dataclass(frozen=True, slots=True)
class Limit:
    """One quota, such as `producer_byte_rate`."""

    entity: Entity
    key: str
    value: float


class Quotas:
    """Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def describe(self, entity: Entity | None = None, *, strict: bool = False) -> list[Limit]:
        """All quotas, or those of an entity. Unless `strict` is set, also those of entities with further parts."""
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

    def alter(self, entity: Entity, limits: Mapping[str, float | None]) -> None:
        """Set quotas of an entity. None deletes one."""
        entry = {
            "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()],
            "ops": [{"key": key, "value": float(value or 0), "remove": value is None} for key, value in limits.items()],
        }
        body = {"entries": [entry], "validate_only": False}
        send = self._transport.send
        self._transport.persist(lambda: checked(send(ApiKey.ALTER_CLIENT_QUOTAS, body).entries[0], "changing quotas"))
