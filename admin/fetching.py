"""Single Fetch requests, to inspect stored batches without starting a consumer."""

from quorumlog.wire.batches import read_header
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, records_at

from .client import Admin
from .errors import AdminError, Unavailable, checked
from .metadata import leaders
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
    leader = leaders(admin.transport, [place])[place]
    if isinstance(leader, AdminError):
        raise leader
    return fetch_from(admin, leader, place, offset, bytes_max)


def fetch_from(admin: Admin, leader: Node, place: TopicPartition, offset: int, bytes_max: int) -> bytes:
    """Fetch raw batches from an offset on, from the given leader. The request is not retried."""
    wanted = {"partition": place.partition, "fetch_offset": offset, "partition_max_bytes": bytes_max}
    body = {"replica_id": -1, "max_bytes": bytes_max, "topics": [{"topic": place.topic, "partitions": [wanted]}]}
    body |= {"min_bytes": 0, "max_wait_ms": 0}  # so that a node returns no placeholder for batches without records
    response = checked(admin.transport.send(ApiKey.FETCH, body, node=leader, versions=VERSIONS))
    results = [checked(result, f"{place} at {admin.servers}") for topic in response.responses for result in topic.partitions]
    return b"".join(result.records or b"" for result in results)
