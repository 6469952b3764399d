"""The name by which ACLs, quotas and the audit log identify a client."""

from dataclasses import dataclass

USER = "User"


@dataclass(frozen=True, slots=True)
class Principal:
    """The identity of a client, written `TYPE:NAME` as in Kafka, such as `User:alice`."""

    name: str
    type: str = USER

    def __str__(self) -> str:
        return f"{self.type}:{self.name}"

    @classmethod
    def parse(cls, text: str) -> Principal:
        """Parse `TYPE:NAME`. Raise ValueError if a part is missing."""
        kind, colon, name = text.strip().partition(":")
        if not (kind and colon and name):
            raise ValueError(f"the principal {text!r} is not TYPE:NAME, such as User:alice")
        return cls(name, kind)


ANONYMOUS = Principal("ANONYMOUS")  # a client of a listener without authentication
