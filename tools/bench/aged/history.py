"""Gives a cluster the history of a year within minutes, through Kafka's protocol alone."""

import struct
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count, islice
from typing import Any

from crc32c import crc32c

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import CRC_START
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.group_stage import coordinator_of
from tests.cluster.leaders import leaders_of
from tests.cluster.raw import RawConnection, address_of, create, framed, request_frame

SEGMENTS, EVENTS, PRODUCERS = "segments", "events", "producers"  # topics
PARTITIONS = 100
EVENT_PARTITIONS, BATCH_EVENTS = 50, 2_000
COMMIT_BYTES = 5_760  # of a commit for all partitions, in the log
COMMITS_AT_ONCE = 50
TIMEOUT_S = 120.0
DAY_MS = 86_400_000
ROUND_MARK = b"#ROUND##"  # in each event id


@dataclass(frozen=True)
class Age:
    segments: int = 10_000
    commit_bytes: int = 98 << 20  # of one group on each node: just below the size at which the segment is rolled and compacted
    event_ids: int = 10_000_000
    producers: int = 100_000

    def scaled(self, factor: float) -> Age:
        return Age(*(round(value * factor) for value in vars(self).values()))


def create_topics(cluster: LocalCluster) -> None:
    create(cluster, SEGMENTS, partitions=PARTITIONS)
    create(cluster, PRODUCERS, partitions=PARTITIONS)
    create(cluster, EVENTS, partitions=EVENT_PARTITIONS, quorumlog_dedup_window_ms=str(DAY_MS))


def add_segments(cluster: LocalCluster, segment_count: int) -> None:
    """Write one small batch to each segment."""
    with Admin(cluster.bootstrap_servers) as admin:
        configure(admin, SEGMENTS, {"segment.ms": "1"})
        produce_rounds(cluster, SEGMENTS, (_later_batch() for _ in range(segment_count // PARTITIONS)))
        configure(admin, SEGMENTS, {"segment.ms": str(7 * DAY_MS)})


def add_producers(cluster: LocalCluster, producer_count: int) -> None:
    """Let each producer write one batch to one partition."""
    producer_ids = count(1 << 40)  # far beyond those that the cluster gives out
    rounds = (
        {number: _batch(producer_id=next(producer_ids), producer_epoch=0, base_sequence=0) for number in range(PARTITIONS)}
        for _ in range(producer_count // PARTITIONS)
    )
    produce_rounds(cluster, PRODUCERS, rounds)


def add_events(cluster: LocalCluster, id_count: int) -> None:
    """Write records with so many different pairs of a partition and an event id. Each call uses the same ids."""
    now_ms = int(time.time() * 1000)
    template = build_batch(
        [Record(number, now_ms, None, b"", (("event-id", ROUND_MARK + b"%d" % number),)) for number in range(BATCH_EVENTS)]
    )
    round_count = max(1, id_count // BATCH_EVENTS // EVENT_PARTITIONS)
    batches = (_with_checksum(template.replace(ROUND_MARK, b"%08d" % number)) for number in range(round_count))
    produce_rounds(cluster, EVENTS, (dict.fromkeys(range(EVENT_PARTITIONS), batch) for batch in batches))


def groups_by_coordinator(cluster: LocalCluster) -> dict[int, str]:
    """Return the name of one group for each node."""
    groups: dict[int, str] = {}
    for name in islice((f"group-{number}" for number in count()), 1_000):
        groups.setdefault(coordinator_of(cluster.bootstrap_servers, name), name)
        if len(groups) == len(cluster.nodes):
            return groups
    raise RuntimeError(f"only the nodes {sorted(groups)} coordinate groups")


def commit_body(group: str) -> dict[str, object]:
    offsets = [{"partition_index": number, "committed_offset": 0, "committed_metadata": ""} for number in range(PARTITIONS)]
    topics = [{"name": SEGMENTS, "partitions": offsets}]
    return {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}


def add_commits(cluster: LocalCluster, groups: Mapping[int, str], commit_bytes: int) -> None:
    """Let each group commit the same offsets again and again."""
    with ExitStack() as stack:
        members = [
            (stack.enter_context(RawConnection(address_of(cluster, node_id), timeout_s=TIMEOUT_S)), group)
            for node_id, group in groups.items()
            for _ in range(COMMITS_AT_ONCE)
        ]
        frames = {group: framed(request_frame("offset_commit", 7, commit_body(group))) for group in groups.values()}
        for _ in range(commit_bytes // COMMIT_BYTES // COMMITS_AT_ONCE):
            for connection, group in members:
                connection.send_bytes(frames[group])
            for connection, group in members:
                response = connection.receive_frame()
                assert response is not None and response[-2:] == bytes(2), f"a commit of {group} was refused"


def configure(admin: Admin, topic: str, settings: Mapping[str, str]) -> None:
    admin.configs.alter(Resource.topic(topic), settings)


def produce_rounds(cluster: LocalCluster, topic: str, rounds: Iterable[Mapping[int, bytes]]) -> None:
    """Send each round's batches, by partition, to their leaders, and wait for all acknowledgments before the next round."""
    leaders = leaders_of(cluster.bootstrap_servers, topic)
    with ExitStack() as stack:
        connections = {
            node_id: stack.enter_context(RawConnection(address_of(cluster, node_id), timeout_s=TIMEOUT_S))
            for node_id in set(leaders.values())
        }
        for batches in rounds:
            for node_id, connection in connections.items():
                data = [{"index": number, "records": batch} for number, batch in batches.items() if leaders[number] == node_id]
                connection.send("produce", 9, acks=-1, timeout_ms=60_000, topic_data=[{"name": topic, "partition_data": data}])
            for connection in connections.values():
                codes = {ErrorCode(result.error_code) for result in connection.receive().responses[0].partition_responses}
                assert codes == {ErrorCode.none}, f"{topic}: {codes}"


def _batch(**producer: Any) -> bytes:
    return build_batch([Record(0, int(time.time() * 1000), None, b"x")], **producer)


def _later_batch() -> dict[int, bytes]:
    time.sleep(0.002)  # longer than segment.ms
    return dict.fromkeys(range(PARTITIONS), _batch())


def _with_checksum(batch: bytes) -> bytes:
    return batch[: CRC_START - 4] + struct.pack(">I", crc32c(batch[CRC_START:])) + batch[CRC_START:]
