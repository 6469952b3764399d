"""One blocking connection to one node, with TLS and SASL. Each of its failures is classified as a `ConnectionProblem`."""

import contextlib
import math
import os
import re
import socket
import time
from collections.abc import Generator, Iterator
from contextlib import suppress
from enum import Enum

from quorumlog.host.network.race import SHARED_RESOLVER, dial_blocking
from quorumlog.wire.client.conversation import (
    KEYS_UNAVAILABLE,
    OWN_SOFTWARE,
    Conversation,
    LoginFailed,
    OutgoingRequest,
    SaslLogin,
    UnsupportedVersion,
)
from quorumlog.wire.codec import DecodeError, EncodeError, Struct
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.levels import FEATURE, why_too_old

from .errors import InvalidInput, Unavailable, Unsupported
from .handshakes import finishing_before_exit
from .settings.known_nodes import KnownNode
from .settings.oauth import ProviderUnavailable, TokenError
from .settings.servers import OAUTHBEARER, Security, token_source

BROKERS = OutgoingRequest(ApiKey.METADATA, {"topics": []}, range(1, 100))
ADDRESS = re.compile(r"(\[[0-9a-fA-F:.]+\]|[^\s:,\[\]]+):(\d{1,5})")
OPENING_BYTES_MAX = 1 << 20  # of a response, until the server is known to speak Kafka's protocol
RESPONSE_BYTES_MAX = 256 << 20
SESSION_FRACTION = 0.8  # of a SASL session, after which the connection is not used again, unless its login is renewed
IDLE_MAX_S = 60.0  # an older idle connection is not used again; servers and firewalls close idle connections
TOKEN_RETRY_S = 5.0
NAMES_ITS_NODE = range(5, 6)  # the version of ApiVersions in which a client can say whom it expects (KIP-1242)


class ConnectionProblem(Enum):
    """The reason why the node at an address cannot be used."""

    LEADERLESS = "knows no leader of the quorum"
    FOREIGN = "does not speak Kafka's protocol"
    CLOSING = "closes the connection without a response"
    SILENT = "does not answer"
    UNREADY = "runs, but does not serve clients yet"
    UNVERIFIED = "cannot verify this client now"
    REFUSING = "refuses this client"
    REPLACED = "is no longer the node that the cluster had there"


class NodeUnavailable(Unavailable):
    """The error that the node at one address cannot be used.

    With `is_guess`, a refusal was only inferred from a closed connection, so it may be transient and is retried.
    """

    was_sent = False  # the node may have received the request

    def __init__(self, address: str, finding: ConnectionProblem, detail: str = "", *, is_guess: bool = False) -> None:
        self.address = address
        self.finding = finding
        self.detail = detail
        self.is_retriable = is_guess or finding is not ConnectionProblem.REFUSING
        super().__init__(f"{address} {finding.value}{f' ({detail})' if detail else ''}")

    @property
    def is_port_closed(self) -> bool:
        """Whether the node's machine has refused or closed the connection, without a word of the node."""
        is_prompt = isinstance(self.__cause__, OSError) and not isinstance(self.__cause__, TimeoutError | socket.gaierror)
        return is_prompt and self.finding is not ConnectionProblem.REFUSING

    @property
    def is_wrong_login(self) -> bool:
        return self.finding is ConnectionProblem.REFUSING and isinstance(self.__cause__, LoginFailed | TokenError)


def split_address(address: str) -> tuple[str, int] | None:
    """Split HOST:PORT or [IPV6]:PORT into host and port. Return None if the address has neither form."""
    match = ADDRESS.fullmatch(address)
    if match is None or not 0 < int(match[2]) < 65_536:
        return None
    return match[1].strip("[]"), int(match[2])


def join_address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Connection:
    """A blocking, authenticated connection to one node.

    It is used by one thread at a time, and closed by its owner. After NodeUnavailable it is closed already.
    """

    def __init__(
        self, address: str, security: Security, client_id: str, timeout_s: float, expected: KnownNode | None = None
    ) -> None:
        """Connect, learn the server's versions, and log in. Raises NodeUnavailable, also if it is not the `expected` node."""
        host_and_port = split_address(address)
        if host_and_port is None:
            raise InvalidInput(f"{address!r} is not HOST:PORT, such as 127.0.0.1:19092")
        self.address = address
        self.conversation = Conversation(client_id)
        self.responses = 0
        self._security = security
        self._process = os.getpid()
        self._ends_at = math.inf
        self._socket: socket.socket | None = None
        with self._explained():
            self._socket = dial_blocking(*host_and_port, timeout_s)
            with SHARED_RESOLVER.handshake_with(host_and_port[0]):
                if security.uses_tls:
                    with finishing_before_exit():
                        self._socket = security.tls_context().wrap_socket(self._socket, server_hostname=host_and_port[0])
                self._open(timeout_s, expected)
        self._used_at = time.monotonic()

    @property
    def is_usable(self) -> bool:
        """Whether the connection can be reused: it is open, not idle for too long, and its login is not due.

        It is false after a fork, too: two processes would take each other's responses.
        """
        is_fresh = time.monotonic() < min(self._ends_at, self._used_at + IDLE_MAX_S)
        return self._socket is not None and is_fresh and self._process == os.getpid()

    @property
    def is_login_due(self) -> bool:
        """Whether the SASL session is about to expire, so that `renew_login` is needed."""
        return time.monotonic() >= self._ends_at

    def renew_login(self, timeout_s: float) -> None:
        """Log in again (KIP-368), for an owner whose state at the node ends with the connection. Raises NodeUnavailable."""
        try:
            login = _login(self._security)
        except TokenError:  # the identity provider may return before the session ends
            self._ends_at = time.monotonic() + TOKEN_RETRY_S
            return
        assert login is not None, "only a session of SASL ends"
        steps = self.conversation.login_requests(login)
        with self._explained():
            self._finish_login(steps, self._exchange(next(steps), timeout_s, OPENING_BYTES_MAX), timeout_s)

    def send(self, request: OutgoingRequest, timeout_s: float) -> Struct:
        """Send a request and return its response, without checking its error codes.

        Raises NodeUnavailable, Unsupported and InvalidInput.
        """
        try:
            with self._explained():
                response = self._exchange(request, timeout_s, RESPONSE_BYTES_MAX)
        except NodeUnavailable as error:
            error.was_sent = True
            raise
        self.responses += 1
        self._used_at = time.monotonic()
        return response

    def interrupt(self) -> None:
        """End the connection, so that a request in progress fails at once. Safe to call from another thread."""
        if (connected := self._socket) is not None:
            # An SSLSocket's own `shutdown` would drop its TLS state under the reader.
            with suppress(OSError), socket.fromfd(connected.fileno(), connected.family, connected.type) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _open(self, timeout_s: float, expected: KnownNode | None) -> None:
        """Negotiate the API versions with the server, and log in."""
        opening = self.conversation.handshake_requests(_login(self._security))
        request = next(opening)
        try:
            response = self._exchange(request, timeout_s, OPENING_BYTES_MAX)
        except OSError as error:
            import ssl

            if not isinstance(error, ConnectionError | ssl.SSLError):
                raise
            if not self._security.uses_tls:
                raise NodeUnavailable(self.address, ConnectionProblem.CLOSING) from error
            # With TLS 1.3 the client learns only now that its certificate is refused.
            detail = f"it closed the connection after the TLS handshake, {_reason(error)}: it may need a client certificate"
            raise NodeUnavailable(
                self.address, ConnectionProblem.REFUSING, detail, is_guess=isinstance(error, ConnectionError)
            ) from error
        offered = {api.api_key: range(api.min_version, api.max_version + 1) for api in response.api_keys}
        # Our nodes can be checked before they get the login. Apache Kafka allows only one request before it.
        is_checked_first = ApiKey.PERFORM_ACTION in offered and NAMES_ITS_NODE[0] in offered.get(ApiKey.API_VERSIONS, ())
        if expected is not None and is_checked_first:
            self.conversation.offered = offered
            self._require_node(expected, timeout_s)
        self._finish_login(opening, response, timeout_s)
        if expected is not None and not is_checked_first:
            self._require_cluster(expected, timeout_s)
        level = self.conversation.feature_levels.get(FEATURE)
        if level is not None and (reason := why_too_old(f"the cluster at {self.address}", level)):
            raise Unsupported(reason)

    def _require_node(self, expected: KnownNode, timeout_s: float) -> None:
        body = {**OWN_SOFTWARE, "cluster_id": expected.cluster_id, "node_id": expected.id}
        response = self._exchange(OutgoingRequest(ApiKey.API_VERSIONS, body, NAMES_ITS_NODE), timeout_s, OPENING_BYTES_MAX)
        if response.error_code:
            raise NodeUnavailable(self.address, ConnectionProblem.REPLACED)

    def _require_cluster(self, expected: KnownNode, timeout_s: float) -> None:
        response = self._exchange(BROKERS, timeout_s, RESPONSE_BYTES_MAX)
        if getattr(response, "cluster_id", None) != expected.cluster_id:
            raise NodeUnavailable(self.address, ConnectionProblem.REPLACED)

    def _finish_login(self, steps: Generator[OutgoingRequest, Struct], response: Struct, timeout_s: float) -> None:
        with finishing_before_exit() if self._security.uses_sasl else contextlib.nullcontext(), suppress(StopIteration):
            while True:
                response = self._exchange(steps.send(response), timeout_s, OPENING_BYTES_MAX)
        self._ends_at = time.monotonic() + (SESSION_FRACTION * self.conversation.session_lifetime_ms / 1000 or math.inf)

    def _exchange(self, request: OutgoingRequest, timeout_s: float, bytes_max: int) -> Struct:
        assert self._socket is not None, "the connection is closed"
        frame = self.conversation.encode(request)
        deadline = time.monotonic() + timeout_s
        self._socket.settimeout(timeout_s)
        self._socket.sendall(len(frame).to_bytes(4) + frame)
        size = int.from_bytes(_receive(self._socket, 4, deadline))
        if size > bytes_max:
            raise DecodeError(f"the response has {size} bytes; allowed are {bytes_max}")
        return self.conversation.decode(_receive(self._socket, size, deadline))

    @contextlib.contextmanager
    def _explained(self) -> Iterator[None]:
        """Close the connection after any failure, because a response may be unread, and raise the matching AdminError."""
        try:
            yield
        except BaseException as error:
            self.close()
            if self._security.uses_tls and isinstance(error, OSError):
                _clear_openssl_errors()
            explained = _explanation(self.address, error)
            if explained is None:
                raise
            raise explained from error


def _clear_openssl_errors() -> None:
    """Empty OpenSSL's error queue of this thread, by beginning a handshake in memory.

    CPython leaves a failed write there, after which reads on all other TLS connections of the thread fail with the same error
    (python/cpython#148594).
    """
    import ssl

    with suppress(OSError), finishing_before_exit():  # the handshake ends with SSLWantReadError
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="localhost").do_handshake()


def _explanation(address: str, error: BaseException) -> Exception | None:
    """Translate an error of the socket, TLS, the login or the codec into an AdminError. Return None for other errors."""
    import ssl  # a connection without TLS needs it only here

    match error:
        case UnsupportedVersion():
            return Unsupported(f"{address} does not support the request {error}")
        case EncodeError():
            return InvalidInput(f"the request cannot be sent: {error}")
        case LoginFailed() | TokenError():
            is_outage = isinstance(error, ProviderUnavailable) or str(error).endswith(KEYS_UNAVAILABLE)
            return NodeUnavailable(address, ConnectionProblem.UNVERIFIED if is_outage else ConnectionProblem.REFUSING, str(error))
        case ssl.SSLCertVerificationError():
            detail = f"the node's certificate is not trusted: {error.verify_message}; check the address and ssl.ca.location"
            return NodeUnavailable(address, ConnectionProblem.REFUSING, detail)
        case ssl.SSLError() if not isinstance(error, ssl.SSLEOFError):
            return NodeUnavailable(address, ConnectionProblem.REFUSING, f"no TLS connection: {_reason(error)}")
        case DecodeError():
            return NodeUnavailable(address, ConnectionProblem.FOREIGN)
        case TimeoutError():
            return NodeUnavailable(address, ConnectionProblem.SILENT, "no answer in time")
        case OSError():
            return NodeUnavailable(address, ConnectionProblem.SILENT, _reason(error))
        case UnicodeEncodeError(encoding="utf-8"):
            return InvalidInput("the request cannot be sent: a name or a value is not UTF-8")
        case UnicodeError():
            return NodeUnavailable(address, ConnectionProblem.SILENT, "not a name of a host")
    return None


def _reason(error: OSError) -> str:
    return (getattr(error, "reason", None) or error.strerror or str(error)).lower().replace("_", " ")


def _receive(connection: socket.socket, size: int, deadline: float) -> bytes:
    """Read exactly `size` bytes from the socket. Raises TimeoutError after the deadline."""
    pieces = []
    while size:
        connection.settimeout(max(0.001, deadline - time.monotonic()))
        pieces.append(connection.recv(min(size, 1 << 20)))
        if not pieces[-1]:
            raise ConnectionResetError("closed the connection")
        size -= len(pieces[-1])
        if size and time.monotonic() > deadline:
            raise TimeoutError
    return b"".join(pieces)


def _login(security: Security) -> SaslLogin | None:
    """Return the SASL login for the configured mechanism, or None without SASL."""
    if not security.uses_sasl:
        return None
    import secrets  # only clients that log in pay for the import of hashes

    from quorumlog.wire.client.sasl import BearerLogin, PlainLogin, ScramLogin

    if security.mechanism == OAUTHBEARER:
        return BearerLogin(token_source(security).token().text, security.extensions)
    if security.mechanism == "PLAIN":
        return PlainLogin(security.user, security.password)
    return ScramLogin(security.mechanism, security.user, security.password, secrets.token_hex(24), security.is_token)
