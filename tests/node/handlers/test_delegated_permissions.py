"""Tests that a user who configures a subscription, mirror or similar needs the permissions that it will use."""

import base64
from dataclasses import replace

import pytest

from quorumlog.metadata.configs.subscription import AUTHORIZATION, AUTHORIZATION_REQUIRED, SECRET
from quorumlog.security.authorizer import REFUSALS
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.fakes.virtual_time import run
from tests.node.handlers.acls import ALICE, acl_for, node_with_acls
from tests.node.handlers.any_api import create

TOPIC, BROKER, GROUP, MIRROR, TENANT, SUBSCRIPTION = 2, 4, 32, 100, 101, 102
ROOT, BOB = Client("10.0.0.1"), Client("10.0.0.3", principal=Principal("bob"))
SIGNING_SECRET = "whsec_" + base64.b64encode(bytes(24)).decode()
URL = "https://receiver.invalid/hook"
CONFIGURE, READ_GROUP = (acl_for(operation, ResourceType.GROUP, "s") for operation in (Operation.ALTER_CONFIGS, Operation.READ))
READ_TOPIC = acl_for(Operation.READ, ResourceType.TOPIC, "t")
ALTER_CLUSTER = acl_for(Operation.ALTER, ResourceType.CLUSTER)
CONFIGURE_CLUSTER = acl_for(Operation.ALTER_CONFIGS, ResourceType.CLUSTER)
SOURCE = {"bootstrap.servers": "127.0.0.1:1", "state": "paused"}
DLQ, COPIES = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"
OF_OWNER = [CONFIGURE, READ_GROUP, READ_TOPIC]


class SecuredNode:
    """A node that enforces ACLs, with the topic `t`. Its subscription or mirror has the name `s`."""

    def __init__(self):
        self.stage = node_with_acls()

    async def permit(self, *acls):
        """Replace all ACLs."""
        anything = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
        names = dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
        await self.stage.ask(ApiKey.DELETE_ACLS, 3, {"filters": [anything | names]})
        fields = ("resource_type", "resource_name", "principal", "host", "operation")
        creations = [
            {name: getattr(acl, name) for name in fields}
            | {"resource_pattern_type": acl.pattern_type, "permission_type": acl.permission}
            for acl in acls
        ]
        await self.stage.ask(ApiKey.CREATE_ACLS, 3, {"creations": creations})

    async def alter(self, client, settings, kind=SUBSCRIPTION, name="s", operation=0):
        configs = [
            {"name": key, "config_operation": 1 if value is None else operation, "value": value}
            for key, value in settings.items()
        ]
        request = {"resources": [{"resource_type": kind, "resource_name": name, "configs": configs}]}
        return (await self.stage.ask_as(client, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, request))["responses"][0]["error_code"]

    async def check_needs(self, acls, settings, kind, *, beside=(CONFIGURE_CLUSTER,), **options):
        """Check that a change is refused without any one of the ACLs, and then make it with all of them."""
        for missing in acls:
            await self.permit(*beside, *(acl for acl in acls if acl != missing))
            assert await self.alter(ALICE, settings, kind, **options) == REFUSALS[missing.resource_type], missing
        await self.permit(*beside, *acls)
        assert await self.alter(ALICE, settings, kind, **options) == ErrorCode.none

    async def subscribe(self, client, **more):
        topic_id = str(self.stage.node.cluster.image.topics["t"].topic_id)
        settings = {"id": "0" * 32, "topic": "t", "topic.id": topic_id, "url": URL, SECRET: SIGNING_SECRET, "state": "running"}
        return await self.alter(client, settings | more)

    async def describe(self, client=ROOT, keys=None):
        """Return the settings of the subscription `s` as the client sees them, or the error code."""
        request = {"resources": [{"resource_type": SUBSCRIPTION, "resource_name": "s", "configuration_keys": keys}]}
        [result] = (await self.stage.ask_as(client, ApiKey.DESCRIBE_CONFIGS, 4, request))["results"]
        return result["error_code"] or {entry["name"]: entry["value"] for entry in result["configs"]}


def on_node(scenario):
    async def main():
        node = SecuredNode()
        await node.stage.start()
        await create(node.stage, "t")
        await node.permit(*OF_OWNER)
        await scenario(node)
        await node.stage.node.stop()

    run(main())


def test_a_subscription_needs_the_permissions_of_a_consumer_and_runs_only_while_its_owner_has_them():
    async def scenario(node):
        await node.permit(CONFIGURE, READ_GROUP)
        assert await node.subscribe(ALICE) == ErrorCode.topic_authorization_failed
        await node.permit(CONFIGURE, READ_TOPIC)
        assert await node.subscribe(ALICE) == ErrorCode.group_authorization_failed
        await node.permit(*OF_OWNER)
        assert await node.subscribe(ALICE) == ErrorCode.none
        for acls, state in (
            ([READ_GROUP], "denied"),
            ([READ_TOPIC], "denied"),
            ([READ_GROUP, replace(READ_TOPIC, host=BOB.host)], "denied"),
            ([READ_GROUP, replace(READ_TOPIC, host=ALICE.host)], "running"),
        ):
            await node.permit(*acls)
            assert await node.describe(keys=["state", "owner"]) == {"state": state, "owner": "User:alice 10.0.0.2"}

    on_node(scenario)


def test_another_user_becomes_the_owner_by_choosing_the_url_but_not_by_resuming():
    async def scenario(node):
        await node.subscribe(ALICE, state="paused")
        await node.permit(*(replace(acl, principal="User:bob") for acl in OF_OWNER))
        assert await node.alter(BOB, {"topic": "t", "state": "running"}) == ErrorCode.policy_violation
        assert await node.alter(BOB, {"topic": "t", "timeout.ms": "500"}) == ErrorCode.none
        assert await node.describe(keys=["state", "owner"]) == {"state": "paused", "owner": "User:alice 10.0.0.2"}
        assert await node.alter(BOB, {"topic": "t", "url": URL, "state": "running"}) == ErrorCode.none
        assert await node.describe(keys=["state", "owner"]) == {"state": "running", "owner": "User:bob 10.0.0.3"}

    on_node(scenario)


def test_only_an_administrator_can_name_another_owner_or_none():
    async def scenario(node):
        assert await node.subscribe(ALICE, owner="User:alice 10.0.0.2") == ErrorCode.none
        for owner in ("User:ANONYMOUS 10.0.0.1", None):
            await node.permit(*OF_OWNER)
            assert await node.alter(ALICE, {"topic": "t", "owner": owner}) == ErrorCode.cluster_authorization_failed
            await node.permit(*OF_OWNER, ALTER_CLUSTER)
            assert await node.alter(ALICE, {"topic": "t", "owner": owner}) == ErrorCode.none
        assert (await node.describe())["state"] == "running"
        assert await node.alter(ALICE, {"state": "paused"}) == ErrorCode.none  # it needs no READ, so it makes no owner
        assert not (await node.describe()).get("owner")
        assert await node.alter(ALICE, {"topic": "t"}) == ErrorCode.none
        assert await node.alter(ALICE, {"topic": "t", "state": "running"}) == ErrorCode.none
        assert await node.describe(keys=["owner"]) == {"owner": "User:alice 10.0.0.2"}

    on_node(scenario)


def test_the_subscription_of_a_deleted_user_stops_although_its_acls_remain():
    async def scenario(node):
        user = {"name": "urn:ann b", "mechanism": 1}
        credential = user | {"iterations": 4_096, "salt": b"salt", "salted_password": bytes(32)}
        await node.stage.ask(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"upsertions": [credential]})
        await node.permit(*(replace(acl, principal="User:urn:ann b") for acl in OF_OWNER))
        assert await node.subscribe(Client("10.0.0.4", principal=Principal(user["name"]))) == ErrorCode.none
        assert await node.describe(keys=["state", "owner"]) == {"state": "running", "owner": "User:urn:ann%20b 10.0.0.4 account"}
        await node.stage.ask(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"deletions": [user]})
        assert await node.describe(keys=["state"]) == {"state": "denied"}

    on_node(scenario)


@pytest.mark.parametrize("more", [{}, {"owner": None}], ids=["the node deletes the owner", "the client does"])
def test_a_subscription_is_deleted_without_the_permission_to_read_its_topic(more):
    async def scenario(node):
        await node.subscribe(ALICE)
        await node.permit(CONFIGURE)
        settings = dict.fromkeys(("id", "topic", "topic.id", "url", SECRET, "state"))
        assert await node.alter(ALICE, settings | more) == ErrorCode.none
        assert await node.describe() == {}

    on_node(scenario)


def test_the_secrets_of_a_subscription_are_shown_only_by_name_to_a_client_that_could_replace_them():
    async def scenario(node):
        await node.subscribe(ALICE)
        assert await node.describe(ALICE, [SECRET]) == {SECRET: SIGNING_SECRET}
        assert (
            await node.alter(ALICE, {"topic": "t", AUTHORIZATION: "Bearer a", AUTHORIZATION_REQUIRED: "true"}) == ErrorCode.none
        )
        assert await node.describe(ALICE, [SECRET, AUTHORIZATION]) == {SECRET: SIGNING_SECRET, AUTHORIZATION: "Bearer a"}
        for acls in ([CONFIGURE], [READ_GROUP, acl_for(Operation.DESCRIBE_CONFIGS, ResourceType.GROUP, "s")]):
            await node.permit(*acls)
            assert await node.describe(ALICE, [SECRET, AUTHORIZATION]) == ErrorCode.group_authorization_failed
            assert {SIGNING_SECRET, "Bearer a"}.isdisjoint((await node.describe(ALICE)).values())
            assert not (await node.describe(ALICE, [AUTHORIZATION])).get(AUTHORIZATION)

    on_node(scenario)


def test_the_path_of_a_url_is_shown_only_to_a_client_that_could_change_it():
    async def scenario(node):
        await node.subscribe(ALICE)
        assert (await node.describe(ALICE))["url"] == URL
        await node.permit(READ_GROUP, acl_for(Operation.DESCRIBE_CONFIGS, ResourceType.GROUP, "s"))
        hidden = (await node.describe(ALICE))["url"]
        assert hidden == "https://receiver.invalid/(hidden)"
        assert await node.subscribe(ROOT, url=hidden) == ErrorCode.invalid_config
        assert await node.subscribe(ROOT, url=hidden, state="paused") == ErrorCode.none

    on_node(scenario)


def on(name, operations, kind=ResourceType.TOPIC, **fields):
    return [replace(acl_for(Operation[operation], kind, name), **fields) for operation in operations.split()]


@pytest.mark.parametrize("switch", ["acls", "rules", "standby"])
def test_only_an_administrator_chooses_the_source_of_a_mirror_that_copies_acls(switch):
    async def scenario(node):
        beside = [CONFIGURE_CLUSTER, *on("*", "ALL")]
        await node.check_needs([], SOURCE | {"topics": "a", switch: "false"}, MIRROR, beside=beside)
        for change in ({switch: " TRUE"}, SOURCE, {"ssl.endpoint.identification.algorithm": "none"}):
            await node.check_needs([ALTER_CLUSTER], change, MIRROR, beside=beside)
        await node.check_needs([ALTER_CLUSTER] if switch == "acls" else [], {"topics": "b"}, MIRROR, beside=beside)
        for change in ({"throttle.bytes.per.second": "5"}, {"state": "ended"}):
            await node.check_needs([], change, MIRROR)
        await node.check_needs([], dict.fromkeys(node.stage.node.cluster.image.mirror_configs["s"]), MIRROR)

    on_node(scenario)


def test_a_mirror_needs_the_permissions_for_what_a_change_adds():
    async def scenario(node):
        await node.check_needs(on("a", "CREATE WRITE"), SOURCE | {"topics": "a"}, MIRROR)
        await node.check_needs(on("a", "CREATE WRITE"), {"bootstrap.servers": "127.0.0.1:2"}, MIRROR, operation=2)
        await node.check_needs(on("b", "CREATE WRITE"), {"topics": "b"}, MIRROR, operation=2)
        await node.check_needs([], {"topics": "b"}, MIRROR, operation=3)
        await node.check_needs(on("_schemas", "CREATE WRITE"), {"schemas": "true"}, MIRROR)
        await node.check_needs(on("t", "WRITE DELETE ALTER ALTER_CONFIGS"), {"topics.existing": "t", "schemas": None}, MIRROR)
        await node.check_needs([CONFIGURE, READ_GROUP, *on("*", "READ WRITE")], {"groups.pattern": "s"}, MIRROR)

    on_node(scenario)


def test_an_administrators_mirror_of_acls_cannot_be_widened_by_another_user():
    async def scenario(node):
        narrow = {"topics.pattern": "(a|b|c)-eu", "groups.pattern": ".*-dr", "acls": "true"}
        assert await node.alter(ROOT, SOURCE | narrow, MIRROR) == ErrorCode.none
        await node.permit(CONFIGURE_CLUSTER)
        for change in ({"topics.pattern": ".*"}, {"groups.pattern": ".*"}, {"topics": "b"}, {"ssl.certificate.pem": "other"}):
            assert await node.alter(ALICE, change, MIRROR) == ErrorCode.cluster_authorization_failed, change

    on_node(scenario)


def test_a_pattern_needs_the_permissions_for_every_name_that_it_can_match():
    async def scenario(node):
        async def accepts(pattern):
            code = await node.alter(ALICE, SOURCE | {"topics.pattern": pattern}, MIRROR)
            assert code in (ErrorCode.none, ErrorCode.topic_authorization_failed)
            return code == ErrorCode.none

        await node.permit(CONFIGURE_CLUSTER, *on("shop.", "ALL", pattern_type=PatternType.PREFIXED), *on("a", "ALL"))
        for pattern in (r"shop\..*", r"^a$|shop\.\d+", "a"):
            assert await accepts(pattern), pattern
        for pattern in ("shop.*", r"shop\.?x", r"shop\.{0}x", r"shop\.x|hr", r"shop\.(?i)|a", "a+", ".*"):
            assert not await accepts(pattern), pattern
        await node.permit(CONFIGURE_CLUSTER, *on("*", "ALL"), *on("pay", "WRITE", permission=Permission.DENY))
        assert (await accepts("p.*"), await accepts("q.*")) == (False, True)
        await node.permit(CONFIGURE_CLUSTER, *on("*", "ALL", principal="User:*"))
        assert await accepts(".*")
        assert await node.alter(ROOT, {"prefix": "hr."}, TENANT) == ErrorCode.none
        assert not await accepts(".*")

    on_node(scenario)


def test_only_an_administrator_decides_who_belongs_to_a_tenant():
    async def scenario(node):
        for change in ({"prefix": "hr."}, {"user.bob": "true"}, {"user.bob": None}):
            await node.check_needs([ALTER_CLUSTER], change, TENANT)
        await node.check_needs([], {"prefix": "hr.", "partitions.max": "5"}, TENANT)
        await node.check_needs([ALTER_CLUSTER], {"prefix": None, "partitions.max": None}, TENANT)

    on_node(scenario)


def test_only_an_administrator_has_the_controller_move_replicas_and_leaders():
    async def scenario(node):
        for key in ("data.enable", "leaders.enable", "run"):
            await node.check_needs([ALTER_CLUSTER], {f"quorumlog.balance.{key}": "true"}, BROKER, name="")
            await node.check_needs([], {f"quorumlog.balance.{key}": "false"}, BROKER, name="")
        for key in ("quorumlog.drained.nodes", "quorumlog.decommissioned.nodes"):
            assert await node.alter(ALICE, {key: "1"}, BROKER, "", operation=2) == ErrorCode.cluster_authorization_failed

    on_node(scenario)


def test_a_dead_letter_topic_gives_no_access_to_the_records_of_others():
    async def scenario(node):
        await create(node.stage, "dlq.a")
        await node.alter(ROOT, {"errors.deadletterqueue.group.enable": "true"}, TOPIC, "dlq.a")
        beside = on("*", "ALTER_CONFIGS", ResourceType.GROUP)
        await node.permit(*beside)
        assert await node.alter(ALICE, {DLQ: "misnamed"}, GROUP) == ErrorCode.invalid_config
        assert await node.alter(ALICE, {DLQ: "dlq.missing"}, GROUP) == ErrorCode.topic_authorization_failed
        await node.check_needs(on("dlq.a", "CREATE"), {DLQ: "dlq.a"}, GROUP, beside=beside)
        await node.check_needs([], {DLQ: "dlq.a"}, GROUP, beside=beside)
        beside += on("dlq.a", "CREATE READ")
        of_queue = [*on("dlq.a", "WRITE"), READ_TOPIC, *on("t", "READ", ResourceType.GROUP)]
        await node.check_needs(of_queue, {DLQ: "dlq.a"}, GROUP, beside=beside, name="t")
        await node.subscribe(ROOT)
        await node.check_needs([READ_TOPIC, READ_GROUP], {COPIES: "true"}, GROUP, beside=beside)

    on_node(scenario)
