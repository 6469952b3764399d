"""Whether anything can be done with a cluster: which addresses answer, and whether the metadata quorum has a leader.

The client libraries try again for as long as their timeouts allow, and then say that time ran out. Each command checks this
first, and again when a client has given up. Two short requests go to all addresses at once. The first node that knows a leader
decides.

    ApiVersions v0       any Kafka server answers; other programs close the connection or send something else
    SaslHandshake v1, SaslAuthenticate v0    if the client authenticates: the libraries would repeat a wrong password for long
    DescribeQuorum v0    servers without it (ZooKeeper's time, test doubles) are taken to be well
"""

import logging
import queue
import re
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum
from typing import Any

from quorumlog.admin.settings.oauth import TokenError
from quorumlog.admin.settings.servers import OAUTHBEARER, OPEN, Security, Servers, token_source

CONNECT_TIMEOUT_S = 3.0
ANSWER_TIMEOUT_S = 8.0  # longer than a node searches for a leader before it says that there is none
PROBE_TIMEOUT_S = 1.5
PROBES_MAX = 50
FRAME_BYTES_MAX = 1 << 20
ADDRESS = re.compile(r"(\[[0-9a-fA-F:.]+\]|[^\s:,\[\]]+):(\d{1,5})")

SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE, DESCRIBE_QUORUM, DESCRIBE_CLUSTER = 17, 18, 36, 55, 60
CLUSTER_AUTHORIZATION_FAILED, UNSUPPORTED_SASL_MECHANISM = 31, 33
CLIENT_ID = b"quorumlog-cli"
HEADER = struct.Struct(">hhih")  # API key, version, correlation id, size of the client id
API = struct.Struct(">hhh")
# Tagged fields of the header; one topic with one partition, 0; three times no tagged fields.
QUORUM_QUESTION = b"\0" + b"\x02\x13__cluster_metadata\x02" + bytes(4) + bytes(3)
# Of the answer: tagged fields of the header, error code; then one topic with one partition: number, error code, leader.
QUORUM_CODE = struct.Struct(">xh")
QUORUM_LEADER = struct.Struct(">3x21x6xi")


class Finding(Enum):
    """What one address turned out to be."""

    GOOD = "knows a leader of the quorum"
    LEADERLESS = "knows no leader of the quorum"
    FOREIGN = "does not speak Kafka's protocol"
    SILENT = "does not answer"
    REFUSING = "refuses this client"


@dataclass(frozen=True, slots=True)
class Answer:
    address: str
    finding: Finding
    detail: str = ""
    leader: int | None = None  # of the quorum, which is the active controller
    lists_fenced: bool = False  # DescribeCluster shows brokers that are out of service, too

    def __str__(self) -> str:
        return f"{self.address} {self.finding.value}{f' ({self.detail})' if self.detail else ''}"


def split_address(address: str) -> tuple[str, int] | None:
    """Host and port of HOST:PORT or [IPV6]:PORT; None if it is neither."""
    match = ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match[2]) < 65_536:
        return None
    return match[1].strip("[]"), int(match[2])


class Refused(Exception):
    """The server does not accept the client, or the client does not trust the server."""


def complaint(servers: Servers, query: Callable[[str], Answer] | None = None) -> str | None:
    """Why nothing can be done with this cluster, as one line; None if it has a quorum."""
    answers = query_all(servers, query)
    return None if any(answer.finding is Finding.GOOD for answer in answers) else describe(answers)


def describe(answers: Sequence[Answer]) -> str:
    """One line for the operator, from answers of which none is good."""
    details = "; ".join(map(str, answers))
    if any(answer.finding is Finding.LEADERLESS for answer in answers):
        return f"the cluster has no quorum: a majority of its voters must be up and reach each other. {details}"
    if refusals := [str(answer) for answer in answers if answer.finding is Finding.REFUSING]:
        return "; ".join(refusals)
    if all(answer.finding is Finding.FOREIGN for answer in answers):
        return f"{details}: is this the port for Kafka clients, and does it need TLS?"
    reasons = {answer.detail for answer in answers}
    where = ",".join(answer.address for answer in answers)
    return f"no node answers at {where}: {reasons.pop()}" if len(reasons) == 1 else f"no node answers: {details}"


def query_all(servers: Servers, query: Callable[[str], Answer] | None = None) -> list[Answer]:
    """What each address turns out to be. The first good answer ends the wait; addresses without an answer count as silent.

    Threads, not tasks: the lookup of a name cannot be interrupted, and nobody waits for it.
    """
    addresses, query = servers.addresses.split(","), query or (lambda address: query_node(address, servers.security))
    answers: queue.SimpleQueue[Answer] = queue.SimpleQueue()
    for address in addresses:
        threading.Thread(target=lambda address=address: answers.put(query(address)), name=f"query {address}", daemon=True).start()
    deadline = time.monotonic() + CONNECT_TIMEOUT_S + ANSWER_TIMEOUT_S
    found: dict[str, Answer] = {}
    while len(found) < len(set(addresses)):
        try:
            answer = answers.get(timeout=max(0.0, deadline - time.monotonic()))
        except queue.Empty:
            break
        found[answer.address] = answer
        if answer.finding is Finding.GOOD:
            break
    return [found.get(address) or Answer(address, Finding.SILENT, "no answer in time") for address in addresses]


def query_node(address: str, security: Security = OPEN) -> Answer:
    """Never raises: what goes wrong is the answer."""
    place = split_address(address)
    if place is None:
        return Answer(address, Finding.SILENT, "not HOST:PORT")
    try:
        with connect(place, security, CONNECT_TIMEOUT_S) as connection:
            connection.settimeout(ANSWER_TIMEOUT_S)
            return _query(address, connection, security)
    except Refused as error:
        return Answer(address, Finding.REFUSING, str(error))
    except TimeoutError:
        return Answer(address, Finding.SILENT, "no answer in time")
    except (struct.error, ValueError):
        return Answer(address, Finding.FOREIGN)
    except OSError as error:
        return Answer(address, Finding.SILENT, (error.strerror or str(error)).lower())


def connect(place: tuple[str, int], security: Security, timeout_s: float) -> socket.socket:
    """Raises Refused if there is no TLS, or a certificate that the client does not trust."""
    connection = socket.create_connection(place, timeout_s)
    if not security.uses_tls:
        return connection
    try:
        return security.tls_context().wrap_socket(connection, server_hostname=place[0])
    except ssl.SSLCertVerificationError as error:
        connection.close()
        raise Refused(f"its certificate is not trusted: {error.verify_message}") from error
    except ssl.SSLError as error:
        connection.close()
        raise Refused(f"no TLS connection: {(error.reason or str(error)).lower().replace('_', ' ')}") from error
    except BaseException:
        connection.close()
        raise


def responding(servers: Servers) -> set[str]:
    """Those of many addresses at which a Kafka server answers soon."""
    addresses = [address for address in servers.addresses.split(",") if address]
    if not addresses:
        return set()
    with ThreadPoolExecutor(min(len(addresses), PROBES_MAX), "probe") as pool:
        answers = pool.map(lambda address: _responds(address, servers.security), addresses)
        return {address for address, responds in zip(addresses, answers, strict=True) if responds}


def _responds(address: str, security: Security) -> bool:
    place = split_address(address)
    try:
        with connect(place or ("", 0), security, PROBE_TIMEOUT_S) as connection:
            connection.settimeout(PROBE_TIMEOUT_S)
            return bool(_read_apis(exchange(connection, API_VERSIONS, b"")))
    except (OSError, struct.error, ValueError, Refused):
        return False


def _query(address: str, connection: socket.socket, security: Security) -> Answer:
    try:
        apis = _read_apis(exchange(connection, API_VERSIONS, b""))
    except (ConnectionError, ssl.SSLError) as error:
        if security.uses_tls:  # with TLS 1.3 the client learns only now that its certificate is refused
            raise Refused("it closed the connection after the TLS handshake: it may need a certificate of the client") from error
        return Answer(address, Finding.FOREIGN, str(error))
    if security.uses_sasl:
        authenticate(connection, security)
    if DESCRIBE_QUORUM not in apis:
        return Answer(address, Finding.GOOD)
    try:
        answer = exchange(connection, DESCRIBE_QUORUM, QUORUM_QUESTION)
    except ConnectionError as error:
        raise Refused("it may need credentials: see --command-config") from error
    (code,) = QUORUM_CODE.unpack_from(answer)
    lists_fenced = apis.get(DESCRIBE_CLUSTER, 0) >= 2
    if code == CLUSTER_AUTHORIZATION_FAILED:  # the client may use its topics all the same
        return Answer(address, Finding.GOOD)
    if code:
        return Answer(address, Finding.LEADERLESS, lists_fenced=lists_fenced)
    return Answer(address, Finding.GOOD, leader=QUORUM_LEADER.unpack_from(answer)[0], lists_fenced=lists_fenced)


def authenticate(connection: socket.socket, security: Security) -> None:
    """Raises Refused if the server does not accept the credentials."""
    from kafka.net.sasl import get_sasl_mechanism

    logging.getLogger("kafka").setLevel(logging.CRITICAL)  # it would warn of PLAIN
    name = security.mechanism.encode()
    answer = exchange(connection, SASL_HANDSHAKE, struct.pack(">h", len(name)) + name, version=1)
    if struct.unpack_from(">h", answer)[0] == UNSUPPORTED_SASL_MECHANISM:
        raise Refused(f"it does not support {security.mechanism}")
    login = get_sasl_mechanism(security.mechanism)(**python_settings(security))
    while not login.is_done():
        try:
            message = login.auth_bytes()
        except TokenError as error:
            raise Refused(str(error)) from error
        answer = exchange(connection, SASL_AUTHENTICATE, struct.pack(">i", len(message)) + message)
        code, size = struct.unpack_from(">hh", answer)
        if code:
            raise Refused(answer[4 : 4 + size].decode(errors="replace") if size > 0 else "authentication failed")
        start = 8 + max(0, size)
        login.receive(answer[start : start + struct.unpack_from(">i", answer, start - 4)[0]])


def exchange(connection: socket.socket, api_key: int, body: bytes, version: int = 0) -> bytes:
    """What follows the correlation id of the answer. Raises OSError, and ValueError for what is no answer."""
    request = HEADER.pack(api_key, version, api_key, len(CLIENT_ID)) + CLIENT_ID + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    size, correlation_id = struct.unpack(">ii", _receive(connection, 8))
    if correlation_id != api_key or not 4 <= size <= FRAME_BYTES_MAX:
        raise ValueError("no answer of Kafka's protocol")
    return _receive(connection, size - 4)


def _receive(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        received = connection.recv(size - len(data))
        if not received:
            raise ConnectionResetError("closed the connection")
        data += received
    return data


def _read_apis(answer: bytes) -> dict[int, int]:
    """The newest version of each API in ApiVersions v0: error code, count, then key, oldest and newest of each."""
    code, count = struct.unpack_from(">hi", answer)
    if code or len(answer) < 6 + count * API.size:
        raise ValueError("no answer to ApiVersions")
    return {key: newest for key, _, newest in API.iter_unpack(answer[6 : 6 + count * API.size])}


def python_settings(security: Security) -> dict[str, Any]:
    """For the clients of kafka-python."""
    settings: dict[str, Any] = {"security_protocol": security.protocol}
    if security.uses_tls:
        settings |= {"ssl_context": security.tls_context(), "ssl_check_hostname": security.verifies_host}
    if security.uses_sasl and security.mechanism == OAUTHBEARER:
        settings |= {"sasl_mechanism": OAUTHBEARER, "sasl_oauth_token_provider": _token_provider(security)}
    elif security.uses_sasl:
        settings |= {
            "sasl_mechanism": security.mechanism,
            "sasl_plain_username": security.user,
            "sasl_plain_password": security.password,
        }
    return settings


def _token_provider(security: Security) -> Any:
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Provider(AbstractTokenProvider):  # type: ignore[misc]
        def token(self) -> str:
            return token_source(security).token().text

    return Provider()
