"""One log line for a change of many partitions at once, so that its cause can be seen. The details are logged at DEBUG.

leads 312 partitions more, follows 100 less: node 2 was fenced
"""

import logging
from collections import Counter
from collections.abc import Sequence
from typing import Any

from quorumlog.metadata.records import (
    BrokerChange,
    BrokerRecord,
    Record,
    RemoveTopic,
    TopicRecord,
    UnregisterBroker,
)
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.wire.wording import counted

CAUSES_MAX = 3
Kind = tuple[str, str]
"""The words before and after a number of partitions: ("leads", "more")."""
UNCHANGED: Kind = ("leaves", "unchanged")

CHANGES: dict[tuple[ReplicaRole, ReplicaRole], tuple[Kind, ...]] = {
    (ReplicaRole.OFFLINE, ReplicaRole.LEADER): (("leads", "more"),),
    (ReplicaRole.OFFLINE, ReplicaRole.FOLLOWER): (("follows", "more"),),
    (ReplicaRole.LEADER, ReplicaRole.FOLLOWER): (("leads", "less"), ("follows", "more")),
    (ReplicaRole.FOLLOWER, ReplicaRole.LEADER): (("leads", "more"), ("follows", "less")),
    (ReplicaRole.LEADER, ReplicaRole.LEADER): (("leads", "in a new epoch"),),
    (ReplicaRole.FOLLOWER, ReplicaRole.FOLLOWER): (("follows", "in a new epoch"),),
    (ReplicaRole.LEADER, ReplicaRole.OFFLINE): (("leads", "less"), ("has", "without a leader")),
    (ReplicaRole.FOLLOWER, ReplicaRole.OFFLINE): (("follows", "less"), ("has", "without a leader")),
    (ReplicaRole.OFFLINE, ReplicaRole.OFFLINE): (("has", "without a leader"),),
}


class LogSummary:
    """Collects the log messages of all partitions that one change affects, and logs them as one line.

    Call `add` for each partition, and then `log`.
    """

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._details: list[tuple[str, tuple[Any, ...]]] = []
        self._counts: Counter[Kind] = Counter()

    @property
    def is_due(self) -> bool:
        """Whether there is something to log."""
        return bool(self._details)

    def add(self, kinds: Sequence[Kind], detail: str, *args: Any) -> None:
        """Count one partition under each of `kinds`, or as unchanged if there are none, and keep its detailed log message."""
        self._details.append((detail, args))
        self._counts.update(kinds or [UNCHANGED])

    def log(self, cause: str = "") -> None:
        """Log the change. A change of a single partition is logged with its details."""
        because = f": {cause}" if cause else ""
        if len(self._details) == 1:
            ((detail, args),) = self._details
            self._logger.info(detail + because.replace("%", "%%"), *args)
        elif self._details:
            for detail, args in self._details:
                self._logger.debug(detail, *args)
            self._logger.info("%s%s", self._text(), because)

    def _text(self) -> str:
        parts = [(f"{verb} {count}", suffix) for (verb, suffix), count in self._counts.items()]
        (first, suffix), *others = parts
        things = "partition" if first.endswith(" 1") else "partitions"
        return ", ".join([f"{first} {things} {suffix}".rstrip(), *(f"{start} {end}".rstrip() for start, end in others)])


def cause_of(records: Sequence[Record] | None) -> str:
    """Describe for the log the changes of brokers and topics in these metadata records, such as "node 2 was fenced".

    `records` is None for a whole image, at the start or from a snapshot.
    """
    if records is None:
        return "as the cluster stands"
    causes: list[str] = []
    created: list[str] = []
    deleted = 0
    for record in records:
        match record:
            case BrokerRecord(node_id=node_id):
                causes.append(f"node {node_id} registered")
            case BrokerChange(node_id=node_id, fenced=fenced, in_shutdown=in_shutdown):
                what = "is stopping" if in_shutdown else "was fenced" if fenced else "is in service"
                causes.append(f"node {node_id} {what}")
            case UnregisterBroker(node_id=node_id):
                causes.append(f"node {node_id} was unregistered")
            case TopicRecord(name=name):
                created.append(name)
            case RemoveTopic():
                deleted += 1
            case _:
                pass
    if created:
        causes.append(f"topic {created[0]} was created" if len(created) == 1 else f"{len(created)} topics were created")
    if deleted:
        causes.append(f"{deleted} topic{'s were' if deleted > 1 else ' was'} deleted")
    more = f" and {counted(len(causes) - CAUSES_MAX, 'change')} more" if len(causes) > CAUSES_MAX else ""
    return ", ".join(causes[:CAUSES_MAX]) + more
