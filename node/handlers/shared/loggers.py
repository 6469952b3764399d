"""Describes and changes the log levels of this node as the settings of a resource (KIP-412). The controller takes no part."""

from collections.abc import Collection, Sequence

from quorumlog.metadata.configs.setting import ConfigDescription, SettingSource, SettingType, int_setting
from quorumlog.metadata.requests import ConfigChange, ConfigOperation
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.log_levels import DURATION, DURATION_DEFAULT_MS, DURATION_MAX_MS, LEVELS, ROOT

from ...kafka.services import Basics
from ...log_levels import logger_names

DURATION_SETTING = int_setting(DURATION, DURATION_DEFAULT_MS, "", least=1, most=DURATION_MAX_MS)


def describe_loggers(services: Basics, node: str, names: Collection[str] | None) -> list[ConfigDescription]:
    """Return the level of each named logger, or of all. Raises ClusterError."""
    _check_node(services, node)
    wanted = None if names is None else set(names)
    return [
        ConfigDescription(
            name=name,
            value=services.log_levels.level_of(name),
            source=SettingSource.LOGGER,
            is_default=False,
            read_only=False,
            sensitive=False,
            synonyms=(),
            type=SettingType.UNKNOWN,
            documentation="",
        )
        for name in logger_names()
        if wanted is None or name in wanted
    ]


def alter_loggers(services: Basics, node: str, changes: Sequence[ConfigChange], *, validate_only: bool) -> None:
    """Set or reset the levels of loggers. Raises ClusterError, and changes nothing, if any change is invalid."""
    _check_node(services, node)
    by_name = {change.key: change for change in changes}
    if len(by_name) < len(changes):
        raise ClusterError(ErrorCode.invalid_request, "a logger is named twice")
    duration = by_name.pop(DURATION, None)
    duration_ms = DURATION_DEFAULT_MS if duration is None else int(DURATION_SETTING.parse(duration.value or ""))
    known = logger_names()
    levels = {name: _level_after(change, known, node) for name, change in by_name.items()}
    if validate_only:
        return
    for name, level in levels.items():
        if level is None:
            services.log_levels.reset(name)
        else:
            services.log_levels.set(name, level, duration_s=duration_ms / 1000)


def _level_after(change: ConfigChange, known: Collection[str], node: str) -> str | None:
    """Validate a change, and return the logger's new level, or None if it is to inherit one."""
    name = change.key[:200]
    is_deletion = change.operation is ConfigOperation.DELETE
    if not is_deletion and (change.operation is not ConfigOperation.SET or change.value is None):
        raise ClusterError(ErrorCode.invalid_request, f"logger {name!r} can only be set to a level, or deleted")
    if name not in known:
        message = f"node {node} has no logger {name!r}; `quorumlog nodes log-level {node} --all` lists them"
        raise ClusterError(ErrorCode.invalid_config, message)
    if is_deletion and name == ROOT:
        raise ClusterError(ErrorCode.invalid_request, f"logger {ROOT!r} cannot inherit a level: set it to one")
    if not is_deletion and change.value not in LEVELS:
        message = f"the level of {name} is {str(change.value)[:20]!r}; expected one of {', '.join(LEVELS)}"
        raise ClusterError(ErrorCode.invalid_config, message)
    return None if is_deletion else change.value


def _check_node(services: Basics, node: str) -> None:
    own_id = services.config.node_id
    if node != str(own_id):
        message = f"the loggers of broker {node[:20]!r} were requested from broker {own_id}: each broker serves only its own"
        raise ClusterError(ErrorCode.invalid_request, message)
