"""Tests of push subscriptions on a secured cluster when sessions expire, ACLs are revoked or users are deleted."""

import itertools
import threading
from contextlib import ExitStack, closing
from unittest.mock import Mock

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, AdminError, connection
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.backup import subscriptions as backup
from quorumlog.admin.settings.oauth import TokenError
from quorumlog.admin.subscriptions import control, stored
from quorumlog.admin.subscriptions.status import status_of
from quorumlog.web.gateway.push import AllowList, Pusher, pusher
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey
from tests.cluster.listeners import cluster_with
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.process]

SESSION_S = 2
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster():
    settings = {"super_users": "User:ANONYMOUS", "connections_max_reauth_ms": SESSION_S * 1000}
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, **settings) as running:
        yield running


def rule(user, operation, kind, name):
    return Acl(kind, PatternType.LITERAL, name, f"User:{user}", "*", operation, Permission.ALLOW)


class SecuredSubscription:
    """A push subscription with its owner, topic and receiver, and a separate user for the gateway.

    The owner, the topic and the subscription share one name.
    """

    def __init__(self, cluster, stack):
        self.cluster, self.stack, self.name = cluster, stack, f"ann{next(NUMBERS)}"
        name, gateway = self.name, f"{self.name}-gateway"
        self.root, self.hook = stack.enter_context(Admin(cluster.bootstrap_servers)), stack.enter_context(Hook())
        self.reading = rule(name, Operation.READ, ResourceType.TOPIC, name)
        self.listing = rule(gateway, Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER, "kafka-cluster")
        others = [
            *(rule(one, Operation.ALL, ResourceType.GROUP, name) for one in (name, gateway)),
            rule(name, Operation.ALL, ResourceType.TOPIC, f"dlq.{name}"),
            rule(gateway, Operation.READ, ResourceType.TOPIC, name),
        ]
        self.root.acls.create([self.reading, self.listing, *others])
        self.root.topics.create(name, partitions=1)
        self.user, self.pusher = self.login(name), self.login(gateway)
        control.create(self.user, control.SubscriptionSpec(name, name, control.PushEndpoint(self.hook.url), backoff_ms=10))

    def login(self, name):
        self.root.users.create(name, "secret")
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": name, "sasl.password": "secret"}
        return self.stack.enter_context(Admin({"bootstrap.servers": self.cluster.bootstrap("SECURED"), **login}))

    def start_gateway(self):
        self.stack.enter_context(Pusher(self.pusher.servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1))
        wait_until(lambda: self.status().gateways)

    def write(self, value):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap_servers})
        producer.produce(self.name, value)
        assert producer.flush(30) == 0

    def status(self):
        return status_of(self.root, stored.read_subscription(self.root, self.name))


@pytest.fixture
def trial(cluster):
    with ExitStack() as stack:
        yield SecuredSubscription(cluster, stack)


@pytest.mark.extended
def test_a_request_that_outlasts_the_login_is_not_repeated(trial):
    trial.hook.respond = lambda _: threading.Event().wait(1.5 * SESSION_S) or 204
    trial.start_gateway()
    trial.write("one")
    wait_until(lambda: trial.status().backlog == 0)
    assert trial.hook.bodies() == ["one"]


@pytest.mark.extended
def test_a_connection_stays_open_if_the_identity_provider_has_no_new_token(trial, monkeypatch):
    with closing(connection.Connection(trial.cluster.bootstrap("SECURED"), trial.user.servers.security, "test", 30)) as line:
        monkeypatch.setattr(connection, "_login", Mock(side_effect=TokenError("status 503")))
        line.renew_login(30)
        monkeypatch.undo()
        line.renew_login(30)
        assert line.send(OutgoingRequest(ApiKey.METADATA, {"topics": []}), 30).brokers


@pytest.mark.extended
def test_a_gateway_pushes_only_while_it_can_confirm_its_subscriptions(trial, monkeypatch):
    monkeypatch.setattr(pusher, "CONFIRMED_S", 2)
    trial.start_gateway()
    trial.root.acls.delete([trial.listing])
    wait_until(lambda: not trial.status().gateways)
    trial.write("one")
    assert "cannot read the subscriptions" in wait_until(lambda: trial.status().last_failure).reason
    assert (trial.status().backlog, trial.hook.requests) == (1, [])
    trial.root.acls.create([trial.listing])
    assert trial.hook.wait_for(1)[0].body == b"one"


def test_records_wait_while_the_owner_may_not_read_them(trial):
    trial.start_gateway()
    control.rotate(trial.root, trial.name, overlap_ms=0)
    control.resume(trial.root, trial.name)
    trial.root.acls.delete([trial.reading])
    assert (trial.status().state, trial.status().owner) == ("denied", f"User:{trial.name}")
    wait_until(lambda: not trial.status().gateways)
    trial.write("private")
    with pytest.raises(AdminError, match=f"its owner User:{trial.name} lacks READ on topic"):
        control.resume(trial.root, trial.name)
    assert (trial.status().backlog, trial.hook.requests) == (1, [])
    trial.root.acls.create([trial.reading])
    assert trial.hook.wait_for(1)[0].body == b"private"


@pytest.mark.extended
def test_a_user_lists_and_deletes_its_subscription_without_the_topic(trial):
    trial.start_gateway()
    trial.root.acls.delete([trial.reading])
    assert [status_of(trial.user, one).state for one in stored.visible_subscriptions(trial.user)] == ["denied"]
    control.delete(trial.user, trial.name)
    assert (stored.find_subscription(trial.root, trial.name), trial.root.groups.find(trial.name)) == (None, None)


@pytest.mark.extended
def test_the_subscription_of_a_deleted_user_stops_until_another_takes_it(trial):
    trial.root.users.delete(trial.name)
    assert trial.status().state == "denied"
    control.alter(trial.root, trial.name, control.PushEndpoint(trial.hook.url))
    assert (trial.status().state, trial.status().owner) == ("running", "User:ANONYMOUS")


def test_a_user_can_neither_name_another_owner_nor_remove_itself(trial):
    for owner, topic in itertools.product(["User:ANONYMOUS 127.0.0.1", "", None], [{}, {"topic": trial.name}, {"topic": None}]):
        with pytest.raises(AdminError, match=r"CLUSTER_AUTHORIZATION_FAILED|INVALID_CONFIG"):
            trial.user.configs.alter(stored.resource_of(trial.name), {"owner": owner, **topic})
    assert trial.status().owner == f"User:{trial.name}"


@pytest.mark.extended
def test_a_subscription_of_an_older_version_runs_and_gets_its_owner_with_the_next_change(trial):
    trial.root.configs.alter(stored.resource_of(trial.name), {"topic": trial.name, "owner": None})
    assert (trial.status().state, trial.status().owner) == ("running", None)
    control.resume(trial.user, trial.name)
    assert trial.status().owner == f"User:{trial.name}"


@pytest.mark.extended
def test_a_restore_keeps_the_owner_or_says_that_it_cannot(trial):
    saved = backup.read_subscriptions(trial.root)
    for admin, owner, count in [(trial.root, trial.name, 0), (trial.pusher, f"{trial.name}-gateway", 1)]:
        control.delete(trial.root, trial.name)
        planned, notes = backup.plan_subscriptions(admin, saved, {trial.name: trial.name})
        backup.restore_subscriptions(admin, planned)
        assert (trial.status().owner, len(notes)) == (f"User:{owner}", count)
