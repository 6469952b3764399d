"""Fakes a cluster's authentication on virtual time, for tests of console and gateway logins."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from quorumlog.admin import Admin, Security, Servers, Unavailable
from quorumlog.admin.errors import WrongLogin
from quorumlog.admin.transport import Transport
from quorumlog.web import cache, login
from quorumlog.web.console import viewers
from quorumlog.web.errors import HttpError
from quorumlog.web.gateway import callers, credentials
from quorumlog.web.gateway.failures import rejection
from tests.fakes.time_module import VirtualTime
from tests.web.conftest import PASSWORD

NOWHERE = "nowhere"  # no address: any other request to the cluster fails before it opens a socket
WITH_LOGINS = Servers(NOWHERE, Security("SASL_PLAINTEXT", user="server", password=PASSWORD))


class FakeLogins:
    """A fake of a cluster's authentication, which checks the password or token of each new `Admin` connection.

    As in a cluster, a password can change, a token can be refused before its end, and a login takes time or gets no response.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.time = VirtualTime(monkeypatch, cache, login, viewers, callers, credentials)
        monkeypatch.setattr("quorumlog.admin.settings.oauth.time", self.time)
        self.passwords = dict.fromkeys(("ann", "bob", "eve", "server"), PASSWORD)
        self.users_of_tokens: dict[str, str] = {}
        self.running = {NOWHERE}  # the addresses of the nodes that respond
        self.count = 0
        monkeypatch.setattr(WITH_LOGINS.nodes, "_nodes", ())
        self.meanwhile: Callable[[], None] = lambda: None  # runs during each login
        real_contact = Transport.contact

        def contact(transport: Transport) -> object:
            """Authenticate a connection to the fake cluster, and pass other connections to the real transport.

            A thread of an earlier test may still be retrying its own cluster.
            """
            is_ours = NOWHERE in transport.servers.addresses.split(",")
            return self._user_of(transport.servers) if is_ours else real_contact(transport)

        monkeypatch.setattr(Transport, "contact", contact)
        monkeypatch.setattr(callers, "user_of", lambda admin: admin.transport.contact())

    def _user_of(self, servers: Servers) -> str:
        self.count += 1
        self.meanwhile()
        if self.running.isdisjoint(servers.known_addresses()):
            raise Unavailable("no node responds")
        security = servers.security
        if security.mechanism == "OAUTHBEARER":
            user = self.users_of_tokens.get(security.tokens.token().text)
        else:
            user = security.user if self.passwords.get(security.user) == security.password else None
        if user is None:
            raise WrongLogin("wrong user name or password")
        return user


@contextmanager
def refused(status: int) -> Iterator[None]:
    """Assert that the `with` block raises an error that maps to the HTTP status `status`. WrongLogin maps to 401."""
    with pytest.raises((HttpError, WrongLogin)) as refusal:
        yield
    assert rejection(refusal.value).status == status, refusal.value


def is_closed(admin: Admin) -> bool:
    return admin.transport._is_closed
