"""The settings of the cluster, of brokers, of groups and of client metrics: how a back-up reads them, and how they come back."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.configs.every_broker import BROKER, EVERY, SET
from quorumlog.cli.python_client import check, send, with_retries
from quorumlog.cli.records.backup.catalogue import Values
from quorumlog.cli.records.backup.retention import CLUSTER_NAMES
from quorumlog.cli.records.backup.targets import MIN_IN_SYNC

KINDS = {"broker": BROKER, "client metrics": 16, "group": 32}  # resource types of Kafka's protocol
SOURCES = {"broker": 2, "client metrics": 7, "group": 8}  # of a value that the resource has for itself
OF_ALL_BROKERS = 3  # a source
GROUPS_AT_ONCE = 500
# They describe work in progress on the nodes of the origin.
STATES = ("quorumlog.drained.nodes", "quorumlog.decommissioned.nodes", "quorumlog.balance.moving", "quorumlog.balance.run")


@dataclass(frozen=True, slots=True)
class Change:
    """One setting that a restore sets."""

    kind: str
    name: str
    key: str
    value: str

    def __str__(self) -> str:
        return f"{self.key}={self.value} of {_title(self.kind, self.name)}"

    @property
    def affects_retention(self) -> bool:
        return self.kind == "broker" and self.key in CLUSTER_NAMES.values()


def read_settings(
    servers: Servers, brokers: Collection[int], groups: Sequence[str], notify: Callable[[str], None]
) -> dict[str, dict[str, Values]]:
    """Kind -> name -> the values that it has for itself. What this client may not see is reported and left out."""
    listed = _listed(servers)
    names = {"broker": [EVERY, *map(str, sorted(brokers))], "client metrics": listed.get("client_metrics", [])}
    names["group"] = sorted({*groups, *listed.get("group", [])})
    found: dict[str, dict[str, Values]] = {}
    for kind in KINDS:
        found[kind], refused = _described(servers, kind, names[kind])
        if refused:
            name, reason = next(iter(refused.items()))
            others = f" and {len(refused) - 1} others" if len(refused) > 1 else ""
            notify(f"the back-up has no settings of {_title(kind, name)}{others}: {reason}")
    return found


def _listed(servers: Servers) -> dict[str, list[str]]:
    """Groups can have settings before they exist. Apache Kafka lists them from version 4.1 on."""
    from kafka.errors import KafkaError

    def request(client: Any) -> dict[str, list[str]]:
        try:
            return dict(client.list_config_resources(["GROUP", "CLIENT_METRICS"]))
        except KafkaError as error:
            if error.retriable:
                raise
            return {}

    return with_retries(servers, request)


def _described(servers: Servers, kind: str, names: Sequence[str]) -> tuple[dict[str, Values], dict[str, str]]:
    """The values of each resource that has some, and the reason for each that the cluster does not describe."""
    from kafka.protocol.admin import DescribeConfigsRequest

    def results(client: Any) -> Iterator[Any]:
        step = 1 if kind == "broker" else GROUPS_AT_ONCE
        for start in range(0, len(names), step):
            resources = [(KINDS[kind], name, None) for name in names[start : start + step]]
            request = DescribeConfigsRequest(resources=resources, include_synonyms=False)
            yield from send(client, request, _node_of(kind, names[start])).results

    found: dict[str, Values] = {}
    refused: dict[str, str] = {}
    for result in with_retries(servers, lambda client: list(results(client))) if names else ():
        name = result.resource_name
        source = OF_ALL_BROKERS if (kind, name) == ("broker", EVERY) else SOURCES[kind]
        if reason := _refusal(result):
            refused[name] = reason
        elif own := [one for one in result.configs if one.config_source == source and one.name not in STATES]:
            found[name] = {one.name: None if one.is_sensitive else one.value for one in own}
    return found, refused


def plan_settings(
    servers: Servers,
    wanted: Mapping[str, Mapping[str, Values]],
    *,
    brokers: Collection[int],
    other_topics: Sequence[str],
    may_replace: bool,
) -> tuple[list[Change], list[str]]:
    """The changes that the cluster would accept, and a note for each setting that is left out or replaces another value."""
    changes, notes = [], []
    for kind, resources in wanted.items():
        absent = [name for name in resources if (node := _node_of(kind, name)) is not None and node not in brokers]
        present, _ = _described(servers, kind, [name for name in resources if name not in absent])
        for name, values in resources.items():
            for key, value in values.items():
                change, held = Change(kind, name, key, value or ""), present.get(name, {}).get(key)
                if value is None:
                    notes.append(f"not restored: {key} of {_title(kind, name)}, because Kafka's protocol hides its value")
                elif value == held:
                    continue
                elif name in absent:
                    notes.append(f"not restored: {change}, because the cluster has no such broker")
                elif held is not None and not may_replace:
                    notes.append(f"not restored without --rules: {change}, which has the value {held}")
                elif reason := _harm(change, brokers, other_topics) or _alter(servers, change, validate_only=True):
                    notes.append(f"not restored: {change}: {reason}")
                else:
                    changes.append(change)
                    notes += [] if held is None else [f"{change} replaces the value {held}"]
    return changes, notes


def _harm(change: Change, brokers: Collection[int], other_topics: Sequence[str]) -> str | None:
    if change.affects_retention and other_topics:
        return f"it would also apply to topics that are not restored, such as {other_topics[0]!r}"
    if change.key == MIN_IN_SYNC and int(change.value) > len(brokers):
        return "the cluster has too few nodes"
    return None


def apply_settings(servers: Servers, changes: Sequence[Change]) -> None:
    """Raises ClickException."""
    for change in changes:
        if reason := _alter(servers, change, validate_only=False):
            raise click.ClickException(f"the cluster refuses {change}: {reason}")


def _alter(servers: Servers, change: Change, *, validate_only: bool) -> str | None:
    """The reason, if the cluster refuses the change."""
    from kafka.protocol.admin import IncrementalAlterConfigsRequest

    def request(client: Any) -> str | None:
        resources = [(KINDS[change.kind], change.name, [(change.key, SET, change.value)])]
        message = IncrementalAlterConfigsRequest(resources=resources, validate_only=validate_only)
        return _refusal(send(client, message, _node_of(change.kind, change.name)).responses[0])

    return with_retries(servers, request)


def _refusal(result: Any) -> str | None:
    """Raises kafka-python's error if it may pass."""
    from kafka.errors import for_code

    if result.error_code and for_code(result.error_code).retriable:
        raise for_code(result.error_code)(result.error_message)
    try:
        check(result)
    except click.ClickException as error:
        return error.message
    return None


def _node_of(kind: str, name: str) -> int | None:
    """A request about one broker must be sent to that broker."""
    return int(name) if kind == "broker" and name != EVERY else None


def _title(kind: str, name: str) -> str:
    if kind == "broker":
        return f"broker {name}" if name else "all brokers"
    return f"{kind} {name!r}"
