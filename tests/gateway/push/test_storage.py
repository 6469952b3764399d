"""Tests of how the cluster stores push subscriptions and their secrets, and which users may read or change them."""

import asyncio
import time
from dataclasses import replace
from functools import reduce
from unittest.mock import Mock, patch

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.subscriptions import control, stored
from quorumlog.admin.subscriptions.status import status_of
from quorumlog.metadata.configs.subscription import TENANT_SUBSCRIPTIONS_MAX, check_subscription_config, with_paused_subscriptions
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import ConfigRecord, ResourceKind
from quorumlog.metadata.replay import replay
from quorumlog.testing import Cluster
from quorumlog.web.gateway.push import AllowList, Pusher, pusher
from quorumlog.wire.errors import ClusterError
from tests.cluster.listeners import cluster_with
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve

URL = "http://hook.test/"


def spec(name, topic, url=URL, **more):
    return control.SubscriptionSpec(name, topic, control.PushEndpoint(url), **more)


def test_a_snapshot_has_the_secret_and_a_backup_has_none():
    image = Image("c")
    hidden = ("signing.secret", "signing.old.secret", "signing.older.secrets", "authorization.header")
    for key, value in {"url": URL, "state": "running", **dict.fromkeys(hidden, "whsec_a")}.items():
        image = replay(image, ConfigRecord(ResourceKind.SUBSCRIPTION, "s", key, value))
    assert load_image(dump_image(image)).subscription_configs == image.subscription_configs
    assert "whsec" not in repr(image)
    assert dict(with_paused_subscriptions(image).subscription_configs["s"]) == {"url": URL, "state": "paused"}


def test_a_tenant_cannot_take_all_subscriptions_of_the_cluster():
    settings = {"id": "0" * 32, "topic": "shop.orders", "topic.id": "0" * 36, "url": URL}

    def created(before, name):
        image = reduce(replay, [ConfigRecord(ResourceKind.SUBSCRIPTION, name, *one) for one in settings.items()], before)
        check_subscription_config(before, image, name, settings)
        return image

    image = replay(Image("c"), ConfigRecord(ResourceKind.TENANT, "shop", "prefix", "shop."))
    full = reduce(created, [f"shop.{number}" for number in range(TENANT_SUBSCRIPTIONS_MAX)], image)
    with pytest.raises(ClusterError, match="tenant 'shop' can have at most 100 subscriptions"):
        created(full, "shop.more")
    assert len(created(created(full, "shop.0"), "bank.0").subscription_configs) == TENANT_SUBSCRIPTIONS_MAX + 1


def test_each_secret_keeps_its_own_overlap_and_none_is_described():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        endpoint = control.PushEndpoint(URL, authorization="Bearer whsec")
        secrets = [control.create(admin, control.SubscriptionSpec("s", cluster.create_topic("orders"), endpoint))]
        secrets += [control.rotate(admin, "s", overlap_ms=hours * 3_600_000) for hours in range(10, 0, -1)]
        held = stored.read_secrets(admin, ["s"])[0]["s"]
        for hours in range(11):
            assert {*held.valid_at(time.time() + (hours + 0.5) * 3600)} == {secrets[-1], *secrets[: 10 - hours]}
        assert "whsec" not in f"{admin.configs.describe(stored.resource_of('s'))} {held} {endpoint}"
        control.rotate(admin, "s", overlap_ms=60_000, warn=(warnings := []).append)
        assert "keeps 10 old secrets" in warnings[0]


@pytest.fixture
def admin():
    """An admin client of a new cluster that has the push subscription "s" on the topic "orders"."""
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        control.create(admin, spec("s", cluster.create_topic("orders")))
        yield admin


def test_a_rotation_does_not_overwrite_a_simultaneous_one(admin):
    with patch.object(control, "read_secrets", return_value=stored.read_secrets(admin, ["s"])):
        control.rotate(admin, "s", overlap_ms=60_000)
        with pytest.raises(AdminError, match="another rotation"):
            control.rotate(admin, "s", overlap_ms=60_000)


def test_an_authorization_header_stays_with_its_url(admin):
    before, gateway = stored.read_subscriptions(admin, ["s"]), Pusher(admin.servers, AllowList([]), resolve=resolve)
    control.alter(admin, "s", control.PushEndpoint("http://new.test/", authorization="Bearer new"))
    with gateway._admin, patch.object(pusher, "read_subscriptions", return_value=before):
        subscription, secrets = gateway._read()["s"]
    assert (subscription.url, secrets.authorization) == ("http://new.test/", "Bearer new")
    with pytest.raises(AdminError, match="another server"):
        admin.configs.alter(stored.resource_of("s"), {"topic": "orders", "url": URL})


def test_a_failed_poll_of_many_subscriptions_is_repeated_soon(admin):
    gateway, many = Pusher(admin.servers, AllowList([]), resolve=resolve), dict.fromkeys(range(1_000), Mock())
    stopping, read = Mock(is_set=Mock(side_effect=[False, False, True])), Mock(side_effect=[many, None])
    with gateway._admin, patch.multiple(gateway, _running=many, _read=read, _adjust=Mock(), _stopping=stopping):
        asyncio.run(gateway._keep_polling())
    assert [one.args for one in stopping.wait.call_args_list] == [(10,), (1,)]


def test_the_controller_refuses_what_would_evade_the_checks():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        control.create(admin, spec("s", cluster.create_topic("orders")))
        control.pause(admin, "s")
        first = stored.read_subscription(admin, "s")
        for changes, reason in [
            ({"url": "http://other.test/"}, "must give topic again"),
            ({"state": "running"}, "must give topic again"),
            ({"topic": "other"}, "cannot change"),
            ({"topic": "orders", "id": "0" * 32}, "exists already"),
            ({"topic": "orders", "signing.secret": "hunter2"}, r"'s': a secret must be whsec_ and 24 to 64 bytes in base64 \("),
            ({"topic": "orders", "signing.secret": None, "state": "running"}, "has no secret"),
            ({"topic": "orders", "url": "http://a.test:99999/"}, "needs a host"),
            ({"topic": "orders", "url": "http://a.test/\r\nb"}, "without blanks"),
            ({"topic": "orders", "filter": "a"}, "is not NAME=VALUE"),
        ]:
            with pytest.raises(AdminError, match=reason):
                admin.configs.alter(stored.resource_of("s"), changes)
        assert admin.configs.describe(stored.resource_of("s"))["signing.secret"].value is None
        for earlier in (replace(first, url=URL + "old"), replace(first, id="0" * 32)):
            with pytest.raises(AdminError, match="INVALID_CONFIG"):
                stored.report_failure(admin, earlier, "a late 410", disables=True)
        assert stored.read_subscription(admin, "s") == first
        control.delete(admin, "s")
        with pytest.raises(AdminError, match="does not exist"):
            stored.report_failure(admin, first, "too late")
        assert stored.subscription_names(admin) == []


@pytest.mark.slow
@pytest.mark.process
def test_a_user_gets_only_topics_that_it_may_read_and_sees_only_its_own():
    topic, group, whole = ResourceType.TOPIC, ResourceType.GROUP, ResourceType.CLUSTER
    rules = [
        *[("ann", kind, "ann.", Operation.ALL) for kind in (topic, group)],
        ("ann", topic, "dlq.ann.", Operation.ALL),
        ("ann", topic, "payroll", Operation.DESCRIBE),
        ("viewer", group, "ann.", Operation.DESCRIBE_CONFIGS),
        ("pusher", topic, "ann.", Operation.READ),
        *[("pusher", group, "ann.", one) for one in (Operation.READ, Operation.ALTER_CONFIGS)],
    ]
    acls = [Acl(kind, PatternType.PREFIXED, name, f"User:{user}", "*", may, Permission.ALLOW) for user, kind, name, may in rules]
    acls.append(
        Acl(whole, PatternType.LITERAL, "kafka-cluster", "User:pusher", "*", Operation.DESCRIBE_CONFIGS, Permission.ALLOW)
    )
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers) as root,
        Hook() as hook,
    ):

        def user(name):
            root.users.create(name, "secret")
            login = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": name, "sasl.password": "secret"}
            return Admin({"bootstrap.servers": cluster.bootstrap("SECURED"), **login})

        root.acls.create(acls)
        for name in ("payroll", "ann.orders"):
            root.topics.create(name, partitions=1)
        control.create(root, spec("theirs", "payroll", hook.url))
        control.create(root, spec("ann.planted", "payroll", hook.url))
        with user("ann") as ann, user("viewer") as viewer, user("pusher") as pusher:
            secret = control.create(ann, spec("ann.hook", "ann.orders", hook.url))
            for attempt in (
                lambda: control.create(ann, spec("ann.theft", "payroll", hook.url)),
                lambda: control.alter(ann, "ann.planted", control.PushEndpoint(hook.url + "b")),
                lambda: ann.configs.alter(stored.resource_of("ann.planted"), {"topic": " payroll ", "url": hook.url + "b"}),
                lambda: control.pause(ann, "theirs"),
                lambda: Pusher(ann.servers, AllowList([LOOPBACK]), resolve=resolve).__enter__(),
            ):
                with pytest.raises(AdminError, match="AUTHORIZATION_FAILED"):
                    attempt()
            assert [one.name for one in stored.visible_subscriptions(ann)] == ["ann.hook", "ann.planted"]
            assert stored.read_secrets(ann, ["theirs"])[0] == stored.read_secrets(viewer, ["ann.hook"])[0] == {}
            assert stored.read_secrets(pusher, ["ann.hook"])[0]["ann.hook"].current == secret
            with Pusher(pusher.servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1):
                producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
                producer.produce("ann.orders", "one")
                assert producer.flush(30) == 0
                assert hook.wait_for(1)[0].body == b"one"
                assert status_of(ann, stored.read_subscription(ann, "ann.hook")).gateways == 1
                control.delete(ann, "ann.hook")


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_a_tenant_needs_no_acl_and_reaches_nothing_of_another():
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers) as root,
    ):
        root.users.create("ann", "secret")
        for tenant, users in (("shop", ["ann"]), ("bank", [])):
            root.tenants.create(tenant, users=users)
            root.topics.create(f"{tenant}.orders", partitions=1)
        control.create(root, spec("bank.hook", "bank.orders"))
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": "ann", "sasl.password": "secret"}
        with Admin({"bootstrap.servers": cluster.bootstrap("SECURED"), **login}) as ann:
            control.create(ann, spec("shop.hook", "shop.orders"))
            (own,) = stored.visible_subscriptions(ann)
            assert status_of(ann, own).dead_letters == "shop.dlq.hook"
            theft = {"id": "0" * 32, "topic": "bank.orders", "topic.id": "0" * 36, "url": URL}
            with pytest.raises(AdminError, match="TOPIC_AUTHORIZATION_FAILED"):
                ann.configs.alter(stored.resource_of("shop.theft"), theft)
            assert stored.read_subscriptions(ann, ["bank.hook"])[0] == stored.read_secrets(ann, ["bank.hook"])[0] == {}
            control.delete(ann, "shop.hook")
