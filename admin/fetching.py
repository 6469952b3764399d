"""Single Fetch requests, for a look at stored batches without the start of a consumer."""

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition

from .client import Admin
from .errors import AdminError, checked
from .metadata import leaders
from .transport import Node

FETCH_BYTES = 1 << 20
VERSIONS = range(4, 13)  # later ones name a topic by its id


def fetch(admin: Admin, place: TopicPartition, offset: int, bytes_max: int = FETCH_BYTES) -> bytes:
    """One attempt."""
    leader = leaders(admin.transport, [place])[place]
    if isinstance(leader, AdminError):
        raise leader
    return fetch_from(admin, leader, place, offset, bytes_max)


def fetch_from(admin: Admin, leader: Node, place: TopicPartition, offset: int, bytes_max: int) -> bytes:
    wanted = {"partition": place.partition, "fetch_offset": offset, "partition_max_bytes": bytes_max}
    body = {"replica_id": -1, "max_bytes": bytes_max, "topics": [{"topic": place.topic, "partitions": [wanted]}]}
    body |= {"min_bytes": 0, "max_wait_ms": 0}  # so that a node returns no placeholder for batches without records
    response = checked(admin.transport.send(ApiKey.FETCH, body, node=leader, versions=VERSIONS))
    found = [checked(one, f"{place} at {admin.servers}") for topic in response.responses for one in topic.partitions]
    return b"".join(one.records or b"" for one in found)
