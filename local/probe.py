"""Sends the requests with which a test arranges and examines its cluster to one node, once each.

`quorumlog.admin.Admin` chooses the node itself, waits for nodes that the test has paused, and meets the faults that the test has
injected for clients. So the probe gives parts of `Admin` a transport to its node, and builds only the requests that they lack.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from tenacity import Retrying, retry_if_exception_type, stop_after_delay, wait_exponential

from quorumlog.admin import AdminError, PartialFailure, Security, Servers, TopicPartition
from quorumlog.admin.configs import Configs
from quorumlog.admin.connection import Connection
from quorumlog.admin.contact import QUORUM
from quorumlog.admin.errors import checked
from quorumlog.admin.logs import Logs
from quorumlog.admin.metadata import Topic
from quorumlog.admin.moves import Moves
from quorumlog.admin.queues import Queues
from quorumlog.admin.quotas import Quotas
from quorumlog.admin.topics import EARLIEST, LATEST, Topics
from quorumlog.admin.transport import Node, Transport
from quorumlog.wire.client.conversation import ALL_VERSIONS, OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.encoding import Body

from .layout import LocalClusterError

REQUEST_TIMEOUT_S = 15.0
DESCRIBE_APIS = {
    "consumer": ApiKey.CONSUMER_GROUP_DESCRIBE,
    "share": ApiKey.SHARE_GROUP_DESCRIBE,
    "streams": ApiKey.STREAMS_GROUP_DESCRIBE,
}
CLIENT_ID = "quorumlog-testing"
SOFTWARE = {"client_software_name": CLIENT_ID, "client_software_version": "1"}


class NotYet(LocalClusterError):
    """The cluster is not in the expected state, and may still reach it."""


@dataclass(frozen=True, slots=True)
class Placement:
    """The leader, the replicas and the in-sync replicas of one partition. `leader` is -1 if there is none."""

    leader: int
    replicas: tuple[int, ...]
    in_sync: frozenset[int]


@dataclass(frozen=True, slots=True)
class ProbedMetadata:
    """The cluster metadata that one node reports: the brokers in service, and each topic's partitions in order."""

    brokers: frozenset[int]
    topics: Mapping[str, Sequence[Placement]]

    def partitions(self, topic: str) -> Sequence[Placement]:
        if topic not in self.topics:
            raise LocalClusterError(f"there is no topic {topic!r}; there are: {', '.join(self.topics) or 'none'}")
        return self.topics[topic]

    def placement(self, topic: str, partition: int) -> Placement:
        partitions = self.partitions(topic)
        if not 0 <= partition < len(partitions):
            raise LocalClusterError(f"{topic} has no partition {partition}, only 0 to {len(partitions) - 1}")
        return partitions[partition]

    def unsettled_reasons(self, available: frozenset[int]) -> Iterator[str]:
        """Yield each reason why the cluster has not settled yet, given that exactly the `available` nodes run."""
        if self.brokers != available:
            yield f"nodes {sorted(available)} run, and nodes {sorted(self.brokers)} are in service"
        for topic, partitions in self.topics.items():
            for index, part in enumerate(partitions):
                running = available.intersection(part.replicas)
                if running and (part.leader not in running or part.in_sync != running):
                    yield f"{topic}-{index} has the leader {part.leader}, and {sorted(part.in_sync)} of {sorted(running)} in sync"


@dataclass(frozen=True, slots=True)
class GroupMember:
    group: str
    member_id: str
    client_id: str


class _OneNode(Transport):
    """Sends each request to the same node, and leaves retries to `eventually`."""

    def __init__(self, send: Callable[[OutgoingRequest], Struct]) -> None:
        super().__init__(Servers(""), client_id=CLIENT_ID, timeout_s=0, needs_quorum=False)
        self._send = send

    def persist[T](self, attempt: Callable[[], T]) -> T:
        return attempt()

    def version_of(self, api: ApiKey, *, node: Node = None) -> int | None:
        return next(
            (offered.max_version for offered in self.send(ApiKey.API_VERSIONS, SOFTWARE).api_keys if offered.api_key == api), None
        )

    def send(
        self, api: ApiKey, body: Body, *, node: Node = None, versions: range = ALL_VERSIONS, timeout_s: float | None = None
    ) -> Struct:
        try:
            return self._send(OutgoingRequest(api, body, versions))
        except OSError as error:
            raise NotYet(str(error)) from error


class NodeProbe:
    """Sends requests to one node. Call its methods within `eventually`: they raise AdminError and NotYet."""

    def __init__(self, send: Callable[[OutgoingRequest], Struct]) -> None:
        """Create a probe on top of `send`, which returns the node's response or raises OSError."""
        self._transport = transport = _OneNode(send)
        self.topics = Topics(transport)
        self.configs = Configs(transport)
        self.quotas = Quotas(transport)
        self.queues = Queues(transport, self.topics, self.configs)
        self.moves = Moves(transport, self.topics, self.configs, Logs(transport, self.topics, self.configs))

    def metadata(self) -> ProbedMetadata:
        metadata = self.topics.metadata()
        return ProbedMetadata(frozenset(metadata.brokers), {name: _placements(topic) for name, topic in metadata.topics.items()})

    def controller(self) -> int:
        """Return the id of the quorum's leader, as this node knows it."""
        return int(_checked(self._request(ApiKey.DESCRIBE_QUORUM, **QUORUM).topics[0].partitions[0]).leader_id)

    def coordinator(self, key: str, *, is_transactional_id: bool) -> int:
        response = self._request(ApiKey.FIND_COORDINATOR, coordinator_keys=[key], key_type=int(is_transactional_id))
        return int(_checked(response.coordinators[0]).node_id)

    def offsets(self, topic: str, partition: int) -> range:
        """Return a partition's offsets from the log start offset to the last stable offset.

        This node must be the leader, but need not know it yet.
        """
        return range(self._offset(topic, partition, EARLIEST), self._offset(topic, partition, LATEST))

    def _offset(self, topic: str, partition: int, timestamp: int) -> int:
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": timestamp}]}]
        response = self._request(ApiKey.LIST_OFFSETS, replica_id=-1, isolation_level=1, topics=topics)
        return int(_checked(response.topics[0].partitions[0]).offset)

    def create_topic(self, name: str, *, partitions: int, replicas: int, configs: Mapping[str, str]) -> None:
        """Create a topic without waiting for its leaders."""
        self.topics.request_creation(name, partitions, replicas, configs)

    def elect_first_replica(self, topic: str, partition: int) -> None:
        """Make the partition's preferred replica its leader."""
        (error,) = self.moves.elect([TopicPartition(topic, partition)]).values()
        if error is not None and error.code is not ErrorCode.election_not_needed:
            raise error

    def group_members(self) -> Iterator[GroupMember]:
        """Yield the members of the groups that this node coordinates."""
        for listed in self._request(ApiKey.LIST_GROUPS).groups:
            if listed.group_state == "Empty":
                continue
            if (api := DESCRIBE_APIS.get(listed.group_type.lower())) is not None:
                (group,) = self._request(api, group_ids=[listed.group_id]).groups
            else:
                (group,) = self._request(ApiKey.DESCRIBE_GROUPS, groups=[listed.group_id]).groups
            for member in _checked(group, ErrorCode.group_id_not_found).members:
                yield GroupMember(listed.group_id, member.member_id, member.client_id)

    def stable_members(self, group: str) -> int:
        """Return the number of members of a stable group, or 0 during a rebalance. This node must be the coordinator."""
        if not any(
            listed.group_id == group and listed.group_state == "Stable" for listed in self._request(ApiKey.LIST_GROUPS).groups
        ):
            return 0
        return sum(member.group == group for member in self.group_members())

    def expel(self, member: GroupMember) -> None:
        """Remove a member from its group, of whichever type. A member that has left already is ignored."""
        gone = ErrorCode.unknown_member_id
        members = [{"member_id": member.member_id}]
        for result in self._request(ApiKey.LEAVE_GROUP, gone, group_id=member.group, members=members).members:
            if _checked(result, gone).error_code:  # it may be a member of a share group or a streams group
                leave = {"group_id": member.group, "member_id": member.member_id, "member_epoch": -1}
                for api in (ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT):
                    self._request(api, gone, ErrorCode.group_id_not_found, ErrorCode.unsupported_version, **leave)

    def transactions(self, *states: str) -> list[str]:
        """Return the transactional ids that this node coordinates and that are in one of these states."""
        return [
            transaction.transactional_id
            for transaction in self._request(ApiKey.LIST_TRANSACTIONS, state_filters=states).transaction_states
        ]

    def fence(self, transactional_id: str) -> None:
        """Begin to abort the open transaction, as a successor of its producer does."""
        self._request(
            ApiKey.INIT_PRODUCER_ID,
            ErrorCode.concurrent_transactions,
            transactional_id=transactional_id,
            transaction_timeout_ms=1,
        )

    def _request(self, api: ApiKey, *harmless: ErrorCode, **body: Any) -> Struct:
        return _checked(self._transport.send(api, body), *harmless)


def eventually[T](attempt: Callable[[], T], timeout_s: float) -> T:
    """Retry `attempt` until it succeeds, and return its result.

    Raises LocalClusterError at the timeout, or for an error that is not retriable.
    """
    pauses = wait_exponential(multiplier=0.002, max=0.05)
    retry = Retrying(retry=retry_if_exception_type(NotYet), wait=pauses, stop=stop_after_delay(timeout_s), reraise=True)
    try:
        return retry(lambda: _translated(attempt))
    except NotYet as error:
        raise LocalClusterError(f"after {timeout_s:g} s: {error}") from None


def _translated[T](attempt: Callable[[], T]) -> T:
    """Make one attempt. Raises NotYet if another one can succeed, and LocalClusterError for other refusals."""
    try:
        return attempt()
    except AdminError as error:
        causes = error.errors.values() if isinstance(error, PartialFailure) else [error]
        raise (NotYet if all(cause.is_retriable for cause in causes) else LocalClusterError)(str(error)) from error


def send_over_tcp(address: str, request: OutgoingRequest) -> Struct:
    """Send a request over a new connection without TLS and SASL, and return the response. Raises OSError."""
    try:
        with closing(Connection(address, Security(), CLIENT_ID, REQUEST_TIMEOUT_S)) as connection:
            return connection.send(request, REQUEST_TIMEOUT_S)
    except AdminError as error:
        raise ConnectionError(f"{error}; only listeners without TLS and SASL are supported") from error


def _placements(topic: Topic) -> list[Placement]:
    return [
        Placement(-1 if partition.leader is None else partition.leader, partition.replicas, frozenset(partition.in_sync))
        for partition in topic.partitions
    ]


def _checked(result: Struct, *harmless: ErrorCode) -> Struct:
    return result if getattr(result, "error_code", 0) in harmless else checked(result)
