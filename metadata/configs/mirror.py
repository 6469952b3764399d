"""The settings of a mirror: its source, what it copies, and its state. A mirror exists as long as it has settings."""

import re
import zlib
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from functools import lru_cache
from typing import Any

import msgspec

from quorumlog.wire.acls import WILDCARD, PatternType, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.identity import ClusterIdentity, parse_identity
from quorumlog.wire.pairs import FENCE
from quorumlog.wire.regex import compiled

from ..access.entries import Acl
from ..image import Image
from ..internal_topics import SCHEMAS_TOPIC, is_internal
from ..persistent import PersistentMap
from .setting import (
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    choice_setting,
    describe_resource_setting,
    secret_setting,
    select_settings,
    split_list,
    table_of,
)

RUNNING, PAUSED, ENDED = "running", "paused", "ended"
STATE, SERVERS, PASSWORD, KEY = "state", "bootstrap.servers", "sasl.password", "ssl.key.pem"
EXISTING = "topics.existing"
ACLS = "acls"
RULES, TOPICS_ENDED = "rules", "topics.ended"
STANDBY, IDENTITY, REPORT = "standby", "source.identity", "final.report"
RULES_TYPES = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)  # of the ACLs that `rules` copies
HIDDEN_GROUPS = "groups that the user at the source may not describe: only with DESCRIBE on the cluster are all of them listed"
MIRRORS_MAX = 100
NAME = re.compile(r"[a-zA-Z0-9._-]{1,100}")


@dataclass(frozen=True, slots=True)
class SourceConfig:
    """The settings with which a mirror connects to its source cluster. Fields are named as in MIRROR_SETTINGS."""

    bootstrap_servers: str
    security_protocol: str
    sasl_mechanism: str
    sasl_username: str
    sasl_password: str = field(repr=False)
    ssl_ca_pem: str
    ssl_certificate_pem: str
    ssl_key_pem: str = field(repr=False)
    ssl_endpoint_identification_algorithm: str


@dataclass(frozen=True, slots=True)
class MirrorConfig(SourceConfig):
    """All settings of a mirror: its connection, what it copies, and its state."""

    state: str
    topics: str
    topics_pattern: str
    topics_existing: str
    topics_ended: str
    groups_pattern: str
    acls: bool
    rules: bool
    schemas: bool
    throttle_bytes_per_second: int
    sync_interval_ms: int
    standby: bool = False

    @property
    def named_topics(self) -> tuple[str, ...]:
        """The topics that the mirror copies by name and not by pattern, including `_schemas` if schemas are copied."""
        return (*split_list(self.topics), *([SCHEMAS_TOPIC] if self.schemas else []))

    def select_topics(self, topics: Iterable[str]) -> list[str]:
        """Return those of the source's `topics` that the mirror copies, by name or by pattern, sorted."""
        named = {*self.named_topics, *([SCHEMAS_TOPIC] if self.standby else [])}
        pattern = compiled(self.topics_pattern, "topics.pattern")
        return sorted(name for name in topics if name in named or (not name.startswith("_") and pattern.fullmatch(name)))


def _text(name: str, documentation: str, form: str, pattern: str = r"(?s).*") -> SettingDefinition:
    return SettingDefinition(name, SettingType.STRING, "", documentation, pattern=pattern, form=form)


def _topics(name: str, documentation: str) -> SettingDefinition:
    return SettingDefinition(name, SettingType.LIST, "", documentation, pattern=r"[a-zA-Z0-9._-]{1,249}", form="names of topics")


MIRROR_SETTINGS = table_of(
    [
        SettingDefinition(
            SERVERS,
            SettingType.LIST,
            "",
            "Addresses of the source, as the nodes reach it.",
            pattern=r"(\[[0-9a-fA-F:.]+\]|[^\s:\[\]]+):[0-9]{1,5}",
            form="HOST:PORT, with commas between several",
        ),
        choice_setting(
            "security.protocol",
            "The protocol with which the nodes connect to the source.",
            "PLAINTEXT",
            "SSL",
            "SASL_PLAINTEXT",
            "SASL_SSL",
        ),
        choice_setting("sasl.mechanism", "How the nodes log in at the source.", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"),
        _text("sasl.username", "The user at the source.", "a name"),
        secret_setting(PASSWORD, "The password of sasl.username. It is never shown."),
        _text("ssl.ca.pem", "The CAs of the source's certificates. Empty: those of the machine.", "PEM"),
        _text("ssl.certificate.pem", "The client certificate, if the source needs one.", "PEM"),
        secret_setting(KEY, "The unencrypted private key of ssl.certificate.pem, in PEM. It is never shown."),
        choice_setting(
            "ssl.endpoint.identification.algorithm",
            "https: the host name in the source's certificate is verified. none: it is not.",
            "https",
            "none",
        ),
        _topics("topics", "The topics that are copied."),
        _text(
            "topics.pattern",
            "A topic is also copied if its whole name matches, unless the name begins with `_`.",
            "a regular expression",
        ),
        _topics(EXISTING, "Topics that already exist in this cluster, and that the mirror may take over."),
        _topics(TOPICS_ENDED, "Topics that were promoted individually. They accept producers, and are not copied any more."),
        _text(
            "groups.pattern",
            "The groups whose offsets, settings and subscriptions are copied. Empty: none.",
            "a regular expression",
        ),
        SettingDefinition(ACLS, SettingType.BOOLEAN, "false", "Whether the ACLs of mirrored topics and of groups are copied."),
        SettingDefinition(
            RULES, SettingType.BOOLEAN, "false", "Whether tenants, quotas and all ACLs but the cluster's are copied."
        ),
        SettingDefinition("schemas", SettingType.BOOLEAN, "false", "Whether `_schemas` is copied, and served by the registry."),
        SettingDefinition(
            "throttle.bytes.per.second",
            SettingType.LONG,
            "0",
            "Maximum number of bytes per second that each node copies. 0: no limit.",
        ),
        SettingDefinition(
            "sync.interval.ms",
            SettingType.INT,
            "5000",
            "Time between two copies of the topics' settings, the groups' offsets and the ACLs.",
            least=100,
            most=3_600_000,
        ),
        SettingDefinition(
            STANDBY, SettingType.BOOLEAN, "false", "Whether this cluster is a standby, which has no rules of its own."
        ),
        SettingDefinition(
            FENCE, SettingType.BOOLEAN, "false", "Whether this standby makes its source refuse writes, because it takes over."
        ),
        _text(IDENTITY, "The identity of the source. The mirror follows no other cluster.", "JSON"),
        _text(REPORT, "The report of the last promotion or failover, which `mirror describe` shows.", "compressed JSON"),
        choice_setting(
            STATE, "The state of the mirror. ended is final: the topics then accept producers.", RUNNING, PAUSED, ENDED
        ),
    ]
)


def mirror_config(given: Mapping[str, str]) -> MirrorConfig:
    """Parse the stored settings of a mirror, and fill in the defaults."""
    settings = {config_field.name: MIRROR_SETTINGS[config_field.name.replace("_", ".")] for config_field in fields(MirrorConfig)}
    values: dict[str, Any] = {
        name: setting.value_of(given.get(setting.name, setting.default)) for name, setting in settings.items()
    }
    return MirrorConfig(**values)


def state_of(image: Image, mirror: str, topic: str | None = None) -> str | None:
    """Return the state (RUNNING, PAUSED or ENDED) of a mirror or of one of its topics; None if there is no such mirror."""
    if (given := image.mirror_configs.get(mirror)) is None:
        return None
    return ENDED if topic in _names(given.get(TOPICS_ENDED, "")) else given.get(STATE, RUNNING)


@lru_cache(maxsize=MIRRORS_MAX)
def _names(listed: str) -> frozenset[str]:
    return frozenset(split_list(listed))


def topics_of(image: Image, mirror: str) -> list[str]:
    """Return the sorted names of the topics in this cluster that the mirror copies."""
    return sorted(topic for topic, mirrored in image.mirrored.items() if mirrored.mirror == mirror)


def stored_identity(image: Image, mirror: str) -> ClusterIdentity | None:
    """Return the identity that a mirror has stored of its source, or None."""
    text = image.mirror_configs[mirror].get(IDENTITY) if mirror in image.mirror_configs else None
    return parse_identity(text) if text else None


def pinned_identity(image: Image, mirror: str) -> ClusterIdentity:
    """Return the identity that a mirror's source must have. Until one is stored, it consists of the ids of the copied topics."""
    return stored_identity(image, mirror) or ClusterIdentity(
        topic_ids={topic: image.mirrored[topic].source_id for topic in topics_of(image, mirror)}
    )


def pack_report(report: object) -> str:
    """Return the final report of a mirror as the value of its setting: compressed JSON in Base64."""
    return b64encode(zlib.compress(msgspec.json.encode(report))).decode()


def unpack_report[T](text: str, report_type: type[T]) -> T:
    """Parse the result of `pack_report`. Raises ValueError."""
    try:
        return msgspec.json.decode(zlib.decompress(b64decode(text)), type=report_type)
    except zlib.error as error:
        raise ValueError(str(error)) from error


def running_subscription_key(subscription: str) -> str:
    """Return the key in `Image.copied` with which a standby remembers that a subscription runs at its source."""
    return f"running state of subscription {subscription}"


def copied_acls(acls: Iterable[Acl], topics: Collection[str], groups_pattern: str | None) -> set[Acl]:
    """Return those of the source's ACLs that apply to the mirrored topics, or may apply to the selected groups."""
    groups = compiled(groups_pattern, "groups.pattern") if groups_pattern else None

    def applies(acl: Acl) -> bool:
        name = acl.resource_name
        is_prefix = acl.pattern_type is PatternType.PREFIXED
        if acl.resource_type is ResourceType.GROUP:
            return groups is not None and (is_prefix or name == WILDCARD or bool(groups.fullmatch(name)))
        if acl.resource_type is ResourceType.TOPIC:
            return any(topic.startswith(name) for topic in topics) if is_prefix else name == WILDCARD or name in topics
        return False

    return set(filter(applies, acls))


def with_ended_mirrors(image: Image) -> Image:
    """Return the image for a backup, with each mirror ended and reduced to its source's addresses, and without pairs.

    A backup must contain no secret. A restored log may have gaps and aborts, so no mirror could continue it.
    """
    ended = {name: PersistentMap({SERVERS: given[SERVERS], STATE: ENDED}) for name, given in image.mirror_configs.items()}
    image = replace(image, standbys=PersistentMap(), truncations=PersistentMap())
    return replace(image, mirror_configs=PersistentMap(ended), copied=PersistentMap())


def check_mirror_config(before: Image, image: Image, name: str, keys: Iterable[str]) -> None:
    """Validate the creation, change or deletion of a mirror. `keys` are the settings that the request sets.

    Raises INVALID_CONFIG.
    """
    if name not in image.mirror_configs:
        if topics := topics_of(image, name):
            raise _invalid(name, f"it still has topics, such as {topics[0]}: promote it, fail over, or delete them")
        return
    if not NAME.fullmatch(name):
        raise _invalid(name, "the name must have 1 to 100 of a-z A-Z 0-9 . _ -")
    if len(image.mirror_configs) > MIRRORS_MAX:
        raise _invalid(name, f"a cluster can have at most {MIRRORS_MAX} mirrors")
    config = mirror_config(image.mirror_configs[name])
    _check_source(name, config)
    _check_identity(image, name)
    compiled(config.topics_pattern, "topics.pattern", ErrorCode.invalid_config)
    compiled(config.groups_pattern, "groups.pattern", ErrorCode.invalid_config)
    if internal_topics := [topic for topic in config.named_topics if is_internal(topic)]:
        raise _invalid(name, f"{internal_topics[0]} belongs to its cluster; groups.pattern copies the offsets of groups")
    if name in before.mirror_configs:
        _check_change(name, mirror_config(before.mirror_configs[name]), config, set(keys))
    for topic in topics_of(image, name):
        if state_of(before, name, topic) == ENDED != state_of(image, name, topic):
            raise _invalid(name, f"its topic {topic} is ending, which is final")


def _check_identity(image: Image, name: str) -> None:
    """Check that the stored identity of a mirror's source can be read."""
    try:
        stored_identity(image, name)
    except ValueError as error:
        raise _invalid(name, f"{IDENTITY} is {error}") from error


def _check_source(name: str, config: MirrorConfig) -> None:
    """Check that the mirror's addresses are valid and its credentials complete. Raises INVALID_CONFIG."""
    if not config.bootstrap_servers:
        raise _invalid(name, f"it needs {SERVERS}")
    if not all(0 < int(address.rpartition(":")[2]) < 65_536 for address in split_list(config.bootstrap_servers)):
        raise _invalid(name, f"a port of {SERVERS} is not between 1 and 65535")
    if config.security_protocol.startswith("SASL") and not (config.sasl_username and config.sasl_password):
        raise _invalid(name, f"{config.security_protocol} needs sasl.username and {PASSWORD}")
    if bool(config.ssl_certificate_pem) != bool(config.ssl_key_pem):
        raise _invalid(name, f"ssl.certificate.pem and {KEY} need each other")


def _check_change(name: str, old: MirrorConfig, new: MirrorConfig, keys: set[str]) -> None:
    """Refuse to restart an ended mirror, or to change its connection without giving the password again.

    A standby begins again with a newly pinned source. The caller checks that none of its topics is still ending.
    """
    if old.state == ENDED != new.state and not (new.standby and IDENTITY in keys):
        raise _invalid(name, "it has ended, which is final: delete it, and create another")
    # Otherwise an operator could have the password sent to another server, and read it there.
    is_redirected = any(
        getattr(old, source_field.name) != getattr(new, source_field.name) for source_field in fields(SourceConfig)
    )
    if is_redirected and new.sasl_password and PASSWORD not in keys:
        raise _invalid(name, f"a change of its connection must give {PASSWORD} again")


def _invalid(name: str, reason: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_config, f"mirror {name[:100]!r}: {reason}")


def describe_mirror_config(image: Image, name: str, *, names: Iterable[str] | None = None) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a mirror, with its secrets hidden; none if it does not exist."""
    given = image.mirror_configs.get(name)
    if given is None:
        return []
    settings = select_settings(MIRROR_SETTINGS, names)
    return [describe_resource_setting(setting, given, SettingSource.ALL_BROKERS) for setting in settings]
