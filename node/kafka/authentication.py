"""Runs the exchanges by which the clients of this node prove who they are."""

import asyncio
import secrets
from collections import Counter
from collections.abc import Callable
from functools import partial
from hashlib import sha512
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakValueDictionary

from quorumlog.host.ports import Clock, Worker
from quorumlog.host.shield import shielded
from quorumlog.host.sleep import sleep
from quorumlog.metadata.access.entries import ScramCredential, ScramMechanism
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.security.client import Client
from quorumlog.security.sasl.accounts import Accounts, ParametersInUse, parameters_of
from quorumlog.security.sasl.exchange import Authenticated, AuthenticationFailed, Exchange, SaslStep, UnknownKey
from quorumlog.security.sasl.mechanisms import OAUTHBEARER, PLAIN, SCRAM, password_exchange
from quorumlog.security.sasl.plain import ConfiguredPlainExchange
from quorumlog.security.sasl.session import SaslSession
from quorumlog.security.sasl.tokens import account_of_token
from quorumlog.wire.client.conversation import KEYS_UNAVAILABLE
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..config import NodeConfig
from ..config.mechanisms import ALL_LISTENERS, parse_plain_users

if TYPE_CHECKING:
    from .provider_keys import ProviderKeys

MESSAGE_BYTES_MAX = 64 << 10  # also of other requests before authentication
SECRET_BYTES = 32


class AcceptedStep(NamedTuple):
    """The result of one successful SASL step: the reply for the client, and the lifetime of its session."""

    reply: bytes
    lifetime_ms: int  # 0 if the session never expires, or if the exchange is not complete yet


class Authenticator:
    """Authenticates the clients of a node with SASL, and counts successes and failures.

    Passwords are verified in a worker thread, because each takes milliseconds. The node owns this object and closes the worker.
    """

    def __init__(
        self,
        config: NodeConfig,
        clock: Clock,
        worker: Worker,
        *,
        image: Callable[[], Image],
        provider_keys: "ProviderKeys | None" = None,
        on_result: Callable[[Client, str, str, str | None], None] = lambda *_: None,
    ) -> None:
        """`on_result` is called with the client, the mechanism, the name of the user, and the reason of a failure."""
        self.mechanisms = config.sasl_mechanism_names
        self.clock = clock
        self.results: Counter[tuple[str, bool]] = Counter()  # by mechanism and whether it succeeded
        self._scram = frozenset(SCRAM[name] for name in self.mechanisms if name in SCRAM)
        self._plain_users = parse_plain_users(config.sasl_plain_users)
        self._worker = worker
        self._image = image
        self._on_result = on_result
        self._provider_keys = provider_keys
        self._failure_delay_s = config.connection_failed_authentication_delay_ms / 1000
        self._lifetime_max_ms = config.connections_max_reauth_ms
        self._token_secret = config.delegation_token_secret
        self._credentials: PersistentMap[tuple[str, ScramMechanism], ScramCredential] = PersistentMap()
        self._parameters: ParametersInUse = {}  # of `_credentials`
        self._verified: dict[bytes, ScramCredential] = {}
        self._locks_by_host: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by client address

    def begin(self, session: SaslSession, mechanism: str, *, is_bare: bool, listener: str = ALL_LISTENERS) -> None:
        """Start a SASL exchange with `mechanism` in the client's session.

        `is_bare` means that its messages have no Kafka header (SaslHandshake v0). Raises UNSUPPORTED_SASL_MECHANISM.
        """
        if mechanism not in self.mechanisms:
            enabled = ", ".join(self.mechanisms)
            raise ClusterError(
                ErrorCode.unsupported_sasl_mechanism, f"the mechanism {mechanism!r} is not enabled; enabled are {enabled}"
            )
        exchange: Exchange
        if mechanism == PLAIN and self._plain_users:
            exchange = ConfiguredPlainExchange(self._plain_users.get(ALL_LISTENERS, {}) | self._plain_users.get(listener, {}))
        else:
            exchange = self._exchange(mechanism)
        session.begin(mechanism, exchange, is_bare=is_bare)

    def _exchange(self, mechanism: str) -> Exchange:
        """Create the server's side of a SASL exchange, with the current credentials or provider keys."""
        if mechanism == OAUTHBEARER:
            assert self._provider_keys is not None, "the node has made them for this mechanism"
            return self._provider_keys.exchange(self.clock.wall_ms())
        image = self._image()
        access = image.access
        if access.credentials is not self._credentials:
            self._credentials = access.credentials
            self._parameters = parameters_of(access.credentials)
        account_of = partial(account_of_token, access.tokens, self._token_secret, self.clock.wall_ms())
        accounts = Accounts(access.credentials, self._secret(image), account_of, self._verified, self._parameters, self._scram)
        return password_exchange(mechanism, accounts, nonce=secrets.token_urlsafe(SECRET_BYTES))

    def _secret(self, image: Image) -> bytes:
        """Derive a secret that is the same on all nodes, from the delegation token secret or else from a storage id.

        A storage id is secret enough: a client that may see it may also see the names of users.
        """
        storage_id = image.brokers[min(image.brokers)].storage_id if image.brokers else ""
        return sha512((self._token_secret or f"{storage_id}").encode()).digest()

    async def authenticate(self, client: Client, message: bytes) -> AcceptedStep:
        """Process the client's next SASL message, and set its principal if that completes the exchange.

        Raises AuthenticationFailed after the configured delay. The connection must then be closed.
        """
        session = client.sasl
        assert session is not None, client
        try:
            step = await self._step_with_fresh_keys(client.host, session, message)
            if step.authenticated is None:
                return AcceptedStep(step.reply, 0)
            now = self.clock.now()
            wall_ms = self.clock.wall_ms()
            lifetime_ms = session.complete(step.authenticated, now=now, wall_ms=wall_ms, lifetime_max_ms=self._lifetime_max_ms)
        except AuthenticationFailed as error:
            session.fail(error)
            self.report(client, session.mechanism, session.claimed_user, str(error))
            await sleep(self._failure_delay_s)
            raise
        client.principal = step.authenticated.principal
        client.token_id = step.authenticated.token_id
        self.report(client, session.mechanism, client.principal.name, None)
        return AcceptedStep(step.reply, lifetime_ms)

    async def authenticate_password(self, client: Client, user: str, password: str) -> None:
        """Verify the user name and password of an HTTP client, as PLAIN does, and set its principal.

        Raises AuthenticationFailed.
        """
        client.sasl = SaslSession()
        configured = self._plain_users.get(ALL_LISTENERS, {})
        exchange = ConfiguredPlainExchange(configured) if user in configured else self._exchange(PLAIN)
        client.sasl.begin(PLAIN, exchange, is_bare=False)
        await self.authenticate(client, f"\0{user}\0{password}".encode())

    async def authenticate_token(self, client: Client, token: str) -> None:
        """Verify the bearer token of an HTTP client, and set its principal.

        The node must offer OAUTHBEARER. Raises AuthenticationFailed.
        """
        client.sasl = SaslSession()
        self.begin(client.sasl, OAUTHBEARER, is_bare=False)
        await self.authenticate(client, f"n,,\x01auth=Bearer {token}\x01\x01".encode())

    def is_in_force(self, authenticated: Authenticated) -> bool:
        """Return whether the credential or delegation token with which a client authenticated still exists."""
        access = self._image().access
        mechanism = authenticated.mechanism
        if authenticated.token_id is not None:
            return authenticated.token_id in access.tokens
        return mechanism is None or (authenticated.principal.name, mechanism) in access.credentials

    async def _step_with_fresh_keys(self, host: str, session: SaslSession, message: bytes) -> SaslStep:
        """Run one SASL step. If a token has an unknown signing key, reload the provider's keys and try once more."""
        try:
            return await self._step(host, session, message)
        except UnknownKey as error:
            assert self._provider_keys is not None, session.mechanism
            await self._provider_keys.request_reload()
            if not self._provider_keys.are_current:
                raise UnknownKey(f"{error}; {KEYS_UNAVAILABLE}") from None
            session.begin(session.mechanism, self._exchange(session.mechanism), is_bare=session.is_bare)
            return await self._step(host, session, message)

    def report(self, client: Client, mechanism: str, user: str, error: str | None) -> None:
        """Count one authentication attempt (SASL or TLS), and pass it to `on_result`. `error` is the reason of a failure."""
        self.results[mechanism, error is None] += 1
        self._on_result(client, mechanism, user, error)

    async def _step(self, host: str, session: SaslSession, message: bytes) -> SaslStep:
        """Run one SASL step in the worker thread, one at a time for each client address.

        Many attempts from one address therefore cannot keep the clients at other addresses waiting.
        """
        if len(message) > MESSAGE_BYTES_MAX:
            raise AuthenticationFailed(f"the SASL message has {len(message)} bytes; allowed are {MESSAGE_BYTES_MAX}")
        lock = self._locks_by_host.setdefault(host, asyncio.Lock())
        await lock.acquire()
        work = asyncio.ensure_future(self._worker.run(partial(session.step, message)))
        work.add_done_callback(lambda _: lock.release())
        return await shielded(work)  # a client that goes away does not free the thread, nor the lock
