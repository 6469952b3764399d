"""The part of `kafka-configs` for users, clients and addresses: quotas, and the SCRAM credentials of users.

An entity has a name for each of its kinds: "user", "client" or "ip". An empty name is the default, and None selects all.
"""

import re
from collections.abc import Mapping, Sequence

from quorumlog.admin import Admin, NotFound
from quorumlog.admin.quotas import Entity, value_of
from quorumlog.admin.users import ITERATIONS, MECHANISMS
from quorumlog.cli.kafka_tools.arguments import UsageError
from quorumlog.cli.kafka_tools.java_numbers import double_text

QUOTA_TYPES = {"user": "user", "client": "client-id", "ip": "ip"}
TITLES = {"user": "user-principal", "client-id": "client-id", "ip": "ip"}
CREDENTIAL = re.compile(r"(?:iterations=(-?[0-9]{1,9}),)?password=(.*)", re.DOTALL)


def described(admin: Admin, entity: Mapping[str, str | None]) -> list[str]:
    """Return the lines about the quotas and the credentials of the entities that `entity` selects."""
    wanted = {QUOTA_TYPES[kind]: name for kind, name in entity.items()}
    quotas: dict[str, list[str]] = {}
    for limit in sorted(admin.quotas.describe(), key=lambda limit: (_title(limit.entity), limit.key)):
        if limit.entity.keys() == wanted.keys() and all(
            wanted[kind] in (None, name or "") for kind, name in limit.entity.items()
        ):
            quotas.setdefault(_title(limit.entity), []).append(f"{limit.key}={double_text(limit.value)}")
    lines = [f"Quota configs for {title} are {', '.join(limits)}" for title, limits in quotas.items()]
    if wanted.keys() == {"user"}:
        for user, by_mechanism in admin.users.iterations().items():
            if wanted["user"] in (None, user):
                listed = ", ".join(f"{mechanism}=iterations={count}" for mechanism, count in sorted(by_mechanism.items()))
                lines.append(f"SCRAM credential configs for user-principal '{user}' are {listed}")
    return lines


def alter(admin: Admin, entity: Mapping[str, str | None], added: Mapping[str, str], deleted: Sequence[str]) -> None:
    """Set and delete quotas or credentials of one entity. Raises UsageError and AdminError."""
    names = [*added, *deleted]
    if not any(name in MECHANISMS for name in names):
        _alter_quotas(admin, {QUOTA_TYPES[kind]: name or None for kind, name in entity.items()}, added, deleted)
        return
    user = entity.get("user")
    if not user or len(entity) > 1:
        raise UsageError("SCRAM credentials belong to one user; give only --entity-type users --entity-name NAME")
    if not all(name in MECHANISMS for name in names):
        raise UsageError("SCRAM credentials cannot be changed together with anything else; use two commands")
    passwords = {}
    for mechanism, text in added.items():
        match = CREDENTIAL.fullmatch(text)
        if match is None:
            raise UsageError(f"{mechanism} needs [password=PASSWORD] or [iterations=COUNT,password=PASSWORD]")
        passwords[mechanism] = (match[2], ITERATIONS if match[1] in (None, "-1") else int(match[1]))
    admin.users.alter_credentials(user, passwords, deleted)


def _alter_quotas(admin: Admin, entity: Entity, added: Mapping[str, str], deleted: Sequence[str]) -> None:
    limits = {key: value_of(key, text) for key, text in added.items()}
    existing = {limit.key for limit in admin.quotas.describe(entity, strict=True)} if deleted else set()
    if missing := [key for key in deleted if key not in existing]:
        raise NotFound(f"{_title(entity)} has no quota {missing[0]}")
    admin.quotas.alter(entity, {**limits, **dict.fromkeys(deleted)})


def _title(entity: Entity) -> str:
    return ", ".join(
        f"the default {title}" if entity[kind] is None else f"{title} '{entity[kind]}'"
        for kind, title in TITLES.items()
        if kind in entity
    )
