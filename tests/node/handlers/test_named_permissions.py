"""Tests of what a client may do and see with ACLs for specific resources, or for the cluster."""

import struct
from uuid import UUID

import pytest

from quorumlog.admin.permissions import USER
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.node.handlers.acls import ALICE, acl_for, permit
from tests.node.handlers.any_api import codes_in, create, filled, send_valid_request
from tests.node.handlers.guarded_topic import produce, run_with_acls
from tests.node.handlers.requests_of_all import REQUESTS, RuntimeValue
from tests.partitions.transactions import transactional

READ, WRITE, DESCRIBE, DELETE = Operation.READ, Operation.WRITE, Operation.DESCRIBE, Operation.DELETE
TOPIC, GROUP, CLUSTER = ResourceType.TOPIC, ResourceType.GROUP, ResourceType.CLUSTER
TRANSACTION = ResourceType.TRANSACTIONAL_ID


def ids_of(stage):
    return {name: topic.topic_id for name, topic in stage.node.cluster.image.topics.items()}


def commit_request(stage, *names):
    partitions = [{"partition_index": 0, "committed_offset": 7}]
    topics = [{"name": name, "topic_id": ids_of(stage).get(name, UUID(int=42)), "partitions": partitions} for name in names]
    return {"group_id": "own", "generation_id_or_member_epoch": -1, "topics": topics}


def operations_in(bits):
    return {operation for operation in Operation if bits >> operation & 1}


def test_a_topic_that_is_given_by_its_id_needs_the_permission_for_its_name():
    async def main(stage, _topic_id):
        await create(stage, "secret")
        permit(stage, [acl_for(READ, GROUP, "own"), acl_for(READ, TOPIC, "t")])
        response = await stage.ask_as(ALICE, ApiKey.OFFSET_COMMIT, 10, commit_request(stage, "t", "secret", "unknown"))
        assert {topic["topic_id"]: topic["partitions"][0]["error_code"] for topic in response["topics"]} == {
            ids_of(stage)["t"]: ErrorCode.none,
            ids_of(stage)["secret"]: ErrorCode.topic_authorization_failed,
            UUID(int=42): ErrorCode.unknown_topic_id,
        }

    run_with_acls(main)


@pytest.mark.parametrize("version", [8, 10], ids=["by name", "by id"])
def test_a_group_shows_only_the_offsets_of_topics_that_the_client_may_describe(version):
    async def main(stage, _topic_id):
        async def offsets(topics):
            response = await stage.ask_as(
                ALICE, ApiKey.OFFSET_FETCH, version, {"groups": [{"group_id": "own", "topics": topics}]}
            )
            names = {topic_id: name for name, topic_id in ids_of(stage).items()}
            return {
                topic.get("name") or names[topic["topic_id"]]: topic["partitions"][0]["committed_offset"]
                for topic in response["groups"][0]["topics"]
            }

        await create(stage, "secret")
        await stage.ask(ApiKey.OFFSET_COMMIT, 8, commit_request(stage, "t", "secret"))
        permit(stage, [acl_for(DESCRIBE, GROUP, "own"), acl_for(DESCRIBE, TOPIC, "t")])
        assert await offsets(None) == {"t": 7}
        named = [{"name": name, "topic_id": ids_of(stage)[name], "partition_indexes": [0]} for name in ("secret", "t")]
        assert await offsets(named) == {"secret": -1, "t": 7}

    run_with_acls(main)


def test_each_refused_resource_of_a_request_gets_the_error_of_its_type():
    async def main(stage, _topic_id):
        permit(stage, [acl_for(Operation.DESCRIBE_CONFIGS, TOPIC, "t")])
        wanted = [(2, "t"), (2, "secret"), (32, "t"), (4, "1")]
        resources = [{"resource_type": number, "resource_name": name, "configuration_keys": None} for number, name in wanted]
        response = await stage.ask_as(ALICE, ApiKey.DESCRIBE_CONFIGS, 4, {"resources": resources})
        assert {(result["resource_type"], result["resource_name"]): result["error_code"] for result in response["results"]} == {
            (2, "t"): ErrorCode.none,
            (2, "secret"): ErrorCode.topic_authorization_failed,
            (32, "t"): ErrorCode.group_authorization_failed,
            (4, "1"): ErrorCode.cluster_authorization_failed,
        }
        permit(stage, [acl_for(Operation.DESCRIBE_CONFIGS, CLUSTER)])
        assert not codes_in(await stage.ask_as(ALICE, ApiKey.DESCRIBE_CONFIGS, 4, {"resources": resources[3:]}))

    run_with_acls(main)


def test_a_permission_for_the_cluster_is_enough_to_create_and_delete_topics():
    async def main(stage, topic_id):
        permit(stage, [acl_for(Operation.CREATE, CLUSTER)])
        creation = {"topics": [{"name": "new", "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1_000}
        assert not codes_in(await stage.ask_as(ALICE, ApiKey.CREATE_TOPICS, 4, creation))
        permit(stage, [acl_for(DELETE, CLUSTER)])
        deletion = {"topics": [{"name": "new"}, {"name": None, "topic_id": topic_id}], "timeout_ms": 1_000}
        assert not codes_in(await stage.ask_as(ALICE, ApiKey.DELETE_TOPICS, 6, deletion))
        assert {"t", "new"}.isdisjoint(ids_of(stage))

    run_with_acls(main)


def test_all_groups_are_listed_only_for_a_client_that_may_describe_the_cluster():
    async def main(stage, _topic_id):
        await stage.ask(ApiKey.OFFSET_COMMIT, 8, commit_request(stage, "t"))
        for acl, count in ((acl_for(DESCRIBE, GROUP, "own"), 1), (acl_for(DESCRIBE, CLUSTER), 2)):
            permit(stage, [acl])
            assert len((await stage.ask_as(ALICE, ApiKey.LIST_GROUPS, 4, {}))["groups"]) == count

    run_with_acls(main)


def test_the_audit_log_names_the_client_and_the_topic_that_a_response_hides():
    async def main(stage, topic_id):
        denials = []
        stage.node.services.authorizer.on_denied = lambda *denial: denials.append(denial)
        permit(stage, [])
        await stage.ask_as(ALICE, ApiKey.DELETE_TOPICS, 6, {"topics": [{"name": None, "topic_id": topic_id}]})
        request = {"topics": [{"name": "t"}], "response_partition_limit": 9}
        [topic] = (await stage.ask_as(ALICE, ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, request))["topics"]
        assert (topic["name"], denials) == ("t", [(ALICE, DELETE, TOPIC, "t"), (ALICE, DESCRIBE, TOPIC, "t")])

    run_with_acls(main)


def test_the_authorized_operations_are_those_of_the_client_on_that_resource():
    """Responses list exactly the operations that the client's ACLs allow on each resource (KIP-430).

    The cluster's operations are shown only to a client that may describe the cluster.
    """

    async def main(stage, _topic_id):
        async def of_cluster(is_requested=True):
            response = await stage.ask_as(ALICE, ApiKey.DESCRIBE_CLUSTER, 1, {flag: is_requested, "endpoint_type": 1})
            return response["cluster_authorized_operations"]

        flag, topics = "include_cluster_authorized_operations", [{"name": "t"}]
        permit(stage, [acl_for(WRITE, TOPIC, "t"), acl_for(READ, GROUP, "own"), acl_for(Operation.CREATE, CLUSTER)])
        for key, version, request in (
            (ApiKey.METADATA, 12, {"topics": topics, "include_topic_authorized_operations": True}),
            (ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"topics": topics, "response_partition_limit": 9}),
        ):
            [topic] = (await stage.ask_as(ALICE, key, version, request))["topics"]
            assert operations_in(topic["topic_authorized_operations"]) == {WRITE, DESCRIBE}
        request = {"groups": ["own"], "include_authorized_operations": True}
        [group] = (await stage.ask_as(ALICE, ApiKey.DESCRIBE_GROUPS, 5, request))["groups"]
        assert (operations_in(group["authorized_operations"]), await of_cluster()) == ({READ, DESCRIBE}, 0)
        permit(stage, [acl_for(Operation.ALTER, CLUSTER)])
        assert (operations_in(await of_cluster()), await of_cluster(False)) == ({Operation.ALTER, DESCRIBE}, -(2**31))

    run_with_acls(main)


def test_a_transaction_is_written_and_described_with_permissions_for_its_id_and_its_topic():
    async def main(stage, topic_id):
        async def described_topics():
            response = await stage.ask_as(ALICE, ApiKey.DESCRIBE_TRANSACTIONS, 0, {"transactional_ids": ["x"]})
            return [topic["topic"] for topic in response["transaction_states"][0]["topics"]]

        facts = {RuntimeValue.TOPIC_ID: topic_id}
        await send_valid_request(stage.ask, ApiKey.INIT_PRODUCER_ID, 4, facts)
        await stage.ask(ApiKey.ADD_PARTITIONS_TO_TXN, 3, filled(REQUESTS[ApiKey.ADD_PARTITIONS_TO_TXN][0], facts))
        permit(stage, [acl_for(WRITE, TRANSACTION, "x")])
        assert await described_topics() == []
        permit(stage, [acl_for(WRITE, TRANSACTION, "x"), acl_for(WRITE, TOPIC, "t")])
        assert await described_topics() == ["t"]
        batch = transactional([b"a"], producer_id=facts[RuntimeValue.PRODUCER])
        for name, code in (("y", ErrorCode.transactional_id_authorization_failed), ("x", ErrorCode.none)):
            assert await produce(stage, {"name": "t"}, 9, batch, transactional_id=name) == code

    run_with_acls(main)


def test_a_client_can_request_the_name_under_which_it_has_logged_in():
    """FindCoordinator with the key type USER returns the client's user name, which the gateway needs for tokens."""

    async def main(stage, _topic_id):
        assert (await stage.ask_as(ALICE, ApiKey.FIND_COORDINATOR, 3, {"key_type": USER}))["host"] == "alice"

    run_with_acls(main)


def test_a_share_group_lists_only_the_topics_that_the_client_may_describe():
    async def main(stage, _topic_id):
        await create(stage, "secret")
        topics = [{"topic_name": name, "partitions": [{"partition_index": 0, "start_offset": 0}]} for name in ("secret", "t")]
        assert not codes_in(await stage.ask(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, {"group_id": "queue", "topics": topics}))
        permit(stage, [acl_for(DESCRIBE, GROUP, "queue"), acl_for(DESCRIBE, TOPIC, "t")])
        response = await stage.ask_as(
            ALICE, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 0, {"groups": [{"group_id": "queue", "topics": None}]}
        )
        assert [topic["topic_name"] for topic in response["groups"][0]["topics"]] == ["t"]

    run_with_acls(main)


def test_a_user_outside_tenants_joins_a_classic_group_without_permissions_for_its_topics():
    """As in Kafka, joining a classic group needs no permission for the subscribed topics, outside tenants."""

    async def main(stage, _topic_id):
        permit(stage, [acl_for(READ, GROUP, "own")])
        protocols = [{"name": "range", "metadata": struct.pack(">hih1si", 0, 1, 1, b"t", -1)}]
        request = {"group_id": "own", "session_timeout_ms": 10_000, "protocol_type": "consumer", "protocols": protocols}
        assert (await stage.ask_as(ALICE, ApiKey.JOIN_GROUP, 5, request))["error_code"] == ErrorCode.member_id_required

    run_with_acls(main)
