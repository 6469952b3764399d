"""Generates `docs/reference/configuration.md` from the tables of settings. A test compares the two."""

import dataclasses
import textwrap
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from quorumlog.metadata.configs.broker import BROKER_SETTINGS, CLUSTER_ONLY
from quorumlog.metadata.configs.client_metrics import CLIENT_METRICS_SETTINGS
from quorumlog.metadata.configs.group import GROUP_SETTINGS
from quorumlog.metadata.configs.mirror import MIRROR_SETTINGS
from quorumlog.metadata.configs.setting import SettingDefinition
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS

from .fields import as_text
from .kafka.table import NO_EFFECT
from .loading import ENVIRONMENT_PREFIX
from .node_config import NodeConfig

PAGE_WIDTH = 130

HEAD = """# Configuration

<!-- `python -m quorumlog.node settings > docs/reference/configuration.md` generates this page. Do not edit it. -->

## Nodes

A setting can be in the TOML file by its name, in the environment as `{prefix}` followed by the name in capitals, or an argument
`--set name=value`. If it is set several times, the last of these applies: default, file, environment, argument.
In the file, a setting with several values can be a list. A path can begin with `~`.

A node refuses an unknown setting in the file or in an argument. With an unknown `{prefix}` variable it starts, and names the
variable in its log and in a warning of `cluster health`. The variables of the commands and of `docker-compose.yml`, and those
that Kubernetes sets for a Service or Docker for a link, get no warning.
"""

SUBJECT = """
### {subject}

| Setting | Default | Allowed | Meaning |
|---|---|---|---|
"""

# The settings of a node by subject. A setting belongs to the first subject that has the beginning of its name.
SUBJECTS = {
    "Required settings": "node_id cluster_id data_dir voters",
    "Addresses": "kafka_ peer_ http_ rack host",
    "TLS": "certs_dir allow_anonymous_peers tls_",
    "Authentication": "sasl_ oauth_ delegation_ allow_anonymous_ allow_passwords_ authentication_ connection_failed_ "
    "connections_max_reauth_",
    "Authorization and the audit log": "authorization super_users allow_everyone_ audit_",
    "Memory and files": "memory_ request_bytes_total_ response_ fetch_session_bytes_ waiting_fetch_ group_bytes_ "
    "transactional_id_bytes_ event_id_ producer_ segment_files_",
    "Defaults of topics": "num_partitions default_replication_ min_insync_ auto_create_ delete_topics "
    "broker_settings segment_ index_ message_",
    "Disks, retention and compaction": "flush_ journal_ follower_ disk_ retention_ scrub_ log_cleaner_ checkpoint_",
    "Tiered storage": "remote_",
    "Replication and failover": "replica session_ heartbeat_ leader_ partitions_ refresh_ shutdown_",
    "Metadata quorum": "quorum_ election_ raft_ snapshot_",
    "Share groups": "group_share_ errors_",
    "Streams groups": "group_streams_",
    "Consumer groups": "group_ offset coordinator_",
    "Transactions": "transaction",
    "Connections and requests": "request_ connection pipelined_ fetch_",
    "Logs and telemetry": "log_ otlp_ trace_",
}

TOPICS = """
## Topics

The names and meanings are Kafka's. A setting can be set when a topic is created, and changed while it is used
(`kafka-configs --entity-type topics`). If a topic does not have its own value, the broker setting in the last column applies.
Dynamic broker settings take precedence over those of the node.

| Setting | Default | Allowed | Meaning | Broker setting |
|---|---|---|---|---|
"""

GROUPS = """
## Groups

A setting can be changed before a group exists and while it is used (`kafka-configs --entity-type groups`). If a group does not
have its own value, the setting of its coordinator applies.

| Setting | Default | Allowed | Meaning | Broker setting |
|---|---|---|---|---|
"""

CLIENT_METRICS = """
## Client metrics

Clients push metrics to the nodes, which pass them to `otlp_endpoint` (KIP-714). A subscription has a name and these settings
(`kafka-client-metrics`, or `kafka-configs --entity-type client-metrics`). Without a subscription, clients push nothing.

| Setting | Default | Allowed | Meaning |
|---|---|---|---|
"""

MIRRORS = """
## Mirrors

`quorumlog mirror` sets these ([Mirrors](../features/mirror.md)). In Kafka's protocol, a mirror is a resource of type 100.

| Setting | Default | Allowed | Meaning |
|---|---|---|---|
"""

BROKERS = """
## Dynamic broker settings

These settings can be changed for all brokers or for one, while the brokers run (`kafka-configs --entity-type brokers`). The
broker settings in the table of topics can be changed in the same way. `{cluster_only}` can be
changed for all brokers only.

Changes of Kafka's other settings are refused. That includes those of TLS and SASL, which a node reads at its start. Names that
Kafka does not know are stored. They have no effect, and are shown without their value.

| Setting | Default | Allowed | Meaning |
|---|---|---|---|
"""

FIXED = """
## Static broker settings

`DescribeConfigs` shows these settings under Kafka's names. A node reads them when it starts.

| Setting | Meaning, or the node setting that changes it |
|---|---|
"""

WITHOUT_EFFECT = """
## Settings without an effect

These settings of topics and brokers are accepted and shown, so that Kafka's tools work.

"""


def render() -> str:
    """Return the configuration reference page, in Markdown."""
    brokers = [setting for setting in BROKER_SETTINGS.values() if not _is_topic_default(setting)]
    return "".join(
        (
            HEAD.format(prefix=ENVIRONMENT_PREFIX),
            *_node_tables(),
            TOPICS,
            _rows(map(_inherited_row, _effective(TOPIC_SETTINGS.values()))),
            GROUPS,
            _rows(map(_inherited_row, GROUP_SETTINGS.values())),
            CLIENT_METRICS,
            _rows(map(_row, CLIENT_METRICS_SETTINGS.values())),
            MIRRORS,
            _rows(map(_row, MIRROR_SETTINGS.values())),
            BROKERS.format(cluster_only="` and `".join(CLUSTER_ONLY)),
            _rows(_row(setting) for setting in _effective(brokers) if not setting.read_only),
            FIXED,
            _rows(_fixed_row(setting) for setting in _effective(BROKER_SETTINGS.values()) if setting.read_only),
            WITHOUT_EFFECT,
            _rows(_by_reason([*TOPIC_SETTINGS.values(), *brokers])),
        )
    )


def _node_tables() -> Iterator[str]:
    remaining = list(dataclasses.fields(NodeConfig))
    for subject, prefixes in SUBJECTS.items():
        matching = dict.fromkeys(spec for prefix in prefixes.split() for spec in remaining if spec.name.startswith(prefix))
        remaining = [spec for spec in remaining if spec not in matching]
        yield SUBJECT.format(subject=subject) + _rows(map(_node_row, matching))
    assert not remaining, f"the setting {remaining[0].name} needs a subject"


def _rows(rows: Iterable[str]) -> str:
    return "".join(f"{row}\n" for row in rows)


def _effective(settings: Iterable[SettingDefinition]) -> list[SettingDefinition]:
    return [setting for setting in settings if not setting.documentation.startswith(NO_EFFECT)]


def _by_reason(settings: Iterable[SettingDefinition]) -> Iterator[str]:
    """Yield a Markdown list item for each reason why settings have no effect, with the names of those settings."""
    names: defaultdict[str, list[str]] = defaultdict(list)
    for setting in settings:
        if setting.documentation.startswith(NO_EFFECT):
            both_names = dict.fromkeys(name for name in (setting.name, setting.broker_name) if name)
            names[setting.documentation.removeprefix(NO_EFFECT)] += map(_code, both_names)
    for reason, setting_names in names.items():
        yield textwrap.fill(f"- {', '.join(setting_names)}: {reason}", PAGE_WIDTH, subsequent_indent="  ")


def _is_topic_default(setting: SettingDefinition) -> bool:
    """Return whether a broker setting is the default of a topic setting."""
    return any(setting.name == topic_setting.broker_name for topic_setting in TOPIC_SETTINGS.values())


def _node_row(spec: dataclasses.Field[Any]) -> str:
    default = "required" if spec.default is dataclasses.MISSING else f"`{as_text(spec.default)}`" if spec.default != "" else ""
    return f"| `{spec.name}` | {default} | {', '.join(_allowed(spec))} | {spec.metadata['doc']} |"


def _allowed(spec: dataclasses.Field[Any]) -> Iterator[str]:
    yield from (_code(choice) or "nothing" for choice in spec.metadata["choices"])
    if spec.metadata["least"] is not None:
        yield f"at least {spec.metadata['least']}"
    if spec.type is bool:
        yield "`true`, `false`"


def _inherited_row(setting: SettingDefinition) -> str:
    return f"{_row(setting)} {_code(setting.broker_name)} |"


def _default(setting: SettingDefinition) -> str:
    """Return the default to document: that of the matching node setting, or else Kafka's.

    A node setting's default of 0 is skipped, because it means that the node computes the value.
    """
    specs = (spec for spec in dataclasses.fields(NodeConfig) if spec.metadata["kafka"] == (setting.broker_name or setting.name))
    defaults = (as_text(spec.default) for spec in specs if spec.default is not dataclasses.MISSING)
    return next((text for text in defaults if text != "0"), setting.default)


def _row(setting: SettingDefinition) -> str:
    allowed = setting.allowed.removeprefix("a whole number from ")
    return f"| `{setting.name}` | {_code(_default(setting))} | {allowed} | {setting.documentation} |"


def _fixed_row(setting: SettingDefinition) -> str:
    node_names = [spec.name for spec in dataclasses.fields(NodeConfig) if spec.metadata["kafka"] == setting.name]
    return f"| `{setting.name}` | {_code(''.join(node_names)) or setting.documentation} |"


def _code(text: str) -> str:
    return f"`{text}`" if text else ""
