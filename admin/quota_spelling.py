"""Detects likely mistakes in the names of a quota's entity, which the node would accept."""

from .diagnosis import spelling
from .quotas import EACH, Entity


def misspelling(entity: Entity) -> str | None:
    """Return a message if a name of the entity looks like a mistake, such as a wildcard, and otherwise None."""
    checks = {"user": spelling.of_user, "client-id": spelling.of_name, "ip": spelling.of_address}
    for kind, name in entity.items():
        if name in ("*", "<default>", EACH):
            return f"{name} is no wildcard in a quota; --{kind}-default means each one"
        if name is not None and (problem := checks[kind](name)):
            return problem
    return None
