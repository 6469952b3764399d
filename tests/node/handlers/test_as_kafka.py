"""Tests of the error codes, values and orderings on which the tools of Apache Kafka rely."""

from dataclasses import replace

from quorumlog.metadata.configs.broker import THROTTLE_RATES
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.node.cluster import CLIENT, on_nodes
from tests.node.handlers.acls import creation
from tests.node.logger_requests import APPEND, DELETE, SET, alter
from tests.partitions.delays.stage import batch_of, record

TOPIC, BROKER, CLIENT_METRICS = 2, 4, 16
PREFERRED, UNCLEAN = 0, 1
ALICE = Client("10.0.0.2", "PLAINTEXT", Principal.parse("User:alice"))


async def settings(node, kind, name, keys=None, client_id="client"):
    body = {"resources": [{"resource_type": kind, "resource_name": name, "configuration_keys": keys}]}
    (result,) = (await node.ask_as(CLIENT, ApiKey.DESCRIBE_CONFIGS, 4, body, client_id))["results"]
    return {entry["name"]: entry["value"] for entry in result["configs"]}


async def partitions_of(node, topic, version=9):
    return (await node.ask_as(CLIENT, ApiKey.METADATA, version, {"topics": [{"name": topic}]}))["topics"][0]["partitions"]


async def leaders(node):
    return [partition["leader_id"] for partition in await partitions_of(node, "t")]


async def elect(node, kind, indexes, topic="t"):
    named = None if indexes is None else [{"topic": topic, "partitions": indexes}]
    body = {"election_type": kind, "topic_partitions": named, "timeout_ms": 1_000}
    topics = (await node.ask_as(CLIENT, ApiKey.ELECT_LEADERS, 2, body))["replica_election_results"]
    return {result["partition_id"]: result["error_code"] for topic in topics for result in topic["partition_result"]}


async def reassign(node, replicas, *, topic="t", index=0, may_resize=True):
    topics = [{"name": topic, "partitions": [{"partition_index": index, "replicas": replicas}]}]
    body = {"topics": topics, "timeout_ms": 1_000, "allow_replication_factor_change": may_resize}
    return (await node.ask_as(CLIENT, ApiKey.ALTER_PARTITION_REASSIGNMENTS, 1, body))["responses"][0]["partitions"][0][
        "error_code"
    ]


@on_nodes(1)
async def test_deleted_throttles_vanish_and_deleted_client_metrics_have_defaults(cluster):
    node, rate = cluster[1], THROTTLE_RATES[0]
    await alter(node, (rate, SET, "5"), kind=BROKER)
    assert await settings(node, BROKER, "1", THROTTLE_RATES) == {rate: "5"}
    await alter(node, (rate, DELETE, None), kind=BROKER)
    assert await settings(node, BROKER, "1", THROTTLE_RATES) == {}
    assert len(await settings(node, BROKER, "1", THROTTLE_RATES, "quorumlog-cli")) == 3
    assert await settings(node, CLIENT_METRICS, "gone") == {"interval.ms": "300000", "match": "", "metrics": ""}


@on_nodes(1)
async def test_an_invalid_change_of_settings_takes_the_valid_ones_with_it(cluster):
    await cluster.create("t", [1])
    valid = ("retention.ms", SET, "77")
    for change, code in (
        (valid, ErrorCode.invalid_request),
        (("retention.bytes", SET, None), ErrorCode.invalid_request),
        (("compression.type", APPEND, "gzip"), ErrorCode.invalid_config),
        (("min.cleanable.dirty.ratio", SET, "2"), ErrorCode.invalid_config),
    ):
        assert await alter(cluster[1], valid, change, kind=TOPIC, name="t") == code
    assert (await settings(cluster[1], TOPIC, "t"))["retention.ms"] != "77"


@on_nodes(2)
async def test_a_follower_checks_the_epoch_first_and_shows_its_log_to_debugging_tools(cluster):
    await cluster.create("t", [1, 2])
    await cluster.elect("t", [2, 1])
    await cluster[2].produce("t", [record(b"v")])
    follower = cluster[1]
    assert list((await partitions_of(follower, "t"))[0]["isr_nodes"]) == [2, 1]

    async def request(api, replica_id, topic, partition):
        body = {"replica_id": replica_id, "topics": [topic | {"partitions": [partition]}]}
        return (await follower.ask_as(CLIENT, api, 4, body))["topics"][0]["partitions"][0]

    async def list_offset(epoch, replica_id=-1, timestamp=-1):
        wanted = {"partition_index": 0, "current_leader_epoch": epoch, "timestamp": timestamp}
        return await request(ApiKey.LIST_OFFSETS, replica_id, {"name": "t"}, wanted)

    elsewhere = ErrorCode.not_leader_or_follower
    for epoch, code in {-1: elsewhere, 0: ErrorCode.fenced_leader_epoch, 1: elsewhere, 2: ErrorCode.unknown_leader_epoch}.items():
        wanted = {"partition": 0, "current_leader_epoch": epoch, "leader_epoch": 0}
        assert (await request(ApiKey.OFFSET_FOR_LEADER_EPOCH, -1, {"topic": "t"}, wanted))["error_code"] == code
        assert (await list_offset(epoch))["error_code"] == code
    assert [(await list_offset(1, -2, timestamp))["offset"] for timestamp in (-2, -1)] == [0, 1]


@on_nodes(2)
async def test_all_replicas_describe_a_producer_with_its_own_timestamp(cluster):
    await cluster.create("t", [1, 2])
    await cluster[1].produce("t", [replace(record(b"v"), timestamp=5)], producer_id=7, producer_epoch=0, base_sequence=0)

    async def timestamp(node, client_id):
        body = {"topics": [{"name": "t", "partition_indexes": [0]}]}
        response = await node.ask_as(CLIENT, ApiKey.DESCRIBE_PRODUCERS, 0, body, client_id)
        return response["topics"][0]["partitions"][0]["active_producers"][0]["last_timestamp"]

    assert [await timestamp(node, "client") for node in cluster.values()] == [5, 5]
    assert await timestamp(cluster[1], "quorumlog-cli") > 5


@on_nodes(1)
async def test_each_record_with_an_invalid_timestamp_is_listed(cluster):
    await cluster.create("t", [1], settings={"message.timestamp.before.max.ms": "1000"})
    data = [{"name": "t", "partition_data": [{"index": 0, "records": batch_of([replace(record(b"v"), timestamp=5)] * 2)}]}]
    response = await cluster[1].ask_as(CLIENT, ApiKey.PRODUCE, 10, {"acks": -1, "timeout_ms": 1_000, "topic_data": data})
    (result,) = response["responses"][0]["partition_responses"]
    assert result["error_code"] == ErrorCode.invalid_timestamp
    assert [error["batch_index"] for error in result["record_errors"]] == [0, 1]


@on_nodes(1)
async def test_a_describe_only_client_can_neither_delete_topics_nor_fetch_as_a_follower(cluster):
    node, denied = cluster[1], ErrorCode.topic_authorization_failed
    await cluster.create("seen", [1])
    await node.ask(ApiKey.CREATE_ACLS, 3, {"creations": [creation(name, Operation.DESCRIBE) for name in ("seen", "missing")]})
    topics = [{"name": name} for name in ("seen", "missing", "other")]
    results = (await node.ask_as(ALICE, ApiKey.DELETE_TOPICS, 6, {"topics": topics, "timeout_ms": 1_000}))["responses"]
    codes = {result["name"]: result["error_code"] for result in results}
    assert codes == {"seen": denied, "missing": ErrorCode.unknown_topic_or_partition, "other": denied}
    as_follower = {"replica_id": 5, "topics": []}
    assert (await node.ask_as(ALICE, ApiKey.FETCH, 12, as_follower))["error_code"] == denied
    assert (await node.ask_as(CLIENT, ApiKey.FETCH, 12, as_follower))["error_code"] == ErrorCode.invalid_request


@on_nodes(3)
async def test_unclean_elections_of_one_several_and_all_partitions(cluster):
    node, not_needed = cluster[1], ErrorCode.election_not_needed
    await cluster.create("t", [2, 1], *[[2, 3]] * 4)
    await cluster[3].stop()
    await cluster[2].stop()
    assert await elect(node, UNCLEAN, [0, 1]) == {0: not_needed, 1: ErrorCode.eligible_leaders_not_available}
    assert await elect(node, UNCLEAN, [9]) == await elect(node, UNCLEAN, [9], "x") == {9: ErrorCode.unknown_topic_or_partition}
    await cluster[3].start()
    assert await leaders(node) == [1, -1, -1, -1, -1]
    assert await elect(node, UNCLEAN, [1]) == {1: 0}
    assert await elect(node, UNCLEAN, [0, 2, 3]) == {0: not_needed, 2: 0, 3: 0}
    assert await leaders(node) == [1, 3, 3, 3, -1]
    assert await elect(node, UNCLEAN, None) == {4: 0}
    assert await leaders(node) == [1, 3, 3, 3, 3]


@on_nodes(2)
async def test_preferred_elections_beside_unknown_and_unavailable_partitions(cluster):
    node = cluster[1]
    await cluster.create("t", [1, 2], [1, 2])
    for index in (0, 1):
        await reassign(node, [2, 1], index=index)
    assert await elect(node, PREFERRED, [9, 0]) == {9: ErrorCode.unknown_topic_or_partition, 0: 0}
    assert await leaders(node) == [2, 1]
    await cluster[2].stop()
    unavailable = dict.fromkeys((0, 1), ErrorCode.preferred_leader_not_available)
    assert await elect(node, PREFERRED, [0, 1]) == await elect(node, PREFERRED, None) == unavailable
    assert await leaders(node) == [1, 1]


@on_nodes(2)
async def test_invalid_reassignments_and_partition_counts_get_kafkas_error_codes(cluster):
    node, invalid, unknown = cluster[1], ErrorCode.invalid_replica_assignment, ErrorCode.unknown_topic_or_partition
    await cluster.create("t", [1], [2])
    assert await reassign(node, [1, 2], may_resize=False) == ErrorCode.invalid_replication_factor
    assert await reassign(node, [1], topic="x") == await reassign(node, [1], index=2) == unknown
    assert [await reassign(node, replicas) for replicas in ([1, 9], [-1], [1, 1])] == [invalid] * 3

    async def grow(count, replicas=None, name="t"):
        assignments = None if replicas is None else [{"broker_ids": ids} for ids in replicas]
        body = {"topics": [{"name": name, "count": count, "assignments": assignments}], "timeout_ms": 1_000}
        responses = [
            await node.ask_as(CLIENT, ApiKey.CREATE_PARTITIONS, 3, body | {"validate_only": dry}) for dry in (True, False)
        ]
        return {response["results"][0]["error_code"] for response in responses}

    for arguments in ((1,), (2,), (-5,), (2, [[1]])):
        assert await grow(*arguments) == {ErrorCode.invalid_partitions}
    for arguments in ((3, [[1, 2]]), (4, [[1]]), (3, [[1], [2]]), (3, [[1, 1]]), (4, [[1], [1, 2]]), (3, [[9]]), (3, [])):
        assert await grow(*arguments) == {invalid}, arguments
    assert await grow(3, name="x") == {unknown}
    assert await leaders(node) == [1, 2]


@on_nodes(2)
async def test_only_the_first_version_of_metadata_hides_offline_replicas(cluster):
    await cluster.create("t", [1, 2])
    await cluster[2].stop()
    assert await cluster[1].node.cluster.wait_until(lambda image: not image.is_live(2), timeout_s=30)
    for version, expected in ((0, (ErrorCode.replica_not_available, [1])), (1, (ErrorCode.none, [1, 2]))):
        (partition,) = await partitions_of(cluster[1], "t", version)
        assert (partition["error_code"], list(partition["replica_nodes"])) == expected
