"""Selects the Apache Kafka tests to run: the methods of the listed classes that start a cluster."""

from collections.abc import Sequence
from fnmatch import fnmatchcase

COUNT = 1075
PACKAGES = {
    "kafka.api": """
        AuthorizerIntegrationTest DelegationTokenEndToEndAuthorizationWithOwnerTest PlaintextAdminIntegrationTest
        PlaintextConsumerTest SaslClientsWithInvalidCredentialsTest SaslScramSslEndToEndAuthorizationTest SslConsumerTest
        SslEndToEndAuthorizationTest SslProducerSendTest TransactionsTest
    """,
    "kafka.server": """
        AlterUserScramCredentialsRequestNotAuthorizedTest AlterUserScramCredentialsRequestTest ConsumerGroupDescribeRequestTest
        ConsumerGroupHeartbeatRequestTest ConsumerProtocolMigrationTest CreateTopicsRequestTest
        DelegationTokenRequestsOnPlainTextTest DelegationTokenRequestsTest DelegationTokenRequestsWithDisableTokenFeatureTest
        DeleteGroupsRequestTest DeleteRecordsRequestTest DeleteTopicsRequestTest DescribeClusterRequestTest
        DescribeGroupsRequestTest DescribeUserScramCredentialsRequestNotAuthorizedTest DescribeUserScramCredentialsRequestTest
        EdgeCaseRequestTest FetchFromFollowerIntegrationTest FetchRequestMaxBytesTest FetchRequestTest HeartbeatRequestTest
        JoinGroupRequestTest LeaveGroupRequestTest ListGroupsRequestTest ListOffsetsRequestTest OffsetCommitRequestTest
        OffsetDeleteRequestTest OffsetFetchRequestTest OffsetsForLeaderEpochRequestTest ProduceRequestTest
        SaslApiVersionsRequestTest ShareFetchAcknowledgeRequestTest ShareGroupDescribeRequestTest ShareGroupHeartbeatRequestTest
        StreamsGroupDescribeRequestTest StreamsGroupHeartbeatRequestTest SyncGroupRequestTest TxnOffsetCommitRequestTest
        WriteTxnMarkersRequestTest
    """,
    "org.apache.kafka.clients": """
        TransactionsExpirationTest TransactionsWithMaxInFlightOneTest
    """,
    "org.apache.kafka.clients.admin": """
        AdminFenceProducersTest AutoTopicCreationTest DescribeAuthorizedOperationsTest DescribeProducersWithBrokerIdTest
        DynamicGroupConfigIntegrationTest ListOffsetsIntegrationTest RackAwareAutoTopicCreationTest
    """,
    "org.apache.kafka.clients.consumer": """
        ConsumerTopicCreationTest PlaintextConsumerAssignTest PlaintextConsumerCommitTest PlaintextConsumerFetchTest
        PlaintextConsumerSubscriptionTest PlaintextConsumerTest SaslPlainPlaintextConsumerTest ShareConsumerTest
    """,
    "org.apache.kafka.clients.producer": """
        ProducerCompressionTest ProducerFailureHandlingTest ProducerIntegrationTest ProducerSendWhileDeletionTest
    """,
    "org.apache.kafka.server": """
        MetadataRequestTest
    """,
    "org.apache.kafka.tools": """
        ClusterToolTest ConfigCommandIntegrationTest DeleteRecordsCommandTest FeatureCommandTest GetOffsetShellTest
        LeaderElectionCommandTest LogDirsCommandTest MetadataQuorumCommandTest TopicCommandTest UserScramCredentialsCommandTest
    """,
    "org.apache.kafka.tools.consumer.group": """
        AuthorizerIntegrationTest DeleteConsumerGroupsTest DeleteOffsetsConsumerGroupCommandIntegrationTest
        ListConsumerGroupTest ResetConsumerGroupOffsetTest
    """,
    "org.apache.kafka.tools.reassign": """
        ReassignPartitionsCommandTest
    """,
}
# They point a client at an address where no server is, so they say nothing about a broker. They never run.
ADDRESSES_OF_NOBODY = (
    "AdminFenceProducersTest#testFenceProducerTimeoutMs",
    "LeaderElectionCommandTest#testCommandConfigAndDeprecatedConfigPresent",
    "PlaintextAdminIntegrationTest#test*TimeoutMs",
    "PlaintextAdminIntegrationTest#testAbortTransactionTimeout",
    "PlaintextAdminIntegrationTest#testAdminClientHandlingBadIPWithoutTimeout",
    "PlaintextAdminIntegrationTest#testDescribeTransactionsTimeout",
    "PlaintextAdminIntegrationTest#testDescribeUserScramCredentialsTimeout",
    "PlaintextAdminIntegrationTest#testForceClose",
    "PlaintextAdminIntegrationTest#testMinimumRequestTimeouts",
    "PlaintextConsumerTest#test*PositionWithErrorConnectionRespectsWakeup",
    "ProducerFailureHandlingTest#testWrongBrokerList",
)
# Their results do not depend on the broker. They never run either.
UNRELIABLE = (
    "GetOffsetShellTest#testPrintVersion",  # it ends the JVM
    "PlaintextConsumerTest#test*CloseLeavesGroupOnInterrupt",  # Kafka marks them as flaky (KAFKA-18031)
    "ProducerFailureHandlingTest#testCannotSendToInternalTopic",  # it creates a topic, and races to see that it does not exist
)


def short_name(test: str) -> str:
    """Return `Class#method` for `package.Class#method`."""
    return test.rpartition(".")[2]


def classes(patterns: Sequence[str]) -> list[str]:
    """Return the full names of the classes in which the patterns can match a test."""
    return [
        f"{package}.{name}"
        for package, names in PACKAGES.items()
        for name in names.split()
        if any(fnmatchcase(name, pattern.partition("#")[0]) for pattern in patterns)
    ]


def select(tests: Sequence[str], patterns: Sequence[str]) -> list[str]:
    """Return the tests that match, in the order of the patterns. Raises LookupError if a pattern matches none."""
    allowed = [test for test in tests if not any(_matches(test, pattern) for pattern in ADDRESSES_OF_NOBODY + UNRELIABLE)]
    selected = []
    for pattern in patterns:
        matching = [test for test in allowed if _matches(test, pattern)]
        if not matching:
            raise LookupError(f"no test of the suite matches {pattern}; give CLASS or CLASS#method, as --list shows them")
        selected += matching
    return list(dict.fromkeys(selected))


def _matches(test: str, pattern: str) -> bool:
    return fnmatchcase(short_name(test), pattern if "#" in pattern else f"{pattern}#*")
