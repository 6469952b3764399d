# Generated from messages.txt by `make proto`. Do not edit.

from dataclasses import dataclass
from uuid import UUID

@dataclass(frozen=True)
class ListOffsets:
    replica_id: int
    isolation_level: int
    topics: tuple[ListOffsetsTopic, ...]
    timeout_ms: int

@dataclass(frozen=True)
class ListOffsetsTopic:
    name: str
    partitions: tuple[ListOffsetsTopicPartition, ...]

@dataclass(frozen=True)
class ListOffsetsTopicPartition:
    partition_index: int
    current_leader_epoch: int
    timestamp: int

@dataclass(frozen=True)
class Metadata:
    topics: tuple[MetadataTopic, ...] | None
    allow_auto_topic_creation: bool
    include_topic_authorized_operations: bool
    include_cluster_authorized_operations: bool

@dataclass(frozen=True)
class MetadataTopic:
    topic_id: UUID
    name: str | None

@dataclass(frozen=True)
class OffsetCommit:
    group_id: str
    generation_id_or_member_epoch: int
    member_id: str
    group_instance_id: str | None
    topics: tuple[OffsetCommitTopic, ...]
    retention_time_ms: int

@dataclass(frozen=True)
class OffsetCommitTopic:
    topic_id: UUID
    partitions: tuple[OffsetCommitTopicPartition, ...]
    name: str

@dataclass(frozen=True)
class OffsetCommitTopicPartition:
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    committed_metadata: str | None

@dataclass(frozen=True)
class OffsetFetch:
    groups: tuple[OffsetFetchGroup, ...]
    require_stable: bool
    group_id: str
    topics: tuple[OffsetFetchTopic, ...] | None

@dataclass(frozen=True)
class OffsetFetchGroup:
    group_id: str
    member_id: str | None
    member_epoch: int
    topics: tuple[OffsetFetchGroupTopic, ...] | None

@dataclass(frozen=True)
class OffsetFetchGroupTopic:
    topic_id: UUID
    partition_indexes: tuple[int, ...]
    name: str

@dataclass(frozen=True)
class OffsetFetchTopic:
    name: str
    partition_indexes: tuple[int, ...]

@dataclass(frozen=True)
class FindCoordinator:
    key_type: int
    coordinator_keys: tuple[str, ...]
    key: str

@dataclass(frozen=True)
class JoinGroup:
    group_id: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    member_id: str
    group_instance_id: str | None
    protocol_type: str
    protocols: tuple[JoinGroupProtocol, ...]
    reason: str | None

@dataclass(frozen=True)
class JoinGroupProtocol:
    name: str
    metadata: bytes

@dataclass(frozen=True)
class Heartbeat:
    group_id: str
    generation_id: int
    member_id: str
    group_instance_id: str | None

@dataclass(frozen=True)
class LeaveGroup:
    group_id: str
    members: tuple[LeaveGroupMember, ...]
    member_id: str

@dataclass(frozen=True)
class LeaveGroupMember:
    member_id: str
    group_instance_id: str | None
    reason: str | None

@dataclass(frozen=True)
class SyncGroup:
    group_id: str
    generation_id: int
    member_id: str
    group_instance_id: str | None
    protocol_type: str | None
    protocol_name: str | None
    assignments: tuple[SyncGroupAssignment, ...]

@dataclass(frozen=True)
class SyncGroupAssignment:
    member_id: str
    assignment: bytes

@dataclass(frozen=True)
class DescribeGroups:
    groups: tuple[str, ...]
    include_authorized_operations: bool

@dataclass(frozen=True)
class ListGroups:
    states_filter: tuple[str, ...]
    types_filter: tuple[str, ...]

@dataclass(frozen=True)
class SaslHandshake:
    mechanism: str

@dataclass(frozen=True)
class ApiVersions:
    client_software_name: str
    client_software_version: str
    cluster_id: str | None
    node_id: int

@dataclass(frozen=True)
class CreateTopics:
    topics: tuple[CreateTopicsTopic, ...]
    timeout_ms: int
    validate_only: bool

@dataclass(frozen=True)
class CreateTopicsTopic:
    name: str
    num_partitions: int
    replication_factor: int
    assignments: tuple[CreateTopicsTopicAssignment, ...]
    configs: tuple[CreateTopicsTopicConfig, ...]

@dataclass(frozen=True)
class CreateTopicsTopicAssignment:
    partition_index: int
    broker_ids: tuple[int, ...]

@dataclass(frozen=True)
class CreateTopicsTopicConfig:
    name: str
    value: str | None

@dataclass(frozen=True)
class DeleteTopics:
    topics: tuple[DeleteTopicsTopic, ...]
    timeout_ms: int
    topic_names: tuple[str, ...]

@dataclass(frozen=True)
class DeleteTopicsTopic:
    name: str | None
    topic_id: UUID

@dataclass(frozen=True)
class DeleteRecords:
    topics: tuple[DeleteRecordsTopic, ...]
    timeout_ms: int

@dataclass(frozen=True)
class DeleteRecordsTopic:
    name: str
    partitions: tuple[DeleteRecordsTopicPartition, ...]

@dataclass(frozen=True)
class DeleteRecordsTopicPartition:
    partition_index: int
    offset: int

@dataclass(frozen=True)
class InitProducerId:
    transactional_id: str | None
    transaction_timeout_ms: int
    producer_id: int
    producer_epoch: int
    enable2_pc: bool
    keep_prepared_txn: bool

@dataclass(frozen=True)
class OffsetForLeaderEpoch:
    replica_id: int
    topics: tuple[OffsetForLeaderEpochTopic, ...]

@dataclass(frozen=True)
class OffsetForLeaderEpochTopic:
    topic: str
    partitions: tuple[OffsetForLeaderEpochTopicPartition, ...]

@dataclass(frozen=True)
class OffsetForLeaderEpochTopicPartition:
    partition: int
    current_leader_epoch: int
    leader_epoch: int

@dataclass(frozen=True)
class AddPartitionsToTxn:
    transactions: tuple[AddPartitionsToTxnTransaction, ...]
    v3_and_below_transactional_id: str
    v3_and_below_producer_id: int
    v3_and_below_producer_epoch: int
    v3_and_below_topics: tuple[AddPartitionsToTxnV3AndBelowTopic, ...]

@dataclass(frozen=True)
class AddPartitionsToTxnTransaction:
    transactional_id: str
    producer_id: int
    producer_epoch: int
    verify_only: bool
    topics: tuple[AddPartitionsToTxnTransactionTopic, ...]

@dataclass(frozen=True)
class AddPartitionsToTxnTransactionTopic:
    name: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class AddPartitionsToTxnV3AndBelowTopic:
    name: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class AddOffsetsToTxn:
    transactional_id: str
    producer_id: int
    producer_epoch: int
    group_id: str

@dataclass(frozen=True)
class EndTxn:
    transactional_id: str
    producer_id: int
    producer_epoch: int
    committed: bool

@dataclass(frozen=True)
class WriteTxnMarkers:
    markers: tuple[WriteTxnMarkersMarker, ...]

@dataclass(frozen=True)
class WriteTxnMarkersMarker:
    producer_id: int
    producer_epoch: int
    transaction_result: bool
    topics: tuple[WriteTxnMarkersMarkerTopic, ...]
    coordinator_epoch: int
    transaction_version: int

@dataclass(frozen=True)
class WriteTxnMarkersMarkerTopic:
    name: str
    partition_indexes: tuple[int, ...]

@dataclass(frozen=True)
class TxnOffsetCommit:
    transactional_id: str
    group_id: str
    producer_id: int
    producer_epoch: int
    generation_id_or_member_epoch: int
    member_id: str
    group_instance_id: str | None
    topics: tuple[TxnOffsetCommitTopic, ...]

@dataclass(frozen=True)
class TxnOffsetCommitTopic:
    topic_id: UUID
    partitions: tuple[TxnOffsetCommitTopicPartition, ...]
    name: str

@dataclass(frozen=True)
class TxnOffsetCommitTopicPartition:
    partition_index: int
    committed_offset: int
    committed_leader_epoch: int
    committed_metadata: str | None

@dataclass(frozen=True)
class DescribeAcls:
    resource_type_filter: int
    resource_name_filter: str | None
    pattern_type_filter: int
    principal_filter: str | None
    host_filter: str | None
    operation: int
    permission_type: int

@dataclass(frozen=True)
class CreateAcls:
    creations: tuple[CreateAclsCreation, ...]

@dataclass(frozen=True)
class CreateAclsCreation:
    resource_type: int
    resource_name: str
    resource_pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

@dataclass(frozen=True)
class DeleteAcls:
    filters: tuple[DeleteAclsFilter, ...]

@dataclass(frozen=True)
class DeleteAclsFilter:
    resource_type_filter: int
    resource_name_filter: str | None
    pattern_type_filter: int
    principal_filter: str | None
    host_filter: str | None
    operation: int
    permission_type: int

@dataclass(frozen=True)
class DescribeConfigs:
    resources: tuple[DescribeConfigsResource, ...]
    include_synonyms: bool
    include_documentation: bool

@dataclass(frozen=True)
class DescribeConfigsResource:
    resource_type: int
    resource_name: str
    configuration_keys: tuple[str, ...] | None

@dataclass(frozen=True)
class AlterConfigs:
    resources: tuple[AlterConfigsResource, ...]
    validate_only: bool

@dataclass(frozen=True)
class AlterConfigsResource:
    resource_type: int
    resource_name: str
    configs: tuple[AlterConfigsResourceConfig, ...]

@dataclass(frozen=True)
class AlterConfigsResourceConfig:
    name: str
    value: str | None

@dataclass(frozen=True)
class AlterReplicaLogDirs:
    dirs: tuple[AlterReplicaLogDirsDir, ...]

@dataclass(frozen=True)
class AlterReplicaLogDirsDir:
    path: str
    topics: tuple[AlterReplicaLogDirsDirTopic, ...]

@dataclass(frozen=True)
class AlterReplicaLogDirsDirTopic:
    name: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class DescribeLogDirs:
    topics: tuple[DescribeLogDirsTopic, ...] | None

@dataclass(frozen=True)
class DescribeLogDirsTopic:
    topic: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class SaslAuthenticate:
    auth_bytes: bytes

@dataclass(frozen=True)
class CreatePartitions:
    topics: tuple[CreatePartitionsTopic, ...]
    timeout_ms: int
    validate_only: bool

@dataclass(frozen=True)
class CreatePartitionsTopic:
    name: str
    count: int
    assignments: tuple[CreatePartitionsTopicAssignment, ...] | None

@dataclass(frozen=True)
class CreatePartitionsTopicAssignment:
    broker_ids: tuple[int, ...]

@dataclass(frozen=True)
class CreateDelegationToken:
    owner_principal_type: str | None
    owner_principal_name: str | None
    renewers: tuple[CreateDelegationTokenRenewer, ...]
    max_lifetime_ms: int

@dataclass(frozen=True)
class CreateDelegationTokenRenewer:
    principal_type: str
    principal_name: str

@dataclass(frozen=True)
class RenewDelegationToken:
    hmac: bytes
    renew_period_ms: int

@dataclass(frozen=True)
class ExpireDelegationToken:
    hmac: bytes
    expiry_time_period_ms: int

@dataclass(frozen=True)
class DescribeDelegationToken:
    owners: tuple[DescribeDelegationTokenOwner, ...] | None

@dataclass(frozen=True)
class DescribeDelegationTokenOwner:
    principal_type: str
    principal_name: str

@dataclass(frozen=True)
class DeleteGroups:
    groups_names: tuple[str, ...]

@dataclass(frozen=True)
class ElectLeaders:
    election_type: int
    topic_partitions: tuple[ElectLeadersTopicPartition, ...] | None
    timeout_ms: int

@dataclass(frozen=True)
class ElectLeadersTopicPartition:
    topic: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class IncrementalAlterConfigs:
    resources: tuple[IncrementalAlterConfigsResource, ...]
    validate_only: bool

@dataclass(frozen=True)
class IncrementalAlterConfigsResource:
    resource_type: int
    resource_name: str
    configs: tuple[IncrementalAlterConfigsResourceConfig, ...]

@dataclass(frozen=True)
class IncrementalAlterConfigsResourceConfig:
    name: str
    config_operation: int
    value: str | None

@dataclass(frozen=True)
class AlterPartitionReassignments:
    timeout_ms: int
    allow_replication_factor_change: bool
    topics: tuple[AlterPartitionReassignmentsTopic, ...]

@dataclass(frozen=True)
class AlterPartitionReassignmentsTopic:
    name: str
    partitions: tuple[AlterPartitionReassignmentsTopicPartition, ...]

@dataclass(frozen=True)
class AlterPartitionReassignmentsTopicPartition:
    partition_index: int
    replicas: tuple[int, ...] | None

@dataclass(frozen=True)
class ListPartitionReassignments:
    timeout_ms: int
    topics: tuple[ListPartitionReassignmentsTopic, ...] | None

@dataclass(frozen=True)
class ListPartitionReassignmentsTopic:
    name: str
    partition_indexes: tuple[int, ...]

@dataclass(frozen=True)
class OffsetDelete:
    group_id: str
    topics: tuple[OffsetDeleteTopic, ...]

@dataclass(frozen=True)
class OffsetDeleteTopic:
    name: str
    partitions: tuple[OffsetDeleteTopicPartition, ...]

@dataclass(frozen=True)
class OffsetDeleteTopicPartition:
    partition_index: int

@dataclass(frozen=True)
class DescribeClientQuotas:
    components: tuple[DescribeClientQuotasComponent, ...]
    strict: bool

@dataclass(frozen=True)
class DescribeClientQuotasComponent:
    entity_type: str
    match_type: int
    match: str | None

@dataclass(frozen=True)
class AlterClientQuotas:
    entries: tuple[AlterClientQuotasEntry, ...]
    validate_only: bool

@dataclass(frozen=True)
class AlterClientQuotasEntry:
    entity: tuple[AlterClientQuotasEntryEntity, ...]
    ops: tuple[AlterClientQuotasEntryOp, ...]

@dataclass(frozen=True)
class AlterClientQuotasEntryEntity:
    entity_type: str
    entity_name: str | None

@dataclass(frozen=True)
class AlterClientQuotasEntryOp:
    key: str
    value: float
    remove: bool

@dataclass(frozen=True)
class DescribeUserScramCredentials:
    users: tuple[DescribeUserScramCredentialsUser, ...] | None

@dataclass(frozen=True)
class DescribeUserScramCredentialsUser:
    name: str

@dataclass(frozen=True)
class AlterUserScramCredentials:
    deletions: tuple[AlterUserScramCredentialsDeletion, ...]
    upsertions: tuple[AlterUserScramCredentialsUpsertion, ...]

@dataclass(frozen=True)
class AlterUserScramCredentialsDeletion:
    name: str
    mechanism: int

@dataclass(frozen=True)
class AlterUserScramCredentialsUpsertion:
    name: str
    mechanism: int
    iterations: int
    salt: bytes
    salted_password: bytes

@dataclass(frozen=True)
class Vote:
    cluster_id: str | None
    voter_id: int
    topics: tuple[VoteTopic, ...]

@dataclass(frozen=True)
class VoteTopic:
    topic_name: str
    partitions: tuple[VoteTopicPartition, ...]

@dataclass(frozen=True)
class VoteTopicPartition:
    partition_index: int
    replica_epoch: int
    replica_id: int
    replica_directory_id: UUID
    voter_directory_id: UUID
    last_offset_epoch: int
    last_offset: int
    pre_vote: bool

@dataclass(frozen=True)
class BeginQuorumEpoch:
    cluster_id: str | None
    voter_id: int
    topics: tuple[BeginQuorumEpochTopic, ...]
    leader_endpoints: tuple[BeginQuorumEpochLeaderEndpoint, ...]

@dataclass(frozen=True)
class BeginQuorumEpochTopic:
    topic_name: str
    partitions: tuple[BeginQuorumEpochTopicPartition, ...]

@dataclass(frozen=True)
class BeginQuorumEpochTopicPartition:
    partition_index: int
    voter_directory_id: UUID
    leader_id: int
    leader_epoch: int

@dataclass(frozen=True)
class BeginQuorumEpochLeaderEndpoint:
    name: str
    host: str
    port: int

@dataclass(frozen=True)
class EndQuorumEpoch:
    cluster_id: str | None
    topics: tuple[EndQuorumEpochTopic, ...]
    leader_endpoints: tuple[EndQuorumEpochLeaderEndpoint, ...]

@dataclass(frozen=True)
class EndQuorumEpochTopic:
    topic_name: str
    partitions: tuple[EndQuorumEpochTopicPartition, ...]

@dataclass(frozen=True)
class EndQuorumEpochTopicPartition:
    partition_index: int
    leader_id: int
    leader_epoch: int
    preferred_candidates: tuple[EndQuorumEpochTopicPartitionPreferredCandidate, ...]
    preferred_successors: tuple[int, ...]

@dataclass(frozen=True)
class EndQuorumEpochTopicPartitionPreferredCandidate:
    candidate_id: int
    candidate_directory_id: UUID

@dataclass(frozen=True)
class EndQuorumEpochLeaderEndpoint:
    name: str
    host: str
    port: int

@dataclass(frozen=True)
class DescribeQuorum:
    topics: tuple[DescribeQuorumTopic, ...]

@dataclass(frozen=True)
class DescribeQuorumTopic:
    topic_name: str
    partitions: tuple[DescribeQuorumTopicPartition, ...]

@dataclass(frozen=True)
class DescribeQuorumTopicPartition:
    partition_index: int

@dataclass(frozen=True)
class AlterPartition:
    broker_id: int
    broker_epoch: int
    topics: tuple[AlterPartitionTopic, ...]

@dataclass(frozen=True)
class AlterPartitionTopic:
    topic_id: UUID
    partitions: tuple[AlterPartitionTopicPartition, ...]

@dataclass(frozen=True)
class AlterPartitionTopicPartition:
    partition_index: int
    leader_epoch: int
    new_isr_with_epochs: tuple[AlterPartitionTopicPartitionNewIsrWithEpoch, ...]
    leader_recovery_state: int
    partition_epoch: int
    new_isr: tuple[int, ...]

@dataclass(frozen=True)
class AlterPartitionTopicPartitionNewIsrWithEpoch:
    broker_id: int
    broker_epoch: int

@dataclass(frozen=True)
class UpdateFeatures:
    timeout_ms: int
    feature_updates: tuple[UpdateFeaturesFeatureUpdate, ...]
    validate_only: bool

@dataclass(frozen=True)
class UpdateFeaturesFeatureUpdate:
    feature: str
    max_version_level: int
    upgrade_type: int
    allow_downgrade: bool

@dataclass(frozen=True)
class Envelope:
    request_data: bytes
    request_principal: bytes | None
    client_host_address: bytes

@dataclass(frozen=True)
class FetchSnapshot:
    cluster_id: str | None
    replica_id: int
    max_bytes: int
    topics: tuple[FetchSnapshotTopic, ...]

@dataclass(frozen=True)
class FetchSnapshotTopic:
    name: str
    partitions: tuple[FetchSnapshotTopicPartition, ...]

@dataclass(frozen=True)
class FetchSnapshotTopicPartition:
    partition: int
    current_leader_epoch: int
    snapshot_id: FetchSnapshotTopicPartitionSnapshotId
    position: int
    replica_directory_id: UUID

@dataclass(frozen=True)
class FetchSnapshotTopicPartitionSnapshotId:
    end_offset: int
    epoch: int

@dataclass(frozen=True)
class DescribeCluster:
    include_cluster_authorized_operations: bool
    endpoint_type: int
    include_fenced_brokers: bool

@dataclass(frozen=True)
class DescribeProducers:
    topics: tuple[DescribeProducersTopic, ...]

@dataclass(frozen=True)
class DescribeProducersTopic:
    name: str
    partition_indexes: tuple[int, ...]

@dataclass(frozen=True)
class BrokerRegistration:
    broker_id: int
    cluster_id: str
    incarnation_id: UUID
    listeners: tuple[BrokerRegistrationListener, ...]
    features: tuple[BrokerRegistrationFeature, ...]
    rack: str | None
    is_migrating_zk_broker: bool
    log_dirs: tuple[UUID, ...]
    previous_broker_epoch: int

@dataclass(frozen=True)
class BrokerRegistrationListener:
    name: str
    host: str
    port: int
    security_protocol: int

@dataclass(frozen=True)
class BrokerRegistrationFeature:
    name: str
    min_supported_version: int
    max_supported_version: int

@dataclass(frozen=True)
class BrokerHeartbeat:
    broker_id: int
    broker_epoch: int
    current_metadata_offset: int
    want_fence: bool
    want_shut_down: bool
    offline_log_dirs: tuple[UUID, ...]
    cordoned_log_dirs: tuple[UUID, ...] | None

@dataclass(frozen=True)
class UnregisterBroker:
    broker_id: int

@dataclass(frozen=True)
class DescribeTransactions:
    transactional_ids: tuple[str, ...]

@dataclass(frozen=True)
class ListTransactions:
    state_filters: tuple[str, ...]
    producer_id_filters: tuple[int, ...]
    duration_filter: int
    transactional_id_pattern: str | None

@dataclass(frozen=True)
class AllocateProducerIds:
    broker_id: int
    broker_epoch: int

@dataclass(frozen=True)
class ConsumerGroupHeartbeat:
    group_id: str
    member_id: str
    member_epoch: int
    instance_id: str | None
    rack_id: str | None
    rebalance_timeout_ms: int
    subscribed_topic_names: tuple[str, ...] | None
    subscribed_topic_regex: str | None
    server_assignor: str | None
    topic_partitions: tuple[ConsumerGroupHeartbeatTopicPartition, ...] | None

@dataclass(frozen=True)
class ConsumerGroupHeartbeatTopicPartition:
    topic_id: UUID
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class ConsumerGroupDescribe:
    group_ids: tuple[str, ...]
    include_authorized_operations: bool

@dataclass(frozen=True)
class ControllerRegistration:
    controller_id: int
    incarnation_id: UUID
    zk_migration_ready: bool
    listeners: tuple[ControllerRegistrationListener, ...]
    features: tuple[ControllerRegistrationFeature, ...]

@dataclass(frozen=True)
class ControllerRegistrationListener:
    name: str
    host: str
    port: int
    security_protocol: int

@dataclass(frozen=True)
class ControllerRegistrationFeature:
    name: str
    min_supported_version: int
    max_supported_version: int

@dataclass(frozen=True)
class GetTelemetrySubscriptions:
    client_instance_id: UUID

@dataclass(frozen=True)
class PushTelemetry:
    client_instance_id: UUID
    subscription_id: int
    terminating: bool
    compression_type: int
    metrics: bytes

@dataclass(frozen=True)
class AssignReplicasToDirs:
    broker_id: int
    broker_epoch: int
    directories: tuple[AssignReplicasToDirsDirectory, ...]

@dataclass(frozen=True)
class AssignReplicasToDirsDirectory:
    id: UUID
    topics: tuple[AssignReplicasToDirsDirectoryTopic, ...]

@dataclass(frozen=True)
class AssignReplicasToDirsDirectoryTopic:
    topic_id: UUID
    partitions: tuple[AssignReplicasToDirsDirectoryTopicPartition, ...]

@dataclass(frozen=True)
class AssignReplicasToDirsDirectoryTopicPartition:
    partition_index: int

@dataclass(frozen=True)
class ListConfigResources:
    resource_types: tuple[int, ...]

@dataclass(frozen=True)
class DescribeTopicPartitions:
    topics: tuple[DescribeTopicPartitionsTopic, ...]
    response_partition_limit: int
    cursor: DescribeTopicPartitionsCursor | None

@dataclass(frozen=True)
class DescribeTopicPartitionsTopic:
    name: str

@dataclass(frozen=True)
class DescribeTopicPartitionsCursor:
    topic_name: str
    partition_index: int

@dataclass(frozen=True)
class ShareGroupHeartbeat:
    group_id: str
    member_id: str
    member_epoch: int
    rack_id: str | None
    subscribed_topic_names: tuple[str, ...] | None

@dataclass(frozen=True)
class ShareGroupDescribe:
    group_ids: tuple[str, ...]
    include_authorized_operations: bool

@dataclass(frozen=True)
class ShareFetch:
    group_id: str | None
    member_id: str | None
    share_session_epoch: int
    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    max_records: int
    batch_size: int
    share_acquire_mode: int
    is_renew_ack: bool
    topics: tuple[ShareFetchTopic, ...]
    forgotten_topics_data: tuple[ShareFetchForgottenTopicsData, ...]
    watched_groups: tuple[str, ...]

@dataclass(frozen=True)
class ShareFetchTopic:
    topic_id: UUID
    partitions: tuple[ShareFetchTopicPartition, ...]

@dataclass(frozen=True)
class ShareFetchTopicPartition:
    partition_index: int
    acknowledgement_batches: tuple[ShareFetchTopicPartitionAcknowledgementBatche, ...]

@dataclass(frozen=True)
class ShareFetchTopicPartitionAcknowledgementBatche:
    first_offset: int
    last_offset: int
    acknowledge_types: tuple[int, ...]
    retry_after_ms: int
    is_unstarted: bool
    reason: str
    traceback: str

@dataclass(frozen=True)
class ShareFetchForgottenTopicsData:
    topic_id: UUID
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class ShareAcknowledge:
    group_id: str | None
    member_id: str | None
    share_session_epoch: int
    is_renew_ack: bool
    topics: tuple[ShareAcknowledgeTopic, ...]

@dataclass(frozen=True)
class ShareAcknowledgeTopic:
    topic_id: UUID
    partitions: tuple[ShareAcknowledgeTopicPartition, ...]

@dataclass(frozen=True)
class ShareAcknowledgeTopicPartition:
    partition_index: int
    acknowledgement_batches: tuple[ShareAcknowledgeTopicPartitionAcknowledgementBatche, ...]

@dataclass(frozen=True)
class ShareAcknowledgeTopicPartitionAcknowledgementBatche:
    first_offset: int
    last_offset: int
    acknowledge_types: tuple[int, ...]

@dataclass(frozen=True)
class AddRaftVoter:
    cluster_id: str | None
    timeout_ms: int
    voter_id: int
    voter_directory_id: UUID
    listeners: tuple[AddRaftVoterListener, ...]
    ack_when_committed: bool

@dataclass(frozen=True)
class AddRaftVoterListener:
    name: str
    host: str
    port: int

@dataclass(frozen=True)
class RemoveRaftVoter:
    cluster_id: str | None
    voter_id: int
    voter_directory_id: UUID

@dataclass(frozen=True)
class UpdateRaftVoter:
    cluster_id: str | None
    current_leader_epoch: int
    voter_id: int
    voter_directory_id: UUID
    listeners: tuple[UpdateRaftVoterListener, ...]
    k_raft_version_feature: UpdateRaftVoterKRaftVersionFeature

@dataclass(frozen=True)
class UpdateRaftVoterListener:
    name: str
    host: str
    port: int

@dataclass(frozen=True)
class UpdateRaftVoterKRaftVersionFeature:
    min_supported_version: int
    max_supported_version: int

@dataclass(frozen=True)
class InitializeShareGroupState:
    group_id: str
    topics: tuple[InitializeShareGroupStateTopic, ...]

@dataclass(frozen=True)
class InitializeShareGroupStateTopic:
    topic_id: UUID
    partitions: tuple[InitializeShareGroupStateTopicPartition, ...]

@dataclass(frozen=True)
class InitializeShareGroupStateTopicPartition:
    partition: int
    state_epoch: int
    start_offset: int

@dataclass(frozen=True)
class ReadShareGroupState:
    group_id: str
    topics: tuple[ReadShareGroupStateTopic, ...]

@dataclass(frozen=True)
class ReadShareGroupStateTopic:
    topic_id: UUID
    partitions: tuple[ReadShareGroupStateTopicPartition, ...]

@dataclass(frozen=True)
class ReadShareGroupStateTopicPartition:
    partition: int
    leader_epoch: int

@dataclass(frozen=True)
class WriteShareGroupState:
    group_id: str
    topics: tuple[WriteShareGroupStateTopic, ...]

@dataclass(frozen=True)
class WriteShareGroupStateTopic:
    topic_id: UUID
    partitions: tuple[WriteShareGroupStateTopicPartition, ...]

@dataclass(frozen=True)
class WriteShareGroupStateTopicPartition:
    partition: int
    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    state_batches: tuple[WriteShareGroupStateTopicPartitionStateBatche, ...]

@dataclass(frozen=True)
class WriteShareGroupStateTopicPartitionStateBatche:
    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int

@dataclass(frozen=True)
class DeleteShareGroupState:
    group_id: str
    topics: tuple[DeleteShareGroupStateTopic, ...]

@dataclass(frozen=True)
class DeleteShareGroupStateTopic:
    topic_id: UUID
    partitions: tuple[DeleteShareGroupStateTopicPartition, ...]

@dataclass(frozen=True)
class DeleteShareGroupStateTopicPartition:
    partition: int

@dataclass(frozen=True)
class ReadShareGroupStateSummary:
    group_id: str
    topics: tuple[ReadShareGroupStateSummaryTopic, ...]

@dataclass(frozen=True)
class ReadShareGroupStateSummaryTopic:
    topic_id: UUID
    partitions: tuple[ReadShareGroupStateSummaryTopicPartition, ...]

@dataclass(frozen=True)
class ReadShareGroupStateSummaryTopicPartition:
    partition: int
    leader_epoch: int

@dataclass(frozen=True)
class StreamsGroupHeartbeat:
    group_id: str
    member_id: str
    member_epoch: int
    endpoint_information_epoch: int
    instance_id: str | None
    rack_id: str | None
    rebalance_timeout_ms: int
    topology: StreamsGroupHeartbeatTopology | None
    active_tasks: tuple[StreamsGroupHeartbeatActiveTask, ...] | None
    standby_tasks: tuple[StreamsGroupHeartbeatStandbyTask, ...] | None
    warmup_tasks: tuple[StreamsGroupHeartbeatWarmupTask, ...] | None
    process_id: str | None
    user_endpoint: StreamsGroupHeartbeatUserEndpoint | None
    client_tags: tuple[StreamsGroupHeartbeatClientTag, ...] | None
    task_offsets: tuple[StreamsGroupHeartbeatTaskOffset, ...] | None
    task_end_offsets: tuple[StreamsGroupHeartbeatTaskEndOffset, ...] | None
    shutdown_application: bool

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopology:
    epoch: int
    subtopologies: tuple[StreamsGroupHeartbeatTopologySubtopology, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopology:
    subtopology_id: str
    source_topics: tuple[str, ...]
    source_topic_regex: tuple[str, ...]
    state_changelog_topics: tuple[StreamsGroupHeartbeatTopologySubtopologyStateChangelogTopic, ...]
    repartition_sink_topics: tuple[str, ...]
    repartition_source_topics: tuple[StreamsGroupHeartbeatTopologySubtopologyRepartitionSourceTopic, ...]
    copartition_groups: tuple[StreamsGroupHeartbeatTopologySubtopologyCopartitionGroup, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopologyStateChangelogTopic:
    name: str
    partitions: int
    replication_factor: int
    topic_configs: tuple[StreamsGroupHeartbeatTopologySubtopologyStateChangelogTopicTopicConfig, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopologyStateChangelogTopicTopicConfig:
    key: str
    value: str

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopologyRepartitionSourceTopic:
    name: str
    partitions: int
    replication_factor: int
    topic_configs: tuple[StreamsGroupHeartbeatTopologySubtopologyRepartitionSourceTopicTopicConfig, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopologyRepartitionSourceTopicTopicConfig:
    key: str
    value: str

@dataclass(frozen=True)
class StreamsGroupHeartbeatTopologySubtopologyCopartitionGroup:
    source_topics: tuple[int, ...]
    source_topic_regex: tuple[int, ...]
    repartition_source_topics: tuple[int, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatActiveTask:
    subtopology_id: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatStandbyTask:
    subtopology_id: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatWarmupTask:
    subtopology_id: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class StreamsGroupHeartbeatUserEndpoint:
    host: str
    port: int

@dataclass(frozen=True)
class StreamsGroupHeartbeatClientTag:
    key: str
    value: str

@dataclass(frozen=True)
class StreamsGroupHeartbeatTaskOffset:
    subtopology_id: str
    partition: int
    offset: int

@dataclass(frozen=True)
class StreamsGroupHeartbeatTaskEndOffset:
    subtopology_id: str
    partition: int
    offset: int

@dataclass(frozen=True)
class StreamsGroupDescribe:
    group_ids: tuple[str, ...]
    include_authorized_operations: bool
    include_topology_description: bool

@dataclass(frozen=True)
class DescribeShareGroupOffsets:
    groups: tuple[DescribeShareGroupOffsetsGroup, ...]

@dataclass(frozen=True)
class DescribeShareGroupOffsetsGroup:
    group_id: str
    topics: tuple[DescribeShareGroupOffsetsGroupTopic, ...] | None

@dataclass(frozen=True)
class DescribeShareGroupOffsetsGroupTopic:
    topic_name: str
    partitions: tuple[int, ...]

@dataclass(frozen=True)
class AlterShareGroupOffsets:
    group_id: str
    topics: tuple[AlterShareGroupOffsetsTopic, ...]

@dataclass(frozen=True)
class AlterShareGroupOffsetsTopic:
    topic_name: str
    partitions: tuple[AlterShareGroupOffsetsTopicPartition, ...]

@dataclass(frozen=True)
class AlterShareGroupOffsetsTopicPartition:
    partition_index: int
    start_offset: int

@dataclass(frozen=True)
class DeleteShareGroupOffsets:
    group_id: str
    topics: tuple[DeleteShareGroupOffsetsTopic, ...]

@dataclass(frozen=True)
class DeleteShareGroupOffsetsTopic:
    topic_name: str

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdate:
    group_id: str
    member_id: str
    topology_epoch: int
    topology_description: StreamsGroupTopologyDescriptionUpdateTopologyDescription

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescription:
    subtopologies: tuple[StreamsGroupTopologyDescriptionUpdateTopologyDescriptionSubtopology, ...]
    global_stores: tuple[StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStore, ...]

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescriptionSubtopology:
    subtopology_id: str
    nodes: tuple[StreamsGroupTopologyDescriptionUpdateTopologyDescriptionSubtopologyNode, ...]

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescriptionSubtopologyNode:
    name: str
    node_type: int
    source_topics: tuple[str, ...]
    sink_topic: str | None
    stores: tuple[str, ...]
    successors: tuple[str, ...]

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStore:
    source: StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStoreSource
    processor: StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStoreProcessor

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStoreSource:
    name: str
    node_type: int
    source_topics: tuple[str, ...]
    sink_topic: str | None
    stores: tuple[str, ...]
    successors: tuple[str, ...]

@dataclass(frozen=True)
class StreamsGroupTopologyDescriptionUpdateTopologyDescriptionGlobalStoreProcessor:
    name: str
    node_type: int
    source_topics: tuple[str, ...]
    sink_topic: str | None
    stores: tuple[str, ...]
    successors: tuple[str, ...]

@dataclass(frozen=True)
class UnregisterController:
    controller_id: int

@dataclass(frozen=True)
class PerformAction:
    action: str
    argument: bytes
