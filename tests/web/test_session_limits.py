"""Tests of the lifetime and limits of console sessions, with fake logins. `test_sessions.py` uses a real cluster."""

from http.cookies import SimpleCookie

import pytest
from starlette.requests import HTTPConnection

from quorumlog.admin import Admin, AdminError, Servers, Unavailable
from quorumlog.web.console import ConsoleSettings, viewers
from quorumlog.web.console.viewers import IDLE_S, LIFETIME_S, SESSIONS_OF_USER_MAX, VERIFIED_S, Viewers
from quorumlog.web.login import LOGINS_AT_ONCE_MAX
from tests.web.conftest import PASSWORD
from tests.web.logins import NOWHERE, WITH_LOGINS, FakeLogins, is_closed, refused


@pytest.fixture
def logins(monkeypatch):
    return FakeLogins(monkeypatch)


@pytest.fixture
def console(logins):
    return Viewers(ConsoleSettings(WITH_LOGINS))


def test_the_fake_logins_ignore_a_client_of_another_cluster(logins):
    with Admin(Servers("no address")) as admin, pytest.raises(AdminError):
        admin.transport.contact()
    assert logins.count == 0


def test_a_session_belongs_to_the_person_who_logged_in(console):
    tokens = {user: console.log_in(user, PASSWORD) for user in ("ann", "bob")}
    for user, token in tokens.items():
        viewer = console.find(token)
        assert (viewer.user, viewer.prober.servers.security.user) == (user, user) and len(token) >= 43
    for token in (None, "", tokens["ann"][:-1]):
        with refused(401):
            console.find(token)


def test_no_session_begins_unless_the_cluster_confirms_the_password(console, logins):
    with refused(401):
        console.log_in("ann", "wrong")
    logins.running.clear()
    with pytest.raises(Unavailable):
        console.log_in("ann", PASSWORD)


def test_a_session_that_is_in_use_ends_after_twelve_hours(console, logins):
    token = console.log_in("ann", PASSWORD)
    for _ in range(24):
        logins.time.sleep(LIFETIME_S / 24)
        viewer = console.find(token)
    logins.time.sleep(1)
    with refused(401):
        console.find(token)
    assert logins.time.elapsed_s == 12 * 3_600 + 1 and is_closed(viewer.admin) and is_closed(viewer.prober)


def test_a_session_ends_after_an_hour_without_a_request(console, logins):
    idle, active = console.log_in("ann", PASSWORD), console.log_in("bob", PASSWORD)
    logins.time.sleep(3_600)
    console.find(active)
    logins.time.sleep(1)
    console.find(active)
    with refused(401):
        console.find(idle)


def test_a_session_ends_soon_after_its_password_changes_and_stays_ended(console, logins):
    viewer = console.find(token := console.log_in("ann", PASSWORD))
    logins.passwords["ann"] = "another"
    logins.time.sleep(VERIFIED_S)
    console.find(token)
    assert logins.count == 1
    logins.time.sleep(1)
    with refused(401):
        console.find(token)
    assert is_closed(viewer.admin)
    logins.passwords["ann"] = PASSWORD
    with refused(401):
        console.find(token)


def test_a_session_outlasts_an_outage_but_not_a_refusal_by_another_node(console, logins):
    viewer = console.find(token := console.log_in("ann", PASSWORD))
    viewer.admin.servers.nodes.replace("ours", {2: "second"}, now_s=0)
    logins.running.clear()
    logins.time.sleep(VERIFIED_S + 1)
    console.find(token)
    logins.running, logins.passwords = {"second"}, {}
    logins.time.sleep(VERIFIED_S + 1)
    with refused(401):
        console.find(token)


def test_a_logout_also_ends_the_streams_of_the_session(console):
    viewer = console.find(token := console.log_in("ann", PASSWORD))
    console.log_out(token)
    for use in (viewer.check, lambda: console.known(token)):
        with refused(401):
            use()


def test_closing_the_console_ends_all_sessions(console):
    viewer = console.find(console.log_in("ann", PASSWORD))
    console.close()
    with refused(401):
        viewer.check()


def test_a_user_with_too_many_sessions_loses_only_the_oldest_of_their_own(console):
    of_bob = console.log_in("bob", PASSWORD)
    oldest, *others = [console.log_in("ann", PASSWORD) for _ in range(SESSIONS_OF_USER_MAX + 1)]
    with refused(401):
        console.find(oldest)
    assert [console.find(token).user for token in (of_bob, *others)] == ["bob"] + ["ann"] * SESSIONS_OF_USER_MAX


def test_a_full_console_refuses_a_login_until_a_session_has_expired(console, logins, monkeypatch):
    monkeypatch.setattr(viewers, "SESSIONS_MAX", 2)
    for user in ("ann", "bob"):
        console.log_in(user, PASSWORD)
    with refused(429):
        console.log_in("eve", PASSWORD)
    logins.time.sleep(IDLE_S + 1)
    console.log_in("eve", PASSWORD)


def test_only_a_few_logins_reach_the_cluster_at_once(console, logins, monkeypatch):
    monkeypatch.setattr("quorumlog.web.console.viewers.OTHER_SCRAM", {})  # one attempt for each login
    logins.meanwhile = lambda: console.log_in("eve", "wrong")
    with refused(429):
        console.log_in("eve", "wrong")
    assert logins.count == LOGINS_AT_ONCE_MAX
    logins.meanwhile = lambda: None
    console.log_in("ann", PASSWORD)


def test_a_cluster_without_logins_has_no_sessions(logins):
    console = Viewers(ConsoleSettings(Servers(NOWHERE)))
    with refused(400):
        console.log_in("ann", PASSWORD)
    assert console.find(None).user is None
    console.close()
    assert is_closed(console.find(None).admin)


def test_the_cookie_is_hidden_from_scripts_and_other_sites_and_ends_with_its_session(logins, serve):
    def send(method, user="ann", **headers):
        response = api.http.request(method, "session", json={"user": user, "password": PASSWORD}, headers=headers)
        [cookie] = SimpleCookie(response.headers["set-cookie"]).values()
        assert (cookie.key, cookie["httponly"], cookie["samesite"]) == (f"quorumlog-{api.http.base_url.port}", True, "strict")
        assert (response.json()["user"], response.json()["needs_login"]) == ((user, False) if method == "POST" else (None, True))
        return cookie

    api = serve(WITH_LOGINS, is_read_only=True)
    first, second = send("POST"), send("POST", "bob")
    assert api.get("session").items() >= {"user": "bob", "needs_login": False, "is_read_only": True}.items()
    assert send("DELETE")["max-age"] == "0" and not first["secure"]
    for cookie in (first, second):
        with refused(401):
            api.console.viewers.find(cookie.value)
    behind_proxy = {"Origin": f"https://{api.http.base_url.netloc.decode()}"}
    assert send("POST", **behind_proxy)["secure"] and send("DELETE", **behind_proxy)["secure"]


def test_with_tls_no_other_host_can_set_the_cookie():
    console = Viewers(ConsoleSettings(WITH_LOGINS, certificate_file="a.pem"))
    assert console.cookie_of(HTTPConnection({"type": "http", "server": ("127.0.0.1", 443)})) == "__Host-quorumlog-443"
