"""What a manifest declares. Each entry has the line at which the file declares it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorumlog.admin.acls import WILDCARD, Acl, PatternType, ResourceType
from quorumlog.admin.queue_creation import GROUP_DEFAULTS, JOB_TIMEOUT_MS
from quorumlog.admin.quotas import EACH
from quorumlog.admin.schemas.directory import SchemaFile

# The parts of a quota's entity, in the order of `quotas.TYPES`, such as (("user", "alice"),). None is the default entity.
QuotaEntity = tuple[tuple[str, str | None], ...]


@dataclass(frozen=True, slots=True)
class DeclaredTopic:
    """A topic of a manifest. A number that is None gets the cluster's default, and is not compared."""

    line: int
    partitions: int | None = None
    replication_factor: int | None = None
    settings: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class QueueOptions:
    """The options of a queue, with their defaults. With a `retention_ms` of None, only finished jobs are deleted."""

    job_timeout_ms: int = JOB_TIMEOUT_MS
    attempts: int = int(GROUP_DEFAULTS["share.delivery.count.limit"])
    backoff_ms: int = int(GROUP_DEFAULTS["share.backoff.ms"])
    jobs_per_worker: int = 1
    is_ordered: bool = False
    retention_ms: int | None = None
    has_delays: bool = True


@dataclass(frozen=True, slots=True)
class DeclaredQueue:
    """A queue of a manifest. If `partitions` is None, a new queue gets one, and the number is not compared."""

    line: int
    partitions: int | None = None
    options: QueueOptions = field(default_factory=QueueOptions)


@dataclass(frozen=True, slots=True)
class DeclaredQuotas:
    """The quotas of one entity, by key."""

    line: int
    limits: Mapping[str, float]


@dataclass(frozen=True, slots=True)
class DeclaredSchema:
    """A subject with its schema. If `compatibility` is None, the registry's global level applies."""

    line: int
    file: SchemaFile
    compatibility: str | None = None


@dataclass(frozen=True, slots=True)
class Claims:
    """The names within which a manifest may delete. A pattern is a name, or a prefix that is followed by `*`."""

    patterns: tuple[str, ...] = ()

    def has_name(self, name: str) -> bool:
        return name in self.patterns or self.has_prefix(name)

    def has_prefix(self, prefix: str) -> bool:
        """Return whether all names that begin with the prefix are claimed."""
        return any(pattern.endswith(WILDCARD) and prefix.startswith(pattern[:-1]) for pattern in self.patterns)

    def has_acl(self, acl: Acl) -> bool:
        """Return whether all resources to which an ACL applies are claimed. The cluster resource needs the claim `*`."""
        if acl.resource_type is ResourceType.CLUSTER or acl.resource_name == WILDCARD:
            return WILDCARD in self.patterns
        if acl.pattern_type is PatternType.PREFIXED:
            return self.has_prefix(acl.resource_name)
        return self.has_name(acl.resource_name)

    def has_entity(self, entity: QuotaEntity) -> bool:
        """Return whether each name in a quota's entity is claimed. A default entity needs the claim `*`."""
        return all(WILDCARD in self.patterns if name is None else self.has_name(name) for _, name in entity)


@dataclass(frozen=True, slots=True)
class Manifest:
    """The contents of a manifest. In `schemas`, each comes after those that it uses.

    `sections` are the top-level keys of the file. Nothing is deleted of a kind that has no section.
    """

    path: str
    sections: frozenset[str] = frozenset()
    claims: Claims = field(default_factory=Claims)
    topics: Mapping[str, DeclaredTopic] = field(default_factory=dict)
    queues: Mapping[str, DeclaredQueue] = field(default_factory=dict)
    acls: Mapping[Acl, int] = field(default_factory=dict)  # the line of each
    quotas: Mapping[QuotaEntity, DeclaredQuotas] = field(default_factory=dict)
    schemas: Mapping[str, DeclaredSchema] = field(default_factory=dict)

    def claims_in(self, section: str) -> Claims:
        """Return the claims that apply to one kind of thing, such as "topics"."""
        return self.claims if section in self.sections else Claims()

    def located(self, line: int | None, text: str) -> str:
        """Prefix a message with the file's name, and with the line if there is one."""
        return f"{self.path}: {text}" if line is None else f"{self.path}, line {line}: {text}"


def entity_text(entity: Iterable[tuple[str, str | None]]) -> str:
    """Format a quota's entity for messages, such as "user alice, client-id shop"."""
    return ", ".join(f"{kind} {EACH if name is None else name}" for kind, name in entity)
