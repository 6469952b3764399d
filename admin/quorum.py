"""The voters of the metadata quorum, and how they change: `Admin.quorum`."""

import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from quorumlog.host.waiting import attempts
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode

from .connection import join_address, split_address
from .contact import QUORUM
from .errors import AdminError, InvalidInput, NotFound, Refused, checked, error_in
from .metadata import read_metadata
from .observer import SILENT, Observer
from .transport import Transport
from .waiting import Stalled
from .wording import ids_text

__all__ = ["Member", "Quorum"]

ATTEMPT_MS = 3_000  # within the time that a node has to respond
PAUSE_S = 0.5
COPY_S = 300.0
START_S = 20.0  # for a node that was just started to begin copying the log

Role = Literal["leader", "voter", "uncounted", "learner", "observer"]


@dataclass(frozen=True, slots=True)
class Member:
    """A node as the leader of the quorum sees it. An "uncounted" voter has a new disk; a "learner" keeps the log."""

    id: int
    role: Role
    entries_behind: int | None = None
    address: str | None = None
    storage_id: str | None = None
    state: Literal["up", "down"] = "up"


class Quorum:
    """Describes the metadata quorum, and adds, removes and readdresses its voters. Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def response(self) -> Struct:
        """Return the raw response to DescribeQuorum, for a bug report."""

        def attempt() -> Struct:
            response = checked(self._transport.send(ApiKey.DESCRIBE_QUORUM, QUORUM), "the quorum")
            checked(response.topics[0].partitions[0], "the quorum")
            return response

        return self._transport.persist(attempt)

    def members(self) -> list[Member]:
        """Return the voters, learners and observers, in the order of their ids."""
        return members_of(self.response(), self._transport.persist(lambda: read_metadata(self._transport, ())).brokers)

    def voters(self) -> list[int]:
        """Return the ids of the voters, including those that do not count for now because their disk was replaced."""
        return voters_of(self.members())

    def add(self, node: int, observer: Observer = SILENT, *, timeout_s: float = COPY_S, start_s: float = START_S) -> None:
        """Make a node a voter as soon as it has the metadata log. It must begin to copy the log within `start_s`."""
        body: dict[str, object] = {"cluster_id": None, "timeout_ms": ATTEMPT_MS, "voter_id": node, "listeners": []}
        deadline = time.monotonic() + timeout_s
        last_message = ""
        for _ in attempts(timeout_s, pause_s=PAUSE_S):
            self._wait_for_learner(node, min(deadline, time.monotonic() + start_s), observer)
            error = error_in(
                self._transport.persist(lambda: self._transport.send(ApiKey.ADD_RAFT_VOTER, body, versions=range(1)))
            )
            if error is None or error.code is ErrorCode.duplicate_voter:  # an earlier attempt has succeeded late
                return
            if error.code is not ErrorCode.request_timed_out:
                raise error
            if error.message != last_message:
                observer.notify(last_message := error.message)
        raise Stalled(f"no result within {timeout_s:g} s: {last_message}")

    def remove(self, node: int) -> None:
        """Take a node out of the voters. It can be down."""
        body = {"cluster_id": None, "voter_id": node}
        error = error_in(self._transport.persist(lambda: self._transport.send(ApiKey.REMOVE_RAFT_VOTER, body)))
        # If the leader changed meanwhile, the response can be an error although the change is committed.
        if error is not None and (error.is_not_permitted or node in self.voters()):
            raise error

    def update(self, node: int, address: str) -> None:
        """Change the address at which the other nodes reach a voter. The voter must respond there already."""
        host_and_port = split_address(address)
        if host_and_port is None:
            raise InvalidInput(f"the address is {address!r}; expected HOST:PORT")
        body = {
            "cluster_id": None,
            "current_leader_epoch": -1,
            "voter_id": node,
            "listeners": [{"name": "CONTROLLER", "host": host_and_port[0], "port": host_and_port[1]}],
            "k_raft_version_feature": {"min_supported_version": 0, "max_supported_version": 1},
        }
        reasons = {  # the response has a code, and no message
            ErrorCode.invalid_request: f"voter {node} does not respond at {address}: its address stays as it is",
            ErrorCode.request_timed_out: "the change is not confirmed: another one is under way, or the leader has changed. "
            "Try again",
        }
        if code := self._transport.persist(lambda: self._transport.send(ApiKey.UPDATE_RAFT_VOTER, body)).error_code:
            raise Refused(code, reasons.get(code))

    def _wait_for_learner(self, node: int, deadline: float, observer: Observer) -> None:
        """Wait until the node copies the metadata log. Raises AdminError after the deadline.

        The node may have just started. A request to add it would block other changes of the voters meanwhile.
        """
        last_reason = ""
        for _ in attempts(deadline - time.monotonic(), pause_s=PAUSE_S):
            reason = why_no_learner(self.members(), node)
            if reason is None:
                return
            left_s = deadline - time.monotonic()
            if reason != last_reason and left_s > 0:
                observer.notify(f"waiting up to {left_s:.0f} s: {reason}")
            last_reason = reason
        raise AdminError(f"{last_reason}. The voters have not changed")


def members_of(response: Struct, in_service: Iterable[int]) -> list[Member]:
    """Build the members of the quorum from a response to DescribeQuorum.

    In the response, `nodes` has all configured voters. A voter that does not count is listed among the observers.
    """
    (partition,) = response.topics[0].partitions
    listeners_by_voter = {node.node_id: node.listeners for node in response.nodes}
    counted = {voter.replica_id for voter in partition.current_voters}
    up = {*in_service, partition.leader_id}
    nodes = sorted([*partition.current_voters, *partition.observers], key=lambda replica: replica.replica_id)
    end = max(replica.log_end_offset for replica in nodes)

    def role(replica: Struct) -> Role:
        if replica.replica_id in counted:
            return "leader" if replica.replica_id == partition.leader_id else "voter"
        if replica.replica_id in listeners_by_voter:
            return "uncounted"
        return "learner" if replica.log_end_offset >= 0 else "observer"

    return [
        Member(
            id=replica.replica_id,
            role=role(replica),
            entries_behind=end - replica.log_end_offset if replica.log_end_offset >= 0 else None,
            address=next(
                (join_address(listener.host, listener.port) for listener in listeners_by_voter.get(replica.replica_id, ())), None
            ),
            storage_id=str(replica.replica_directory_id),
            state="up" if replica.replica_id in up else "down",
        )
        for replica in nodes
    ]


def voters_of(members: Iterable[Member]) -> list[int]:
    """Return the ids of the voters, including those that do not count for now."""
    return [member.id for member in members if member.role in ("leader", "voter", "uncounted")]


def require_voter(node: int, voters: Sequence[int]) -> None:
    """Raise NotFound unless the node is one of the voters."""
    if node not in voters:
        raise NotFound(f"node {node} is no voter; the voters are {ids_text(voters)}")


def tolerance(count: int) -> str:
    """Return a phrase that says how many of `count` voters can fail."""
    failures = (count - 1) // 2
    sentence = "none can fail" if not failures else f"{failures} can fail"
    return sentence if count % 2 else f"{sentence}, as with {count - 1}: use an odd number"


def present_tolerance(members: Sequence[Member]) -> str:
    """Return a phrase that says how many voters can still fail, besides those that are down or do not count."""
    voters = voters_of(members)
    missing = [member.id for member in members if member.id in voters and (member.state != "up" or member.role == "uncounted")]
    if not missing:
        return tolerance(len(voters))
    spare = max(0, (len(voters) - 1) // 2 - len(missing))
    return f"down or uncounted: {'node' if len(missing) == 1 else 'nodes'} {ids_text(missing)}; {spare or 'no'} more can fail"


def why_no_learner(members: Sequence[Member], node: int) -> str | None:
    """Return the reason why the node cannot become a voter, or None if it copies or has the metadata log."""
    member = next((candidate for candidate in members if candidate.id == node), None)
    if member is None:
        return f"there is no node {node}; there are {ids_text(candidate.id for candidate in members)}"
    if member.role != "observer":
        return None
    if member.state != "up":
        return f"node {node} is down"
    return f"node {node} does not keep the metadata log; restart it with quorum_learner = true"
