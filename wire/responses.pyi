# Generated from messages.txt by `make proto`. Do not edit.

from collections.abc import Sequence
from typing import TypedDict
from uuid import UUID

class ListOffsets(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[ListOffsetsTopic]

class ListOffsetsTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[ListOffsetsTopicPartition]

class ListOffsetsTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    timestamp: int
    offset: int
    leader_epoch: int

class Metadata(TypedDict, total=False):
    throttle_time_ms: int
    brokers: Sequence[MetadataBroker]
    cluster_id: str | None
    controller_id: int
    topics: Sequence[MetadataTopic]
    error_code: int
    cluster_authorized_operations: int

class MetadataBroker(TypedDict, total=False):
    node_id: int
    host: str
    port: int
    rack: str | None

class MetadataTopic(TypedDict, total=False):
    error_code: int
    name: str | None
    topic_id: UUID
    is_internal: bool
    partitions: Sequence[MetadataTopicPartition]
    topic_authorized_operations: int

class MetadataTopicPartition(TypedDict, total=False):
    error_code: int
    partition_index: int
    leader_id: int
    leader_epoch: int
    replica_nodes: Sequence[int]
    isr_nodes: Sequence[int]
    offline_replicas: Sequence[int]

class OffsetCommit(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[OffsetCommitTopic]

class OffsetCommitTopic(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[OffsetCommitTopicPartition]
    name: str

class OffsetCommitTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class OffsetFetch(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[OffsetFetchGroup]
    topics: Sequence[OffsetFetchTopic]
    error_code: int

class OffsetFetchGroup(TypedDict, total=False):
    group_id: str
    topics: Sequence[OffsetFetchGroupTopic]
    error_code: int

class OffsetFetchGroupTopic(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[OffsetFetchGroupTopicPartition]
    name: str

class OffsetFetchGroupTopicPartition(TypedDict, total=False):
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    metadata: str | None
    error_code: int

class OffsetFetchTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[OffsetFetchTopicPartition]

class OffsetFetchTopicPartition(TypedDict, total=False):
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    metadata: str | None
    error_code: int

class FindCoordinator(TypedDict, total=False):
    throttle_time_ms: int
    coordinators: Sequence[FindCoordinatorCoordinator]
    error_code: int
    error_message: str | None
    node_id: int
    host: str
    port: int

class FindCoordinatorCoordinator(TypedDict, total=False):
    key: str
    node_id: int
    host: str
    port: int
    error_code: int
    error_message: str | None

class JoinGroup(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    generation_id: int
    protocol_type: str | None
    protocol_name: str | None
    leader: str
    skip_assignment: bool
    member_id: str
    members: Sequence[JoinGroupMember]

class JoinGroupMember(TypedDict, total=False):
    member_id: str
    group_instance_id: str | None
    metadata: bytes

class Heartbeat(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int

class LeaveGroup(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    members: Sequence[LeaveGroupMember]

class LeaveGroupMember(TypedDict, total=False):
    member_id: str
    group_instance_id: str | None
    error_code: int

class SyncGroup(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    protocol_type: str | None
    protocol_name: str | None
    assignment: bytes

class DescribeGroups(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[DescribeGroupsGroup]

class DescribeGroupsGroup(TypedDict, total=False):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    protocol_type: str
    protocol_data: str
    members: Sequence[DescribeGroupsGroupMember]
    authorized_operations: int

class DescribeGroupsGroupMember(TypedDict, total=False):
    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    member_metadata: bytes
    member_assignment: bytes

class ListGroups(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    groups: Sequence[ListGroupsGroup]

class ListGroupsGroup(TypedDict, total=False):
    group_id: str
    protocol_type: str
    group_state: str
    group_type: str

class SaslHandshake(TypedDict, total=False):
    error_code: int
    mechanisms: Sequence[str]

class ApiVersions(TypedDict, total=False):
    error_code: int
    api_keys: Sequence[ApiVersionsApiKey]
    throttle_time_ms: int
    supported_features: Sequence[ApiVersionsSupportedFeature]
    finalized_features_epoch: int
    finalized_features: Sequence[ApiVersionsFinalizedFeature]
    zk_migration_ready: bool

class ApiVersionsApiKey(TypedDict, total=False):
    api_key: int
    min_version: int
    max_version: int

class ApiVersionsSupportedFeature(TypedDict, total=False):
    name: str
    min_version: int
    max_version: int

class ApiVersionsFinalizedFeature(TypedDict, total=False):
    name: str
    max_version_level: int
    min_version_level: int

class CreateTopics(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[CreateTopicsTopic]

class CreateTopicsTopic(TypedDict, total=False):
    name: str
    topic_id: UUID
    error_code: int
    error_message: str | None
    topic_config_error_code: int
    num_partitions: int
    replication_factor: int
    configs: Sequence[CreateTopicsTopicConfig] | None

class CreateTopicsTopicConfig(TypedDict, total=False):
    name: str
    value: str | None
    read_only: bool
    config_source: int
    is_sensitive: bool

class DeleteTopics(TypedDict, total=False):
    throttle_time_ms: int
    responses: Sequence[DeleteTopicsResponse]

class DeleteTopicsResponse(TypedDict, total=False):
    name: str | None
    topic_id: UUID
    error_code: int
    error_message: str | None

class DeleteRecords(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[DeleteRecordsTopic]

class DeleteRecordsTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[DeleteRecordsTopicPartition]

class DeleteRecordsTopicPartition(TypedDict, total=False):
    partition_index: int
    low_watermark: int
    error_code: int

class InitProducerId(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    producer_id: int
    producer_epoch: int
    ongoing_txn_producer_id: int
    ongoing_txn_producer_epoch: int

class OffsetForLeaderEpoch(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[OffsetForLeaderEpochTopic]

class OffsetForLeaderEpochTopic(TypedDict, total=False):
    topic: str
    partitions: Sequence[OffsetForLeaderEpochTopicPartition]

class OffsetForLeaderEpochTopicPartition(TypedDict, total=False):
    error_code: int
    partition: int
    leader_epoch: int
    end_offset: int

class AddPartitionsToTxn(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    results_by_transaction: Sequence[AddPartitionsToTxnResultsByTransaction]
    results_by_topic_v3_and_below: Sequence[AddPartitionsToTxnResultsByTopicV3AndBelow]

class AddPartitionsToTxnResultsByTransaction(TypedDict, total=False):
    transactional_id: str
    topic_results: Sequence[AddPartitionsToTxnResultsByTransactionTopicResult]

class AddPartitionsToTxnResultsByTransactionTopicResult(TypedDict, total=False):
    name: str
    results_by_partition: Sequence[AddPartitionsToTxnResultsByTransactionTopicResultResultsByPartition]

class AddPartitionsToTxnResultsByTransactionTopicResultResultsByPartition(TypedDict, total=False):
    partition_index: int
    partition_error_code: int

class AddPartitionsToTxnResultsByTopicV3AndBelow(TypedDict, total=False):
    name: str
    results_by_partition: Sequence[AddPartitionsToTxnResultsByTopicV3AndBelowResultsByPartition]

class AddPartitionsToTxnResultsByTopicV3AndBelowResultsByPartition(TypedDict, total=False):
    partition_index: int
    partition_error_code: int

class AddOffsetsToTxn(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int

class EndTxn(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    producer_id: int
    producer_epoch: int

class WriteTxnMarkers(TypedDict, total=False):
    markers: Sequence[WriteTxnMarkersMarker]

class WriteTxnMarkersMarker(TypedDict, total=False):
    producer_id: int
    topics: Sequence[WriteTxnMarkersMarkerTopic]

class WriteTxnMarkersMarkerTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[WriteTxnMarkersMarkerTopicPartition]

class WriteTxnMarkersMarkerTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class TxnOffsetCommit(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[TxnOffsetCommitTopic]

class TxnOffsetCommitTopic(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[TxnOffsetCommitTopicPartition]
    name: str

class TxnOffsetCommitTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class DescribeAcls(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    resources: Sequence[DescribeAclsResource]

class DescribeAclsResource(TypedDict, total=False):
    resource_type: int
    resource_name: str
    pattern_type: int
    acls: Sequence[DescribeAclsResourceAcl]

class DescribeAclsResourceAcl(TypedDict, total=False):
    principal: str
    host: str
    operation: int
    permission_type: int

class CreateAcls(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[CreateAclsResult]

class CreateAclsResult(TypedDict, total=False):
    error_code: int
    error_message: str | None

class DeleteAcls(TypedDict, total=False):
    throttle_time_ms: int
    filter_results: Sequence[DeleteAclsFilterResult]

class DeleteAclsFilterResult(TypedDict, total=False):
    error_code: int
    error_message: str | None
    matching_acls: Sequence[DeleteAclsFilterResultMatchingAcl]

class DeleteAclsFilterResultMatchingAcl(TypedDict, total=False):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

class DescribeConfigs(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[DescribeConfigsResult]

class DescribeConfigsResult(TypedDict, total=False):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str
    configs: Sequence[DescribeConfigsResultConfig]

class DescribeConfigsResultConfig(TypedDict, total=False):
    name: str
    value: str | None
    read_only: bool
    config_source: int
    is_sensitive: bool
    synonyms: Sequence[DescribeConfigsResultConfigSynonym]
    config_type: int
    documentation: str | None

class DescribeConfigsResultConfigSynonym(TypedDict, total=False):
    name: str
    value: str | None
    source: int

class AlterConfigs(TypedDict, total=False):
    throttle_time_ms: int
    responses: Sequence[AlterConfigsResponse]

class AlterConfigsResponse(TypedDict, total=False):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str

class AlterReplicaLogDirs(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[AlterReplicaLogDirsResult]

class AlterReplicaLogDirsResult(TypedDict, total=False):
    topic_name: str
    partitions: Sequence[AlterReplicaLogDirsResultPartition]

class AlterReplicaLogDirsResultPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class DescribeLogDirs(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    results: Sequence[DescribeLogDirsResult]

class DescribeLogDirsResult(TypedDict, total=False):
    error_code: int
    log_dir: str
    topics: Sequence[DescribeLogDirsResultTopic]
    total_bytes: int
    usable_bytes: int
    is_cordoned: bool

class DescribeLogDirsResultTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[DescribeLogDirsResultTopicPartition]

class DescribeLogDirsResultTopicPartition(TypedDict, total=False):
    partition_index: int
    partition_size: int
    offset_lag: int
    is_future_key: bool

class SaslAuthenticate(TypedDict, total=False):
    error_code: int
    error_message: str | None
    auth_bytes: bytes
    session_lifetime_ms: int

class CreatePartitions(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[CreatePartitionsResult]

class CreatePartitionsResult(TypedDict, total=False):
    name: str
    error_code: int
    error_message: str | None

class CreateDelegationToken(TypedDict, total=False):
    error_code: int
    principal_type: str
    principal_name: str
    token_requester_principal_type: str
    token_requester_principal_name: str
    issue_timestamp_ms: int
    expiry_timestamp_ms: int
    max_timestamp_ms: int
    token_id: str
    hmac: bytes
    throttle_time_ms: int

class RenewDelegationToken(TypedDict, total=False):
    error_code: int
    expiry_timestamp_ms: int
    throttle_time_ms: int

class ExpireDelegationToken(TypedDict, total=False):
    error_code: int
    expiry_timestamp_ms: int
    throttle_time_ms: int

class DescribeDelegationToken(TypedDict, total=False):
    error_code: int
    tokens: Sequence[DescribeDelegationTokenToken]
    throttle_time_ms: int

class DescribeDelegationTokenToken(TypedDict, total=False):
    principal_type: str
    principal_name: str
    token_requester_principal_type: str
    token_requester_principal_name: str
    issue_timestamp: int
    expiry_timestamp: int
    max_timestamp: int
    token_id: str
    hmac: bytes
    renewers: Sequence[DescribeDelegationTokenTokenRenewer]

class DescribeDelegationTokenTokenRenewer(TypedDict, total=False):
    principal_type: str
    principal_name: str

class DeleteGroups(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[DeleteGroupsResult]

class DeleteGroupsResult(TypedDict, total=False):
    group_id: str
    error_code: int
    error_message: str | None

class ElectLeaders(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    replica_election_results: Sequence[ElectLeadersReplicaElectionResult]

class ElectLeadersReplicaElectionResult(TypedDict, total=False):
    topic: str
    partition_result: Sequence[ElectLeadersReplicaElectionResultPartitionResult]

class ElectLeadersReplicaElectionResultPartitionResult(TypedDict, total=False):
    partition_id: int
    error_code: int
    error_message: str | None

class IncrementalAlterConfigs(TypedDict, total=False):
    throttle_time_ms: int
    responses: Sequence[IncrementalAlterConfigsResponse]

class IncrementalAlterConfigsResponse(TypedDict, total=False):
    error_code: int
    error_message: str | None
    resource_type: int
    resource_name: str

class AlterPartitionReassignments(TypedDict, total=False):
    throttle_time_ms: int
    allow_replication_factor_change: bool
    error_code: int
    error_message: str | None
    responses: Sequence[AlterPartitionReassignmentsResponse]

class AlterPartitionReassignmentsResponse(TypedDict, total=False):
    name: str
    partitions: Sequence[AlterPartitionReassignmentsResponsePartition]

class AlterPartitionReassignmentsResponsePartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None

class ListPartitionReassignments(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    topics: Sequence[ListPartitionReassignmentsTopic]

class ListPartitionReassignmentsTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[ListPartitionReassignmentsTopicPartition]

class ListPartitionReassignmentsTopicPartition(TypedDict, total=False):
    partition_index: int
    replicas: Sequence[int]
    adding_replicas: Sequence[int]
    removing_replicas: Sequence[int]

class OffsetDelete(TypedDict, total=False):
    error_code: int
    throttle_time_ms: int
    topics: Sequence[OffsetDeleteTopic]

class OffsetDeleteTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[OffsetDeleteTopicPartition]

class OffsetDeleteTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class DescribeClientQuotas(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    entries: Sequence[DescribeClientQuotasEntry] | None

class DescribeClientQuotasEntry(TypedDict, total=False):
    entity: Sequence[DescribeClientQuotasEntryEntity]
    values: Sequence[DescribeClientQuotasEntryValue]

class DescribeClientQuotasEntryEntity(TypedDict, total=False):
    entity_type: str
    entity_name: str | None

class DescribeClientQuotasEntryValue(TypedDict, total=False):
    key: str
    value: float

class AlterClientQuotas(TypedDict, total=False):
    throttle_time_ms: int
    entries: Sequence[AlterClientQuotasEntry]

class AlterClientQuotasEntry(TypedDict, total=False):
    error_code: int
    error_message: str | None
    entity: Sequence[AlterClientQuotasEntryEntity]

class AlterClientQuotasEntryEntity(TypedDict, total=False):
    entity_type: str
    entity_name: str | None

class DescribeUserScramCredentials(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    results: Sequence[DescribeUserScramCredentialsResult]

class DescribeUserScramCredentialsResult(TypedDict, total=False):
    user: str
    error_code: int
    error_message: str | None
    credential_infos: Sequence[DescribeUserScramCredentialsResultCredentialInfo]

class DescribeUserScramCredentialsResultCredentialInfo(TypedDict, total=False):
    mechanism: int
    iterations: int

class AlterUserScramCredentials(TypedDict, total=False):
    throttle_time_ms: int
    results: Sequence[AlterUserScramCredentialsResult]

class AlterUserScramCredentialsResult(TypedDict, total=False):
    user: str
    error_code: int
    error_message: str | None

class Vote(TypedDict, total=False):
    error_code: int
    topics: Sequence[VoteTopic]
    node_endpoints: Sequence[VoteNodeEndpoint]

class VoteTopic(TypedDict, total=False):
    topic_name: str
    partitions: Sequence[VoteTopicPartition]

class VoteTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    leader_id: int
    leader_epoch: int
    vote_granted: bool

class VoteNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int

class BeginQuorumEpoch(TypedDict, total=False):
    error_code: int
    topics: Sequence[BeginQuorumEpochTopic]
    node_endpoints: Sequence[BeginQuorumEpochNodeEndpoint]

class BeginQuorumEpochTopic(TypedDict, total=False):
    topic_name: str
    partitions: Sequence[BeginQuorumEpochTopicPartition]

class BeginQuorumEpochTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    leader_id: int
    leader_epoch: int

class BeginQuorumEpochNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int

class EndQuorumEpoch(TypedDict, total=False):
    error_code: int
    topics: Sequence[EndQuorumEpochTopic]
    node_endpoints: Sequence[EndQuorumEpochNodeEndpoint]

class EndQuorumEpochTopic(TypedDict, total=False):
    topic_name: str
    partitions: Sequence[EndQuorumEpochTopicPartition]

class EndQuorumEpochTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    leader_id: int
    leader_epoch: int

class EndQuorumEpochNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int

class DescribeQuorum(TypedDict, total=False):
    error_code: int
    error_message: str | None
    topics: Sequence[DescribeQuorumTopic]
    nodes: Sequence[DescribeQuorumNode]

class DescribeQuorumTopic(TypedDict, total=False):
    topic_name: str
    partitions: Sequence[DescribeQuorumTopicPartition]

class DescribeQuorumTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None
    leader_id: int
    leader_epoch: int
    high_watermark: int
    current_voters: Sequence[DescribeQuorumTopicPartitionCurrentVoter]
    observers: Sequence[DescribeQuorumTopicPartitionObserver]

class DescribeQuorumTopicPartitionCurrentVoter(TypedDict, total=False):
    replica_id: int
    replica_directory_id: UUID
    log_end_offset: int
    last_fetch_timestamp: int
    last_caught_up_timestamp: int

class DescribeQuorumTopicPartitionObserver(TypedDict, total=False):
    replica_id: int
    replica_directory_id: UUID
    log_end_offset: int
    last_fetch_timestamp: int
    last_caught_up_timestamp: int

class DescribeQuorumNode(TypedDict, total=False):
    node_id: int
    listeners: Sequence[DescribeQuorumNodeListener]

class DescribeQuorumNodeListener(TypedDict, total=False):
    name: str
    host: str
    port: int

class AlterPartition(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    topics: Sequence[AlterPartitionTopic]

class AlterPartitionTopic(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[AlterPartitionTopicPartition]

class AlterPartitionTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    leader_id: int
    leader_epoch: int
    isr: Sequence[int]
    leader_recovery_state: int
    partition_epoch: int

class UpdateFeatures(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    results: Sequence[UpdateFeaturesResult]

class UpdateFeaturesResult(TypedDict, total=False):
    feature: str
    error_code: int
    error_message: str | None

class Envelope(TypedDict, total=False):
    response_data: bytes | None
    error_code: int

class FetchSnapshot(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    topics: Sequence[FetchSnapshotTopic]
    node_endpoints: Sequence[FetchSnapshotNodeEndpoint]

class FetchSnapshotTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[FetchSnapshotTopicPartition]

class FetchSnapshotTopicPartition(TypedDict, total=False):
    index: int
    error_code: int
    snapshot_id: FetchSnapshotTopicPartitionSnapshotId
    current_leader: FetchSnapshotTopicPartitionCurrentLeader
    size: int
    position: int
    unaligned_records: bytes

class FetchSnapshotTopicPartitionSnapshotId(TypedDict, total=False):
    end_offset: int
    epoch: int

class FetchSnapshotTopicPartitionCurrentLeader(TypedDict, total=False):
    leader_id: int
    leader_epoch: int

class FetchSnapshotNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int

class DescribeCluster(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    endpoint_type: int
    cluster_id: str
    controller_id: int
    brokers: Sequence[DescribeClusterBroker]
    cluster_authorized_operations: int

class DescribeClusterBroker(TypedDict, total=False):
    broker_id: int
    host: str
    port: int
    rack: str | None
    is_fenced: bool

class DescribeProducers(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[DescribeProducersTopic]

class DescribeProducersTopic(TypedDict, total=False):
    name: str
    partitions: Sequence[DescribeProducersTopicPartition]

class DescribeProducersTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None
    active_producers: Sequence[DescribeProducersTopicPartitionActiveProducer]

class DescribeProducersTopicPartitionActiveProducer(TypedDict, total=False):
    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_timestamp: int
    coordinator_epoch: int
    current_txn_start_offset: int

class BrokerRegistration(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    broker_epoch: int

class BrokerHeartbeat(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    is_caught_up: bool
    is_fenced: bool
    should_shut_down: bool

class UnregisterBroker(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class DescribeTransactions(TypedDict, total=False):
    throttle_time_ms: int
    transaction_states: Sequence[DescribeTransactionsTransactionState]

class DescribeTransactionsTransactionState(TypedDict, total=False):
    error_code: int
    transactional_id: str
    transaction_state: str
    transaction_timeout_ms: int
    transaction_start_time_ms: int
    producer_id: int
    producer_epoch: int
    topics: Sequence[DescribeTransactionsTransactionStateTopic]

class DescribeTransactionsTransactionStateTopic(TypedDict, total=False):
    topic: str
    partitions: Sequence[int]

class ListTransactions(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    unknown_state_filters: Sequence[str]
    transaction_states: Sequence[ListTransactionsTransactionState]

class ListTransactionsTransactionState(TypedDict, total=False):
    transactional_id: str
    producer_id: int
    transaction_state: str

class AllocateProducerIds(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    producer_id_start: int
    producer_id_len: int

class ConsumerGroupHeartbeat(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    member_id: str | None
    member_epoch: int
    heartbeat_interval_ms: int
    assignment: ConsumerGroupHeartbeatAssignment | None

class ConsumerGroupHeartbeatAssignment(TypedDict, total=False):
    topic_partitions: Sequence[ConsumerGroupHeartbeatAssignmentTopicPartition]

class ConsumerGroupHeartbeatAssignmentTopicPartition(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[int]

class ConsumerGroupDescribe(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[ConsumerGroupDescribeGroup]

class ConsumerGroupDescribeGroup(TypedDict, total=False):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    assignor_name: str
    members: Sequence[ConsumerGroupDescribeGroupMember]
    authorized_operations: int

class ConsumerGroupDescribeGroupMember(TypedDict, total=False):
    member_id: str
    instance_id: str | None
    rack_id: str | None
    member_epoch: int
    client_id: str
    client_host: str
    subscribed_topic_names: Sequence[str]
    subscribed_topic_regex: str | None
    assignment: ConsumerGroupDescribeGroupMemberAssignment
    target_assignment: ConsumerGroupDescribeGroupMemberTargetAssignment
    member_type: int

class ConsumerGroupDescribeGroupMemberAssignment(TypedDict, total=False):
    topic_partitions: Sequence[ConsumerGroupDescribeGroupMemberAssignmentTopicPartition]

class ConsumerGroupDescribeGroupMemberAssignmentTopicPartition(TypedDict, total=False):
    topic_id: UUID
    topic_name: str
    partitions: Sequence[int]

class ConsumerGroupDescribeGroupMemberTargetAssignment(TypedDict, total=False):
    topic_partitions: Sequence[ConsumerGroupDescribeGroupMemberTargetAssignmentTopicPartition]

class ConsumerGroupDescribeGroupMemberTargetAssignmentTopicPartition(TypedDict, total=False):
    topic_id: UUID
    topic_name: str
    partitions: Sequence[int]

class ControllerRegistration(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class GetTelemetrySubscriptions(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    client_instance_id: UUID
    subscription_id: int
    accepted_compression_types: Sequence[int]
    push_interval_ms: int
    telemetry_max_bytes: int
    delta_temporality: bool
    requested_metrics: Sequence[str]

class PushTelemetry(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int

class AssignReplicasToDirs(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    directories: Sequence[AssignReplicasToDirsDirectory]

class AssignReplicasToDirsDirectory(TypedDict, total=False):
    id: UUID
    topics: Sequence[AssignReplicasToDirsDirectoryTopic]

class AssignReplicasToDirsDirectoryTopic(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[AssignReplicasToDirsDirectoryTopicPartition]

class AssignReplicasToDirsDirectoryTopicPartition(TypedDict, total=False):
    partition_index: int
    error_code: int

class ListConfigResources(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    config_resources: Sequence[ListConfigResourcesConfigResource]

class ListConfigResourcesConfigResource(TypedDict, total=False):
    resource_name: str
    resource_type: int

class DescribeTopicPartitions(TypedDict, total=False):
    throttle_time_ms: int
    topics: Sequence[DescribeTopicPartitionsTopic]
    next_cursor: DescribeTopicPartitionsNextCursor | None

class DescribeTopicPartitionsTopic(TypedDict, total=False):
    error_code: int
    name: str | None
    topic_id: UUID
    is_internal: bool
    partitions: Sequence[DescribeTopicPartitionsTopicPartition]
    topic_authorized_operations: int

class DescribeTopicPartitionsTopicPartition(TypedDict, total=False):
    error_code: int
    partition_index: int
    leader_id: int
    leader_epoch: int
    replica_nodes: Sequence[int]
    isr_nodes: Sequence[int]
    eligible_leader_replicas: Sequence[int] | None
    last_known_elr: Sequence[int] | None
    offline_replicas: Sequence[int]

class DescribeTopicPartitionsNextCursor(TypedDict, total=False):
    topic_name: str
    partition_index: int

class ShareGroupHeartbeat(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    member_id: str | None
    member_epoch: int
    heartbeat_interval_ms: int
    assignment: ShareGroupHeartbeatAssignment | None

class ShareGroupHeartbeatAssignment(TypedDict, total=False):
    topic_partitions: Sequence[ShareGroupHeartbeatAssignmentTopicPartition]

class ShareGroupHeartbeatAssignmentTopicPartition(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[int]

class ShareGroupDescribe(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[ShareGroupDescribeGroup]

class ShareGroupDescribeGroup(TypedDict, total=False):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    assignor_name: str
    members: Sequence[ShareGroupDescribeGroupMember]
    authorized_operations: int

class ShareGroupDescribeGroupMember(TypedDict, total=False):
    member_id: str
    rack_id: str | None
    member_epoch: int
    client_id: str
    client_host: str
    subscribed_topic_names: Sequence[str]
    assignment: ShareGroupDescribeGroupMemberAssignment

class ShareGroupDescribeGroupMemberAssignment(TypedDict, total=False):
    topic_partitions: Sequence[ShareGroupDescribeGroupMemberAssignmentTopicPartition]

class ShareGroupDescribeGroupMemberAssignmentTopicPartition(TypedDict, total=False):
    topic_id: UUID
    topic_name: str
    partitions: Sequence[int]

class ShareFetch(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    acquisition_lock_timeout_ms: int
    responses: Sequence[ShareFetchResponse]
    node_endpoints: Sequence[ShareFetchNodeEndpoint]

class ShareFetchResponse(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[ShareFetchResponsePartition]

class ShareFetchResponsePartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None
    acknowledge_error_code: int
    acknowledge_error_message: str | None
    current_leader: ShareFetchResponsePartitionCurrentLeader
    records: bytes
    acquired_records: Sequence[ShareFetchResponsePartitionAcquiredRecord]

class ShareFetchResponsePartitionCurrentLeader(TypedDict, total=False):
    leader_id: int
    leader_epoch: int

class ShareFetchResponsePartitionAcquiredRecord(TypedDict, total=False):
    first_offset: int
    last_offset: int
    delivery_count: int

class ShareFetchNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int
    rack: str | None

class ShareAcknowledge(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    acquisition_lock_timeout_ms: int
    responses: Sequence[ShareAcknowledgeResponse]
    node_endpoints: Sequence[ShareAcknowledgeNodeEndpoint]

class ShareAcknowledgeResponse(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[ShareAcknowledgeResponsePartition]

class ShareAcknowledgeResponsePartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None
    current_leader: ShareAcknowledgeResponsePartitionCurrentLeader

class ShareAcknowledgeResponsePartitionCurrentLeader(TypedDict, total=False):
    leader_id: int
    leader_epoch: int

class ShareAcknowledgeNodeEndpoint(TypedDict, total=False):
    node_id: int
    host: str
    port: int
    rack: str | None

class AddRaftVoter(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class RemoveRaftVoter(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class UpdateRaftVoter(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    current_leader: UpdateRaftVoterCurrentLeader

class UpdateRaftVoterCurrentLeader(TypedDict, total=False):
    leader_id: int
    leader_epoch: int
    host: str
    port: int

class InitializeShareGroupState(TypedDict, total=False):
    results: Sequence[InitializeShareGroupStateResult]

class InitializeShareGroupStateResult(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[InitializeShareGroupStateResultPartition]

class InitializeShareGroupStateResultPartition(TypedDict, total=False):
    partition: int
    error_code: int
    error_message: str | None

class ReadShareGroupState(TypedDict, total=False):
    results: Sequence[ReadShareGroupStateResult]

class ReadShareGroupStateResult(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[ReadShareGroupStateResultPartition]

class ReadShareGroupStateResultPartition(TypedDict, total=False):
    partition: int
    error_code: int
    error_message: str | None
    state_epoch: int
    start_offset: int
    state_batches: Sequence[ReadShareGroupStateResultPartitionStateBatche]

class ReadShareGroupStateResultPartitionStateBatche(TypedDict, total=False):
    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int

class WriteShareGroupState(TypedDict, total=False):
    results: Sequence[WriteShareGroupStateResult]

class WriteShareGroupStateResult(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[WriteShareGroupStateResultPartition]

class WriteShareGroupStateResultPartition(TypedDict, total=False):
    partition: int
    error_code: int
    error_message: str | None

class DeleteShareGroupState(TypedDict, total=False):
    results: Sequence[DeleteShareGroupStateResult]

class DeleteShareGroupStateResult(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[DeleteShareGroupStateResultPartition]

class DeleteShareGroupStateResultPartition(TypedDict, total=False):
    partition: int
    error_code: int
    error_message: str | None

class ReadShareGroupStateSummary(TypedDict, total=False):
    results: Sequence[ReadShareGroupStateSummaryResult]

class ReadShareGroupStateSummaryResult(TypedDict, total=False):
    topic_id: UUID
    partitions: Sequence[ReadShareGroupStateSummaryResultPartition]

class ReadShareGroupStateSummaryResultPartition(TypedDict, total=False):
    partition: int
    error_code: int
    error_message: str | None
    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int

class StreamsGroupHeartbeat(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    member_id: str
    member_epoch: int
    heartbeat_interval_ms: int
    task_offset_interval_ms: int
    acceptable_recovery_lag: int
    status: Sequence[StreamsGroupHeartbeatStatu] | None
    active_tasks: Sequence[StreamsGroupHeartbeatActiveTask] | None
    standby_tasks: Sequence[StreamsGroupHeartbeatStandbyTask] | None
    warmup_tasks: Sequence[StreamsGroupHeartbeatWarmupTask] | None
    topology_description_required: bool
    endpoint_information_epoch: int
    partitions_by_user_endpoint: Sequence[StreamsGroupHeartbeatPartitionsByUserEndpoint] | None
    acceptable_recovery_lag_legacy: int

class StreamsGroupHeartbeatStatu(TypedDict, total=False):
    status_code: int
    status_detail: str

class StreamsGroupHeartbeatActiveTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupHeartbeatStandbyTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupHeartbeatWarmupTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupHeartbeatPartitionsByUserEndpoint(TypedDict, total=False):
    user_endpoint: StreamsGroupHeartbeatPartitionsByUserEndpointUserEndpoint
    active_partitions: Sequence[StreamsGroupHeartbeatPartitionsByUserEndpointActivePartition]
    standby_partitions: Sequence[StreamsGroupHeartbeatPartitionsByUserEndpointStandbyPartition]

class StreamsGroupHeartbeatPartitionsByUserEndpointUserEndpoint(TypedDict, total=False):
    host: str
    port: int

class StreamsGroupHeartbeatPartitionsByUserEndpointActivePartition(TypedDict, total=False):
    topic: str
    partitions: Sequence[int]

class StreamsGroupHeartbeatPartitionsByUserEndpointStandbyPartition(TypedDict, total=False):
    topic: str
    partitions: Sequence[int]

class StreamsGroupDescribe(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[StreamsGroupDescribeGroup]

class StreamsGroupDescribeGroup(TypedDict, total=False):
    error_code: int
    error_message: str | None
    group_id: str
    group_state: str
    group_epoch: int
    assignment_epoch: int
    topology: StreamsGroupDescribeGroupTopology | None
    members: Sequence[StreamsGroupDescribeGroupMember]
    authorized_operations: int
    topology_description: StreamsGroupDescribeGroupTopologyDescription | None
    topology_description_status: int
    assignor_name: str | None

class StreamsGroupDescribeGroupTopology(TypedDict, total=False):
    epoch: int
    subtopologies: Sequence[StreamsGroupDescribeGroupTopologySubtopology] | None

class StreamsGroupDescribeGroupTopologySubtopology(TypedDict, total=False):
    subtopology_id: str
    source_topics: Sequence[str]
    repartition_sink_topics: Sequence[str]
    state_changelog_topics: Sequence[StreamsGroupDescribeGroupTopologySubtopologyStateChangelogTopic]
    repartition_source_topics: Sequence[StreamsGroupDescribeGroupTopologySubtopologyRepartitionSourceTopic]

class StreamsGroupDescribeGroupTopologySubtopologyStateChangelogTopic(TypedDict, total=False):
    name: str
    partitions: int
    replication_factor: int
    topic_configs: Sequence[StreamsGroupDescribeGroupTopologySubtopologyStateChangelogTopicTopicConfig]

class StreamsGroupDescribeGroupTopologySubtopologyStateChangelogTopicTopicConfig(TypedDict, total=False):
    key: str
    value: str

class StreamsGroupDescribeGroupTopologySubtopologyRepartitionSourceTopic(TypedDict, total=False):
    name: str
    partitions: int
    replication_factor: int
    topic_configs: Sequence[StreamsGroupDescribeGroupTopologySubtopologyRepartitionSourceTopicTopicConfig]

class StreamsGroupDescribeGroupTopologySubtopologyRepartitionSourceTopicTopicConfig(TypedDict, total=False):
    key: str
    value: str

class StreamsGroupDescribeGroupMember(TypedDict, total=False):
    member_id: str
    member_epoch: int
    instance_id: str | None
    rack_id: str | None
    client_id: str
    client_host: str
    topology_epoch: int
    process_id: str
    user_endpoint: StreamsGroupDescribeGroupMemberUserEndpoint | None
    client_tags: Sequence[StreamsGroupDescribeGroupMemberClientTag]
    task_offsets: Sequence[StreamsGroupDescribeGroupMemberTaskOffset]
    task_end_offsets: Sequence[StreamsGroupDescribeGroupMemberTaskEndOffset]
    assignment: StreamsGroupDescribeGroupMemberAssignment
    target_assignment: StreamsGroupDescribeGroupMemberTargetAssignment
    is_classic: bool

class StreamsGroupDescribeGroupMemberUserEndpoint(TypedDict, total=False):
    host: str
    port: int

class StreamsGroupDescribeGroupMemberClientTag(TypedDict, total=False):
    key: str
    value: str

class StreamsGroupDescribeGroupMemberTaskOffset(TypedDict, total=False):
    subtopology_id: str
    partition: int
    offset: int

class StreamsGroupDescribeGroupMemberTaskEndOffset(TypedDict, total=False):
    subtopology_id: str
    partition: int
    offset: int

class StreamsGroupDescribeGroupMemberAssignment(TypedDict, total=False):
    active_tasks: Sequence[StreamsGroupDescribeGroupMemberAssignmentActiveTask]
    standby_tasks: Sequence[StreamsGroupDescribeGroupMemberAssignmentStandbyTask]
    warmup_tasks: Sequence[StreamsGroupDescribeGroupMemberAssignmentWarmupTask]

class StreamsGroupDescribeGroupMemberAssignmentActiveTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupMemberAssignmentStandbyTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupMemberAssignmentWarmupTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupMemberTargetAssignment(TypedDict, total=False):
    active_tasks: Sequence[StreamsGroupDescribeGroupMemberTargetAssignmentActiveTask]
    standby_tasks: Sequence[StreamsGroupDescribeGroupMemberTargetAssignmentStandbyTask]
    warmup_tasks: Sequence[StreamsGroupDescribeGroupMemberTargetAssignmentWarmupTask]

class StreamsGroupDescribeGroupMemberTargetAssignmentActiveTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupMemberTargetAssignmentStandbyTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupMemberTargetAssignmentWarmupTask(TypedDict, total=False):
    subtopology_id: str
    partitions: Sequence[int]

class StreamsGroupDescribeGroupTopologyDescription(TypedDict, total=False):
    subtopologies: Sequence[StreamsGroupDescribeGroupTopologyDescriptionSubtopology]
    global_stores: Sequence[StreamsGroupDescribeGroupTopologyDescriptionGlobalStore]

class StreamsGroupDescribeGroupTopologyDescriptionSubtopology(TypedDict, total=False):
    subtopology_id: str
    nodes: Sequence[StreamsGroupDescribeGroupTopologyDescriptionSubtopologyNode]

class StreamsGroupDescribeGroupTopologyDescriptionSubtopologyNode(TypedDict, total=False):
    name: str
    node_type: int
    source_topics: Sequence[str]
    sink_topic: str | None
    stores: Sequence[str]
    successors: Sequence[str]

class StreamsGroupDescribeGroupTopologyDescriptionGlobalStore(TypedDict, total=False):
    source: StreamsGroupDescribeGroupTopologyDescriptionGlobalStoreSource
    processor: StreamsGroupDescribeGroupTopologyDescriptionGlobalStoreProcessor

class StreamsGroupDescribeGroupTopologyDescriptionGlobalStoreSource(TypedDict, total=False):
    name: str
    node_type: int
    source_topics: Sequence[str]
    sink_topic: str | None
    stores: Sequence[str]
    successors: Sequence[str]

class StreamsGroupDescribeGroupTopologyDescriptionGlobalStoreProcessor(TypedDict, total=False):
    name: str
    node_type: int
    source_topics: Sequence[str]
    sink_topic: str | None
    stores: Sequence[str]
    successors: Sequence[str]

class DescribeShareGroupOffsets(TypedDict, total=False):
    throttle_time_ms: int
    groups: Sequence[DescribeShareGroupOffsetsGroup]

class DescribeShareGroupOffsetsGroup(TypedDict, total=False):
    group_id: str
    topics: Sequence[DescribeShareGroupOffsetsGroupTopic]
    error_code: int
    error_message: str | None

class DescribeShareGroupOffsetsGroupTopic(TypedDict, total=False):
    topic_name: str
    topic_id: UUID
    partitions: Sequence[DescribeShareGroupOffsetsGroupTopicPartition]

class DescribeShareGroupOffsetsGroupTopicPartition(TypedDict, total=False):
    partition_index: int
    start_offset: int
    leader_epoch: int
    lag: int
    error_code: int
    error_message: str | None

class AlterShareGroupOffsets(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    responses: Sequence[AlterShareGroupOffsetsResponse]

class AlterShareGroupOffsetsResponse(TypedDict, total=False):
    topic_name: str
    topic_id: UUID
    partitions: Sequence[AlterShareGroupOffsetsResponsePartition]

class AlterShareGroupOffsetsResponsePartition(TypedDict, total=False):
    partition_index: int
    error_code: int
    error_message: str | None

class DeleteShareGroupOffsets(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None
    responses: Sequence[DeleteShareGroupOffsetsResponse]

class DeleteShareGroupOffsetsResponse(TypedDict, total=False):
    topic_name: str
    topic_id: UUID
    error_code: int
    error_message: str | None

class StreamsGroupTopologyDescriptionUpdate(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class UnregisterController(TypedDict, total=False):
    throttle_time_ms: int
    error_code: int
    error_message: str | None

class PerformAction(TypedDict, total=False):
    error_code: int
    error_message: str | None
    result: bytes
