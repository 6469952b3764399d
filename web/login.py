"""A user's credentials for the cluster. The cluster checks them, and decides what the user may do."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from quorumlog.admin import Admin, AdminError, Servers
from quorumlog.admin.errors import WrongLogin

from .cache import ResultCache
from .errors import HttpError

LOGINS_AT_ONCE_MAX = 4
UNAUTHORIZED, TOO_MANY_REQUESTS = 401, 429


class LoggedInClient:
    """An admin client with the credentials of one user, or shared by everybody if the cluster has no logins. Thread-safe."""

    def __init__(self, servers: Servers, open_admin: Callable[[Servers], Admin]) -> None:
        self.admin = open_admin(servers)
        self._open_admin = open_admin
        self.used_s = time.monotonic()
        self.is_ended = False
        self._verified = ResultCache()

    @property
    def user(self) -> str | None:
        """The name of the user, or None if the cluster has no logins."""
        security = self.admin.servers.security
        return security.user if security.uses_sasl else None

    @property
    def servers(self) -> Servers:
        """The connection settings for a new client of this user."""
        return self.admin.servers

    def is_verified(self, max_age_s: float) -> bool:
        """Return whether the credentials were verified within `max_age_s`, or need no check. An event loop may call it."""
        return self.user is None or bool(self._verified.peek("login", max_age_s))

    def verify_credentials(self, max_age_s: float, *, tolerates_outage: bool = False) -> None:
        """Log in to the cluster again if the last check is older than `max_age_s`: open connections outlive a password.

        A refusal ends the login, and raises HttpError. An outage of the cluster raises AdminError, unless it is tolerated.
        """

        def log_in() -> bool:
            try:
                self._log_in()
            except WrongLogin as error:
                self.is_ended = True
                raise HttpError(UNAUTHORIZED, f"the cluster refuses this login: {error}") from None
            except AdminError:
                if not tolerates_outage:
                    raise
            return True

        if self.user is not None:
            self._verified("login", max_age_s, log_in)

    def _log_in(self) -> None:
        """Open a new connection, so that the cluster checks the credentials."""
        with self._open_admin(self.servers) as admin:
            admin.transport.contact()

    def close(self) -> None:
        self.is_ended = True
        self.admin.close()


class LoginLimit:
    """A limit on concurrent login attempts, which anybody can start. A further attempt waits up to `wait_s`."""

    def __init__(self, wait_s: float) -> None:
        self._wait_s = wait_s
        self._free = threading.Semaphore(LOGINS_AT_ONCE_MAX)

    @contextlib.contextmanager
    def admitted(self) -> Iterator[None]:
        """Hold a slot for one login attempt during the `with` block. Raises HttpError if none becomes free in time."""
        if not self._free.acquire(timeout=self._wait_s):
            raise HttpError(TOO_MANY_REQUESTS, "too many logins are in progress; try again")
        try:
            yield
        finally:
            self._free.release()
