"""Creates and configures the topics that a copy or a restore writes to, with temporary settings that suit old records.

Without them, retention would delete the first records while the last ones are written, records would get the present time or be
refused for their own, and deduplication would drop records that are far apart in the origin. A topic that is compacted now may
have records without a key from before.

A topic of a tenant gets the longest retention that the tenant may have. Callers must check that it keeps their records.
"""

import base64
import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, Settings
from quorumlog.admin.errors import AdminError, Refused, Unavailable, error_in, if_offered
from quorumlog.admin.topics import LATEST, TIMEOUT_MS
from quorumlog.admin.wording import counted
from quorumlog.metadata.configs.setting import KAFKA_RETENTION_MS
from quorumlog.metadata.configs.tenant import RETENTION_MAX
from quorumlog.metadata.features.deduplication import DEDUPLICATION
from quorumlog.metadata.features.delays import DELAYS, IGNORE_HEADERS
from quorumlog.metadata.features.schemas import VALIDATION
from quorumlog.metadata.growth import GROWTH
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .renumbering import Translate, translated_growth
from .writing import TopicWriting

ANY_TIME = str((1 << 63) - 1)
WHILE_COPYING = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": ANY_TIME,
    "message.timestamp.after.max.ms": ANY_TIME,
    IGNORE_HEADERS: "true",
    # Stated, because a tenant can have other defaults. A topic can have an event id twice, headers of delays from before they
    # were switched on, and records whose schemas are restored later.
    **{
        key: value
        for feature in (DEDUPLICATION, DELAYS, VALIDATION)
        if feature.switch
        for key, value in feature.switch.off.items()
    },
}
AFTERWARDS = (*WHILE_COPYING, "message.timestamp.difference.max.ms")
RECORD_OVERHEAD = 4096  # of a batch with one record: its header, and that of the record
ALLOW_UNSAFE = "quorumlog.allow.unsafe.changes"
MIN_IN_SYNC = "min.insync.replicas"
SIZE_MAX = "max.message.bytes"


@dataclass(frozen=True, slots=True)
class AgeLimit:
    """A tenant's limit on the retention time of its topics (`retention.ms.max`)."""

    tenant: str
    ms: int

    def refusal(self, topic: str, alternative: str) -> AdminError:
        """Return the error for a topic that would lose records to this limit.

        `alternative` is the second remedy that it suggests.
        """
        return AdminError(
            f"topic {topic!r} would lose records: some are older than {RETENTION_MAX}={self.ms} of tenant {self.tenant!r}. "
            f"Run `quorumlog tenants alter {self.tenant} --delete-limit {RETENTION_MAX}`, or {alternative}"
        )


@dataclass(frozen=True, slots=True)
class NewTarget:
    """The plan for a topic that a copy or a restore will create. `effective` includes the defaults of the cluster."""

    name: str
    partitions: int
    replicas: int
    settings: dict[str, str]
    effective: Mapping[str, str]
    notes: list[str] = field(default_factory=list)  # what differs from the origin
    age_limit: AgeLimit | None = None

    @property
    def deletes_by_age(self) -> bool:
        return "delete" in {**self.effective, **self.settings}.get("cleanup.policy", "delete")

    def keeps_for(self, age_ms: int) -> bool:
        """Return whether the topic's `retention.ms` is at least `age_ms`, where -1 means forever."""
        limit_ms = int({**self.effective, **self.settings}.get("retention.ms", KAFKA_RETENTION_MS))
        return limit_ms < 0 or 0 <= age_ms <= limit_ms

    def keep_as_long_as(self, origin: Mapping[str, str]) -> None:
        """State the `retention.ms` of the origin, whose effective settings are given, if the default here is shorter."""
        origin_ms = int(origin["retention.ms"])
        if self.age_limit is not None and not 0 <= origin_ms <= self.age_limit.ms:
            origin_ms = self.age_limit.ms
        if self.deletes_by_age and not self.keeps_for(origin_ms):
            self.settings["retention.ms"] = str(origin_ms)
            self.notes.append(f"with retention.ms={origin_ms}, because the default of its cluster would keep less")

    @property
    def while_copying(self) -> dict[str, str]:
        """The temporary settings that the topic has while records are copied into it."""
        if self.age_limit is None:
            return WHILE_COPYING
        limited = dict.fromkeys(("retention.ms", "message.timestamp.after.max.ms"), str(self.age_limit.ms))
        return WHILE_COPYING | limited | {"cleanup.policy": "delete" if self.deletes_by_age else "compact"}


def plan_topic(
    admin: Admin, name: str, *, partitions: int, replicas: int, settings: Mapping[str, str], largest: int
) -> NewTarget:
    """Plan a topic with those settings of its origin that this cluster accepts, without creating it.

    Raises AdminError if the cluster does not accept the topic at all.
    """
    wanted = dict(settings)
    notes = []
    possible = _replicas_possible(admin, name, partitions=partitions, wanted=replicas)
    if possible < replicas:
        notes.append(f"{counted(possible, 'replica')} instead of {replicas}: there are no more nodes")
        replicas = possible
    if int(wanted.get(MIN_IN_SYNC, 1)) > replicas:
        notes.append(f"without {MIN_IN_SYNC}={wanted.pop(MIN_IN_SYNC)}, for which there are too few replicas")
    result = _validate_creation(admin, name, partitions, replicas, wanted)
    if result.error_code == ErrorCode.invalid_config:
        for key, value in list(wanted.items()):
            if _validate_creation(admin, name, partitions, replicas, {key: value}).error_code == ErrorCode.invalid_config:
                notes.append(f"without {key}={wanted.pop(key)}, which the cluster refuses")
        result = _validate_creation(admin, name, partitions, replicas, wanted)
    error = error_in(result)
    if error and error.code is not ErrorCode.topic_already_exists:
        raise Refused(error.code, f"the cluster does not accept topic {name!r}: {error.message}")
    effective = {config.name: config.value for config in getattr(result, "configs", None) or ()}
    if largest + RECORD_OVERHEAD > int(effective.get(SIZE_MAX) or largest + RECORD_OVERHEAD):
        wanted[SIZE_MAX] = str(largest + RECORD_OVERHEAD)
        notes.append(f"with {SIZE_MAX}={wanted[SIZE_MAX]}, because the largest record has {largest} bytes")
    return NewTarget(name, partitions, replicas, wanted, effective, notes, _age_limit(admin, name, replicas))


def _age_limit(admin: Admin, name: str, replicas: int) -> AgeLimit | None:
    """Return the retention limit of the tenant that owns the topic name, or None.

    Tenants are requested only if the cluster refuses an unlimited retention, because other products do not have them.
    """
    forever = {"retention.ms": "-1"}
    code = _validate_creation(admin, name, 1, replicas, forever).error_code
    if code == ErrorCode.topic_already_exists:
        try:
            admin.configs.alter(Resource.topic(name), forever, validate_only=True)
        except Refused as error:
            code = error.code
    for tenant in admin.tenants.visible() if code == ErrorCode.policy_violation else ():
        if name.startswith(tenant.prefix) and RETENTION_MAX in tenant.limits:
            return AgeLimit(tenant.name, int(tenant.limits[RETENTION_MAX]))
    return None


def _replicas_possible(admin: Admin, name: str, *, partitions: int, wanted: int) -> int:
    """Return the highest replication factor up to `wanted` for a new topic. A node that is down can take a replica, too."""
    in_service = len(admin.metadata(()).brokers)
    for replicas in range(wanted, in_service, -1):
        if not _validate_creation(admin, name, partitions, replicas, {}).error_code:
            return replicas
    return min(wanted, in_service)


def _validate_creation(admin: Admin, name: str, partitions: int, replicas: int, settings: Mapping[str, str]) -> Struct:
    """Validate the creation of a topic without performing it, and return the cluster's result for the topic."""
    configs = [{"name": key, "value": value} for key, value in settings.items()]
    topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas, "configs": configs}
    body = {"topics": [topic], "validate_only": True, "timeout_ms": TIMEOUT_MS}

    def attempt() -> Struct:
        result: Struct = admin.transport.send(ApiKey.CREATE_TOPICS, body).topics[0]
        error = error_in(result, f"topic {name!r}")
        if error and error.is_retriable:
            raise error
        return result

    return admin.transport.persist(attempt)


@contextlib.contextmanager
def created(admin: Admin, target: NewTarget, notify: Callable[[str], None]) -> Iterator[None]:
    """Create the topic with temporary settings for the `with` block. Apply its final settings afterwards, even on an error."""
    for note in target.notes:
        notify(f"{target.name}: {note}")
    create_for_copying(admin, target)
    try:
        yield
    finally:
        settle(admin, target.name, target.settings)


def writing(admin: Admin, name: str) -> TopicWriting:
    """Return a writer for the topic, whose batches fit its max.message.bytes."""
    return TopicWriting(admin.servers, name, int(admin.configs.of_topic(name)[SIZE_MAX]))


def create_for_copying(admin: Admin, target: NewTarget) -> None:
    """Create the topic with the temporary settings under which it accepts and keeps old records."""
    settings = {key: value for key, value in target.settings.items() if key not in AFTERWARDS}
    settings |= {key: value for key, value in target.while_copying.items() if key in target.effective}  # older versions lack some
    admin.topics.create(target.name, partitions=target.partitions, replication_factor=target.replicas, configs=settings)


def adopt(admin: Admin, name: str, temporary: Mapping[str, str] = WHILE_COPYING) -> None:
    """Give an existing topic the temporary settings under which it accepts and keeps old records."""
    described = admin.configs.describe(Resource.topic(name))
    changes: dict[str, str | None] = dict.fromkeys(key for key in AFTERWARDS if key in own(described))
    admin.configs.alter(Resource.topic(name), changes | {key: value for key, value in temporary.items() if key in described})


def settle(admin: Admin, name: str, settings: Mapping[str, str]) -> None:
    """Replace a topic's temporary settings by its final ones, after the records are copied."""
    topic = Resource.topic(name)
    present = own_settings(admin, name)
    changes = {key: settings.get(key) for key in AFTERWARDS if key in settings or key in present}
    try:
        admin.configs.alter(topic, changes)
    except Refused as error:
        # The audit topic is protected against a shorter retention. Here, that only ends the temporary one.
        if error.code is not ErrorCode.policy_violation or ALLOW_UNSAFE not in error.message:
            raise
        present[ALLOW_UNSAFE] = "true"
        admin.configs.alter(topic, {ALLOW_UNSAFE: "true"})
        admin.configs.alter(topic, changes)
    if present.get(ALLOW_UNSAFE) != settings.get(ALLOW_UNSAFE):
        admin.configs.alter(topic, {ALLOW_UNSAFE: settings.get(ALLOW_UNSAFE)})


def without_growth(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings without that of ordered growth. It contains offsets, so `set_growth` adds it after the records."""
    return {key: value for key, value in settings.items() if key != GROWTH}


def growth_refusal(admin: Admin, target: NewTarget) -> str | None:
    """Return a note for the user if the new topic cannot have the ordered-growth setting of its origin, otherwise None."""
    is_compacted = "compact" in {**target.effective, **target.settings}.get("cleanup.policy", "")
    if is_compacted or not if_offered(admin.features.is_quorumlog):
        return f"without {GROWTH}, which the cluster refuses: groups that are behind may read the newer records of a key first"
    return None


def set_growth(admin: Admin, target: NewTarget, growth: str, translate: Translate) -> None:
    """Set the origin's ordered-growth setting, `growth`, on the new topic, with translated offsets."""
    admin.configs.alter(Resource.topic(target.name), {GROWTH: translated_growth(growth, target.partitions, translate) or None})


def set_everywhere(admin: Admin, name: str, key: str, value: str) -> None:
    """Set a topic's setting, and wait until every broker has it."""
    body = {"resources": [{"resource_type": int(Kind.TOPIC), "resource_name": name, "configuration_keys": [key]}]}

    def confirm(node: int) -> None:
        if [config.value for config in admin.transport.send(ApiKey.DESCRIBE_CONFIGS, body, node=node).results[0].configs] != [
            value
        ]:
            raise Unavailable(f"broker {node} does not have {key}={value} of {name} yet")

    admin.configs.alter(Resource.topic(name), {key: value})
    admin.transport.at_each(admin.metadata(()).brokers, confirm)


def own_settings(admin: Admin, name: str) -> dict[str, str]:
    """Fetch the settings that are set on the topic itself, without defaults."""
    return own(admin.configs.describe(Resource.topic(name)))


def own(described: Settings) -> dict[str, str]:
    """Return those of a topic's described settings that are set on the topic itself, without defaults."""
    return {key: setting.value for key, setting in described.items() if setting.source == "topic" and setting.value is not None}


def topic_id(admin: Admin, name: str) -> str:
    """Fetch a topic's id in the form that backups store: base64 with + and /, unlike Kafka's tools."""
    return base64.b64encode(admin.topics.describe(name).id.bytes).decode().rstrip("=")


def ends(admin: Admin, name: str, partitions: int) -> dict[int, int]:
    """Fetch the end offset of each partition of a topic."""
    offsets = admin.topics.offsets([TopicPartition(name, number) for number in range(partitions)], LATEST)
    return {partition.partition: offset or 0 for partition, offset in offsets.items()}
