"""Tests of how the gateway authenticates callers, expires their logins and limits them, with a fake cluster.

`test_logins.py` covers the same with a real cluster.
"""

import asyncio
import base64
import json
from contextlib import AsyncExitStack, ExitStack, nullcontext
from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorumlog.admin import Servers, Unavailable
from quorumlog.admin.settings.oauth import BearerToken, TokenSource
from quorumlog.web.gateway import callers, slots
from quorumlog.web.gateway.callers import IDLE_S, VERIFIED_S, Callers
from quorumlog.web.gateway.credentials import LIFETIME_S_MAX, CallerCredentials, read_authorization
from quorumlog.web.gateway.slots import Requests, Slots
from quorumlog.web.login import LOGINS_AT_ONCE_MAX
from quorumlog.web.settings import ServerSettings
from tests.web.conftest import PASSWORD
from tests.web.logins import NOWHERE, WITH_LOGINS, FakeLogins, is_closed, refused


@pytest.fixture
def logins(monkeypatch):
    monkeypatch.setattr(callers, "TIMEOUT_S", 0)  # a login does not wait for a free slot
    return FakeLogins(monkeypatch)


@pytest.fixture
def gateway(logins):
    return Callers(ServerSettings(WITH_LOGINS))


def basic(user, password=PASSWORD):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def jwt_with(claims):
    return f"head.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip('=')}.signature"


def bearer(logins, user, lifetime_s=600):
    """Return an Authorization header with a new bearer token, which the fake cluster maps to `user`."""
    token = jwt_with({"exp": logins.time.time() + lifetime_s, "jti": len(logins.users_of_tokens)})
    logins.users_of_tokens[token] = user
    return f"Bearer {token}"


def revoke(logins, header):
    logins.users_of_tokens[header.split()[1]] = None


def call(gateway, header, during=lambda: None):
    """Make one request, and return its `Call`. `during` runs while the request is in progress, and may make others."""

    async def request():
        async with gateway.calling(header) as admitted:
            await asyncio.to_thread(during)
            return admitted

    return asyncio.run(request())


# --- passwords


@pytest.mark.parametrize(
    "header",
    [
        "",
        "Basic",
        "Basic !",
        basic("", "x"),
        basic("ann", ""),
        basic("ann\0bob"),
        basic("ann", "a\0b"),
        "Digest" + basic("ann")[5:],
    ],
)
def test_a_request_without_a_user_and_a_password_never_acts_as_the_gateway(gateway, logins, header):
    with refused(401):
        call(gateway, header)
    assert logins.count == 0


def test_the_scheme_has_any_case_and_a_password_may_have_colons(logins):
    assert read_authorization(basic("ann", "a:b c").replace("Basic ", "bASIC  ")) == CallerCredentials("ann", "a:b c")
    token = jwt_with({"exp": logins.time.time() + 5})
    assert read_authorization(f"bEARER  {token}") == BearerToken(token, logins.time.time() + 5)


def test_each_user_has_its_own_clients_and_a_wrong_password_gets_none(gateway, logins):
    ann, bob = call(gateway, basic("ann")).caller, call(gateway, basic("bob")).caller
    assert (ann.user, bob.user, call(gateway, basic("ann")).caller, logins.count) == ("ann", "bob", ann, 2)
    with refused(401):
        call(gateway, basic("ann", "wrong"))
    assert not ann.is_ended


def test_a_cluster_without_logins_has_one_caller_for_everybody(logins):
    gateway = Callers(ServerSettings(Servers(NOWHERE)))
    assert call(gateway, "").caller is call(gateway, basic("ann")).caller and logins.count == 0


def test_a_former_password_stops_working_within_seconds_also_for_a_stream(gateway, logins):
    stream = call(gateway, basic("ann"))
    logins.passwords["ann"] = "another"
    logins.time.sleep(VERIFIED_S)
    call(gateway, basic("ann"))
    logins.time.sleep(1)
    for use in (lambda: call(gateway, basic("ann")), stream.verify, lambda: call(gateway, basic("ann"))):
        with refused(401):
            use()
    gateway.close_ended()
    assert is_closed(stream.caller.admin)


def test_a_new_password_ends_the_login_with_the_former_one_at_once(gateway, logins):
    former, of_bob = call(gateway, basic("ann")).caller, call(gateway, basic("bob")).caller
    logins.passwords |= {"ann": "another", "bob": "another"}
    logins.time.sleep(0.001)
    call(gateway, basic("ann", "another"))
    assert former.is_ended and not of_bob.is_ended


def test_a_login_that_the_cluster_cannot_confirm_is_not_served_but_continues_later(gateway, logins):
    caller = call(gateway, basic("ann")).caller
    logins.running.clear()
    logins.time.sleep(VERIFIED_S + 1)
    with pytest.raises(Unavailable):
        call(gateway, basic("ann"))
    logins.running.add(NOWHERE)
    assert call(gateway, basic("ann")).caller is caller


def test_each_client_of_an_identity_provider_gets_tokens_with_its_own_secret(logins, monkeypatch):
    monkeypatch.setattr(TokenSource, "_request", lambda source: BearerToken(source._credentials, logins.time.time() + 600))
    logins.users_of_tokens = {"ann:secret": "ann"}
    security = replace(WITH_LOGINS.security, mechanism="OAUTHBEARER", token_url="https://provider.invalid")
    gateway = Callers(ServerSettings(replace(WITH_LOGINS, security=security)))
    assert call(gateway, basic("ann", "secret")).caller.user == "ann"
    with refused(401):
        call(gateway, basic("ann", "wrong"))


# --- tokens


@pytest.mark.parametrize(
    "token", ["", "opaque", "a.!.c", jwt_with({}), jwt_with([]), jwt_with({"exp": "NaN"}), jwt_with({"exp": 1})]
)
def test_a_token_without_a_future_expiry_does_not_reach_the_cluster(gateway, logins, token):
    with refused(401):
        call(gateway, f"Bearer {token}")
    assert logins.count == 0


def test_a_token_lasts_at_most_a_year(logins):
    assert read_authorization(bearer(logins, "ann", 1e300)).expires_at == logins.time.time() + LIFETIME_S_MAX


def test_a_token_acts_as_the_user_that_the_cluster_names_and_with_no_login_of_the_gateway(logins):
    gateway = Callers(ServerSettings(replace(WITH_LOGINS, registry="https://registry.invalid", registry_login="server:secret")))
    ann, bob = (call(gateway, bearer(logins, user)).caller for user in ("ann", "bob"))
    assert (ann.user, bob.user, call(gateway, bearer(logins, "ann")).caller) == ("ann", "bob", ann)
    assert (ann.admin.servers.security.password, ann.admin.servers.registry_login) == ("", "")
    assert call(gateway, basic("ann")).caller is not ann


def test_a_forged_token_does_not_get_the_clients_of_its_user(gateway, logins):
    call(gateway, bearer(logins, "ann"))
    with refused(401):
        call(gateway, "Bearer " + jwt_with({"exp": logins.time.time() + 600, "sub": "ann"}))


def test_a_stream_ends_with_its_own_token_although_the_user_has_a_newer_one(gateway, logins):
    short, long = call(gateway, bearer(logins, "ann", 60)), call(gateway, bearer(logins, "ann", 600))
    logins.time.sleep(59)
    short.verify()
    logins.time.sleep(1)
    with refused(401):
        short.verify()
    long.verify()


def test_a_refused_token_stops_working_within_seconds_and_the_other_tokens_of_its_user_continue(gateway, logins):
    revoked, valid = bearer(logins, "ann", 900), bearer(logins, "ann", 600)
    stream, other = call(gateway, revoked), call(gateway, valid)
    revoke(logins, revoked)
    logins.time.sleep(VERIFIED_S)
    count = logins.count
    assert call(gateway, revoked).caller is stream.caller and logins.count == count
    logins.time.sleep(1)
    for use in (stream.verify, lambda: call(gateway, revoked)):
        with refused(401):
            use()
    assert call(gateway, valid).caller is other.caller
    revoke(logins, valid)
    logins.time.sleep(VERIFIED_S + 1)
    with refused(401):
        other.caller.verify()


def test_a_new_token_is_verified_also_if_the_configured_node_is_down(gateway, logins):
    call(gateway, basic("bob")).caller.admin.servers.nodes.replace("ours", {2: "second", 3: "third"}, now_s=0)
    logins.running = {"third"}
    assert call(gateway, bearer(logins, "ann")).caller.user == "ann"


# --- limits


@pytest.mark.parametrize("kind", ["password", "token"])
def test_only_a_few_new_logins_reach_the_cluster_at_once(gateway, logins, kind):
    def log_in():
        call(gateway, basic("eve", "wrong") if kind == "password" else bearer(logins, None))

    logins.meanwhile = log_in
    with refused(429):
        log_in()
    assert logins.count == LOGINS_AT_ONCE_MAX


def test_the_logins_of_strangers_do_not_delay_known_users(gateway, logins):
    def crowd():
        if logins.count < LOGINS_AT_ONCE_MAX:
            call(gateway, basic("eve", "wrong"))
        logins.meanwhile = lambda: None
        served.extend(call(gateway, header).caller.user for header in headers)

    headers, served = [basic("ann"), bearer(logins, "bob")], []
    for header in headers:
        call(gateway, header)
    logins.time.sleep(VERIFIED_S + 1)
    logins.count, logins.meanwhile = 0, crowd
    with refused(401):
        call(gateway, basic("eve", "wrong"))
    assert served == ["ann", "bob"]


def test_a_full_gateway_displaces_the_longest_idle_caller_but_not_for_a_wrong_password(gateway, logins, monkeypatch):
    monkeypatch.setattr(callers, "CALLERS_MAX", 2)
    ann, bob = call(gateway, basic("ann")).caller, call(gateway, basic("bob")).caller
    logins.time.sleep(1)
    call(gateway, basic("ann"))
    with refused(401):
        call(gateway, basic("eve", "wrong"))
    gateway.close_ended()
    assert not bob.is_ended
    call(gateway, basic("eve"))
    gateway.close_ended()
    assert is_closed(bob.admin) and not is_closed(ann.admin)


def test_a_caller_with_a_request_is_neither_displaced_nor_closed(gateway, logins, monkeypatch):
    def during():
        call(gateway, basic("ann"))
        logins.time.sleep(IDLE_S + 1)
        with refused(429):
            call(gateway, basic("bob"))
        gateway.close_ended()
        assert not caller.is_ended
        gateway.end_all()
        with refused(503):
            caller.verify()
        gateway.close_ended()
        assert not is_closed(caller.admin)

    monkeypatch.setattr(callers, "CALLERS_MAX", 1)
    caller = call(gateway, basic("ann")).caller
    call(gateway, basic("ann"), during)
    gateway.close_ended()
    assert is_closed(caller.admin)


def test_the_password_of_an_idle_caller_is_forgotten(gateway, logins):
    caller = call(gateway, basic("ann")).caller
    logins.time.sleep(IDLE_S)
    gateway.close_ended()
    assert not caller.is_ended
    logins.time.sleep(1)
    gateway.close_ended()
    assert is_closed(caller.admin) and call(gateway, basic("ann")).caller is not caller


def test_a_busy_user_leaves_requests_for_others_and_for_new_logins(gateway, logins, monkeypatch):
    async def requests():
        async with AsyncExitStack() as stack:
            for _ in range(4):
                await stack.enter_async_context(gateway.calling(basic("ann")))
            with refused(429):
                await stack.enter_async_context(gateway.calling(basic("ann")))
            await stack.enter_async_context(gateway.calling(basic("bob")))

    monkeypatch.setattr(slots, "REQUESTS_MAX", 8)
    for _ in range(2):
        asyncio.run(requests())


def test_tokens_that_are_not_verified_yet_leave_requests_for_known_users(gateway, logins, monkeypatch):
    monkeypatch.setattr(slots, "REQUESTS_MAX", 4)
    logins.meanwhile = lambda: call(gateway, bearer(logins, None))
    with refused(429):
        logins.meanwhile()
    assert logins.count == 2


def test_the_limits_of_consumers_and_streams_apply_to_each_user(logins, monkeypatch):
    monkeypatch.setattr(callers, "INSTANCES_OF_USER_MAX", 1)
    monkeypatch.setattr(callers, "READS_OF_USER_MAX", 1)
    monkeypatch.setattr("quorumlog.web.gateway.instances.Instance", Mock())
    gateway = Callers(ServerSettings(WITH_LOGINS))
    for user, is_admitted in (("ann", True), ("ann", False), ("bob", True)):
        caller = call(gateway, basic(user)).caller
        with nullcontext() if is_admitted else refused(429):
            caller.instances.create("group", f"number {len(caller.instances)}", Mock())
        with nullcontext() if is_admitted else refused(429):
            caller.reads.take(user)


def test_without_logins_one_client_may_have_all_requests(monkeypatch):
    monkeypatch.setattr(slots, "REQUESTS_MAX", 4)
    requests = Requests()
    with ExitStack() as stack:
        for _ in range(4):
            stack.enter_context(requests.user_slot(None))
        with refused(429):
            stack.enter_context(requests.user_slot(None))


def test_unverified_callers_share_the_request_limit_of_one_user(monkeypatch):
    monkeypatch.setattr(slots, "REQUESTS_MAX", 4)
    requests = Requests()
    with requests.unverified_slot(), requests.unverified_slot():
        with refused(429), requests.unverified_slot():
            pass
        with requests.user_slot("new logins"):
            pass


def test_one_user_cannot_take_all_consumers():
    consumers = Slots("consumers", total_max=3, of_user_max=2)
    for user, is_admitted in [("ann", True), ("ann", True), ("ann", False), ("bob", True), ("bob", False)]:
        with nullcontext() if is_admitted else refused(429):
            consumers.take(user)
    consumers.release("ann")
    consumers.take("ann")
    without_logins = Slots("consumers", total_max=3, of_user_max=2)
    for _ in range(3):
        without_logins.take(None)
