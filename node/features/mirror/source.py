"""Sends requests to the source, the cluster that a mirror copies: connections with TLS and SASL, and the source's metadata."""

import asyncio
from collections.abc import Awaitable, Callable, Generator, Sequence
from functools import partial
from uuid import UUID

import msgspec

from quorumlog.host.dialing import Dial, DialedConnection, Tls
from quorumlog.host.ports import Worker
from quorumlog.metadata.configs.mirror import SourceConfig
from quorumlog.metadata.configs.setting import split_list
from quorumlog.metadata.image import Endpoint
from quorumlog.partitions.mirroring import MirrorStopped, SourceBehind
from quorumlog.wire.client.conversation import Conversation, LoginFailed, OutgoingRequest, SaslLogin, UnsupportedVersion
from quorumlog.wire.client.sasl import PlainLogin, ScramLogin
from quorumlog.wire.codec import DecodeError, EncodeError, Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.levels import FEATURE, why_too_old
from quorumlog.wire.reports import ReportName, text_in
from quorumlog.wire.values import Value

CONTROLLER_TIMEOUT_S = 5.0
CONNECT_TIMEOUT_S = 5.0
REQUEST_TIMEOUT_S = 30.0
OPENING_BYTES_MAX = 1 << 20  # of a response, until the server is known to speak Kafka's protocol
RESPONSE_BYTES_MAX = 128 << 20
BROKER = 4  # the type of resource in DescribeConfigs
CODES = {int(code): code for code in ErrorCode}
SOFTWARE = {"client_software_name": "quorumlog-mirror", "client_software_version": "1"}

Send = Callable[[OutgoingRequest], Awaitable[Struct]]


class SourceError(Exception):
    """The error of a failed request to a mirror's source cluster. Its message contains no secret."""


class SourceRefusal(SourceError):
    """The error for a request to which the source has responded with an error code."""

    def __init__(self, code: int, subject: str) -> None:
        super().__init__(f"the source responds with {CODES[code].name.upper() if code in CODES else code} for {subject}")
        self.code = code


class SourceReplaced(SourceError, MirrorStopped):
    """The error for a broker that belongs to another cluster than the one that the mirror has copied."""


class SourceUnrecognized(SourceReplaced, SourceBehind):
    """The error for a broker of Kafka without the pinned topics. It is refused too, but alerts only after a grace period.

    With ZooKeeper, a broker that starts learns of the other brokers before it learns of the topics.
    """


def metadata_request(topics: Sequence[str] | None) -> OutgoingRequest:
    """Build a Metadata request for these topics, or for all, that creates none."""
    requested = None if topics is None else [{"name": name, "topic_id": NO_TOPIC_ID} for name in topics]
    return OutgoingRequest(ApiKey.METADATA, {"topics": requested, "allow_auto_topic_creation": False}, range(4, 1 << 15))


async def is_quorumlog(send: Send) -> bool:
    """Request a broker's features, and return whether it is a node of quorumlog. Raises SourceError if its cluster is too old."""
    features = (await send(OutgoingRequest(ApiKey.API_VERSIONS, SOFTWARE))).finalized_features
    level = next((feature.max_version_level for feature in features or () if feature.name == FEATURE), None)
    if level is not None and (reason := why_too_old("the source", level)):
        raise SourceError(reason)
    return level is not None


def check(code: int, subject: str) -> None:
    """Raise SourceError if the source has responded with an error code. `subject` names what was requested."""
    if code:
        raise SourceRefusal(code, subject)


class Dialer(Value, frozen=True):
    """The node's resources for opening connections to a source cluster and logging in."""

    dial: Dial
    client_id: str
    hasher: Worker  # runs SCRAM off the event loop, because the source chooses the number of iterations
    new_uuid: Callable[[], UUID]
    admit: Callable[[Send], Awaitable[None]]  # raises SourceError if a new connection does not lead to the source


class SourceConnection:
    """A connection to one broker of the source cluster, which opens at the first request and again after a failure.

    It has a single user, which closes it.
    """

    def __init__(self, config: SourceConfig, dialer: Dialer, endpoint: Endpoint) -> None:
        self._config = config
        self._dialer = dialer
        self._endpoint = endpoint
        self._conversation = Conversation(dialer.client_id)
        self._line: DialedConnection | None = None

    @property
    def is_open(self) -> bool:
        return self._line is not None

    async def send(self, request: OutgoingRequest) -> Struct:
        """Send a request, connecting first if necessary, and return the response without checking its error codes.

        Raises SourceError.
        """
        try:
            if self._line is None:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    await self._open()
                await self._admit()
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                return await self._exchange(request, RESPONSE_BYTES_MAX)
        except (OSError, DecodeError, EncodeError, LoginFailed, UnsupportedVersion) as error:
            self.close()
            raise SourceError(f"{self._endpoint.address}: {_reason(error)}") from error

    async def offers(self, api: ApiKey, versions: range) -> bool:
        """Return whether the broker supports the API in one of these versions. Connects if necessary. Raises SourceError."""
        if self._line is None:
            await self.send(OutgoingRequest(ApiKey.API_VERSIONS, {}, range(1)))
        return self._conversation.version_of(api, versions) is not None

    def close(self) -> None:
        if self._line is not None:
            self._line.close()
            self._line = None

    async def _open(self) -> None:
        """Connect to the broker, negotiate the API versions, and log in."""
        self._conversation = Conversation(self._dialer.client_id)
        self._line = await self._dialer.dial(self._endpoint.host, self._endpoint.port, _tls(self._config))
        login = self._login()
        opening = self._conversation.handshake_requests(login)
        request: OutgoingRequest | None = next(opening)
        while request is not None:
            step = partial(_next_request, opening, await self._exchange(request, OPENING_BYTES_MAX))
            request = await self._dialer.hasher.run(step) if isinstance(login, ScramLogin) else step()

    async def _admit(self) -> None:
        """Check the identity of the broker's cluster. The connection stays open only if the check has succeeded."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                await self._dialer.admit(partial(self._exchange, bytes_max=RESPONSE_BYTES_MAX))
        except BaseException:
            self.close()
            raise

    async def _exchange(self, request: OutgoingRequest, bytes_max: int) -> Struct:
        assert self._line is not None
        return self._conversation.decode(await self._line.exchange(self._conversation.encode(request), bytes_max))

    def _login(self) -> SaslLogin | None:
        """Return the SASL login that the settings specify, or None if the connection does not use SASL."""
        config = self._config
        if not config.security_protocol.startswith("SASL"):
            return None
        if config.sasl_mechanism == "PLAIN":
            return PlainLogin(config.sasl_username, config.sasl_password)
        return ScramLogin(config.sasl_mechanism, config.sasl_username, config.sasl_password, self._dialer.new_uuid().hex)


class SourceCluster:
    """A client of the source cluster, with a connection to each broker that it has used.

    It sends one request at a time. It has a single user, which closes it.
    """

    def __init__(self, config: SourceConfig, dialer: Dialer) -> None:
        self._config = config
        self._dialer = dialer
        self._bootstrap = [_endpoint(address) for address in split_list(config.bootstrap_servers)]
        self._connections: dict[Endpoint, SourceConnection] = {}
        self.contact = self._bootstrap[0]  # the broker that has last responded with metadata
        self.brokers: dict[int, Endpoint] = {}

    @property
    def is_connected(self) -> bool:
        return any(connection.is_open for connection in self._connections.values())

    async def topics(self, names: Sequence[str] | None) -> dict[str, Struct]:
        """Return the metadata of the named topics, or of all if `names` is None, and refresh `brokers`.

        Tries each known broker until one responds. Raises SourceError.
        """
        request = metadata_request(names)
        errors = []
        for endpoint in dict.fromkeys([self.contact, *self.brokers.values(), *self._bootstrap]):
            try:
                response = await self.send(endpoint, request)
            except SourceError as error:
                errors.append(error)
                continue
            self.contact = endpoint
            self.brokers = {broker.node_id: Endpoint(broker.host, broker.port) for broker in response.brokers}
            for unknown in self._connections.keys() - {endpoint, *self.brokers.values()}:
                self._connections.pop(unknown).close()
            return {topic.name: topic for topic in response.topics}
        raise next((error for error in errors if isinstance(error, SourceReplaced)), errors[0])

    async def send_to_contact(self, request: OutgoingRequest) -> Struct:
        """Send a request that any broker can serve to the current contact broker, and return the response. Raises SourceError."""
        return await self.send(self.contact, request)

    async def report[T](self, report: ReportName[T], value_type: type[T], broker_id: int | None = None) -> T | None:
        """Request a report of one broker, or of all from the contact broker. Return None if it has none. Raises SourceError."""
        name = "" if broker_id is None else str(broker_id)
        resource = {"resource_type": BROKER, "resource_name": name, "configuration_keys": [report.name]}
        endpoint = self.contact if broker_id is None else self.brokers[broker_id]
        response = await self.send(endpoint, OutgoingRequest(ApiKey.DESCRIBE_CONFIGS, {"resources": [resource]}))
        try:
            check(response.results[0].error_code, report.name)
            text = text_in({entry.name: entry.value for entry in response.results[0].configs}, report.name)
            return msgspec.json.decode(text, type=value_type) if text else None
        except (LookupError, ValueError) as error:
            raise SourceError(f"{report.name} of the source cannot be read: {error}") from error

    async def offers(self, api: ApiKey, from_version: int = 0) -> bool:
        """Return whether the contact broker supports the API in `from_version` or later. Raises SourceError."""
        return await self._connection(self.contact).offers(api, range(from_version, 1 << 15))

    def _connection(self, endpoint: Endpoint) -> SourceConnection:
        return self._connections.setdefault(endpoint, SourceConnection(self._config, self._dialer, endpoint))

    def distrust_contact(self) -> None:
        """Switch to the next broker for metadata requests, because the current one may be isolated from its cluster."""
        endpoints = [*self.brokers.values()]
        if endpoints:
            self.contact = endpoints[(endpoints.index(self.contact) + 1) % len(endpoints) if self.contact in endpoints else 0]

    async def send(self, endpoint: Endpoint, request: OutgoingRequest) -> Struct:
        """Send a read-only request to one broker, and return the response. Raises SourceError.

        If a connection that was open fails without a timeout, the request is sent once more on a new one.
        """
        connection = self._connection(endpoint)
        was_open = connection.is_open
        try:
            return await connection.send(request)
        except SourceError as error:
            if not was_open or isinstance(error.__cause__, TimeoutError):
                raise
        return await connection.send(request)  # servers close idle connections, and those whose login has expired

    def close(self) -> None:
        while self._connections:
            self._connections.popitem()[1].close()


def _next_request(opening: Generator[OutgoingRequest, Struct], response: Struct) -> OutgoingRequest | None:
    """Pass a response to the connection's handshake, and return its next request, or None when it is complete."""
    try:
        return opening.send(response)
    except StopIteration:
        return None


def _endpoint(address: str) -> Endpoint:
    host, _, port = address.rpartition(":")
    return Endpoint(host.strip("[]"), int(port))


def _tls(config: SourceConfig) -> Tls | None:
    if not config.security_protocol.endswith("SSL"):
        return None
    verifies_host = config.ssl_endpoint_identification_algorithm == "https"
    return Tls(config.ssl_ca_pem, config.ssl_certificate_pem, config.ssl_key_pem, verifies_host)


def _reason(error: Exception) -> str:
    """Describe a connection error in words for operators."""
    match error:
        case TimeoutError():
            return "no response in time"
        case LoginFailed():
            return f"the login has failed: {error}"
        case UnsupportedVersion():
            return f"it does not support the request {error}"
        case DecodeError():
            return f"it does not speak Kafka's protocol: {error}"
    return str(error) or type(error).__name__
