"""The tests of Kafka that fail against quorumlog, and why that is accepted. The compatibility page states each decision."""

from tests.foreign.kafka.verdict import Difference, Kind

ADMIN, AUTHORIZER, CONFIGS = "PlaintextAdminIntegrationTest", "AuthorizerIntegrationTest", "ConfigCommandIntegrationTest"
STREAMS, USERS = "StreamsGroupHeartbeatRequestTest", "AlterUserScramCredentialsRequestTest"
ONLY_WORDING = "only the wording differs: expected: <"  # see java/Patches.java
NO_CONTROLLER_PORT = "ControllerServer.socketServer()"

DIFFERENCES = (
    Difference(
        Kind.WORDING,
        "a message has other words, and all other assertions hold",
        {
            f"{ADMIN}#testConsumerGroupsDeprecatedConsumerGroupState": f"{ONLY_WORDING}Group",
            f"{ADMIN}#testCreatePartitions": f"{ONLY_WORDING}The topic",
            f"{ADMIN}#testDescribeGroups": f"{ONLY_WORDING}Group",
            f"{ADMIN}#testIncrementalAlterAndDescribeGroupConfigs": f"{ONLY_WORDING}consumer.session.timeout.ms",
            f"{ADMIN}#testInvalidAlterPartitionReassignments": f"{ONLY_WORDING}The replication factor",
            f"{ADMIN}#testInvalidIncrementalAlterConfigs": f"{ONLY_WORDING}Error",
            f"{ADMIN}#testNullConfigs": f"{ONLY_WORDING}Null",
            f"{ADMIN}#testShareGroups": f"{ONLY_WORDING}Group",
            f"{ADMIN}#testValidIncrementalAlterConfigs": f"{ONLY_WORDING}Invalid",
            f"{AUTHORIZER}#testStreamsGroupHeartbeatWith*InternalTopicCreateAcl": f"{ONLY_WORDING}[Status",
            "ConsumerProtocolMigrationTest#testOnlineMigrationWithNonEmptyUserDataInAssignment": f"{ONLY_WORDING}Cannot",
            "CreateTopicsRequestTest#testCreateClusterMetadataTopic": f"{ONLY_WORDING}Creation",
            "CreateTopicsRequestTest#testErrorCreateTopicsRequests": f"{ONLY_WORDING}Topic",
            "DescribeUserScramCredentialsRequestTest#testDescribeSameUserTwice": f"{ONLY_WORDING}Cannot",
            "DescribeUserScramCredentialsRequestTest#testUnknownUser": f"{ONLY_WORDING}Attempt",
            f"{USERS}#testAlterEmptyUser": f"{ONLY_WORDING}Username",
            f"{USERS}#testAlterUnknownMechanism": f"{ONLY_WORDING}Unknown",
            "ProduceRequestTest#testProduceWithInvalidTimestamp": f"{ONLY_WORDING}One or more",
            f"{STREAMS}#testEmptyStreamsGroupId": f"{ONLY_WORDING}StreamsGroup",
            f"{STREAMS}#testInvalidMemberEpoch": f"{ONLY_WORDING}StreamsGroup",
            f"{STREAMS}#test*TopicNotExistFirst": f"{ONLY_WORDING}Status",
        },
    ),
    Difference(
        Kind.WORDING,
        "a message has other words, and the test stops there",
        {
            f"{ADMIN}#testElectPreferredLeaders": "preferred replica 1 is not live",
            f"{CONFIGS}#testAlterStreamsGroupHeartbeatInterval": "Test.java:350)",
            f"{CONFIGS}#testAlterStreamsGroupNumOfStandbyReplicas": "Test.java:401)",
            f"{CONFIGS}#testAlterStreamsGroupSessionTimeout": "Test.java:319)",
            f"{CONFIGS}#testExitWithNonZeroStatusOnUpdatingUnallowedConfig": "InvalidRequestException",
            "ReassignPartitionsCommandTest#testDisallowReplicationFactorChange": "allows no change of their number",
            f"{STREAMS}#testMemberJoiningAndExpiring": "Test.scala:873)",
            f"{STREAMS}#test*WhenOffsetTopicNotExist": "errorCode=16, errorMessage='node 0 is not the coordinator",
        },
    ),
    Difference(
        Kind.DECISION,
        "Kafka's features have fixed levels, and cannot be switched off",
        {
            "ConsumerGroup*RequestTest#test*WhenFeatureFlagNotEnabled": "errorCode=35",
            "ConsumerGroupHeartbeatRequestTest#test*WhenDisabledByStaticConfig": "errorCode=35",
            "FeatureCommandTest#testDescribeWithKRaft": "Test.java:57)",
            "FeatureCommandTest#testDescribeWithUnstableFeatureVersions": "Test.java:248)",
            "FeatureCommandTest#testDowngradeMetadataVersionWithKRaft": "only quorumlog.version can be changed",
            "FeatureCommandTest#testDowngradeWithReleaseVersion": "Test.java:393)",
            "FeatureCommandTest#testUpgrade*": "expected: <0> but was: <1>",
            "ShareFetchAcknowledgeRequestTest#test*WhenConfigsDisabled": "expected: <35>",
            "ShareGroup*RequestTest#test*WhenConfigsDisabled": "errorCode=35",
            "StreamsGroupDescribeRequestTest#test*WhenFeatureFlagNotEnabled": "errorCode=35",
            f"{STREAMS}#test*IsInaccessibleWhenDisabledBy*": "errorCode=16",
            f"{USERS}#testMetadataVersionTooLow": "UNSUPPORTED_VERSION",
            "TransactionsTest#testFailureToFenceEpoch": "Test.scala:1037)",  # with transaction.version 1
            "MetadataQuorumCommandTest#testDescribeQuorumStatusSuccessful": "directoryId",  # it expects kraft.version 0
        },
    ),
    Difference(
        Kind.DECISION,
        "the group's coordinator stores the state of share groups, without Kafka's topic and its five APIs between brokers",
        {
            f"{AUTHORIZER}#test*ShareGroupState*": "EOFException",
            f"{AUTHORIZER}#testAuthorizationWithTopicExisting": "EOFException",
            "SaslApiVersionsRequestTest#test*": "API keys in ApiVersionsResponse must match",
            "ShareConsumerTest#testSharePartitionLagOn*CoordinatorMovement": "UnknownTopicOrPartitionException",
        },
    ),
    Difference(
        Kind.DECISION,
        "each controller is also a broker, and has no port for --bootstrap-controller",
        {
            "ClusterToolTest#test*WithBootstrapController": NO_CONTROLLER_PORT,
            "FeatureCommandTest#testDescribeWithKRaftAndBootstrapControllers": NO_CONTROLLER_PORT,
            "FeatureCommandTest#testDescribeWithUnstableApiVersions": NO_CONTROLLER_PORT,
            "MetadataQuorumCommandTest#testOnlyOneBrokerAndOneController": NO_CONTROLLER_PORT,
            "ReassignPartitionsCommandTest#testCancellationWithBootstrapController": NO_CONTROLLER_PORT,
        },
    ),
    Difference(
        Kind.DECISION,
        "a node has one data directory",
        {
            f"{ADMIN}#testAlterLogDirsAfterDeleteRecords": "LogDirNotFoundException",
            f"{ADMIN}#testAlterReplicaLogDirs": "Test.scala:918)",
            f"{ADMIN}#testLongTopicNames": "LogDirNotFoundException",
            "ReassignPartitionsCommandTest#test*LogDirReassignment*": "No value present",
        },
    ),
    Difference(
        Kind.DECISION,
        "regular expressions are resolved and partitions are assigned in the same heartbeat, so members start sooner",
        {
            f"{AUTHORIZER}#testConsumerGroupHeartbeatWithRegex*": "Test.scala:4073)",
            "ConsumerGroupHeartbeatRequestTest#test*WithRegularExpression": "expected: <1> but was: <2>",
            "DynamicGroupConfigIntegrationTest#test*WithStaticBrokerConfig": "expected: <2000> but was: <1000>",
            "ShareGroupHeartbeatRequestTest#testPartitionAssignmentWithChangingTopics": "expected: <5> but was: <6>",
        },
    ),
    Difference(
        Kind.DECISION,
        "groups and members are sorted by id; the tests expect the order of Kafka's hash tables",
        {
            "ConsumerGroupDescribeRequestTest#test*WithNewGroupCoordinator": "'range', members=[Member(memberId='member-1'",
            "ListGroupsRequestTest#testListGroupsWithNewConsumerGroupProtocol": "expected: <List(ListedGroup(groupId='grp-4'",
        },
    ),
    Difference(
        Kind.DECISION,
        "the leader skips transaction markers itself, so they take no locks and no acknowledgments of a share consumer",
        {"ShareConsumerTest#testAlterReadCommittedToReadUncommittedIsolationLevelWith*Ack": "marker offset for Message 2"},
    ),
    Difference(
        Kind.DECISION,
        "a share group's start offset is stored when it subscribes, so that it misses no later record",
        {"ShareConsumerTest#testDescribeShareGroupOffsetsForEmptySharePartition": "startOffset=0, leaderEpoch=0, lag=0"},
    ),
    Difference(
        Kind.DECISION,
        "OffsetFetch v2 and v3 repeat a group's error for each partition, because aiokafka would skip records otherwise",
        {"OffsetFetchRequestTest#testGroupErrors": "metadata='', errorCode=16)])], errorCode=16)"},
    ),
    Difference(
        Kind.DECISION,
        "producer.id.expiration.ms has no effect: a limit of producers bounds the memory, and expiry would admit duplicates",
        {"TransactionsExpirationTest#testTransactionAfterProducerIdExpires*": "did not expire"},
    ),
    Difference(
        Kind.DECISION,
        "expired delegation tokens are removed once a minute; the test sets an interval of 5 s",
        {"DelegationTokenRequestsTest#testDelegationTokenRequests": "Test.scala:160)"},
    ),
    Difference(
        Kind.DECISION,
        "the controller's defaults apply to each new topic, as Kafka announces for 5.0",
        {
            "AutoTopicCreationTest#testAutoCreateTopicWithExplicitBrokerConfig": "expected: <5> but was: <1>",
            "AutoTopicCreationTest#testAutoCreateTopicWithMixedConfig": "expected: <5> but was: <1>",
        },
    ),
    Difference(
        Kind.DECISION,
        "__consumer_offsets is protected from deletion",
        {
            f"{ADMIN}#testDeleteTopicsWithIds": "PolicyViolationException",
            "TopicCommandTest#testDeleteInternalTopic": "PolicyViolationException",
        },
    ),
    Difference(
        Kind.DECISION,
        "the id of a topic that the client may not describe looks unknown",
        {f"{AUTHORIZER}#testTopicIdAuthorization": "but was: <UNKNOWN_TOPIC_ID>"},
    ),
    Difference(
        Kind.DECISION,
        "settings of Java's key stores have no effect, so they are not shown as if they were in force",
        {
            f"{CONFIGS}#testDynamicBrokerConfigUpdateUsingKraft": "ssl.keystore.location",
            f"{CONFIGS}#testUpdatePerBrokerConfigWithListenerNameInKRaftThenShouldSuccessful": "ssl.truststore.type",
        },
    ),
    Difference(
        Kind.DECISION,
        "Fetch reads in the request's order, but lists partitions by topic, so that encoded answers can be reused",
        {"FetchRequestTest#testBrokerRespectsPartitionsOrderAndSizeLimits": "Test.scala:575)"},
    ),
    Difference(
        Kind.DECISION,
        "a salted password of the wrong length is refused, because nobody could log in with it",
        {
            f"{USERS}#testAlterAndDescribe": "Expected no error when altering",
            f"{USERS}#testAlterSameThingTwice": "Expected no error when altering",
            f"{USERS}#testAlterToo*Iterations": "a salted password of 14 bytes",
        },
    ),
    Difference(
        Kind.INTERNALS,
        "its set-up creates a topic without an ACL, by an authorizer of its own or by a controller that has none",
        {"*UserScramCredentialsRequestNotAuthorizedTest#test*": "User:Unauthorized needs the permission CREATE"},
    ),
    Difference(
        Kind.INTERNALS,
        "it reads or changes objects inside Kafka's server",
        {
            f"{ADMIN}#testCreateTopicsReturnsConfigs": "Controller.incrementalAlterConfigs()",
            f"{ADMIN}#testGroupConfigEvaluatedAfterBrokerRestart": "BrokerServer.groupConfigManager()",
            f"{CONFIGS}#testUpdateBrokerConfigNotAffectedByInvalidConfig": "Test.java:609)",
            "TransactionsTest#testRecoveryFromEpochOverflow": "TransactionCoordinator.transactionManager()",
        },
    ),
    Difference(
        Kind.INTERNALS,
        "it reads the broker's metrics in the JVM",
        {
            "PlaintextConsumerTest#test*QuotaMetricsNotCreatedIfNoQuotasConfigured": "KafkaBroker.metrics()",
            "ProduceRequestTest#testCorruptLz4ProduceRequest": "Test.scala:244)",
            "SaslScramSslEndToEndAuthorizationTest#testAuthentications": "KafkaBroker.metrics()",
        },
    ),
    Difference(
        Kind.INTERNALS,
        "it needs a plug-in, a logger or a setting of Kafka's implementation, or counts those settings",
        {
            f"{ADMIN}#testDeleteRecordsAfterCorruptRecords": "internal.segment.bytes",
            f"{ADMIN}#testDescribeAndAlterConfigs": "expected: <344>",
            f"{CONFIGS}#testBrokerLoggerConfigUpdate": "ThrottledChannelReaper",
            "GetOffsetShellTest#testGetOffsetsBy*Spec": "LocalTieredStorage",
            "TopicCommandTest#testCreateWithInternalConfig": "internal.segment.bytes",
        },
    ),
    Difference(
        Kind.INTERNALS,
        "it counts the controllers, and their stand-ins share one voter",
        {"MetadataQuorumCommandTest#testDescribeQuorumReplicationSuccessful": "but was: <3>"},
    ),
)
