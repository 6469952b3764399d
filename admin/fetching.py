"""Single Fetch requests, to read stored batches without starting a consumer."""

from collections.abc import Iterator
from functools import partial

from quorumlog.wire.batches import BatchHeader, Buffer, iterate_headers, read_header, whole_batches
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, iterate_records, records_at

from .client import Admin
from .errors import AdminError, Unavailable, checked
from .metadata import Topic, leader_of, leaders
from .transport import Node

FETCH_BYTES = 1 << 20
BATCH_BYTES_MAX = 64 << 20
VERSIONS = range(4, 13)  # later ones name a topic by its id


def record_at(admin: Admin, place: TopicPartition, offset: int) -> Record | None:
    """Return the stored record at an offset below the high watermark, or None if that offset has no record.

    Records of open and aborted transactions are returned too. Raises AdminError.
    """

    def attempt() -> Record | None:
        batch = fetch(admin, place, offset, bytes_max=1)
        if not batch:  # the first batch is always complete
            raise Unavailable(f"{place} does not return offset {offset} yet")
        return next(records_at(batch, read_header(batch), [offset], decompressed_bytes_max=BATCH_BYTES_MAX), None)

    return admin.transport.persist(attempt)


def fetch(admin: Admin, place: TopicPartition, offset: int, bytes_max: int = FETCH_BYTES) -> bytes:
    """Fetch raw batches from an offset on, from the partition's leader. The request is not retried."""
    return fetch_from(admin, leader_of(admin.transport, place), place, offset, bytes_max)


def fetch_from(admin: Admin, leader: Node, place: TopicPartition, offset: int, bytes_max: int, wait_s: float = 0.0) -> bytes:
    """Fetch raw batches from an offset on, from the given leader. The request is not retried."""
    results = _fetch(admin, leader, place, offset, bytes_max, **_waiting(wait_s))
    return b"".join(result.records or b"" for result in results)


def fetch_committed(admin: Admin, place: TopicPartition, offset: int) -> tuple[bytes, list[tuple[int, int]]]:
    """Fetch raw batches from an offset on, up to the last stable offset. The request is not retried.

    Also return the first offset and the producer id of each aborted transaction among them.
    """
    results = _fetch(admin, leader_of(admin.transport, place), place, offset, FETCH_BYTES, isolation_level=1)
    aborted = [(entry.first_offset, entry.producer_id) for result in results for entry in result.aborted_transactions or ()]
    return b"".join(result.records or b"" for result in results), aborted


def committed_batches(admin: Admin, partition: TopicPartition, offsets: range) -> Iterator[tuple[BatchHeader, Buffer, bool]]:
    """Yield each stored batch at these offsets below the last stable one, and whether its transaction is aborted."""

    def attempt(offset: int) -> tuple[list[tuple[BatchHeader, Buffer]], list[tuple[int, int]]]:
        data, aborted = fetch_committed(admin, partition, offset)
        if not (batches := list(whole_batches(data))):
            raise Unavailable(f"{partition} returns no committed batch for offset {offset}")
        return batches, sorted(aborted, reverse=True)

    offset = offsets.start
    while offset < offsets.stop:
        batches, aborted = admin.transport.persist(partial(attempt, offset))
        aborting: set[int] = set()
        for header, batch in batches:
            while aborted and aborted[-1][0] <= header.last_offset:
                aborting.add(aborted.pop()[1])
            if header.base_offset < offsets.stop:
                yield header, batch, header.is_transactional and header.producer_id in aborting
            if header.is_control:
                aborting.discard(header.producer_id)
            offset = header.next_offset


def _waiting(wait_s: float) -> dict[str, int]:
    """Return the fields of a Fetch request that waits for records this long."""
    # With 0 bytes, a node returns no placeholder for batches without records.
    return {"min_bytes": int(wait_s > 0), "max_wait_ms": round(wait_s * 1000)}


def _fetch(admin: Admin, leader: Node, place: TopicPartition, offset: int, bytes_max: int, **fields: int) -> list[Struct]:
    """Send a Fetch request for one partition, with further `fields`, and return the partitions of its response."""
    wanted = {"partition": place.partition, "fetch_offset": offset, "partition_max_bytes": bytes_max}
    body = {"replica_id": -1, "max_bytes": bytes_max, "topics": [{"topic": place.topic, "partitions": [wanted]}], **fields}
    response = checked(admin.transport.send(ApiKey.FETCH, body, node=leader, versions=VERSIONS))
    return [checked(result, f"{place} at {admin.servers}") for topic in response.responses for result in topic.partitions]


class PartitionPoller:
    """Reads the new records of one partition that has no transactions. Unlike a consumer, it has no threads and survives a fork.

    One thread uses it at a time. The constructor and each method raise AdminError.
    """

    def __init__(self, admin: Admin, topic: str | Topic, *, from_start: bool, partition: int = 0) -> None:
        described = admin.topics.describe(topic) if isinstance(topic, str) else topic
        self._admin = admin
        self._partition = TopicPartition(described.name, partition)
        self._leader: Node = described.partitions[partition].leader
        self._topic_id = described.id
        self._offset = 0 if from_start else self._bounds()[1]  # if the log starts later, the first read finds out
        self._is_at_end = False  # by the last response

    def read(self, wait_s: float = 0.0) -> list[Record]:
        """Return the next records, and wait up to `wait_s` if there are none. The request is not retried."""
        try:
            leader = self._find_leader()
            results = _fetch(self._admin, leader, self._partition, self._offset, FETCH_BYTES, **_waiting(wait_s))
        except AdminError as error:
            self._leader = None
            if error.code is not ErrorCode.offset_out_of_range:
                raise
            self._offset, _ = self._bounds()  # retention has overtaken the reader, or the topic was created again
            return []
        data = b"".join(result.records or b"" for result in results)
        records: list[Record] = []
        for position, header in iterate_headers(data):
            if not header.is_control:
                batch = iterate_records(memoryview(data)[position:], header, decompressed_bytes_max=BATCH_BYTES_MAX)
                records += [record for record in batch if record.offset >= self._offset]
            self._offset = header.next_offset
        self._is_at_end = any(self._offset >= result.high_watermark for result in results)
        return records

    def read_to_end(self) -> Iterator[Record]:
        """Yield records up to the end of the log, or until a fetch makes no progress. Each request is retried."""
        previous_offset = None
        self._is_at_end = False
        while not self._is_at_end and self._offset != previous_offset:
            previous_offset = self._offset
            yield from self._admin.transport.persist(self.read)

    def _find_leader(self) -> Node:
        if self._leader not in self._admin.transport.known_nodes():
            leader = leaders(self._admin.transport, [self._partition])[self._partition]
            if isinstance(leader, AdminError):
                raise leader
            if (topic_id := self._admin.topics.describe(self._partition.topic).id) != self._topic_id:
                self._topic_id = topic_id
                self._offset = 0
            self._leader = leader
        return self._leader

    def _bounds(self) -> tuple[int, int]:
        return self._admin.topics.watermarks([self._partition])[self._partition]
