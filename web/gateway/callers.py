"""The users of the gateway. Each login has clients and caches of its own, so the cluster decides what it may do."""

import contextlib
import math
import re
import threading
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace

from anyio import to_thread

from quorumlog.admin import Admin, AdminError, NotFound, Servers, TopicPartition
from quorumlog.admin.errors import WrongLogin
from quorumlog.admin.metadata import Topic
from quorumlog.admin.permissions import user_of
from quorumlog.admin.settings.oauth import GIVEN_MAX, BearerToken, GivenTokens
from quorumlog.admin.settings.servers import OAUTHBEARER, new_token_source
from quorumlog.web.cache import ResultCache
from quorumlog.web.errors import HttpError
from quorumlog.web.login import LoggedInClient, LoginLimit
from quorumlog.web.settings import ServerSettings

from . import CLIENT_ID
from .credentials import CallerCredentials, check_unexpired, read_authorization
from .failures import GatewayError, GatewayErrorCode
from .idempotency import KeyReuseDetector
from .instances import Instances
from .producing import Producers
from .schemas import CachedSchemas
from .slots import Requests, Slots

TIMEOUT_S = 10.0
CALLERS_MAX = 100
TOKENS_MAX = 1_000  # tokens whose users are cached
IDLE_S = 300.0
VERIFIED_S = 10.0
INSTANCES_MAX, INSTANCES_OF_USER_MAX = 200, 50
READS_MAX, READS_OF_USER_MAX = 100, 25
TOPIC_NAME = "[A-Za-z0-9._-]{1,249}"


class Caller(LoggedInClient):
    """The clients and caches of one login, or of everybody if the cluster has no logins. Owned by `Callers`."""

    def __init__(self, servers: Servers, instances: Slots, reads: Slots) -> None:
        super().__init__(servers, _admin)
        self.producers = Producers(self.admin)
        self.originals = KeyReuseDetector(self.admin)
        self.schemas = CachedSchemas(self.admin)
        self.instances = Instances(self.admin, instances, self.user)
        self.reads = reads
        self.requests = 0  # in progress

    @property
    def is_unused(self) -> bool:
        return not self.requests and not self.instances

    @property
    def is_trusted(self) -> bool:
        """Whether the login is active and was verified recently, so that `verify` would return at once."""
        return not self.is_ended and self.is_verified(VERIFIED_S)

    def verify(self) -> None:
        """Check that the login is still valid.

        Raises HttpError if it has ended, and AdminError if the cluster cannot confirm it.
        """
        self.verify_credentials(VERIFIED_S)
        if self.is_ended:
            raise GatewayError(GatewayErrorCode.RETRIABLE, "the gateway has closed the clients of this login; try again")

    def _log_in(self) -> None:
        """Log in to the cluster. If a token is refused, try the user's other tokens before failing."""
        if isinstance(tokens := self.admin.servers.security.tokens, GivenTokens):
            for _ in range(GIVEN_MAX):
                tried = tokens.held
                try:
                    return super()._log_in()
                except WrongLogin:
                    if not tokens.discard(tried):
                        raise
        return super()._log_in()

    def topic(self, name: str) -> Topic:
        if not re.fullmatch(TOPIC_NAME, name):
            raise NotFound(f"{name!r} is not a valid topic name")
        return self.admin.topics.describe(name)

    def close(self) -> None:
        self.is_ended = True
        self.instances.close()
        self.producers.close()
        super().close()


@dataclass(frozen=True, slots=True)
class GatewayCall:
    """The caller and the bearer token of one request.

    The request must not outlast its own token, although its caller may have a newer one.
    """

    caller: Caller
    token: BearerToken | None
    verify_token: Callable[[BearerToken], object]

    def verify(self) -> None:
        """Check that the request's token and the caller's login are still valid. Raises HttpError and AdminError."""
        if self.token is not None:
            check_unexpired(self.token)
            self.verify_token(self.token)
        self.caller.verify()


def require_partition(topic: Topic, partition: int) -> TopicPartition:
    """Return the topic's partition with this number. Raises GatewayError if there is none."""
    try:
        return topic.places([partition])[0]
    except NotFound as error:
        raise GatewayError(GatewayErrorCode.NO_PARTITION, str(error)) from None


class Callers:
    """The gateway's active callers, by their credentials. Passwords stay in memory while they are in use."""

    def __init__(self, settings: ServerSettings) -> None:
        self._settings = settings
        self._instances = Slots("consumer instances", INSTANCES_MAX, INSTANCES_OF_USER_MAX)
        self._reads = Slots("reads by offset and streams", READS_MAX, READS_OF_USER_MAX)
        self._callers: dict[CallerCredentials | None, Caller] = {}
        self._ended: list[Caller] = []  # to be closed after their last request
        self._lock = threading.Lock()
        self._logins = LoginLimit(TIMEOUT_S)
        self._users = ResultCache(TOKENS_MAX)  # by token
        self._requests = Requests()

    @contextlib.asynccontextmanager
    async def calling(self, authorization: str) -> AsyncIterator[GatewayCall]:
        """Authenticate an Authorization header, and provide its `GatewayCall` for one request.

        Raises HttpError and AdminError.
        """
        presented = read_authorization(authorization) if self._settings.needs_login else None
        token = presented if isinstance(presented, BearerToken) else None
        login = CallerCredentials(await self._user_of(presented)) if isinstance(presented, BearerToken) else presented
        caller = self._take(login) or await self._admitted(login, token)
        try:
            if token is not None and isinstance(tokens := caller.admin.servers.security.tokens, GivenTokens):
                tokens.add(token)
            with self._requests.user_slot(caller.user):
                if not caller.is_trusted:
                    await to_thread.run_sync(caller.verify)
                yield GatewayCall(caller, token, self._verified_user)
        finally:
            with self._lock:
                caller.requests -= 1
                caller.used_s = time.monotonic()

    async def _admitted(self, login: CallerCredentials | None, token: BearerToken | None) -> Caller:
        with self._requests.unverified_slot():
            return await to_thread.run_sync(self._admit, login, token)

    async def _user_of(self, token: BearerToken) -> str:
        """Return the user of a bearer token, as the cluster reports it.

        A token that was valid before is verified again without waiting behind new logins.
        """
        if (user := self._users.peek(token.text, VERIFIED_S)) is not None:
            return str(user)
        user = self._users.peek(token.text, math.inf)
        with self._requests.user_slot(user) if user else self._requests.unverified_slot():
            return await to_thread.run_sync(lambda: self._verified_user(token, is_new=not user))

    def _verified_user(self, token: BearerToken, *, is_new: bool = False) -> str:
        """Ask the cluster which user the token belongs to, unless a recent answer is cached."""

        def request() -> str:
            with self._logins.admitted() if is_new else contextlib.nullcontext(), _admin(self._servers_with(token)) as admin:
                return user_of(admin)

        return self._users(token.text, VERIFIED_S, request)

    def _servers_with(self, token: BearerToken, user: str = "") -> Servers:
        """Return the connection settings for logging in with this token."""
        servers = self._settings.servers
        security = replace(servers.security, mechanism=OAUTHBEARER, user=user, password="", tokens=GivenTokens(token))
        return replace(servers, security=security, registry_login="")

    def _servers_of(self, login: CallerCredentials | None, token: BearerToken | None) -> Servers:
        if login is None:
            return self._settings.servers
        if token is not None:
            return self._servers_with(token, login.user)
        servers = self._settings.servers_of(login.user, login.password or "")
        tokens = new_token_source(servers.security) if servers.security.mechanism == OAUTHBEARER else None
        return replace(servers, security=replace(servers.security, tokens=tokens))

    def _take(self, login: CallerCredentials | None, new: Caller | None = None) -> Caller | None:
        """Return the caller of a login and count one more request for it. If there is none, register `new`, or return None."""
        with self._lock:
            if login in self._callers and self._callers[login].is_ended:
                self._ended.append(self._callers.pop(login))
            if new is not None and login not in self._callers:
                self._make_room()
                self._callers[login] = new
            if (caller := self._callers.get(login)) is not None:
                caller.requests += 1
            return caller

    def _admit(self, login: CallerCredentials | None, token: BearerToken | None) -> Caller:
        """Create and verify the caller of a new login, and count one request for it. A refused login takes no slot."""
        with self._logins.admitted():
            if (existing := self._take(login)) is not None:
                return existing
            new = Caller(self._servers_of(login, token), self._instances, self._reads)
            new.verify()
            for same_user in [
                caller for key, caller in self._callers.copy().items() if key and key.password and key.user == new.user
            ]:
                with contextlib.suppress(HttpError, AdminError):
                    same_user.verify_credentials(0)  # if its password has changed, its instances must leave their groups
            return self._take(login, new) or new

    def _make_room(self) -> None:
        """Evict the least recently used idle caller if the limit is reached. Raises GatewayError if all callers are busy."""
        if len(self._callers) >= CALLERS_MAX:
            unused = [login for login, caller in self._callers.items() if caller.is_unused]
            if not unused:
                raise GatewayError(429, f"{CALLERS_MAX} users have requests or consumer instances; try again later")
            self._ended.append(self._callers.pop(min(unused, key=lambda login: self._callers[login].used_s)))

    def close_ended(self) -> None:
        """Close the callers that are idle, were evicted, or whose password is no longer valid, once they have no requests."""
        with self._lock:
            for login, caller in list(self._callers.items()):
                if caller.is_ended or (caller.is_unused and time.monotonic() - caller.used_s > IDLE_S):
                    self._ended.append(self._callers.pop(login))
            closing = [ended for ended in self._ended if not ended.requests]
            self._ended = [ended for ended in self._ended if ended.requests]
        for caller in closing:
            caller.close()

    def end_all(self) -> None:
        """Mark all callers as ended. Polls and streams notice it within a second."""
        for caller in self._callers.copy().values():
            caller.is_ended = True


def _admin(servers: Servers) -> Admin:
    return Admin(servers, timeout_s=TIMEOUT_S, client_id=CLIENT_ID)
