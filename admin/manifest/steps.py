"""The steps that make a cluster equal to a manifest."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorumlog.admin.acls import Acl
from quorumlog.admin.schemas.directory import SchemaFile

from .model import DeclaredQueue, DeclaredTopic, QuotaEntity

CREATE, CHANGE, DELETE = "create", "change", "delete"
TOPIC, QUEUE, ACL, QUOTA, SCHEMA = "topic", "queue", "acl", "quota", "schema"
NOUNS = {TOPIC: "topic", QUEUE: "queue", ACL: "ACL:", QUOTA: "quotas of", SCHEMA: "subject"}


@dataclass(frozen=True, slots=True)
class CreateTopic:
    topic: DeclaredTopic


@dataclass(frozen=True, slots=True)
class CreateQueue:
    """The creation of a queue, or of its missing parts."""

    queue: DeclaredQueue


@dataclass(frozen=True, slots=True)
class AddPartitions:
    """More partitions for a topic or a queue. `count` is the new total."""

    count: int


@dataclass(frozen=True, slots=True)
class SetReplicas:
    """Another replication factor. Such a step is always refused, because it needs a reassignment."""

    count: int


@dataclass(frozen=True, slots=True)
class AlterSettings:
    """New settings for a topic, and for the group of a queue. None removes a setting."""

    of_topic: Mapping[str, str | None]
    of_group: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class DeleteTopic:
    pass


@dataclass(frozen=True, slots=True)
class DeleteQueue:
    pass


@dataclass(frozen=True, slots=True)
class ChangeAcl:
    """The creation or the deletion of an ACL."""

    acl: Acl


@dataclass(frozen=True, slots=True)
class AlterQuotas:
    """New quotas for an entity. None removes one."""

    entity: QuotaEntity
    limits: Mapping[str, float | None]


@dataclass(frozen=True, slots=True)
class SetCompatibility:
    """A new compatibility level for a subject. With None, the global one applies again."""

    level: str | None


@dataclass(frozen=True, slots=True)
class RegisterSchema:
    file: SchemaFile


@dataclass(frozen=True, slots=True)
class DeleteSubject:
    pass


Request = (
    CreateTopic
    | CreateQueue
    | AddPartitions
    | SetReplicas
    | AlterSettings
    | DeleteTopic
    | DeleteQueue
    | ChangeAcl
    | AlterQuotas
    | SetCompatibility
    | RegisterSchema
    | DeleteSubject
)


@dataclass(frozen=True, slots=True)
class Difference:
    """A value that differs between the cluster and the file, as text. None means that it is not set."""

    key: str
    old: str | None
    new: str | None


@dataclass(frozen=True, slots=True)
class Step:
    """One difference between a manifest and a cluster, with the request that removes it."""

    action: str  # CREATE, CHANGE or DELETE
    kind: str
    name: str
    line: int | None  # None for something that the file does not have
    request: Request
    differences: Sequence[Difference] = ()
    risks: Sequence[str] = ()  # what the step discards or endangers; with any, it needs a confirmation
    refusal: str | None = None  # why the step is impossible

    @property
    def title(self) -> str:
        """The thing that the step concerns, such as "topic orders"."""
        return f"{NOUNS[self.kind]} {self.name}"

    @property
    def needs_confirmation(self) -> bool:
        return self.action == DELETE or bool(self.risks)

    def __str__(self) -> str:
        values = ", ".join(
            f"{one.key} {one.old or '(default)'} -> {one.new or '(default)'}"
            if self.action == CHANGE
            else f"{one.key} {one.new or one.old}"
            for one in self.differences
        )
        return f"{self.action} {self.title}{f': {values}' if values else ''}"
