"""Which metrics clients push to the brokers (KIP-714): named subscriptions, each with settings of its own.

A client gets the metrics of all subscriptions that match it, and the shortest of their intervals.
"""

import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.regex import compiled

from ..image import Image
from ..persistent import PersistentMap
from .setting import (
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    describe_setting,
    resource_layers,
    select_settings,
    split_list,
    table_of,
)

METRICS, INTERVAL, MATCH = "metrics", "interval.ms", "match"
ALL_METRICS = "*"
SELECTORS = ("client_instance_id", "client_id", "client_software_name", "client_software_version", "client_source_address")

CLIENT_METRICS_SETTINGS = table_of(
    [
        SettingDefinition(
            METRICS,
            SettingType.LIST,
            "",
            "The metrics that clients push: prefixes of their names. `*`: all. Empty: none.",
            pattern=r"\*|[\w.-]+",
            form="prefixes of names, or *",
        ),
        SettingDefinition(INTERVAL, SettingType.INT, "300000", "Interval at which clients push.", least=100, most=3_600_000),
        SettingDefinition(
            MATCH,
            SettingType.LIST,
            "",
            "The clients that push: `SELECTOR=REGEX`, all of which must match. Empty: all clients.",
            pattern=rf"({'|'.join(SELECTORS)})=.+",
            form=f"SELECTOR=REGEX; selectors are {', '.join(SELECTORS)}",
        ),
    ]
)


@dataclass(frozen=True, slots=True)
class MetricsSubscription:
    """The metrics that one client is asked to push, and the interval. `id` is a hash of both, or 0 if there are no metrics."""

    metrics: tuple[str, ...]
    interval_ms: int
    id: int


NOTHING = MetricsSubscription((), int(CLIENT_METRICS_SETTINGS[INTERVAL].default), 0)


def subscribed_metrics(image: Image, client: Mapping[str, str]) -> MetricsSubscription:
    """Return the metrics that a client should push, merged from all subscriptions that match it.

    `client` has a value for each of the SELECTORS.
    """
    matching = [given for _, given in sorted(image.client_metrics_configs.items()) if _matches(given, client)]
    metrics = sorted({metric for given in matching for metric in split_list(given.get(METRICS, ""))})
    if not metrics:
        return NOTHING
    interval_ms = min(int(given.get(INTERVAL, NOTHING.interval_ms)) for given in matching if given.get(METRICS))
    names = (ALL_METRICS,) if ALL_METRICS in metrics else tuple(metrics)
    return MetricsSubscription(names, interval_ms, 1 + zlib.crc32(f"{names} {interval_ms}".encode()) % (2**31 - 1))


def _matches(given: PersistentMap[str, str], client: Mapping[str, str]) -> bool:
    """Return whether the client satisfies every SELECTOR=REGEX condition of a subscription."""
    conditions = (condition.partition("=") for condition in split_list(given.get(MATCH, "")))
    return all(_compiled(regex).fullmatch(client[selector]) is not None for selector, _, regex in conditions)


def check_client_metrics(given: Mapping[str, str]) -> None:
    """Validate the regular expressions of a metrics subscription. Raises INVALID_CONFIG if RE2 rejects one."""
    for condition in split_list(given.get(MATCH, "")):
        _compiled(condition.partition("=")[2])


@lru_cache(maxsize=256)
def _compiled(regex: str) -> Any:
    return compiled(regex, MATCH, ErrorCode.invalid_config)


def describe_client_metrics(image: Image, name: str, *, names: Iterable[str] | None = None) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of a metrics subscription. One that does not exist has the defaults."""
    if not name:
        raise ClusterError(ErrorCode.invalid_request, "the name of a client metrics subscription must not be empty")
    given: Mapping[str, str] = image.client_metrics_configs.get(name, {})
    settings = select_settings(CLIENT_METRICS_SETTINGS, names)
    return [
        describe_setting(setting, resource_layers(setting, given, SettingSource.CLIENT_METRICS, setting.default))
        for setting in settings
    ]
