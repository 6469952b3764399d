"""What a node finds wrong with itself. `cluster health`, the console and the metric `findings` read this one report.

To add a check, give it a row in `Check`, and yield `Check.NAME.finding(...)` from `findings()` of the part that knows.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum

from .reports import ReportName
from .wording import join_limited

CRITICAL = "critical"  # the cluster is not healthy
WARNING = "warning"

# Placeholders in the text of a finding. The node fills in the first one, and `sentences` the others.
THIS_NODE = "{node}"  # "node 2"
ITEMS = "{items}"  # the items of all findings with the same text, from all nodes
FIRST_ITEM = "{first}"
PARTITION_COUNT = "{partitions}"  # "3 partitions", if the items are partitions

ANY_TOPIC = "*"  # as the topic of a finding whose text quotes an error that may name any


@dataclass(frozen=True, slots=True)
class NodeFinding:
    """One thing that is wrong on a node. `text` says what, and the remedy.

    `topic` and `group` are the names that the finding reveals. A client that may not describe them gets another text.
    """

    check: str
    severity: str
    text: str
    item: str = ""
    topic: str = ""
    group: str = ""
    details: dict[str, int] = field(default_factory=dict)  # for a client that examines the finding further


class Check(Enum):
    """The checks of a node, each with the severity of its findings. Reports have this order."""

    UNFINISHED = "unfinished", CRITICAL  # another check has failed, or has taken too long
    BUCKET_LOSS = "bucket-loss", CRITICAL
    OBJECT_STORE = "object-store", CRITICAL
    FULL_DISK = "full-disk", CRITICAL
    FULL_DELAYS = "full-delays", CRITICAL
    DAMAGED_LEADER = "damaged-leader", CRITICAL
    RECORDS_SET_ASIDE = "records-set-aside", CRITICAL
    CORRUPT_RECORDS = "corrupt-records", CRITICAL
    DIFFERING_REPLICAS = "differing-replicas", CRITICAL
    HANGING_TRANSACTION = "hanging-transaction", CRITICAL
    WRONG_CLOCK = "wrong-clock", CRITICAL
    HIDDEN_PARTITIONS = "hidden-partitions", CRITICAL  # only for a client that does not see them in the metadata
    HIDDEN_TOPICS = "hidden-topics", WARNING  # likewise
    LOST_REPLICAS = "lost-replicas", WARNING
    OPEN_GROWTH = "open-growth", WARNING
    DELETED_JOBS = "deleted-jobs", WARNING
    ABANDONED_QUEUE = "abandoned-queue", WARNING
    STALLED_COMPACTION = "stalled-compaction", WARNING
    STALLED_RETENTION = "stalled-retention", WARNING
    LATE_UPLOADS = "late-uploads", WARNING
    OVERDUE_COMPARISON = "overdue-comparison", WARNING
    EXHAUSTED_LIMIT = "exhausted-limit", WARNING
    LARGE_STRAYS = "large-strays", WARNING
    UNKNOWN_VARIABLE = "unknown-variable", WARNING
    REFUSED_ADDRESS = "refused-address", WARNING

    def __init__(self, label: str, severity: str) -> None:
        self.label = label
        self.severity = severity

    def finding(self, text: str, *, item: str = "", topic: str = "", group: str = "", **details: int) -> NodeFinding:
        return NodeFinding(self.label, self.severity, text, item, topic, group, details)


FINDINGS = ReportName[list[NodeFinding]]("quorumlog.node.findings")  # of a broker


def sentences(findings: Iterable[NodeFinding]) -> list[str]:
    """Return one sentence for all findings that have the same text, with their items in it."""
    items_by_text: dict[str, dict[str, None]] = {}
    for finding in findings:
        items_by_text.setdefault(finding.text, {})[finding.item] = None
    return [_filled(text, list(items)) for text, items in items_by_text.items()]


def _filled(text: str, items: list[str]) -> str:
    count = f"{len(items):,} partition{'' if len(items) == 1 else 's'}"
    return text.replace(PARTITION_COUNT, count).replace(FIRST_ITEM, items[0]).replace(ITEMS, join_limited(items))
