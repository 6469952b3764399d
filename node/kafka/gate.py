"""What the clients of a listener with SASL may send, and when.

ApiVersions    at any time; in the middle of the first authentication it gets ILLEGAL_SASL_STATE, as in Kafka
SaslHandshake  at any time; with v0 the messages of the mechanism follow without Kafka's header (KIP-43)
SaslAuthenticate (KIP-152)
all others     after authentication, until the session ends (KIP-368)
"""

from collections.abc import Awaitable

from quorumlog.security.client import Client
from quorumlog.security.sasl.exchange import AuthenticationFailed
from quorumlog.security.sasl.session import SaslSession
from quorumlog.wire.catalogue import API_VERSIONS, SASL_AUTHENTICATE, SASL_HANDSHAKE, api_name

from .api import BadRequest
from .authentication import Authenticator
from .dispatch import Dispatcher, EncodedResponse

OPEN_TO_ALL = frozenset({API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE})


class Gate:
    """A filter before the dispatcher that refuses the requests of clients without a valid SASL session."""

    def __init__(self, dispatcher: Dispatcher, authenticator: Authenticator) -> None:
        self._dispatcher = dispatcher
        self._authenticator = authenticator

    def dispatch(self, frame: memoryview, client: Client) -> EncodedResponse | Awaitable[EncodedResponse]:
        """Dispatch a request if the client's authentication state allows it. Raises BadRequest otherwise."""
        session = client.sasl
        assert session is not None, client
        if session.failure:
            raise BadRequest("the client sent a request after its authentication had failed")
        if session.is_bare and session.is_under_way:
            client.is_pipelining_paused = True
            return self._answer_bare(frame, client)
        api_key = int.from_bytes(frame[:2], "big")
        if api_key not in OPEN_TO_ALL:
            self._check(session, api_key, client.received_at)
        return self._dispatcher.dispatch(frame, client)

    def _check(self, session: SaslSession, api_key: int, received_at: float) -> None:
        """Raise BadRequest unless the client is authenticated, its session has not expired, and its credential still exists.

        Expiry is judged at the time of arrival, because a request may have waited behind others.
        """
        if session.authenticated is None:
            raise BadRequest(f"{api_name(api_key)} is not allowed before the client has authenticated")
        if received_at >= session.ends_at:
            raise BadRequest(
                f"the client sent {api_name(api_key)} after the session has ended: the client has not authenticated again"
            )
        if not self._authenticator.is_in_force(session.authenticated):
            raise BadRequest(f"the client sent {api_name(api_key)} after the user, or its delegation token, was deleted")

    async def _answer_bare(self, frame: memoryview, client: Client) -> EncodedResponse:
        """Answer a SASL message that has no Kafka header (SaslHandshake v0).

        A failure gets no reply: the connection is closed.
        """
        try:
            accepted = await self._authenticator.authenticate(client, bytes(frame))
        except AuthenticationFailed:
            return EncodedResponse(())
        return EncodedResponse((accepted.reply,))
