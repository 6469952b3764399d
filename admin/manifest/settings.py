"""The settings of topics that a manifest manages, and how their values are compared and shown."""

from quorumlog.admin.units import BYTES, MILLISECONDS, setting_value
from quorumlog.metadata.configs.setting import SettingType, split_list
from quorumlog.metadata.configs.topic import SCRUB_REQUEST, TOPIC_SETTINGS
from quorumlog.metadata.features.compaction import COMPACTION_REQUEST
from quorumlog.metadata.features.delays import CANCEL_BY_KEY
from quorumlog.metadata.features.restore import ORIGINAL_REPLICAS
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.growth import GROWTH
from quorumlog.wire.errors import ClusterError

# Commands and nodes keep the state of their work in these settings. A manifest neither sets nor removes them.
OPERATIONAL = frozenset(
    {
        "follower.replication.throttled.replicas",
        "leader.replication.throttled.replicas",
        CANCEL_BY_KEY,
        COMPACTION_REQUEST,
        FINISHED_RETENTION,  # it follows the option `retention` of a queue
        GROWTH,
        ORIGINAL_REPLICAS.name,
        SCRUB_REQUEST,
    }
)
MANAGED = {name: definition for name, definition in TOPIC_SETTINGS.items() if name not in OPERATIONAL}
TIME_UNITS = {unit: MILLISECONDS[unit] for unit in ("d", "h", "m", "s")}
SIZE_UNITS = {unit: BYTES[unit.lower()] for unit in ("TiB", "TB", "GiB", "GB", "MiB", "MB", "KiB")}


def is_same_value(name: str, left: str | None, right: str | None) -> bool:
    """Return whether two texts mean the same value of a managed setting. None is an unknown value, which equals no other."""
    if left is None or right is None:
        return False
    definition = MANAGED[name]
    if definition.type is SettingType.LIST:
        return set(split_list(left)) == set(split_list(right))
    try:
        return definition.parse(left) == definition.parse(right)
    except ClusterError:  # Apache Kafka allows some other values
        return left == right


def value_text(name: str, value: str) -> str:
    """Format the value of a setting with the largest unit that keeps it exact, such as 7d for retention.ms."""
    if not value.isdecimal() or int(value) == 0:
        return value
    texts = (f"{int(value) // size}{unit}" for unit, size in (TIME_UNITS | SIZE_UNITS).items())
    return next((text for text in texts if setting_value(name, text) == value), value)


def duration_text(milliseconds: int) -> str:
    """Format a duration with the largest unit that keeps it exact, such as 90s. A negative one means no limit, and is -1."""
    if milliseconds < 0:
        return "-1"
    exact = (f"{milliseconds // size}{unit}" for unit, size in TIME_UNITS.items() if milliseconds and milliseconds % size == 0)
    return next(exact, f"{milliseconds}ms")
