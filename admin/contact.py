"""The first contact with a cluster: which address responds, and whether its node knows a leader of the metadata quorum.

A node that is cut off from the quorum still answers, with old metadata. A node that knows a leader is therefore preferred.
"""

import queue
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from quorumlog.host.readiness import request_readiness
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode

from .connection import BROKERS, Connection, ConnectionProblem, NodeUnavailable, join_address, split_address
from .errors import AdminError, Unavailable, WrongLogin
from .settings.known_nodes import KnownNode

QUORUM = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
QUORUM_TIMEOUT_S = 8.0  # longer than a node searches for a leader before it says that there is none
CONTACT_TIMEOUT_S = 11.0
LOCAL_ADDRESS = "127.0.0.1:19092"  # the default of the commands
USUAL_PORTS = (9092, 9093, 9094, 19092, 19093, 19094)  # of docker-compose.yml and `quorumlog local`
HTTP_PORT_OFFSET = 200  # of `quorumlog local`, and of the ports in the documentation
HEAD_START_S = 0.1  # of an address, before the next one is tried beside it (RFC 8305)


@dataclass(frozen=True, slots=True)
class Contact:
    """The node that a client has reached, and to which it sends the requests that any node can answer.

    `controller` is None if the node cannot or may not name it. `complaint` says why the cluster has no quorum. `expected` is the
    node that each new connection must reach, and None for an address that the user has given.
    """

    address: str
    controller: int | None = None
    complaint: str | None = None
    expected: KnownNode | None = None


def examine(connection: Connection) -> Contact:
    """Check that the node of a connection knows a leader of the quorum, and return it as a contact.

    Raises NodeUnavailable. A server that has no metadata quorum, or hides it from the user, counts as healthy.
    """
    address = connection.address
    conversation = connection.conversation
    has_quorum = conversation.version_of(ApiKey.DESCRIBE_QUORUM) is not None
    request = OutgoingRequest(ApiKey.DESCRIBE_QUORUM, QUORUM) if has_quorum else BROKERS
    try:
        response = connection.send(request, QUORUM_TIMEOUT_S)
    except NodeUnavailable as error:
        if isinstance(error.__cause__, ConnectionError) and not connection.responses:
            detail = "it may need credentials: see --command-config; or it is cut off from its cluster: name another node"
            raise NodeUnavailable(address, ConnectionProblem.REFUSING, detail, is_guess=True) from error
        raise
    if not has_quorum or response.error_code == ErrorCode.cluster_authorization_failed:
        return Contact(address)
    if response.error_code or not response.topics:
        raise NodeUnavailable(address, ConnectionProblem.LEADERLESS)
    return Contact(address, response.topics[0].partitions[0].leader_id)


def unready_reason_at(address: str) -> str:
    """Return why the node with this Kafka address is not ready, if its usual HTTP port says so, and otherwise "".

    A node opens its Kafka port only when it has joined the cluster. Until then the port refuses connections, or Docker accepts
    and closes them.
    """
    host, port = split_address(address) or ("", 0)
    if port not in USUAL_PORTS:
        return ""
    readiness = request_readiness(join_address(host, port + HTTP_PORT_OFFSET))
    return readiness.reason if readiness.is_from_node else ""


def make_contact(addresses: Sequence[str], attempt: Callable[[str], Contact]) -> Contact:
    """Try the addresses in parallel, and return the first node that knows a quorum leader, or else one that does not.

    Raises Unavailable if no node responds. Each address gets a thread that is never joined, because the lookup of a name cannot
    be interrupted.
    """
    results: queue.SimpleQueue[Contact | AdminError] = queue.SimpleQueue()

    def run(address: str) -> None:
        try:
            results.put(attempt(address))
        except AdminError as error:
            results.put(error)

    failures = {address: NodeUnavailable(address, ConnectionProblem.SILENT, "no answer in time") for address in addresses}
    waiting = list(failures)
    unanswered = len(failures)
    deadline = 0.0
    while unanswered and (waiting or time.monotonic() < deadline):
        if waiting:
            threading.Thread(target=run, args=(waiting.pop(0),), name="contact", daemon=True).start()
            deadline = time.monotonic() + CONTACT_TIMEOUT_S
        try:
            result = results.get(timeout=HEAD_START_S)
        except queue.Empty:
            continue
        if isinstance(result, Contact):
            return result
        if not isinstance(result, NodeUnavailable):
            raise result
        failures[result.address], unanswered = result, unanswered - 1
    return _without_quorum(list(failures.values()))


def _without_quorum(failures: Sequence[NodeUnavailable]) -> Contact:
    """Return a node that responds but knows no leader. If there is none, raise the error that best explains the failures."""
    details = "; ".join(map(str, failures))
    if leaderless := [failure.address for failure in failures if failure.finding is ConnectionProblem.LEADERLESS]:
        complaint = f"the cluster has no quorum: a majority of its voters must be up and reach each other. {details}"
        return Contact(leaderless[0], complaint=complaint)
    if refusals := [
        failure for failure in failures if failure.finding in (ConnectionProblem.REFUSING, ConnectionProblem.UNVERIFIED)
    ]:
        kind = WrongLogin if any(refusal.is_wrong_login for refusal in refusals) else AdminError
        raise (Unavailable if all(refusal.is_retriable for refusal in refusals) else kind)("; ".join(map(str, refusals)))
    findings = {failure.finding for failure in failures}
    if ConnectionProblem.FOREIGN in findings:
        raise Unavailable(f"{details}: is this the port for Kafka clients, and does it need TLS?")
    if ConnectionProblem.CLOSING in findings:  # Docker and proxies accept connections for a node that does not listen
        causes = "is the node still starting or waiting for a quorum, does it need TLS, or has it reached connections_max?"
        raise Unavailable(f"{details}: {causes}")
    if ConnectionProblem.UNREADY in findings:
        raise Unavailable(f"{details}. For a node to join, a majority of the voters must be up and reach each other")
    reasons = {failure.detail for failure in failures}
    where = ",".join(failure.address for failure in failures)
    error = Unavailable(f"no node answers at {where}: {reasons.pop()}" if len(reasons) == 1 else f"no node answers: {details}")
    hints = [
        "If the nodes are down, `docker-compose up -d` or `quorumlog local up` starts a cluster on this machine.",
        "--bootstrap-server names another cluster. For a container that publishes port 9092, add `-b localhost:9092`.",
    ]
    if where == LOCAL_ADDRESS:
        hints.append("If only node 1 is down, leave out the address, or add those of the other nodes: ports 19093 and 19094.")
    raise error.with_details(hints if where.partition(",")[0] == LOCAL_ADDRESS else [])
