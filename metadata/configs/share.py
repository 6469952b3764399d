"""The settings of share groups: Kafka's (KIP-932, KIP-1191, KIP-1222), and ours for queues, backoff, order and expiry."""

from dataclasses import dataclass, replace

from .setting import INT_MAX, LONG_MAX, SettingDefinition, SettingType, choice_setting, flag_setting, table_of

DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
DEAD_LETTER_OWNER = "quorumlog.deadletterqueue.owner"  # security/dead_letters.py
DEAD_LETTER_PREFIX = "errors.deadletterqueue.topic.name.prefix"
DEAD_LETTER_CREATION = "errors.deadletterqueue.auto.create.topics.enable"
TAKES_DEAD_LETTERS = "errors.deadletterqueue.group.enable"
LOCKS_MAX, WAITING_MAX = "share.partition.max.record.locks", "share.partition.max.waiting.records"
MEMBER_LOCKS_MAX = "share.member.max.record.locks"
DELIVERY_PAUSED = "share.delivery.paused"
QUEUE_LOCKS_MAX = 10_000  # the highest value of LOCKS_MAX
BY_DURATION = "by_duration:"
DURATION = (
    r"(?i:P(?=[0-9T])(?:([0-9]{1,9})D)?(?:T(?=[0-9])(?:([0-9]{1,9})H)?(?:([0-9]{1,9})M)?(?:([0-9]{1,12}(?:\.[0-9]{1,9})?)S)?)?)"
)


@dataclass(frozen=True, slots=True)
class ShareConfig:
    """The effective settings of one share group. Fields are named as in SHARE_GROUP_SETTINGS."""

    share_session_timeout_ms: int = 45_000
    share_heartbeat_interval_ms: int = 5_000
    share_record_lock_duration_ms: int = 30_000
    share_delivery_count_limit: int = 5
    share_partition_max_record_locks: int = 2_000
    share_partition_max_waiting_records: int = 10_000
    share_auto_offset_reset: str = "latest"
    share_isolation_level: str = "read_uncommitted"
    share_renew_acknowledge_enable: bool = True
    share_backoff_ms: int = 0
    share_backoff_max_ms: int = 300_000
    share_ordering: str = "none"
    share_record_expiry_ms: int = -1
    share_record_expiry_header: str = ""
    errors_deadletterqueue_topic_name: str = ""
    errors_deadletterqueue_copy_record_enable: bool = False
    errors_deadletterqueue_expired_enable: bool = False
    share_acquire_mode: str = "batch_optimized"
    share_member_max_record_locks: int = -1
    share_assignor: str = "simple"
    share_backoff_crashes_enable: bool = False
    share_delivery_paused: bool = False
    is_pushed: bool = False  # not a setting: the group belongs to a subscription, and the cluster can store its locks

    @property
    def limits_members(self) -> bool:
        """Whether the number of records that one member can lock is limited."""
        return self.share_member_max_record_locks > 0

    @property
    def keeps_locks(self) -> bool:
        """Whether record locks are stored, so that they survive a change of the leader.

        That is so if the group limits the locks of a member, is pushed, or has locks that outlast a session. The short locks of
        an ordinary stream are not worth storing.
        """
        return self.limits_members or self.is_pushed or self.share_record_lock_duration_ms > self.share_session_timeout_ms

    @property
    def has_expiry(self) -> bool:
        return self.share_record_expiry_ms >= 0 or self.share_record_expiry_header != ""


def _number(name: str, default: int, documentation: str, *, least: int = 1, most: int = INT_MAX) -> SettingDefinition:
    return SettingDefinition(name, SettingType.INT, str(default), documentation, least=least, most=most)


def _text(name: str, default: str, documentation: str, *, pattern: str, form: str) -> SettingDefinition:
    return SettingDefinition(name, SettingType.STRING, default, documentation, pattern=pattern, form=form)


# Brokers have a default for each of these, and bounds for groups: the setting, and the defaults of the two bounds.
_BOUNDED = (
    (
        _number("share.session.timeout.ms", 45_000, "A share group removes a member that sends no heartbeat for this time."),
        45_000,
        60_000,
    ),
    (
        _number("share.heartbeat.interval.ms", 5_000, "Interval between two heartbeats of a member of a share group."),
        5_000,
        15_000,
    ),
    (
        _number(
            "share.record.lock.duration.ms",
            30_000,
            "Time for which a member holds a record. After it, the record is delivered again.",
            least=1_000,
            most=3_600_000,
        ),
        15_000,
        3_600_000,
    ),
    (_number("share.delivery.count.limit", 5, "Maximum number of deliveries of a record.", least=2, most=25), 2, 10),
    (
        _number(
            LOCKS_MAX,
            2_000,
            "Number of locked records of a partition at which no more are delivered.",
            least=100,
            most=QUEUE_LOCKS_MAX,
        ),
        100,
        4_000,
    ),
)


def _with_bounds(setting: SettingDefinition, least: int, most: int) -> list[SettingDefinition]:
    """Return the three broker settings for a share group setting: its default, its minimum and its maximum."""
    suffix = setting.name.removeprefix("share.")
    description = f"{setting.name} that a share group can have."
    return [
        replace(setting, name=f"group.share.{suffix}"),
        replace(setting, name=f"group.share.min.{suffix}", default=str(least), documentation=f"Minimum {description}"),
        replace(setting, name=f"group.share.max.{suffix}", default=str(most), documentation=f"Maximum {description}"),
    ]


_TOPIC_NAME = {"pattern": r"[a-zA-Z0-9._-]{0,249}", "form": "at most 249 letters, digits and ._-"}

SHARE_BROKER_SETTINGS = (
    *(setting for bounded in _BOUNDED for setting in _with_bounds(*bounded)),
    _number("group.share.max.size", 200, "Maximum number of members of a share group.", most=1_000),
    _number("group.share.max.share.sessions", 2_000, "Maximum number of share sessions on this broker."),
    _text(DEAD_LETTER_PREFIX, "dlq.", "Prefix that the name of a dead-letter topic (DLQ) must have.", **_TOPIC_NAME),
    flag_setting(DEAD_LETTER_CREATION, False, "Whether a missing dead-letter topic is created when its first record is written."),
)

QUEUE_SETTINGS = table_of(
    [
        choice_setting(
            "share.acquire.mode",
            "record_limit: no member gets more records than it requests, whichever mode its client has.",
            "batch_optimized",
            "record_limit",
        ),
        SettingDefinition(
            MEMBER_LOCKS_MAX,
            SettingType.INT,
            "-1",
            "Maximum number of records that a member holds from the partitions of one node. -1: no limit.",
            least=-1,
            most=10_000,
            gaps=(0,),
        ),
        choice_setting(
            "share.assignor", "simple: the members divide the partitions. all: each member reads each partition.", "simple", "all"
        ),
        flag_setting(
            "share.backoff.crashes.enable", False, "Whether a record also backs off if its lock expires or its member is lost."
        ),
    ]
)

SHARE_GROUP_SETTINGS = table_of(
    [
        *(replace(setting, broker_name=f"group.{setting.name}") for setting, _, _ in _BOUNDED),
        _number("share.assignment.interval.ms", 1_000, "Has no effect: partitions are assigned at once.", least=0, most=15_000),
        _text(
            "share.auto.offset.reset",
            "latest",
            "Where a share group begins to read a partition.",
            pattern=f"earliest|latest|{BY_DURATION}{DURATION}",
            form=f"earliest, latest, or {BY_DURATION} with an ISO 8601 duration such as PT2H",
        ),
        choice_setting(
            "share.isolation.level",
            "Whether a share group gets records of open and aborted transactions.",
            "read_uncommitted",
            "read_committed",
        ),
        flag_setting("share.renew.acknowledge.enable", True, "Whether members can renew their locks."),
        _number(
            "share.backoff.ms", 0, "Time until a released record is delivered again. It doubles with each delivery.", least=0
        ),
        _number("share.backoff.max.ms", 300_000, "Maximum time until a released record is delivered again.", least=0),
        choice_setting(
            "share.ordering", "key: a record is delivered only when the earlier ones with its key are finished.", "none", "key"
        ),
        _number(
            WAITING_MAX,
            10_000,
            "No new records of a partition are read while this number of records wait for their key, a backoff or the "
            "dead-letter topic.",
            least=100,
            most=50_000,
        ),
        SettingDefinition(
            "share.record.expiry.ms",
            SettingType.LONG,
            "-1",
            "A record whose timestamp is older than this is not delivered. -1: no limit.",
            least=-1,
            most=LONG_MAX,
            gaps=(0,),
        ),
        _text(
            "share.record.expiry.header",
            "",
            "Header with the time after which its record is not delivered: Unix milliseconds, or ISO 8601 with a zone.",
            pattern=r"[^\x00-\x1f]{0,255}",
            form="a name of at most 255 characters",
        ),
        _text(
            DEAD_LETTER_TOPIC,
            "",
            "Dead-letter topic (DLQ) for records that are rejected or reach the delivery limit.",
            **_TOPIC_NAME,
        ),
        flag_setting(
            "errors.deadletterqueue.copy.record.enable",
            False,
            "Whether a dead-letter record has the key, value and headers of the original record. Otherwise it only refers to "
            "the original.",
        ),
        flag_setting("errors.deadletterqueue.expired.enable", False, "Whether expired records go to the dead-letter topic, too."),
        _text(  # after the topic, here and by name: a restore sets one after the other, and an owner needs a topic
            DEAD_LETTER_OWNER,
            "",
            "The user that has chosen the dead-letter topic or switched on copies. The nodes set it.",
            pattern=r"([!-~]+ [!-~]+( account)?)?",
            form="PRINCIPAL ADDRESS",
        ),
        *QUEUE_SETTINGS.values(),
        flag_setting(
            DELIVERY_PAUSED, False, "Whether the members get no records. They can still acknowledge those that they hold."
        ),
    ]
)
