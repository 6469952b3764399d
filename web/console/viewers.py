"""The console's sessions. Each has its own clients and caches, so no user sees data that was read with another's permissions."""

import secrets
import threading
import time
from contextlib import suppress
from dataclasses import replace

from starlette.requests import HTTPConnection

from quorumlog.admin import Admin, AdminError, Servers
from quorumlog.admin.diagnosis.events import Timeline
from quorumlog.web.cache import ResultCache
from quorumlog.web.errors import HttpError
from quorumlog.web.login import LoggedInClient, LoginLimit

from .failures import ConsoleError
from .history import RateHistory
from .settings import ConsoleSettings

CLIENT_ID = "quorumlog-console"
TIMEOUT_S = 6.0
SESSIONS_MAX = 100
SESSIONS_OF_USER_MAX = 10
IDLE_S = 3_600
LIFETIME_S = 12 * 3_600
VERIFIED_S = 30.0
KIND_AGE_S = 60.0
OTHER_SCRAM = {"SCRAM-SHA-512": "SCRAM-SHA-256", "SCRAM-SHA-256": "SCRAM-SHA-512"}


class Viewer(LoggedInClient):
    """The clients, cache and history of one session, or of everybody if the cluster has no logins. Owned by `Viewers`."""

    def __init__(self, servers: Servers) -> None:
        super().__init__(servers, _admin)
        self.prober = _admin(servers)  # each check of the health chooses a node anew, which takes seconds without a quorum
        self.cache = ResultCache()
        self.history = RateHistory(self.admin)
        self.began_s = self.used_s
        self._timeline: tuple[str | None, Timeline] = None, Timeline(self.admin)

    def is_quorumlog(self) -> bool:
        """Return whether the cluster is quorumlog, and not Apache Kafka. Raises AdminError."""
        return self.cache("is quorumlog", KIND_AGE_S, self.prober.features.is_quorumlog)

    def timeline(self, cluster_id: str | None) -> Timeline:
        """Return the timeline of the controller's events. It starts afresh if a new cluster has taken over the same addresses."""
        if self._timeline[0] != cluster_id:
            self._timeline = cluster_id, Timeline(self.admin)
        return self._timeline[1]

    def check(self) -> None:
        """Raise HttpError if the session has ended or its password is refused. An outage of the cluster is tolerated."""
        if self.is_ended:
            raise ConsoleError(401, "login", "the session has ended")
        try:
            self.verify_credentials(VERIFIED_S, tolerates_outage=True)
        except HttpError:
            self.close()
            raise

    def close(self) -> None:
        super().close()
        self.history.close()
        self.admin.transport.stop_retries()  # or a sample would keep connecting until its timeout
        self.prober.close()


class Viewers:
    """The console's sessions, by token.

    Passwords stay in the console's memory; a browser gets only a random token. Methods raise HttpError.
    """

    def __init__(self, settings: ConsoleSettings) -> None:
        self._settings = settings
        self._cookie = f"{'__Host-' if settings.uses_tls else ''}quorumlog"
        self._everybody = None if settings.needs_login else Viewer(settings.servers)
        self._sessions: dict[str, Viewer] = {}  # by token, the oldest first
        self._lock = threading.Lock()
        self._logins = LoginLimit(wait_s=0)

    def cookie_of(self, request: HTTPConnection) -> str:
        """Return the name of the session cookie. It includes the port, because browsers send cookies to all ports of a host."""
        return f"{self._cookie}-{request.scope['server'][1]}"

    def token_of(self, request: HTTPConnection) -> str | None:
        return request.cookies.get(self.cookie_of(request))

    def log_in(self, user: str, password: str) -> str:
        """Start a session and return its token, if the cluster accepts the credentials.

        Raises AdminError if it does not respond.
        """
        if self._everybody is not None:
            raise ConsoleError(400, "invalid", "this cluster has no logins")
        with self._logins.admitted():
            new = _logged_in(self._settings.servers_of(user, password))
        self.end_expired()
        with self._lock:
            own = [token for token, viewer in self._sessions.items() if viewer.user == user]
            if len(own) >= SESSIONS_OF_USER_MAX:
                self._sessions.pop(own[0]).close()
            if len(self._sessions) >= SESSIONS_MAX:
                raise ConsoleError(429, "unavailable", f"the console has {SESSIONS_MAX} sessions; try again when one has ended")
            self._sessions[token := secrets.token_urlsafe(32)] = new
        return token

    def log_out(self, token: str | None) -> None:
        with self._lock:
            if viewer := self._sessions.pop(token or "", None):
                viewer.close()

    def known(self, token: str | None) -> Viewer:
        """Return the token's viewer without a request to the cluster. Raises ConsoleError if there is no such session."""
        if (viewer := self._everybody or self._sessions.get(token or "")) is None:
            raise ConsoleError(401, "login", "log in with your user name and password for the cluster")
        return viewer

    def find(self, token: str | None) -> Viewer:
        """Return the token's viewer after checking that its session is still valid, and mark it as used."""
        if self._everybody is not None:
            return self._everybody
        self.end_expired()
        viewer = self.known(token)
        viewer.used_s = time.monotonic()
        viewer.check()
        return viewer

    def end_expired(self) -> None:
        now_s = time.monotonic()
        with self._lock:
            expired = [
                token
                for token, viewer in self._sessions.items()
                if viewer.is_ended or now_s - viewer.used_s > IDLE_S or now_s - viewer.began_s > LIFETIME_S
            ]
        for token in expired:
            self.log_out(token)

    def close(self) -> None:
        for token in list(self._sessions):
            self.log_out(token)
        if self._everybody is not None:
            self._everybody.close()


def _logged_in(servers: Servers) -> Viewer:
    """Return a viewer whose credentials the cluster has accepted. Raises HttpError, or AdminError if it does not respond.

    A user can have a password for only one of the two SCRAM mechanisms, so both are tried.
    """
    try:
        return _verified(servers)
    except HttpError:
        if other := OTHER_SCRAM.get(servers.security.mechanism):
            with suppress(HttpError, AdminError):  # the listener may lack this mechanism, so the first refusal says more
                return _verified(replace(servers, security=replace(servers.security, mechanism=other)))
        raise


def _verified(servers: Servers) -> Viewer:
    viewer = Viewer(servers)  # it connects only when it is used
    viewer.verify_credentials(VERIFIED_S)
    return viewer


def _admin(servers: Servers) -> Admin:
    return Admin(servers, timeout_s=TIMEOUT_S, needs_quorum=False, client_id=CLIENT_ID)
