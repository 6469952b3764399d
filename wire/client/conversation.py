"""The requests and responses of one connection, as its client sees them.

opening: ApiVersions -> (SaslHandshake -> SaslAuthenticate ...) -> ApiVersions with features -> any request
"""

from collections.abc import Generator
from dataclasses import dataclass
from typing import Protocol

from quorumlog.wire.catalogue import known_versions
from quorumlog.wire.codec import DecodeError, Struct, decode_response, encode_request
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.encoding import Body
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header

ALL_VERSIONS = range(1 << 15)
OWN_PREFIX = "quorumlog-"  # a node recognizes our tools by this, in their client id or in the name of their software
OWN_SOFTWARE = {"client_software_name": "quorumlog-admin", "client_software_version": "1"}
VERSIONS_WITH_SOFTWARE = range(3, 5)
KEYS_UNAVAILABLE = "the keys of the identity provider cannot be read now"  # ends a node's message: SASL has only one error code


class LoginFailed(Exception):
    """A failed SASL login: the server rejects the credentials, or cannot prove that it knows them.

    The message contains no secret.
    """


class SaslLogin(Protocol):
    """The client's side of one SASL authentication, for any mechanism."""

    @property
    def mechanism(self) -> str: ...

    def first(self) -> bytes: ...

    def step(self, challenge: bytes) -> bytes | None:
        """Return the reply to the server's challenge, or None if the login has succeeded. Raises LoginFailed."""
        ...


class UnsupportedVersion(Exception):
    """The server offers no version of an API that the client can use."""


@dataclass(frozen=True, slots=True)
class OutgoingRequest:
    """A Kafka request to send, with the API versions that the caller accepts.

    The newest of `versions` that both sides know is used. Fields that this version lacks are dropped from the body.
    """

    api: ApiKey
    body: Body
    versions: range = ALL_VERSIONS


class Conversation:
    """The protocol state of one client connection: the server's API versions, and the last request that was sent.

    It encodes requests and decodes responses, without I/O. The connection that owns it sends one request at a time.
    """

    def __init__(self, client_id: str) -> None:
        self.offered: dict[int, range] = {ApiKey.API_VERSIONS: range(1)}
        self.feature_levels: dict[str, int] = {}  # of the cluster (KIP-584), after the handshake
        self.session_lifetime_ms = 0  # after which the server closes the connection; 0: never
        self._client_id = client_id
        self._sent = RequestHeader(ApiKey.API_VERSIONS, 0, 0, client_id)

    def version_of(self, api: ApiKey, versions: range = ALL_VERSIONS) -> int | None:
        """Return the newest of `versions` that both this client and the server support for the API, or None."""
        offered = self.offered.get(api, ())
        return next((version for version in reversed(known_versions(api)) if version in offered and version in versions), None)

    def encode(self, request: OutgoingRequest) -> bytes:
        """Encode a request with its header and the next correlation id, without the frame's size field.

        Raises UnsupportedVersion, and EncodeError for a value that its field cannot hold.
        """
        version = self.version_of(request.api, request.versions)
        if version is None:
            name = request.api.name.title().replace("_", "")
            raise UnsupportedVersion(f"{name} in version {request.versions[0]} or later" if request.versions[0] else name)
        body = encode_request(request.api, version, request.body)
        self._sent = RequestHeader(request.api, version, self._sent.correlation_id + 1, self._client_id)
        return encode_request_header(self._sent) + body

    def decode(self, frame: bytes) -> Struct:
        """Decode the response to the last encoded request. Raises DecodeError."""
        api, version, correlation_id, _ = self._sent
        received_id, position = read_response_header(frame, api, version)
        if received_id != correlation_id:
            raise DecodeError(f"received the response to request {received_id} instead of request {correlation_id}")
        # Kafka's clients ignore bytes after a response, and the mock cluster of librdkafka sends one.
        return decode_response(api, version, frame, position, allows_rest=True)

    def handshake_requests(self, login: SaslLogin | None) -> Generator[OutgoingRequest, Struct]:
        """Yield the requests that open a connection: ApiVersions, those of the SASL login, and ApiVersions with features.

        Send each response into the generator. Raises LoginFailed and DecodeError.
        """
        response = yield OutgoingRequest(ApiKey.API_VERSIONS, {})  # every server understands version 0
        if response.error_code:
            raise DecodeError(f"ApiVersions failed with error {response.error_code}")
        self._note_offered(response)
        if login is not None:
            yield from self.login_requests(login)
        if self.version_of(ApiKey.API_VERSIONS, VERSIONS_WITH_SOFTWARE):
            response = yield OutgoingRequest(ApiKey.API_VERSIONS, OWN_SOFTWARE, VERSIONS_WITH_SOFTWARE)
            if not response.error_code:
                self._note_offered(response)  # a node lists its own API only for our tools
                self.feature_levels = {feature.name: feature.max_version_level for feature in response.finalized_features}

    def _note_offered(self, response: Struct) -> None:
        self.offered = {api.api_key: range(api.min_version, api.max_version + 1) for api in response.api_keys}

    def login_requests(self, login: SaslLogin) -> Generator[OutgoingRequest, Struct]:
        """Yield the requests of a SASL login, as part of `handshake_requests` or later to reauthenticate (KIP-368).

        Send each response into the generator. Raises LoginFailed.
        """
        response = yield OutgoingRequest(ApiKey.SASL_HANDSHAKE, {"mechanism": login.mechanism}, range(1, 2))
        if response.error_code == ErrorCode.unsupported_sasl_mechanism:
            others = f"; it supports {', '.join(response.mechanisms)}" if response.mechanisms else ""
            raise LoginFailed(f"it does not support {login.mechanism}{others}")
        if response.error_code:
            raise LoginFailed("this listener does not use SASL")
        message: bytes | None = login.first()
        while message is not None:
            response = yield OutgoingRequest(ApiKey.SASL_AUTHENTICATE, {"auth_bytes": message})
            if response.error_code:
                raise LoginFailed(response.error_message or "authentication failed")
            self.session_lifetime_ms = response.session_lifetime_ms
            message = login.step(bytes(response.auth_bytes))
