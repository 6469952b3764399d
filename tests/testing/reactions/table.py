"""The expected reactions of clients to injected errors: for each API, which errors they retry, report or ignore."""

from dataclasses import dataclass

from confluent_kafka import admin as rd
from kafka import TopicPartition
from kafka import admin as py

from quorumlog.wire.levels import FEATURE, SUPPORTED
from tests.testing.reactions import calls
from tests.testing.reactions.calls import GROUP, TOPIC, TRANSACTION, Call, admin, py_admin, tool


@dataclass(frozen=True, slots=True)
class Row:
    api: str
    retries: str | None
    reports: str | None
    calls: list[Call]
    ignores: str | None = None  # the call succeeds, although each request fails with this error


MOVED, LOADING, NOT_CONTROLLER = "NOT_LEADER_OR_FOLLOWER", "COORDINATOR_LOAD_IN_PROGRESS", "NOT_CONTROLLER"
NO_TOPIC, NO_GROUP, NO_CLUSTER, NO_ID, NO_TOKEN = (
    f"{kind}_AUTHORIZATION_FAILED" for kind in ("TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN")
)
CONSUMERS = [calls.consume, calls.aio_consume, calls.py_consume]
TRANSACTORS = [calls.transact, calls.aio_transact]

PARTITION = TopicPartition(TOPIC, 0)
RETENTION = [py.ConfigResource("TOPIC", TOPIC, {"retention.ms": "1000000"})]
ACL = ("TOPIC", TOPIC, "LITERAL", "User:alice", "*", "READ", "ALLOW")
ANY_RESOURCE = py.ResourcePatternFilter(py.ResourceType.ANY, None, py.ACLResourcePatternType.ANY)
ANY_ACL = py.ACLFilter(None, None, py.ACLOperation.ANY, py.ACLPermissionType.ANY, ANY_RESOURCE)
USER = rd.UserScramCredentialUpsertion("alice", rd.ScramCredentialInfo(rd.ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
QUOTAS = "org.apache.kafka.tools.ConfigCommand --entity-type clients --entity-name shop"
TOKENS = "org.apache.kafka.tools.DelegationTokenCommand"

ROWS = [
    Row("ApiVersions", "UNSUPPORTED_VERSION", None, [calls.produce]),
    Row("Metadata", "LEADER_NOT_AVAILABLE", NO_TOPIC, [calls.produce, calls.py_produce]),
    Row("Produce", "NOT_ENOUGH_REPLICAS", NO_TOPIC, [calls.produce, calls.aio_transact, calls.py_produce]),
    Row("Fetch", MOVED, NO_TOPIC, CONSUMERS),
    Row("ListOffsets", MOVED, None, CONSUMERS),
    Row("ListOffsets", None, NO_TOPIC, [py_admin(lambda a: a.list_partition_offsets({PARTITION: py.OffsetSpec.LATEST}))]),
    Row("OffsetForLeaderEpoch", MOVED, None, [calls.py_change_leader]),
    Row("GetTelemetrySubscriptions", None, None, [calls.consume], ignores="INVALID_REQUEST"),
    # Groups
    Row("FindCoordinator", "COORDINATOR_NOT_AVAILABLE", NO_GROUP, CONSUMERS),
    Row("JoinGroup", LOADING, NO_GROUP, CONSUMERS),
    Row("SyncGroup", "REBALANCE_IN_PROGRESS", NO_GROUP, [calls.aio_consume, calls.py_consume]),
    Row("SyncGroup", NO_GROUP, None, [calls.consume]),
    Row("Heartbeat", "NOT_COORDINATOR", NO_GROUP, [calls.aio_consume]),
    Row("LeaveGroup", None, None, [calls.consume, calls.py_consume], ignores="UNKNOWN_MEMBER_ID"),
    Row("ConsumerGroupHeartbeat", LOADING, NO_GROUP, [calls.consume_848]),
    Row("OffsetFetch", LOADING, NO_GROUP, [calls.consume, calls.py_consume]),
    Row("OffsetFetch", None, None, [calls.aio_skip_record], ignores=LOADING),
    Row("OffsetCommit", "NOT_COORDINATOR", NO_GROUP, CONSUMERS),
    # Transactions
    Row("InitProducerId", LOADING, NO_ID, TRANSACTORS),
    Row("AddPartitionsToTxn", "CONCURRENT_TRANSACTIONS", NO_ID, TRANSACTORS),
    Row("AddOffsetsToTxn", LOADING, NO_ID, TRANSACTORS),
    Row("TxnOffsetCommit", LOADING, NO_GROUP, TRANSACTORS),
    Row("EndTxn", LOADING, NO_ID, TRANSACTORS),
    Row("ListTransactions", None, LOADING, [py_admin(lambda a: a.list_transactions())]),
    Row("DescribeTransactions", None, NO_ID, [py_admin(lambda a: a.describe_transactions([TRANSACTION]))]),
    Row("DescribeProducers", None, NO_TOPIC, [py_admin(lambda a: a.describe_producers([PARTITION]))]),
    # Administration. These clients retry few errors here, and leave the others to the application.
    Row("CreateTopics", NOT_CONTROLLER, NO_TOPIC, [py_admin(lambda a: a.create_topics(["new"]))]),
    Row("CreatePartitions", NOT_CONTROLLER, NO_TOPIC, [py_admin(lambda a: a.create_partitions({TOPIC: 2}))]),
    Row("DeleteTopics", NOT_CONTROLLER, NO_TOPIC, [py_admin(lambda a: a.delete_topics([TOPIC]))]),
    Row("DeleteRecords", MOVED, NO_TOPIC, [py_admin(lambda a: a.delete_records({PARTITION: 1}))]),
    Row("DescribeTopicPartitions", None, NO_TOPIC, [py_admin(lambda a: a.describe_topic_partitions([TOPIC]))]),
    Row("ElectLeaders", NOT_CONTROLLER, NO_CLUSTER, [py_admin(lambda a: a.elect_leaders(0, {TOPIC: [0]}))]),
    Row(
        "AlterPartitionReassignments",
        NOT_CONTROLLER,
        NO_CLUSTER,
        [py_admin(lambda a: a.alter_partition_reassignments({PARTITION: [1, 2]}))],
    ),
    Row("ListPartitionReassignments", NOT_CONTROLLER, NO_CLUSTER, [py_admin(lambda a: a.list_partition_reassignments())]),
    Row("DescribeConfigs", None, NO_TOPIC, [admin(lambda a: a.describe_configs([rd.ConfigResource("TOPIC", TOPIC)]))]),
    Row("AlterConfigs", None, NO_TOPIC, [py_admin(lambda a: a.alter_configs(RETENTION, incremental=False))]),
    Row("IncrementalAlterConfigs", None, NO_TOPIC, [py_admin(lambda a: a.alter_configs(RETENTION, incremental=True))]),
    Row("ListConfigResources", None, NO_CLUSTER, [py_admin(lambda a: a.list_config_resources())]),
    Row("ListGroups", None, LOADING, [py_admin(lambda a: a.list_groups())]),
    Row("DescribeGroups", None, NO_GROUP, [admin(lambda a: a.describe_consumer_groups([GROUP]))]),
    Row("ConsumerGroupDescribe", None, NO_GROUP, [admin(lambda a: a.describe_consumer_groups([GROUP]))]),
    Row("DeleteGroups", None, NO_GROUP, [admin(lambda a: a.delete_consumer_groups([GROUP]))]),
    Row("OffsetDelete", None, NO_GROUP, [py_admin(lambda a: a.delete_group_offsets(GROUP, [PARTITION]))]),
    Row("DescribeCluster", None, NO_CLUSTER, [py_admin(lambda a: a.describe_cluster())]),
    Row("DescribeLogDirs", None, NO_CLUSTER, [tool("org.apache.kafka.tools.LogDirsCommand --describe")]),
    Row("DescribeLogDirs", None, None, [py_admin(lambda a: a.describe_log_dirs())], ignores=NO_CLUSTER),
    Row("AlterReplicaLogDirs", None, NO_CLUSTER, [py_admin(lambda a: a.alter_replica_log_dirs({(TOPIC, 0, 1): "/data"}))]),
    Row("DescribeQuorum", None, NO_CLUSTER, [py_admin(lambda a: a.describe_metadata_quorum())]),
    Row("UpdateFeatures", NOT_CONTROLLER, NO_CLUSTER, [py_admin(lambda a: a.update_features({FEATURE: SUPPORTED.most}))]),
    # Security
    Row("SaslHandshake", None, "UNSUPPORTED_SASL_MECHANISM", [calls.aio_authenticate]),
    Row("CreateAcls", None, NO_CLUSTER, [admin(lambda a: a.create_acls([rd.AclBinding(*ACL)]))]),
    Row("DescribeAcls", None, NO_CLUSTER, [py_admin(lambda a: a.describe_acls(ANY_ACL))]),
    Row("DescribeAcls", None, None, [admin(lambda a: a.describe_acls(rd.AclBindingFilter(*ACL)))], ignores=NO_CLUSTER),
    Row("DeleteAcls", None, NO_CLUSTER, [admin(lambda a: a.delete_acls([rd.AclBindingFilter(*ACL)]))]),
    Row("AlterUserScramCredentials", None, NO_CLUSTER, [admin(lambda a: a.alter_user_scram_credentials([USER]))]),
    Row("DescribeUserScramCredentials", None, NO_CLUSTER, [py_admin(lambda a: a.describe_user_scram_credentials())]),
    Row("DescribeClientQuotas", None, NO_CLUSTER, [tool(f"{QUOTAS} --describe")]),
    Row("AlterClientQuotas", None, NO_CLUSTER, [tool(f"{QUOTAS} --alter --add-config producer_byte_rate=1000")]),
    Row("CreateDelegationToken", None, NO_TOKEN, [tool(f"{TOKENS} --create --max-life-time-period -1")]),
    Row("DescribeDelegationToken", None, NO_TOKEN, [tool(f"{TOKENS} --describe")]),
    Row("RenewDelegationToken", None, NO_TOKEN, [tool(f"{TOKENS} --renew --renew-time-period -1 --hmac AAAA")]),
    Row("ExpireDelegationToken", None, NO_TOKEN, [tool(f"{TOKENS} --expire --expiry-time-period -1 --hmac AAAA")]),
]

NOT_COVERED = {
    "SaslAuthenticate": "`Cluster` has no SASL, so no client passes the handshake",
    "PerformAction": "it is offered only to quorumlog's own tools",
    **dict.fromkeys(
        ("PushTelemetry", "WriteTxnMarkers", "UnregisterBroker", "AddRaftVoter", "RemoveRaftVoter", "UpdateRaftVoter"),
        "`make clients` has no task that needs it",
    ),
    **dict.fromkeys(
        (
            *("ShareGroupHeartbeat", "ShareGroupDescribe", "ShareFetch", "ShareAcknowledge"),
            *("DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"),
        ),
        "`calls` has no share group; `make clients` and `make chaos` use it without injected errors",
    ),
    **dict.fromkeys(("StreamsGroupHeartbeat", "StreamsGroupDescribe"), "only Kafka Streams uses them, which `make streams` runs"),
}
