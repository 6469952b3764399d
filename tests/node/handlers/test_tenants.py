"""Tests of tenant isolation and tenant limits in all APIs, with ACLs that otherwise allow everything."""

import asyncio
import json
import struct
from enum import Enum, auto
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorumlog.metadata.configs.dead_letters import why_unusable
from quorumlog.metadata.configs.tenant import TenantConfig, TenantIndex
from quorumlog.metadata.machine import dump_image, load_image, pseudonym_key_of
from quorumlog.metadata.records import LevelRecord, UnregisterBroker
from quorumlog.metadata.replay import replay
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.coordination.tenant_limit import RECOUNT_S, TenantLimit
from quorumlog.node.kafka.throttling import QuotaOverdrawn
from quorumlog.security.authorizer import REFUSALS
from quorumlog.wire.acls import CLUSTER_NAME, Operation, ResourceType
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from quorumlog.wire.reports import LAGS
from tests.node.handlers.any_api import codes_in, filled, prepared, send_valid_request
from tests.node.handlers.requests_of_all import REQUESTS, RuntimeValue
from tests.node.handlers.two_tenants import GROUP, TENANT, TOPIC, alter, create, run_with_tenants, user

DENIED = set(REFUSALS.values())


class Scope(Enum):
    NAMED = auto()  # it works with the tenant's names, and is refused with those of another
    LISTS = auto()  # it lists only what belongs to the tenant
    CLUSTER = auto()  # it is refused
    OWN = auto()  # it concerns the client's own connection or tokens, or the addresses of brokers


SCOPES = {
    name: scope
    for scope, names in {
        Scope.NAMED: """produce fetch list_offsets metadata offset_commit offset_fetch find_coordinator join_group heartbeat
            leave_group sync_group describe_groups create_topics delete_topics delete_records init_producer_id
            offset_for_leader_epoch add_partitions_to_txn add_offsets_to_txn end_txn txn_offset_commit describe_configs
            alter_configs create_partitions delete_groups incremental_alter_configs offset_delete describe_producers
            describe_transactions consumer_group_heartbeat consumer_group_describe describe_topic_partitions
            share_group_heartbeat share_group_describe share_fetch share_acknowledge describe_share_group_offsets
            alter_share_group_offsets delete_share_group_offsets streams_group_heartbeat streams_group_describe""",
        Scope.LISTS: "list_groups list_transactions",
        Scope.CLUSTER: """write_txn_markers describe_acls create_acls delete_acls alter_replica_log_dirs describe_log_dirs
            elect_leaders alter_partition_reassignments list_partition_reassignments describe_client_quotas alter_client_quotas
            describe_user_scram_credentials alter_user_scram_credentials describe_quorum update_features unregister_broker
            list_config_resources add_raft_voter remove_raft_voter update_raft_voter perform_action""",
        Scope.OWN: """sasl_handshake sasl_authenticate api_versions describe_cluster get_telemetry_subscriptions push_telemetry
            create_delegation_token renew_delegation_token expire_delegation_token describe_delegation_token""",
    }.items()
    for name in names.split()
}
NAMES = {
    "t",
    "g",
    "x",
    "offsets",
    "consumer",
    "queue",
    "workers",
    "application",
}  # of topics, groups and transactions in REQUESTS
ALL_TOPICS = [(ApiKey.METADATA, 12, {"topics": None}), (ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"response_partition_limit": 999})]


def produce_request(topic, size=10, topic_id=None, **batch):
    records = build_batch([Record(offset=0, timestamp=1, key=b"k", value=bytes(size))], **batch)
    named = {"name": topic} | ({"topic_id": topic_id} if topic_id else {})
    return {"acks": -1, "timeout_ms": 1_000, "topic_data": [named | {"partition_data": [{"index": 0, "records": records}]}]}


async def produce(stage, client, topic, size=10, **batch):
    response = await stage.ask_as(client, ApiKey.PRODUCE, 10, produce_request(topic, size, **batch))
    return response["responses"][0]["partition_responses"][0]["error_code"]


def within(value, prefix, field=""):
    if isinstance(value, dict):
        return {name: within(item, prefix, name) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [within(item, prefix, field) for item in value]
    return prefix + value if isinstance(value, str) and value in NAMES and field != "protocol_type" else value


def request_of(key, facts, prefix):
    topic, topic_id = f"{prefix}t", facts[RuntimeValue.TOPIC_ID]
    if key == ApiKey.PRODUCE:
        return produce_request(topic, topic_id=topic_id)
    if key == ApiKey.FETCH:
        partitions = [{"partition": 0, "partition_max_bytes": 1_000, "current_leader_epoch": -1}]
        return {"max_bytes": 1_000, "topics": [{"topic": topic, "topic_id": topic_id, "partitions": partitions}]}
    return filled(within(REQUESTS[key][0], prefix), facts)


def test_each_api_has_a_scope():
    """Every API is listed in `SCOPES`, so that a new API forces a decision on what it shows to tenants."""
    assert SCOPES.keys() == {api.name for api in API_TABLE.values()}
    for api in API_TABLE.values():
        is_own = all(needed.resource_type in (ResourceType.USER, ResourceType.DELEGATION_TOKEN) for needed in api.permissions)
        assert (SCOPES[api.name] is Scope.OWN) == is_own, api.name


def test_no_api_exposes_the_resources_of_another_tenant():
    """In every API version, a tenant's user can use its own resources, but cannot access or list another tenant's."""

    async def scenario(stage):
        facts = await prepared(stage)
        await create(stage, "beta.t")
        facts[RuntimeValue.TOPIC_ID] = stage.node.cluster.image.topics["beta.t"].topic_id
        keys = [key for key in (ApiKey.PRODUCE, ApiKey.FETCH, *REQUESTS) if SCOPES[API_TABLE[key].name] is not Scope.OWN]
        bob, listed = user("bob"), ""

        async def as_bob(key, version, body):
            return await stage.ask_as(bob, key, version, within(body, "beta."))

        for version in range(max(api.versions[-1] for api in API_TABLE.values()) + 1):
            facts |= {RuntimeValue.VERSION: f"beta.v{version}", RuntimeValue.NEW: f"beta.new-{version}"}
            await create(stage, facts[RuntimeValue.VERSION])
            for key in [key for key in keys if version in API_TABLE[key].versions]:
                name, body = API_TABLE[key].name, request_of(key, facts, "beta.")
                image = stage.node.cluster.image
                foreign = await stage.ask_as(user("ann"), key, version, body)
                own = await (
                    send_valid_request(as_bob, key, version, facts) if key in REQUESTS else stage.ask_as(bob, key, version, body)
                )
                scope = Scope.CLUSTER if (name, version >= 4) == ("add_partitions_to_txn", True) else SCOPES[name]
                assert bool(DENIED & set(codes_in(own))) == (scope is Scope.CLUSTER) or not own.get("results", 1), (name, own)
                if scope is Scope.LISTS:
                    assert "beta." not in str(foreign), (name, foreign)
                    listed += str(own)
                else:
                    assert DENIED & set(codes_in(foreign)) or not foreign.get("results", 1), (name, version, foreign)
                    assert "beta." in str(body) or "beta." not in str(foreign), (name, version, foreign)
                assert scope is not Scope.CLUSTER or stage.node.cluster.image is image
        assert "beta.x" in listed
        assert "beta.offsets" in listed
        for request in ALL_TOPICS:
            assert (await stage.ask_as(user("ann"), *request))["topics"] == []
            assert {topic["name"][:5] for topic in (await stage.ask_as(bob, *request))["topics"]} == {"beta."}
        assert await produce(stage, user("stranger"), "beta.t") == ErrorCode.topic_authorization_failed
        assert await produce(stage, user("stranger"), "t") == ErrorCode.none

    run_with_tenants(scenario)


def test_only_an_acl_for_the_user_shares_a_topic_and_only_for_reading():
    async def scenario(stage):
        allows = stage.node.services.authorizer.allows
        rule = {"resource_type": 2, "resource_pattern_type": 3, "principal": "User:ann", "host": "*", "operation": Operation.ALL}
        rules = [
            rule | {"resource_name": name, "permission_type": kind} for name, kind in (("*", 3), ("beta.t", 3), ("acme.no", 2))
        ]
        await stage.ask(ApiKey.CREATE_ACLS, 3, {"creations": rules})
        ann, kind = user("ann"), ResourceType.TOPIC
        assert [name for name in ("beta.t", "beta.u", "acme.no", "acme_t") if allows(ann, Operation.READ, kind, name)] == [
            "beta.t"
        ]
        assert not allows(ann, Operation.WRITE, kind, "beta.t")
        assert not allows(ann, Operation.DESCRIBE_TOKENS, ResourceType.USER, "User:bob")
        assert not allows(ann, Operation.CREATE_TOKENS, ResourceType.USER, "User:bob")
        assert allows(ann, Operation.READ, kind, "acme.t")
        await alter(stage, TENANT, "acme", {"user.ann": None})
        await alter(stage, TENANT, "beta", {"user.ann": "true"})
        assert not allows(ann, Operation.READ, kind, "acme.t")

    run_with_tenants(scenario)


def test_only_named_users_keep_permissions_that_reach_into_tenants():
    async def scenario(stage):
        allows, stranger = stage.node.services.authorizer.allows, user("stranger")
        assert not allows(stranger, Operation.DELETE, ResourceType.CLUSTER)
        assert not allows(stranger, Operation.CREATE_TOKENS, ResourceType.USER, "User:ann")
        for tenant, member in (("acme", "ann"), ("beta", "bob")):
            await alter(stage, TENANT, tenant, {"prefix": None, f"user.{member}": None})
        assert allows(stranger, Operation.DELETE, ResourceType.CLUSTER)
        assert "would lose" in await alter(stage, TENANT, "new", {"prefix": "new."}, "stranger")

    run_with_tenants(scenario)


def test_a_tenant_sees_itself_and_changes_nothing():
    async def scenario(stage):
        async def described(name, key):
            body = {"resources": [{"resource_type": TENANT, "resource_name": name, "configuration_keys": [key]}]}
            (result,) = (await stage.ask_as(user("ann"), ApiKey.DESCRIBE_CONFIGS, 4, body))["results"]
            return result["error_code"] or result["configs"][0]["value"]

        assert await described("acme", "prefix") == "acme."
        assert json.loads(await described("", "quorumlog.tenants")) == [{"name": "acme"}]
        assert await described("beta", "prefix") == await described("none", "prefix") == ErrorCode.cluster_authorization_failed
        assert "needs the permission" in await alter(stage, TENANT, "acme", {"partitions.max": "9"}, "ann")

    run_with_tenants(scenario)


def test_overlapping_prefixes_and_shared_users_are_refused():
    async def scenario(stage):
        await create(stage, "old_t")
        for settings, reason in (
            ({"prefix": "acme.eu."}, "overlaps 'acme.'"),
            ({"prefix": "acme_"}, "overlaps 'acme.'"),
            ({"prefix": "__"}, "a letter or digit first"),
            ({"prefix": "audit-"}, "covers the audit topic"),
            ({"prefix": "old."}, "collide with the topic old_t"),
            ({"prefix": "new.", "user.ann": "true"}, "belongs to tenant 'acme'"),
            ({"prefix": "new.", "user.*": "true"}, "no wildcard"),
            ({"partitions.max": "1"}, "no such tenant"),
            ({"prefix": "new.", "retention.ms.max": "5000", "topic.retention.ms": "-1"}, "topic.retention.ms is -1"),
        ):
            assert reason in await alter(stage, TENANT, "new", settings)
        assert "cannot be changed" in await alter(stage, TENANT, "acme", {"prefix": "other."})
        assert "cannot be changed" in await alter(stage, TENANT, "acme", {"prefix": None})
        assert "collide" in await create(stage, "acme_t")
        assert "the names of its tenant begin with 'acme.'" in await create(stage, "orders", who="ann")

    run_with_tenants(scenario, audit_topic="audit-log")


def test_each_way_to_more_partitions_is_limited():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"partitions.max": "5", "num.partitions": "2"})
        results = await asyncio.gather(*(create(stage, f"acme.t{number}", -1, who="ann") for number in range(4)))
        assert results == [None, None, *["tenant 'acme': it would have 6 partitions; partitions.max is 5"] * 2]
        await stage.ask_as(
            user("ann"), ApiKey.METADATA, 12, {"topics": [{"name": "acme.auto"}], "allow_auto_topic_creation": True}
        )
        for count, code in ((4, ErrorCode.policy_violation), (3, ErrorCode.none)):
            body = {"topics": [{"name": "acme.t0", "count": count, "assignments": None}], "timeout_ms": 1_000}
            assert (await stage.ask_as(user("ann"), ApiKey.CREATE_PARTITIONS, 3, body))["results"][0]["error_code"] == code
        assert "acme.auto" not in stage.node.cluster.image.topics
        assert "partitions.max is 4" in await alter(stage, TENANT, "acme", {"partitions.max": "4"})

    run_with_tenants(scenario, auto_create_topics="true")


def test_each_way_to_a_longer_retention_is_limited():
    async def scenario(stage):
        def own(topic):
            return stage.node.cluster.image.topic_configs[topic]

        await create(stage, "acme.t")
        assert "topic acme.t: retention.ms is -1" in await alter(stage, TENANT, "acme", {"retention.ms.max": "9000"})
        await alter(stage, TOPIC, "acme.t", {"retention.ms": "8000"})
        assert await alter(stage, TENANT, "acme", {"retention.ms.max": "9000", "topic.retention.ms": "5000"}) is None
        assert (own("acme.t")["retention.ms"], own("acme.t")["segment.ms"]) == ("8000", "9000")
        for settings in (
            *({"retention.ms": value} for value in ("-1", "9001")),
            *({"cleanup.policy": value} for value in ("compact", "")),
            *({key: "9001"} for key in ("segment.ms", "message.timestamp.after.max.ms", "quorumlog.delay.max.ms")),
        ):
            assert "retention.ms.max" in await alter(stage, TOPIC, "acme.t", settings, "ann")
            assert "retention.ms.max" in await create(stage, "acme.u", 1, settings, "ann")
        settings = {"retention.ms": None, "segment.ms": None, "quorumlog.delay.enable": "true"}
        assert await alter(stage, TOPIC, "acme.t", settings, "ann") is None
        assert [own("acme.t")[key] for key in ("retention.ms", "segment.ms", "quorumlog.delay.max.ms")] == [
            "5000",
            "9000",
            "9000",
        ]
        await alter(stage, TENANT, "acme", {"retention.exempts.compacted": "true"})
        assert await create(stage, "acme.u", 1, {"cleanup.policy": "compact"}, "ann") is None
        assert "acme.u" in await alter(stage, TENANT, "acme", {"retention.exempts.compacted": None})

    run_with_tenants(scenario)


def test_dead_letters_stay_in_the_tenant():
    async def scenario(stage):
        key = "errors.deadletterqueue.topic.name"
        for topic in ("acme.dlq.a", "beta.dlq.a", "dlq.a"):
            await create(stage, topic, 1, {"errors.deadletterqueue.group.enable": "true"})
        for topic in ("beta.dlq.a", "beta.dlq.none", "dlq.a"):
            assert "must begin with 'acme.'" in await alter(stage, GROUP, "acme.g", {key: topic}, "ann")
        assert "only the dead-letter records of its tenant" in await alter(stage, GROUP, "g", {key: "acme.dlq.a"}, "stranger")
        assert await alter(stage, GROUP, "acme.g", {key: "acme.dlq.a"}, "ann") is None
        await alter(stage, TENANT, "acme", {"stored.bytes.max": "0"})
        with pytest.raises(ClusterError, match=r"stored\.bytes\.max is 0"):
            await stage.node.forwarder.append(TopicPartition("acme.dlq.a", 0), build_batch([Record(0, 1, None, b"letter")]))

    run_with_tenants(scenario)


def test_a_full_tenant_is_refused_until_it_deletes_something():
    async def scenario(stage):
        ann, first = user("ann"), {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
        await alter(stage, TENANT, "acme", {"stored.bytes.max": "2500"})
        for topic in ("acme.t", "acme.u", "beta.t"):
            await create(stage, topic)
        assert await produce(stage, ann, "acme.t", 1_000, **first) == ErrorCode.none
        assert [await produce(stage, ann, "acme.t", 1_000) for _ in range(3)] == [0, 0, ErrorCode.policy_violation]
        assert await produce(stage, ann, "acme.t", 1_000, **first) == ErrorCode.none  # it was stored before
        await asyncio.sleep(3)
        assert await produce(stage, ann, "acme.u") == ErrorCode.policy_violation
        assert await produce(stage, user("bob"), "beta.t") == ErrorCode.none
        await stage.ask_as(ann, ApiKey.DELETE_TOPICS, 5, {"topic_names": ["acme.t"], "timeout_ms": 1_000})
        await asyncio.sleep(2)
        assert await produce(stage, ann, "acme.u") == ErrorCode.none

    run_with_tenants(scenario)


def test_users_share_a_rate_that_new_connections_do_not_avoid():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"producer_byte_rate": "1000", "user.amy": "true"})
        for topic in ("acme.t", "beta.t"):
            await create(stage, topic)
        loop = asyncio.get_running_loop()
        started = loop.time()
        for name in ("ann", "amy") * 10:
            assert await produce(stage, user(name), "acme.t", 2_000) == ErrorCode.none
        assert 28 < loop.time() - started < 33  # 10 s are the reserve, and the pause after the last one is avoided
        await produce(stage, user("ann"), "acme.t", 20_000)
        with pytest.raises(QuotaOverdrawn, match="User:amy is 20 s ahead"):
            await produce(stage, user("amy"), "acme.t")
        bob = user("bob")
        assert await produce(stage, bob, "beta.t", 100_000) == ErrorCode.none
        assert not bob.throttled_until

    run_with_tenants(scenario)


def test_a_fetch_does_not_spare_a_new_connection_the_wait_of_producers():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"producer_byte_rate": "1000"})
        await create(stage, "acme.t")
        await produce(stage, user("ann"), "acme.t", 40_000)
        ann = user("ann")
        await stage.ask_as(ann, ApiKey.FETCH, 12, {"topics": []})
        with pytest.raises(QuotaOverdrawn, match="producer_byte_rate"):
            await produce(stage, ann, "acme.t")

    run_with_tenants(scenario)


def test_users_share_the_rate_of_consumers():
    async def scenario(stage):
        async def fetch(client, topic):
            partitions = [{"partition": 0, "partition_max_bytes": 50_000, "current_leader_epoch": -1}]
            body = {"max_bytes": 50_000, "topics": [{"topic": topic, "partitions": partitions}]}
            return (await stage.ask_as(client, ApiKey.FETCH, 12, body))["throttle_time_ms"]

        await alter(stage, TENANT, "acme", {"consumer_byte_rate": "1000", "user.amy": "true"})
        for topic in ("acme.t", "beta.t"):
            await create(stage, topic)
            await produce(stage, user("ANONYMOUS"), topic, 7_000)
        assert await fetch(user("ann"), "acme.t") == 0
        assert 4_000 < await fetch(user("amy"), "acme.t") < 4_500
        assert [await fetch(user("bob"), "beta.t") for _ in range(3)] == [0, 0, 0]

    run_with_tenants(scenario)


def test_users_share_the_time_of_requests():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"request_percentage": "10", "user.amy": "true"})
        slow = SimpleNamespace(client=user("ann"), client_id="")
        stage.node.services.throttling.charge("request_percentage", slow, 100 * 1.05)  # the reserve is 1 s of the processor
        pauses = [(await stage.ask_as(user(name), *ALL_TOPICS[0]))["throttle_time_ms"] for name in ("amy", "bob")]
        assert pauses == [pytest.approx(500, abs=50), 0]

    run_with_tenants(scenario)


def test_users_share_the_rate_of_mutations_which_counts_their_default():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"controller_mutation_rate": "1", "num.partitions": "20", "user.amy": "true"})
        assert await create(stage, "acme.t", -1, who="ann") is None
        assert "too many partitions" in await create(stage, "acme.u", who="amy")
        assert await create(stage, "beta.t", who="bob") is None
        await alter(stage, TENANT, "acme", {"controller_mutation_rate": "2", "num.partitions": "30"})
        first_use = {"topics": [{"name": "acme.auto"}], "allow_auto_topic_creation": True}
        await stage.ask_as(user("ann"), ApiKey.METADATA, 12, first_use)
        assert "too many partitions" in await create(stage, "acme.u", who="amy")
        assert "acme.auto" in stage.node.cluster.image.topics  # the changed rate has ended the first wait

    run_with_tenants(scenario, auto_create_topics="true")


@pytest.mark.parametrize(("creation", "growth"), [(4, 2), (7, 3)])
def test_refused_partitions_cost_nothing(creation, growth):
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"controller_mutation_rate": "1", "partitions.max": "5"})
        await create(stage, "acme.t")
        for key, version, topic in (
            (ApiKey.CREATE_TOPICS, creation, {"name": "acme.u", "num_partitions": 1_000_000, "replication_factor": 1}),
            (ApiKey.CREATE_PARTITIONS, growth, {"name": "acme.t", "count": 1_000_000, "assignments": None}),
        ):
            response = await stage.ask_as(user("ann"), key, version, {"topics": [topic], "timeout_ms": 1_000})
            assert "partitions.max is 5" in str(response)  # the first check, before the controller places any
            assert response["throttle_time_ms"] == 0
        assert await create(stage, "acme.u", who="ann") is None

    run_with_tenants(scenario)


def test_a_classic_member_cannot_subscribe_to_the_topics_of_others():
    async def scenario(stage):
        async def join(topic):
            metadata = struct.pack(">hih6si", 0, 1, 6, topic.encode(), -1)
            body = {"group_id": "acme.g", "session_timeout_ms": 10_000, "rebalance_timeout_ms": 10_000}
            body |= {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": metadata}]}
            return (await stage.ask_as(user("ann"), ApiKey.JOIN_GROUP, 5, body))["error_code"]

        await prepared(stage)
        await create(stage, "beta.t")
        assert await join("beta.t") == await join("beta.u") == ErrorCode.topic_authorization_failed
        assert await join("acme.t") == ErrorCode.member_id_required

    run_with_tenants(scenario)


def test_dead_letters_outlive_their_tenant():
    async def scenario(stage):
        await create(stage, "acme.dlq.a", 1, {"errors.deadletterqueue.group.enable": "true"})
        assert await alter(stage, GROUP, "acme.g", {"errors.deadletterqueue.topic.name": "acme.dlq.a"}, "ann") is None
        assert await alter(stage, TENANT, "acme", {"prefix": None, "user.ann": None}) is None
        assert why_unusable(stage.node.cluster.image, "acme.dlq.a", {}) is None
        assert "and compaction" in await alter(stage, TOPIC, "acme.dlq.a", {"cleanup.policy": "compact"})

    run_with_tenants(scenario)


def test_settings_that_would_exhaust_the_nodes_are_refused():
    async def scenario(stage):
        await create(stage, "acme.t")
        for key in ("segment.ms", "max.compaction.lag.ms", "segment.index.bytes", "index.interval.bytes"):
            assert "for a tenant is" in await create(stage, "acme.u", 1, {key: "4"}, "ann")
            assert "for a tenant is" in await alter(stage, TOPIC, "acme.t", {key: "4"}, "ann")
        assert await create(stage, "acme.u", 1, {"segment.ms": "60000"}, "ann") is None
        assert await create(stage, "other", 1, {"segment.ms": "4"}) is None

    run_with_tenants(scenario)


def test_a_validated_topic_shows_the_settings_that_it_would_get():
    async def scenario(stage):
        await alter(stage, TENANT, "acme", {"retention.ms.max": "90000", "topic.retention.bytes": "5000"})
        body = {"topics": [{"name": "acme.t", "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1_000}
        tried, made = [
            (await stage.ask_as(user("ann"), ApiKey.CREATE_TOPICS, 7, body | {"validate_only": only}))["topics"][0]["configs"]
            for only in (True, False)
        ]
        assert tried == made
        assert {"90000", "5000"} < {one["value"] for one in tried}

    run_with_tenants(scenario)


def test_the_exemption_covers_the_topics_of_kafka_streams():
    async def scenario(stage):
        await create(stage, "acme.old-repartition", 1, forever := {"retention.ms": "-1"})
        await create(stage, "acme.old-changelog")
        assert "Streams needs retention.exempts.compacted" in await alter(stage, TENANT, "acme", {"retention.ms.max": "90000"})
        assert await alter(stage, TENANT, "acme", {"retention.ms.max": "90000", "retention.exempts.compacted": "true"}) is None
        assert await create(stage, "acme.new-repartition", 1, forever, "ann") is None
        assert await create(stage, "acme.new-changelog", who="ann") is None
        assert "retention.ms.max" in await create(stage, "acme.other", 1, forever, "ann")
        kept = [own["retention.ms"] for _, own in sorted(stage.node.cluster.image.topic_configs.items())]
        assert kept == ["90000", "-1", "-1", "-1"]

    run_with_tenants(scenario)


def test_the_transactional_id_of_connect_belongs_to_the_tenant_of_its_group():
    async def scenario(stage):
        allows, name = stage.node.services.authorizer.allows, "connect-cluster-acme.connect"
        users = ("ann", "bob", "stranger")
        assert [one for one in users if allows(user(one), Operation.WRITE, ResourceType.TRANSACTIONAL_ID, name)] == ["ann"]
        assert not allows(user("ann"), Operation.WRITE, ResourceType.TOPIC, name)

    run_with_tenants(scenario)


def test_no_prefix_takes_the_connect_ids_of_other_tenants():
    stored = TenantIndex([TenantConfig("acme", "acme.", ()), TenantConfig("old", "connect-", ())])
    assert [stored.owner_of_transactions(f"connect-cluster-{group}").name for group in ("acme.x", "x")] == ["acme", "old"]


def test_each_way_to_a_new_group_or_transactional_id_is_limited():
    async def scenario(stage):
        async def is_refused(key, prefix="acme."):
            body = request_of(key, facts, prefix)
            return ErrorCode.policy_violation in codes_in(await stage.ask(key, API_TABLE[key].versions[-1], body))

        async def limit(count):
            assert (
                await alter(stage, TENANT, "acme", {"groups.per.node.max": count, "transactional.ids.per.node.max": count})
                is None
            )

        facts = await prepared(stage) | {RuntimeValue.VERSION: "acme.v", RuntimeValue.NEW: "acme.new"}
        await limit("1")
        for key in (ApiKey.OFFSET_COMMIT, ApiKey.INIT_PRODUCER_ID):
            assert [await is_refused(key, one) for one in ("beta.", "acme.", "acme.2", "beta.2")] == [False, False, True, False]
        assert await is_refused(ApiKey.INIT_PRODUCER_ID, "connect-cluster-acme.")
        for name in ("JOIN_GROUP", "CONSUMER_GROUP_HEARTBEAT", "SHARE_GROUP_HEARTBEAT", "ALTER_SHARE_GROUP_OFFSETS"):
            assert await is_refused(ApiKey[name]), name
        assert await is_refused(ApiKey.STREAMS_GROUP_HEARTBEAT)
        assert await alter(stage, GROUP, "acme.a", {"share.backoff.ms": "1"}) is None
        assert "2 groups would have settings" in await alter(stage, GROUP, "acme.b", {"share.backoff.ms": "1"})
        await limit("0")  # what exists goes on
        assert not await is_refused(ApiKey.OFFSET_COMMIT) and not await is_refused(ApiKey.INIT_PRODUCER_ID)
        assert await alter(stage, GROUP, "acme.a", {"share.backoff.ms": "2"}) is None
        await limit("1")
        await stage.ask(ApiKey.DELETE_GROUPS, 2, {"groups_names": ["acme.offsets"]})
        await asyncio.sleep(2 * RECOUNT_S)
        assert not await is_refused(ApiKey.OFFSET_COMMIT, "acme.2")

    run_with_tenants(scenario)


def test_retries_of_a_refused_name_do_not_count_all_names_again():
    held = Mock(return_value=["acme.1"])
    limit = TenantLimit("most", TenantIndex([TenantConfig("acme", "acme.", (), {"most": 1})]).owner, held, Mock(now=lambda: 0.0))
    for _ in range(3):
        with pytest.raises(ClusterError, match="has 1 on this node"):
            limit.check_new("acme.2")
    held.assert_called_once()


def test_the_key_of_pseudonyms_outlasts_the_first_node_and_a_snapshot_but_not_its_level():
    async def scenario(stage):
        image = stage.node.cluster.image
        later = load_image(dump_image(replay(image, UnregisterBroker(1, image.brokers[1].broker_epoch))))
        assert pseudonym_key_of(later) == pseudonym_key_of(image) != b""
        assert image.pseudonym_key not in dump_image(replay(image, LevelRecord(3)))

    run_with_tenants(scenario)


def test_the_report_of_lags_has_only_the_groups_and_topics_that_the_client_may_see():
    async def scenario(stage):
        async def seen(who, kind, name):
            resource = {"resource_type": kind, "resource_name": name, "configuration_keys": [LAGS.name]}
            (result,) = (await stage.ask_as(user(who), ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]}))["results"]
            items = [item for one in result["configs"] for item in json.loads(one["value"])]
            return result["error_code"] or [(one["group"], one["topic"]) for one in items]

        broker, names = 4, ("acme.x", "beta.x", "public")
        await stage.ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["public"]})
        for name in names:
            await create(stage, name)
        topics = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]} for name in names]
        for name in names:
            await stage.ask(ApiKey.OFFSET_COMMIT, 8, {"group_id": name, "generation_id_or_member_epoch": -1, "topics": topics})
        rule = {"resource_pattern_type": 3, "principal": "User:monitor", "host": "*", "permission_type": 3}
        rule |= {"resource_type": ResourceType.CLUSTER, "resource_name": CLUSTER_NAME, "operation": Operation.DESCRIBE_CONFIGS}
        await stage.ask(ApiKey.CREATE_ACLS, 3, {"creations": [rule]})
        assert len(await seen("ANONYMOUS", broker, "1")) == 9
        assert await seen("monitor", broker, "1") == [("public", "public")]
        for who, own, other in (("ann", "acme.x", "beta.x"), ("bob", "beta.x", "acme.x")):
            assert await seen(who, GROUP, own) == [(own, own)]
            assert {await seen(who, GROUP, other), await seen(who, broker, "1")} <= DENIED

    run_with_tenants(scenario)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_only_an_operator_throttles_replicas(side):
    async def scenario(stage):
        key = f"{side}.replication.throttled.replicas"
        assert await create(stage, "acme.t", 1, {key: "*"}, "ann") is None
        assert key not in stage.node.cluster.image.topic_configs.get("acme.t", {})
        assert "only an operator" in await alter(stage, TOPIC, "acme.t", {key: "*"}, "ann")
        assert [await alter(stage, TOPIC, "acme.t", {key: "*"}, who) for who in ("ANONYMOUS", "ann")] == [None, None]

    run_with_tenants(scenario)
