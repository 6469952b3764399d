"""Tests of console logins and sessions against a real cluster with SASL."""

from dataclasses import replace
from itertools import islice

import pytest

from quorumlog.admin import Admin, Security, Servers
from quorumlog.admin.acls import Operation, ResourceType
from quorumlog.admin.grants import acls_for
from quorumlog.web.console import viewers
from tests.cluster.listeners import cluster_with
from tests.support.waiting import wait_until
from tests.web.conftest import PASSWORD, Api
from tests.web.producing import filled

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_each_person_has_their_own_permissions_and_never_those_of_the_console(serve, secured):
    secured.create_topic("private")
    own = replace(secured.servers, security=replace(secured.servers.security, user="admin", password=PASSWORD))
    admin = serve(own)
    assert admin.get("topics/names", expect=401)["error"]["kind"] == "login"
    assert "private" in admin.log_in("admin").get("topics/names")
    ann = Api(admin.console).log_in("ann")
    assert ann.get("topics/names") == [] and ann.get("cluster/map")["total"] == 0
    overview = ann.get("cluster")
    assert (overview["is_healthy"], overview["reasons"]) == (False, []) and "clocks" in " ".join(overview["unchecked"])
    assert ann.send("PUT", "node", {"node": 1, "service": "drained"}, expect=403)["error"]["kind"] == "not permitted"
    assert ann.get("cluster/events", expect=403)
    ann.http.close()


def test_a_wrong_password_is_refused_and_a_cookie_ends_with_its_session(serve, secured):
    api = serve(secured.servers)
    assert "wrong user name or password" in api.post("session", {"user": "ann", "password": "x"}, expect=401)["error"]["message"]
    cookies = dict(api.log_in("ann").http.cookies)
    assert api.get("session")["user"] == "ann" and PASSWORD not in str(cookies)
    assert api.send("DELETE", "session")["needs_login"]
    api.http.cookies.update(cookies)
    api.get("cluster", expect=401)


def test_a_user_with_only_the_other_scram_mechanism_logs_in_and_reads(serve, secured):
    topic = filled(secured, [{"value": "x"}])
    with Admin(secured.bootstrap_servers) as admin:
        admin.users.create("cleo", PASSWORD, mechanisms=["SCRAM-SHA-256"])
        admin.acls.create(acls_for(["User:cleo"], [(Operation.READ, (ResourceType.TOPIC, topic))]))
    assert len(serve(secured.servers).log_in("cleo").post("records/page", {"topic": topic})["records"]) == 1


def test_a_session_ends_when_its_user_is_deleted(serve, secured, monkeypatch):
    monkeypatch.setattr(viewers, "VERIFIED_S", 0)
    with Admin(secured.bootstrap_servers) as admin:
        admin.users.create("bob", PASSWORD)
        api = serve(secured.servers).log_in("bob")
        api.get("cluster")
        admin.users.delete("bob")
    api.get("cluster", expect=401)


@pytest.mark.extended
def test_sessions_begin_and_end_also_if_the_first_node_of_the_console_is_down(serve, monkeypatch):
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, super_users="User:bob;User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        admin.users.create("bob", PASSWORD)
        api = serve(Servers(cluster.bootstrap("SECURED").split(",")[0], Security("SASL_PLAINTEXT")))
        wait_until(lambda: api.http.post("session", json={"user": "bob", "password": PASSWORD}).is_success)
        api.get("topics/names")
        cluster.stop(cluster.nodes[0].node_id)
        api.log_in("bob")
        admin.users.delete("bob")
        monkeypatch.setattr(viewers, "VERIFIED_S", 0)
        wait_until(lambda: api.get("session")["user"] is None)


@pytest.mark.extended
def test_a_tail_ends_when_the_password_changes_although_no_request_follows(serve, secured, monkeypatch):
    monkeypatch.setattr(viewers, "VERIFIED_S", 0.5)
    with Admin(secured.bootstrap_servers) as admin:
        api = serve(secured.servers).log_in("admin")
        try:
            with api.http.stream("POST", "records/tail", json={"topic": secured.create_topic()}) as response:
                admin.users.create("admin", "another password", replace=True)
                *_, last = islice(response.iter_lines(), 25)
            assert "refuses this login" in last
            api.get("cluster", expect=401)
        finally:
            admin.users.create("admin", PASSWORD, replace=True)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("limit", ["IDLE_S", "LIFETIME_S"])
def test_a_session_expires(serve, secured, monkeypatch, limit):
    api = serve(secured.servers).log_in("ann")
    monkeypatch.setattr(viewers, limit, 0)
    api.get("cluster", expect=401)


@pytest.mark.extended
def test_one_user_cannot_take_all_sessions(serve, secured, monkeypatch):
    monkeypatch.setattr(viewers, "SESSIONS_OF_USER_MAX", 1)
    monkeypatch.setattr(viewers, "SESSIONS_MAX", 1)
    first = serve(secured.servers).log_in("ann")
    second = Api(first.console).log_in("ann")
    first.get("cluster", expect=401)
    first.post("session", {"user": "admin", "password": PASSWORD}, expect=429)
    second.get("cluster")
    second.http.close()
