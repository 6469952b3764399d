"""The settings of streams groups (KIP-1071), and the settings of brokers that give their defaults and bounds."""

from dataclasses import replace

from .setting import INT_MAX, SettingDefinition, SettingType, int_setting, table_of

STANDBY_REPLICAS = "streams.num.standby.replicas"

_OF_GROUPS = (
    int_setting(
        "streams.session.timeout.ms", 45_000, "A streams group removes a member that sends no heartbeat for this time.", least=1
    ),
    int_setting(
        "streams.heartbeat.interval.ms", 5_000, "Interval between two heartbeats of a member of a streams group.", least=1
    ),
    int_setting(STANDBY_REPLICAS, 0, "Number of other instances that keep a copy of the state of each task."),
    int_setting(
        "streams.initial.rebalance.delay.ms", 3_000, "Time for which a streams group that was empty waits for more members."
    ),
    int_setting(
        "streams.task.offset.interval.ms", 60_000, "Interval at which members report their offsets in the changelogs.", least=1
    ),
    SettingDefinition(
        "streams.rack.aware.assignment.tags",
        SettingType.LIST,
        "",
        "Names of client tags. If possible, the copies of a task are placed in instances that differ in these tags.",
        pattern=r"[^,\s]*",
        form="names without spaces, separated by commas",
    ),
)

STREAMS_GROUP_SETTINGS = table_of([replace(setting, broker_name=f"group.{setting.name}") for setting in _OF_GROUPS])


def _bound(side: str, suffix: str, default: int) -> SettingDefinition:
    documentation = f"{side.capitalize()}imum streams.{suffix} that a streams group can have."
    return int_setting(f"group.streams.{side}.{suffix}", default, documentation, least=1)


STREAMS_BROKER_SETTINGS = (
    *(replace(setting, name=f"group.{setting.name}") for setting in _OF_GROUPS),
    _bound("min", "session.timeout.ms", 45_000),
    _bound("max", "session.timeout.ms", 60_000),
    _bound("min", "heartbeat.interval.ms", 5_000),
    _bound("max", "heartbeat.interval.ms", 15_000),
    _bound("min", "task.offset.interval.ms", 15_000),
    int_setting("group.streams.max.standby.replicas", 2, f"Maximum {STANDBY_REPLICAS} that a streams group can have."),
    int_setting("group.streams.max.size", INT_MAX, "Maximum number of members of a streams group.", least=1),
)
