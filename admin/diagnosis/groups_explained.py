"""What holds a group back: its lag, with the times of its commits and of its first unread records, and the findings.

No response has the time of a commit, but the records of `__consumer_offsets` do. Their keys are as in Apache Kafka: version (0 or
1), group, topic, partition.
"""

import contextlib
import struct
import time
from collections.abc import Mapping
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records.positions import Shift, spans
from quorumlog.admin.records.reading import Reader
from quorumlog.admin.topics import LATEST
from quorumlog.wire.ids import TopicPartition

from .groups import Description, Offsets, Row, describe_group, first_unread, known_offsets, lag_of, place_in, unread_offsets
from .groups_findings import findings

TOPIC = "__consumer_offsets"
SEARCHED = 20_000  # last records of the group's partition
QUIET_S = 10.0
OFFSET_KEYS = (0, 1)
SHORT, INT = struct.Struct(">h"), struct.Struct(">i")


def explain_group(admin: Admin, group: str) -> Row:
    """What `quorumlog groups explain` prints as JSON. Raises AdminError."""
    description = describe_group(admin, group)
    stable = known_offsets(admin, description.logs.ends, LATEST, committed=True)
    commits = _last_commits(admin, group, description.topics)
    written = first_unread(admin.servers, unread_offsets(description.shown["partitions"], description.logs))
    return _complete(description, stable, commits, written, time.time())


def _complete(
    description: Description,
    stable: Offsets,
    commits: Offsets,
    written: Offsets,
    now_s: float,
) -> Row:
    """The description with times in seconds before now, the lag of each member, and the findings."""

    def since(time_ms: int | None) -> float | None:
        return None if time_ms is None else round(max(0.0, now_s - time_ms / 1000), 1)

    partitions = []
    for row in description.shown["partitions"]:
        place = place_in(row)
        times = {"waiting_s": since(written.get(place)) if row["lag"] else 0.0, "last_commit_s": since(commits.get(place))}
        ends = {"log_start": description.logs.starts.get(place), "stable_end": stable.get(place)}
        partitions.append(row | ends | times | {"has_leader": row["log_end"] is not None})
    members = [
        member | _sums([row for row in partitions if row["member"] == member["member"]])
        for member in description.shown["members"]
    ]
    report = description.shown | {"members": members, "partitions": partitions}
    return {"findings": findings(report)} | report


def _sums(partitions: list[Row]) -> Row:
    """Of one member."""
    waiting = [row["waiting_s"] for row in partitions if row["waiting_s"] is not None]
    commits = [row["last_commit_s"] for row in partitions if row["last_commit_s"] is not None]
    return {
        "lag": lag_of(partitions),
        "waiting_s": max(waiting, default=None),
        "last_commit_s": min(commits, default=None),
    }


def _last_commits(admin: Admin, group: str, topics: Mapping[str, Topic]) -> dict[TopicPartition, int]:
    """Unix milliseconds, as far as they are found. Empty if this client may not read the topic."""
    found: dict[TopicPartition, int] = {}
    if TOPIC in topics:
        own = TopicPartition(TOPIC, java_hash(group) % len(topics[TOPIC].partitions))
        with contextlib.suppress(AdminError), Reader(admin.servers) as reader:
            for message in reader.read(spans(admin, [own], Shift(-SEARCHED)), QUIET_S):
                place = committed_place(message.key(), group)
                if place is not None and message.value() is not None:
                    found[place] = message.timestamp()[1]
    return found


def committed_place(key: Any, group: str) -> TopicPartition | None:
    """The partition whose offset such a record has; None for another group, and for records of other kinds."""
    if key is None or len(key) < 2 or SHORT.unpack_from(key)[0] not in OFFSET_KEYS:
        return None
    name, start = _text(key, SHORT.size)
    if name != group:
        return None
    topic, start = _text(key, start)
    return TopicPartition(topic, INT.unpack_from(key, start)[0])


def _text(data: bytes, start: int) -> tuple[str, int]:
    """The text, and where the next field begins."""
    end = start + SHORT.size + SHORT.unpack_from(data, start)[0]
    return bytes(data[start + SHORT.size : end]).decode(), end


def java_hash(text: str) -> int:
    """The absolute value of Java's String.hashCode, as Kafka computes it: it selects the partition of a group."""
    value = 0
    for (unit,) in struct.iter_unpack(">H", text.encode("utf-16-be")):
        value = (31 * value + unit) & 0xFFFFFFFF
    signed = value - (value >> 31 << 32)
    return 0 if signed == -(1 << 31) else abs(signed)
