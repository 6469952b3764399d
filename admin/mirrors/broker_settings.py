"""Compares the brokers' settings that clients depend on, for the preview of a mirror, and says how to set them here.

The caller passes what the table of Kafka's settings says about them (node/config/kafka/table.py).
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import SYNONYM_UNITS, Resource, Setting
from quorumlog.admin.errors import AdminError
from quorumlog.metadata.configs.broker import BROKER_SETTINGS, Need
from quorumlog.metadata.configs.setting import SettingType, split_list
from quorumlog.metadata.mirrors import FOLLOWED_DEFAULTS, followed_value
from quorumlog.wire.errors import ClusterError


@dataclass(frozen=True, slots=True)
class DifferingSetting:
    """A broker setting whose value here can make clients behave otherwise than at the source."""

    name: str  # Kafka's
    source_value: str
    value: str
    node_setting: str | None  # the setting of each node that takes the source's value; None if it is set for all brokers at once

    def __str__(self) -> str:
        remedy = (
            f"start each node with {self.node_setting}={self.source_value}"
            if self.node_setting
            else f"run `quorumlog configs alter broker --all-brokers --set {self.name}={self.source_value}`"
        )
        return f"{self.name} is {self.source_value} at the source, and {self.value} here: {remedy}"


@dataclass(frozen=True, slots=True)
class SettingsComparison:
    """The settings to set in this cluster, and a sentence for each thing that could not be compared."""

    differing: Sequence[DifferingSetting] = ()
    not_compared: Sequence[str] = ()


def compare_settings(
    admin: Admin, source: Admin, needs: Mapping[str, Need], node_settings: Mapping[str, str]
) -> SettingsComparison:
    """Compare the brokers of both clusters. If a cluster does not describe its brokers, the result says so.

    `needs` has the settings to compare, and `node_settings` the node's name for each. Both have Kafka's names as keys.
    """
    values = []
    for cluster, where in ((source, "the source"), (admin, "this cluster")):
        try:
            values.append(_broker_values(cluster, needs))
        except AdminError as error:
            reason = "the user lacks DESCRIBE_CONFIGS on the cluster" if error.is_not_permitted else str(error)
            return SettingsComparison(not_compared=[f"the settings of the brokers of {where}: {reason}"])
    return compare_values(needs, node_settings, source_values=values[0], local_values=values[1])


def compare_values(
    needs: Mapping[str, Need],
    node_settings: Mapping[str, str],
    *,
    source_values: Mapping[str, Sequence[str]],
    local_values: Mapping[str, Sequence[str]],
) -> SettingsComparison:
    """Compare the values of all brokers, by name. A setting that the source lacks cannot matter to its clients."""
    if not source_values:
        return SettingsComparison(not_compared=["the settings of the brokers of the source: it describes none of them"])
    differing = []
    not_compared = []
    for name in sorted(source_values.keys() & local_values.keys()):
        try:
            wanted = _wanted_value(name, needs[name], source_values[name])
        except ClusterError as error:
            not_compared.append(f"a value of the source that this cluster cannot have: {error.message}")
            continue
        if unfit := [value for value in local_values[name] if not _satisfies(name, needs[name], value, wanted=wanted)]:
            node_setting = node_settings[name] if BROKER_SETTINGS[name].read_only else None
            differing.append(DifferingSetting(name, wanted, unfit[0], node_setting))
    return SettingsComparison(differing, not_compared)


def _wanted_value(name: str, need: Need, values: Sequence[str]) -> str:
    """Return the value to set here: the most generous limit of the source's brokers, or their most common value.

    Raises INVALID_CONFIG if this cluster does not accept it.
    """
    if name in FOLLOWED_DEFAULTS:
        values = [followed_value(FOLLOWED_DEFAULTS[name], value) or value for value in values]
    for value in values:
        BROKER_SETTINGS[name].parse(value)
    if need is Need.AT_LEAST:
        return max(values, key=_limit)
    if need is Need.AT_MOST:
        return min(values, key=int)
    return max(values, key=values.count)


def _satisfies(name: str, need: Need, value: str, *, wanted: str) -> bool:
    setting = BROKER_SETTINGS[name]
    if need is Need.AT_LEAST:
        return _limit(value) >= _limit(wanted)
    if need is Need.AT_MOST:
        return int(value) <= int(wanted)
    if setting.type is SettingType.LIST:
        return split_list(value) == split_list(wanted)
    return setting.value_of(value) == setting.value_of(wanted)


def _limit(value: str) -> float:
    """Return the value of a limit as a number. A negative value means that there is no limit."""
    return math.inf if int(value) < 0 else int(value)


def _broker_values(cluster: Admin, names: Collection[str]) -> dict[str, list[str]]:
    """Return each broker's value of these settings, by name. A setting that the cluster does not describe is left out.

    Raises AdminError, also if the user lacks DESCRIBE_CONFIGS on the cluster.
    """
    coarser = [name.removesuffix("ms") + unit for name in names if name.endswith(".ms") for unit in SYNONYM_UNITS]
    brokers = map(Resource.broker, cluster.metadata(()).brokers)
    values: dict[str, list[str]] = {}
    for _, settings in sorted(cluster.configs.describe_all(brokers, [*names, *coarser]).items()):
        for name in names:
            if (value := _effective_value(name, settings)) is not None:
                values.setdefault(name, []).append(value)
    return values


def _effective_value(name: str, settings: Mapping[str, Setting]) -> str | None:
    """Return a broker's value of a setting. A time without a value in milliseconds has one in minutes or hours, or a default."""
    if name not in settings or settings[name].is_sensitive:
        return None
    if settings[name].value is not None:
        return settings[name].value
    for unit, unit_ms in SYNONYM_UNITS.items():
        coarser = settings.get(name.removesuffix("ms") + unit)
        if coarser is not None and coarser.value is not None:
            return str(max(-1, int(coarser.value) * unit_ms))  # any negative retention means no limit
    return BROKER_SETTINGS[name].default if BROKER_SETTINGS[name].bare else None
