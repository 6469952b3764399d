"""Backup and restore of the settings of the cluster, of brokers, of groups and of client metrics."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource
from quorumlog.admin.errors import AdminError, if_offered, partly
from quorumlog.admin.records.targets import MIN_IN_SYNC
from quorumlog.admin.wording import counted

from .catalogue import Values
from .retention import CLUSTER_NAMES

KINDS = {"broker": Kind.BROKER, "client metrics": Kind.CLIENT_METRICS, "group": Kind.GROUP}  # also the sources of their values
EVERY = ALL_BROKERS.name
GROUPS_AT_ONCE = 500
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
SET_LATER = "set it when the broker is back"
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
    admin: Admin, brokers: Collection[int], groups: Sequence[str], notify: Callable[[str], None]
) -> dict[str, dict[str, Values]]:
    """Read the dynamic settings of brokers, groups and client metrics, by kind and name of the resource.

    What this client may not see is reported and left out.
    """
    # Groups can have settings before they exist. Apache Kafka lists them from version 4.1 on.
    listed = if_offered(lambda: admin.configs.resources(Kind.GROUP, Kind.CLIENT_METRICS)) or []
    names = {
        "broker": [EVERY, *map(str, sorted(brokers))],
        "client metrics": [resource.name for resource in listed if resource.kind is Kind.CLIENT_METRICS],
    }
    names["group"] = sorted({*groups, *(resource.name for resource in listed if resource.kind is Kind.GROUP)})
    settings: dict[str, dict[str, Values]] = {}
    for kind in KINDS:
        settings[kind], refused = _described(admin, kind, names[kind])
        if refused:
            name, reason = next(iter(refused.items()))
            others = f" and {counted(len(refused) - 1, 'other')}" if len(refused) > 1 else ""
            notify(f"the backup has no settings of {_title(kind, name)}{others}: {reason}")
    return settings


def _described(admin: Admin, kind: str, names: Sequence[str]) -> tuple[dict[str, Values], dict[str, str]]:
    """Return the explicitly set values of each resource, and the error message for each that the cluster refuses to describe."""
    values: dict[str, Values] = {}
    refused: dict[str, str] = {}
    for start in range(0, len(names), GROUPS_AT_ONCE):
        resources = [Resource(KINDS[kind], name) for name in names[start : start + GROUPS_AT_ONCE]]
        results, errors = partly(partial(admin.configs.describe_all, resources))
        for resource, error in errors.items():
            if error.is_retriable:
                raise error
            refused[resource.name] = str(error)
        for resource, settings in results.items():
            source = "all brokers" if resource == ALL_BROKERS else kind
            if own := [setting for setting in settings.values() if setting.source == source and setting.name not in STATES]:
                values[resource.name] = {setting.name: None if setting.is_sensitive else setting.value for setting in own}
    return values, refused


def differing_keys(admin: Admin, wanted: Mapping[str, Mapping[str, Values]]) -> list[str]:
    """Return the names of these settings, without those that the cluster already has for all brokers, with the same value."""
    present, _ = _described(admin, "broker", [EVERY] if EVERY in wanted.get("broker", {}) else [])
    keys = set()
    for kind, resources in wanted.items():
        for name, values in resources.items():
            current = present.get(name, {}) if kind == "broker" else {}
            keys |= {key for key, value in values.items() if value is None or value != current.get(key)}
    return sorted(keys)


def plan_settings(
    admin: Admin,
    wanted: Mapping[str, Mapping[str, Values]],
    *,
    brokers: Collection[int],
    other_topics: Sequence[str],
    may_replace: bool,
    topics: Collection[str] = (),
) -> tuple[list[Change], list[str]]:
    """Return the changes of settings that the cluster would accept, and a note for each that is skipped or replaces a value.

    `brokers` are those in service.
    """
    down = sorted(admin.nodes.all().keys() - brokers) if wanted.get("broker") else []
    changes = []
    notes = []
    for kind, resources in wanted.items():
        absent = [name for name in resources if (node := _node_of(kind, name)) is not None and node not in brokers]
        present, _ = _described(admin, kind, [name for name in resources if name not in absent])
        for name, values in resources.items():
            for key, value in values.items():
                change = Change(kind, name, key, value or "")
                current = present.get(name, {}).get(key)
                if value is None:
                    notes.append(f"not restored: {key} of {_title(kind, name)}, because Kafka's protocol hides its value")
                elif value == current:
                    continue
                elif _node_of(kind, name) in down:
                    notes.append(f"not restored: {change}, because that broker is down; {SET_LATER}")
                elif name in absent:
                    notes.append(f"not restored: {change}, because the cluster has no such broker")
                elif current is not None and not may_replace:
                    notes.append(f"not restored without --rules: {change}, which has the value {current}")
                elif key == DEAD_LETTER_TOPIC and value in topics:  # the cluster would accept it only once that is restored
                    changes.append(change)
                elif reason := _harm(change, other_topics, up=brokers, down=down) or _alter(admin, change, validate_only=True):
                    notes.append(f"not restored: {change}: {reason}")
                else:
                    changes.append(change)
                    notes += [] if current is None else [f"{change} replaces the value {current}"]
    return changes, notes


def _harm(change: Change, other_topics: Sequence[str], *, up: Collection[int], down: Sequence[int]) -> str | None:
    """Return why a setting would harm the target cluster, or None if it is safe to restore."""
    if change.affects_retention and other_topics:
        return f"it would also apply to topics that are not restored, such as {other_topics[0]!r}"
    if change.key == MIN_IN_SYNC and int(change.value) > len(up) + len(down):
        return "the cluster has too few nodes"
    if change.key == MIN_IN_SYNC and int(change.value) > len(up):
        return f"it would stop writes while broker {down[0]} is down; {SET_LATER}"
    return None


def apply_settings(admin: Admin, changes: Sequence[Change]) -> None:
    """Apply the planned changes of settings to the cluster. Raises AdminError."""
    for change in changes:
        if reason := _alter(admin, change, validate_only=False):
            raise AdminError(f"the cluster refuses {change}: {reason}")


def _alter(admin: Admin, change: Change, *, validate_only: bool) -> str | None:
    """Apply or validate one change of a setting, and return the reason if the cluster refuses it."""
    try:
        admin.configs.alter(Resource(KINDS[change.kind], change.name), {change.key: change.value}, validate_only=validate_only)
    except AdminError as error:
        if error.is_retriable:
            raise
        return str(error)
    return None


def _node_of(kind: str, name: str) -> int | None:
    """Return the node id if the resource is a single broker, otherwise None."""
    return int(name) if kind == "broker" and name != EVERY else None


def _title(kind: str, name: str) -> str:
    """Return the name of a resource for messages, such as "broker 3"."""
    if kind == "broker":
        return f"broker {name}" if name else "all brokers"
    return f"{kind} {name!r}"
