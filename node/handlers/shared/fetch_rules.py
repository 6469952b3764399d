"""The rules of a Fetch request, which all four of its paths apply: `Fetch`, `SessionFetch`, `RepeatedFetch` and `StandingFetch`.

    permission   readable_partition; apply_acl_changes, for partitions that are not read in each request
    topic id     readable_partition
    leader       ReplicaStatus.check_leads, which both `PartitionReader.read` and `read_tail` call
    size         response_bytes_max; the request's limit for each partition is an argument of the read
    time         wait_max_s

A new rule belongs here, with a test in `tests/node/handlers/test_fetch_rules.py`, which runs it through each path.
"""

from quorumlog.partitions.partition import Partition
from quorumlog.security.authorizer import not_permitted
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import FetchRequest
from quorumlog.wire.ids import TopicPartition

from ...kafka.api import Call
from ...kafka.services import RecordServices
from ...kafka.watched import WantedPartition, WatchedPartitions

WAIT_MAX_S = 300.0


def readable_partition(
    services: RecordServices, client: Client, item: WantedPartition, tp: TopicPartition, *, audits_denial: bool
) -> Partition:
    """Return the local replica of a requested partition. Raises ClusterError unless it exists, and the client may read it.

    `tp` has the name of the requested topic, which is empty if its id is unknown.
    """
    is_by_id = item.topic is None
    if is_by_id and not tp.topic:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {item.topic_id}")
    authorizer = services.authorizer
    if authorizer.policy.is_enforced and not authorizer.allows(client, Operation.READ, ResourceType.TOPIC, tp.topic):
        if audits_denial:
            authorizer.on_denied(client, Operation.READ, ResourceType.TOPIC, tp.topic)
        raise not_permitted(client, Operation.READ, ResourceType.TOPIC)
    partition = services.replicas.partitions.get(tp)
    if partition is None:
        partition = services.replicas.get(tp, services.image)  # opens a new replica, or raises the reason why there is none
    if is_by_id and partition.topic_id.int != item.topic_id.int:
        raise ClusterError(ErrorCode.inconsistent_topic_id, f"{tp} has id {partition.topic_id}, not {item.topic_id}")
    return partition


def apply_acl_changes(services: RecordServices, watched: WatchedPartitions) -> None:
    """If the ACLs have changed, mark all partitions of a consumer to be read again, which checks its permissions again."""
    authorizer = services.authorizer
    if authorizer.policy.is_enforced:
        watched.on_acls(authorizer.image().access)


def response_bytes_max(services: RecordServices, call: Call[FetchRequest]) -> int:
    """Return the bytes of records that a response may have, by the limits of the request, the node and the client's quotas."""
    return services.throttling.fetch_bytes_max(call, min(call.message.max_bytes, services.config.fetch_bytes_max))


def wait_max_s(request: FetchRequest) -> float:
    """Return how long a request may wait for records."""
    return min(WAIT_MAX_S, request.max_wait_ms / 1000)
