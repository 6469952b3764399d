from quorumlog.proto import metadata_pb2 as _metadata_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Levels(_message.Message):
    __slots__ = ("least", "most")
    LEAST_FIELD_NUMBER: _ClassVar[int]
    MOST_FIELD_NUMBER: _ClassVar[int]
    least: int
    most: int
    def __init__(self, least: _Optional[int] = ..., most: _Optional[int] = ...) -> None: ...

class RegisterBroker(_message.Message):
    __slots__ = ("node_id", "incarnation_id", "storage_id", "kafka", "peer", "rack", "listeners", "host", "levels")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_ID_FIELD_NUMBER: _ClassVar[int]
    STORAGE_ID_FIELD_NUMBER: _ClassVar[int]
    KAFKA_FIELD_NUMBER: _ClassVar[int]
    PEER_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    incarnation_id: bytes
    storage_id: bytes
    kafka: _metadata_pb2.Endpoint
    peer: _metadata_pb2.Endpoint
    rack: str
    listeners: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.Listener]
    host: str
    levels: Levels
    def __init__(self, node_id: _Optional[int] = ..., incarnation_id: _Optional[bytes] = ..., storage_id: _Optional[bytes] = ..., kafka: _Optional[_Union[_metadata_pb2.Endpoint, _Mapping]] = ..., peer: _Optional[_Union[_metadata_pb2.Endpoint, _Mapping]] = ..., rack: _Optional[str] = ..., listeners: _Optional[_Iterable[_Union[_metadata_pb2.Listener, _Mapping]]] = ..., host: _Optional[str] = ..., levels: _Optional[_Union[Levels, _Mapping]] = ...) -> None: ...

class RegisterBrokerReply(_message.Message):
    __slots__ = ("broker_epoch",)
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    broker_epoch: int
    def __init__(self, broker_epoch: _Optional[int] = ...) -> None: ...

class BrokerHeartbeat(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "caught_up", "want_shutdown", "levels", "is_busy", "has_cpu", "broken_links", "disk_shortage")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    CAUGHT_UP_FIELD_NUMBER: _ClassVar[int]
    WANT_SHUTDOWN_FIELD_NUMBER: _ClassVar[int]
    LEVELS_FIELD_NUMBER: _ClassVar[int]
    IS_BUSY_FIELD_NUMBER: _ClassVar[int]
    HAS_CPU_FIELD_NUMBER: _ClassVar[int]
    BROKEN_LINKS_FIELD_NUMBER: _ClassVar[int]
    DISK_SHORTAGE_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    caught_up: bool
    want_shutdown: bool
    levels: Levels
    is_busy: bool
    has_cpu: bool
    broken_links: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.BrokenLink]
    disk_shortage: int
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., caught_up: _Optional[bool] = ..., want_shutdown: _Optional[bool] = ..., levels: _Optional[_Union[Levels, _Mapping]] = ..., is_busy: _Optional[bool] = ..., has_cpu: _Optional[bool] = ..., broken_links: _Optional[_Iterable[_Union[_metadata_pb2.BrokenLink, _Mapping]]] = ..., disk_shortage: _Optional[int] = ...) -> None: ...

class BrokerHeartbeatReply(_message.Message):
    __slots__ = ("fenced", "may_shut_down", "are_all_disks_low")
    FENCED_FIELD_NUMBER: _ClassVar[int]
    MAY_SHUT_DOWN_FIELD_NUMBER: _ClassVar[int]
    ARE_ALL_DISKS_LOW_FIELD_NUMBER: _ClassVar[int]
    fenced: bool
    may_shut_down: bool
    are_all_disks_low: bool
    def __init__(self, fenced: _Optional[bool] = ..., may_shut_down: _Optional[bool] = ..., are_all_disks_low: _Optional[bool] = ...) -> None: ...

class UnregisterBroker(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class AllocateProducerIds(_message.Message):
    __slots__ = ("node_id", "broker_epoch")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ...) -> None: ...

class AllocateProducerIdsReply(_message.Message):
    __slots__ = ("first", "count")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    first: int
    count: int
    def __init__(self, first: _Optional[int] = ..., count: _Optional[int] = ...) -> None: ...

class PartitionAssignment(_message.Message):
    __slots__ = ("partition", "replicas")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partition: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ...) -> None: ...

class PartitionAssignments(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[PartitionAssignment]
    def __init__(self, items: _Optional[_Iterable[_Union[PartitionAssignment, _Mapping]]] = ...) -> None: ...

class ConfigEntry(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: str
    def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class NewTopic(_message.Message):
    __slots__ = ("name", "num_partitions", "replication_factor", "assignments", "configs")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUM_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    num_partitions: int
    replication_factor: int
    assignments: PartitionAssignments
    configs: _containers.RepeatedCompositeFieldContainer[ConfigEntry]
    def __init__(self, name: _Optional[str] = ..., num_partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ..., assignments: _Optional[_Union[PartitionAssignments, _Mapping]] = ..., configs: _Optional[_Iterable[_Union[ConfigEntry, _Mapping]]] = ...) -> None: ...

class CreateTopics(_message.Message):
    __slots__ = ("topics", "validate_only")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[NewTopic]
    validate_only: bool
    def __init__(self, topics: _Optional[_Iterable[_Union[NewTopic, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class CreatedTopic(_message.Message):
    __slots__ = ("name", "topic_id", "error_code", "error_message", "num_partitions", "replication_factor")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    NUM_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    error_code: int
    error_message: str
    num_partitions: int
    replication_factor: int
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ..., num_partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ...) -> None: ...

class CreateTopicsReply(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[CreatedTopic]
    def __init__(self, topics: _Optional[_Iterable[_Union[CreatedTopic, _Mapping]]] = ...) -> None: ...

class TopicReference(_message.Message):
    __slots__ = ("name", "topic_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class DeleteTopics(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[TopicReference]
    def __init__(self, topics: _Optional[_Iterable[_Union[TopicReference, _Mapping]]] = ...) -> None: ...

class DeletedTopic(_message.Message):
    __slots__ = ("name", "topic_id", "error_code", "error_message")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    error_code: int
    error_message: str
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class DeleteTopicsReply(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[DeletedTopic]
    def __init__(self, topics: _Optional[_Iterable[_Union[DeletedTopic, _Mapping]]] = ...) -> None: ...

class ReplicaLists(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.NodeIds]
    def __init__(self, items: _Optional[_Iterable[_Union[_metadata_pb2.NodeIds, _Mapping]]] = ...) -> None: ...

class NewPartitions(_message.Message):
    __slots__ = ("name", "count", "assignments")
    NAME_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    count: int
    assignments: ReplicaLists
    def __init__(self, name: _Optional[str] = ..., count: _Optional[int] = ..., assignments: _Optional[_Union[ReplicaLists, _Mapping]] = ...) -> None: ...

class CreatePartitions(_message.Message):
    __slots__ = ("topics", "validate_only")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[NewPartitions]
    validate_only: bool
    def __init__(self, topics: _Optional[_Iterable[_Union[NewPartitions, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class TopicResult(_message.Message):
    __slots__ = ("name", "error_code", "error_message")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    name: str
    error_code: int
    error_message: str
    def __init__(self, name: _Optional[str] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class CreatePartitionsReply(_message.Message):
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[TopicResult]
    def __init__(self, topics: _Optional[_Iterable[_Union[TopicResult, _Mapping]]] = ...) -> None: ...

class ConfigChange(_message.Message):
    __slots__ = ("key", "operation", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    operation: int
    value: str
    def __init__(self, key: _Optional[str] = ..., operation: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...

class ResourceChanges(_message.Message):
    __slots__ = ("kind", "name", "changes", "replaces")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    changes: _containers.RepeatedCompositeFieldContainer[ConfigChange]
    replaces: bool
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., changes: _Optional[_Iterable[_Union[ConfigChange, _Mapping]]] = ..., replaces: _Optional[bool] = ...) -> None: ...

class AlterConfigs(_message.Message):
    __slots__ = ("resources", "validate_only")
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    resources: _containers.RepeatedCompositeFieldContainer[ResourceChanges]
    validate_only: bool
    def __init__(self, resources: _Optional[_Iterable[_Union[ResourceChanges, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class ResourceResult(_message.Message):
    __slots__ = ("kind", "name", "error_code", "error_message")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    error_code: int
    error_message: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class AlterConfigsReply(_message.Message):
    __slots__ = ("resources",)
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    resources: _containers.RepeatedCompositeFieldContainer[ResourceResult]
    def __init__(self, resources: _Optional[_Iterable[_Union[ResourceResult, _Mapping]]] = ...) -> None: ...

class IsrProposal(_message.Message):
    __slots__ = ("topic_id", "partition", "leader_epoch", "partition_epoch", "new_isr", "broker_epochs")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PARTITION_EPOCH_FIELD_NUMBER: _ClassVar[int]
    NEW_ISR_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCHS_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    leader_epoch: int
    partition_epoch: int
    new_isr: _containers.RepeatedScalarFieldContainer[int]
    broker_epochs: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., partition_epoch: _Optional[int] = ..., new_isr: _Optional[_Iterable[int]] = ..., broker_epochs: _Optional[_Iterable[int]] = ...) -> None: ...

class AlterIsr(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "partitions")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    partitions: _containers.RepeatedCompositeFieldContainer[IsrProposal]
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[IsrProposal, _Mapping]]] = ...) -> None: ...

class IsrResult(_message.Message):
    __slots__ = ("topic_id", "partition", "error_code", "error_message", "state")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    error_code: int
    error_message: str
    state: _metadata_pb2.PartitionState
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ..., state: _Optional[_Union[_metadata_pb2.PartitionState, _Mapping]] = ...) -> None: ...

class AlterIsrReply(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[IsrResult]
    def __init__(self, partitions: _Optional[_Iterable[_Union[IsrResult, _Mapping]]] = ...) -> None: ...

class ReportDamage(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "topic_id", "partition", "torn_tail", "is_full")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TORN_TAIL_FIELD_NUMBER: _ClassVar[int]
    IS_FULL_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    topic_id: bytes
    partition: int
    torn_tail: _metadata_pb2.TornTail
    is_full: bool
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., torn_tail: _Optional[_Union[_metadata_pb2.TornTail, _Mapping]] = ..., is_full: _Optional[bool] = ...) -> None: ...

class Handover(_message.Message):
    __slots__ = ("topic_id", "partition", "leader_epoch", "follower", "follower_broker_epoch", "incomplete", "partition_epoch")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    FOLLOWER_FIELD_NUMBER: _ClassVar[int]
    FOLLOWER_BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_EPOCH_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    leader_epoch: int
    follower: int
    follower_broker_epoch: int
    incomplete: _containers.RepeatedScalarFieldContainer[int]
    partition_epoch: int
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., follower: _Optional[int] = ..., follower_broker_epoch: _Optional[int] = ..., incomplete: _Optional[_Iterable[int]] = ..., partition_epoch: _Optional[int] = ...) -> None: ...

class HandoverRequest(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "partitions")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    partitions: _containers.RepeatedCompositeFieldContainer[Handover]
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[Handover, _Mapping]]] = ...) -> None: ...

class ReportSlowNode(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "evidence", "lacks_cpu")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    LACKS_CPU_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    evidence: _metadata_pb2.Evidence
    lacks_cpu: bool
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., evidence: _Optional[_Union[_metadata_pb2.Evidence, _Mapping]] = ..., lacks_cpu: _Optional[bool] = ...) -> None: ...

class ReportLinks(_message.Message):
    __slots__ = ("node_id", "broken")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKEN_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broken: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.BrokenLink]
    def __init__(self, node_id: _Optional[int] = ..., broken: _Optional[_Iterable[_Union[_metadata_pb2.BrokenLink, _Mapping]]] = ...) -> None: ...

class ReportDamageReply(_message.Message):
    __slots__ = ("excluded", "state")
    EXCLUDED_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    excluded: bool
    state: _metadata_pb2.PartitionState
    def __init__(self, excluded: _Optional[bool] = ..., state: _Optional[_Union[_metadata_pb2.PartitionState, _Mapping]] = ...) -> None: ...

class TopicPartitions(_message.Message):
    __slots__ = ("topic", "partitions")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...

class TopicPartitionsList(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[TopicPartitions]
    def __init__(self, items: _Optional[_Iterable[_Union[TopicPartitions, _Mapping]]] = ...) -> None: ...

class ElectLeaders(_message.Message):
    __slots__ = ("preferred", "partitions")
    PREFERRED_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    preferred: bool
    partitions: TopicPartitionsList
    def __init__(self, preferred: _Optional[bool] = ..., partitions: _Optional[_Union[TopicPartitionsList, _Mapping]] = ...) -> None: ...

class ElectionResult(_message.Message):
    __slots__ = ("topic", "partition", "error_code", "error_message")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error_code: int
    error_message: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class ElectLeadersReply(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[ElectionResult]
    def __init__(self, partitions: _Optional[_Iterable[_Union[ElectionResult, _Mapping]]] = ...) -> None: ...

class Reassignment(_message.Message):
    __slots__ = ("topic", "partition", "target")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    target: _metadata_pb2.NodeIds
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., target: _Optional[_Union[_metadata_pb2.NodeIds, _Mapping]] = ...) -> None: ...

class AlterReassignments(_message.Message):
    __slots__ = ("partitions", "allow_replication_factor_change")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_REPLICATION_FACTOR_CHANGE_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[Reassignment]
    allow_replication_factor_change: bool
    def __init__(self, partitions: _Optional[_Iterable[_Union[Reassignment, _Mapping]]] = ..., allow_replication_factor_change: _Optional[bool] = ...) -> None: ...

class ReassignmentResult(_message.Message):
    __slots__ = ("topic", "partition", "error_code", "error_message")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    error_code: int
    error_message: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class AlterReassignmentsReply(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[ReassignmentResult]
    def __init__(self, partitions: _Optional[_Iterable[_Union[ReassignmentResult, _Mapping]]] = ...) -> None: ...

class CreateAcls(_message.Message):
    __slots__ = ("acls",)
    ACLS_FIELD_NUMBER: _ClassVar[int]
    acls: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.Acl]
    def __init__(self, acls: _Optional[_Iterable[_Union[_metadata_pb2.Acl, _Mapping]]] = ...) -> None: ...

class AclFilter(_message.Message):
    __slots__ = ("resource_type", "pattern_type", "resource_name", "principal", "host", "operation", "permission")
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    PATTERN_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    resource_type: int
    pattern_type: int
    resource_name: str
    principal: str
    host: str
    operation: int
    permission: int
    def __init__(self, resource_type: _Optional[int] = ..., pattern_type: _Optional[int] = ..., resource_name: _Optional[str] = ..., principal: _Optional[str] = ..., host: _Optional[str] = ..., operation: _Optional[int] = ..., permission: _Optional[int] = ...) -> None: ...

class DeleteAcls(_message.Message):
    __slots__ = ("filters",)
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    filters: _containers.RepeatedCompositeFieldContainer[AclFilter]
    def __init__(self, filters: _Optional[_Iterable[_Union[AclFilter, _Mapping]]] = ...) -> None: ...

class DeletedAcls(_message.Message):
    __slots__ = ("acls",)
    ACLS_FIELD_NUMBER: _ClassVar[int]
    acls: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.Acl]
    def __init__(self, acls: _Optional[_Iterable[_Union[_metadata_pb2.Acl, _Mapping]]] = ...) -> None: ...

class DeleteAclsReply(_message.Message):
    __slots__ = ("filters",)
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    filters: _containers.RepeatedCompositeFieldContainer[DeletedAcls]
    def __init__(self, filters: _Optional[_Iterable[_Union[DeletedAcls, _Mapping]]] = ...) -> None: ...

class CredentialChange(_message.Message):
    __slots__ = ("user", "mechanism", "credential")
    USER_FIELD_NUMBER: _ClassVar[int]
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    user: str
    mechanism: int
    credential: _metadata_pb2.ScramCredential
    def __init__(self, user: _Optional[str] = ..., mechanism: _Optional[int] = ..., credential: _Optional[_Union[_metadata_pb2.ScramCredential, _Mapping]] = ...) -> None: ...

class AlterCredentials(_message.Message):
    __slots__ = ("changes",)
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[CredentialChange]
    def __init__(self, changes: _Optional[_Iterable[_Union[CredentialChange, _Mapping]]] = ...) -> None: ...

class QuotaChange(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: float
    def __init__(self, key: _Optional[str] = ..., value: _Optional[float] = ...) -> None: ...

class QuotaChanges(_message.Message):
    __slots__ = ("entity", "changes")
    ENTITY_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    entity: _metadata_pb2.QuotaEntity
    changes: _containers.RepeatedCompositeFieldContainer[QuotaChange]
    def __init__(self, entity: _Optional[_Union[_metadata_pb2.QuotaEntity, _Mapping]] = ..., changes: _Optional[_Iterable[_Union[QuotaChange, _Mapping]]] = ...) -> None: ...

class AlterQuotas(_message.Message):
    __slots__ = ("entities", "validate_only")
    ENTITIES_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    entities: _containers.RepeatedCompositeFieldContainer[QuotaChanges]
    validate_only: bool
    def __init__(self, entities: _Optional[_Iterable[_Union[QuotaChanges, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class PutToken(_message.Message):
    __slots__ = ("token_id", "token")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    token: _metadata_pb2.DelegationToken
    def __init__(self, token_id: _Optional[str] = ..., token: _Optional[_Union[_metadata_pb2.DelegationToken, _Mapping]] = ...) -> None: ...

class DeleteTokens(_message.Message):
    __slots__ = ("token_ids",)
    TOKEN_IDS_FIELD_NUMBER: _ClassVar[int]
    token_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, token_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ItemResult(_message.Message):
    __slots__ = ("error_code", "error_message")
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    error_code: int
    error_message: str
    def __init__(self, error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class ItemResults(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[ItemResult]
    def __init__(self, items: _Optional[_Iterable[_Union[ItemResult, _Mapping]]] = ...) -> None: ...

class TopicLoads(_message.Message):
    __slots__ = ("topic_id", "partitions", "size_bytes", "bytes_per_s")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partitions: _containers.RepeatedScalarFieldContainer[int]
    size_bytes: _containers.RepeatedScalarFieldContainer[int]
    bytes_per_s: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic_id: _Optional[bytes] = ..., partitions: _Optional[_Iterable[int]] = ..., size_bytes: _Optional[_Iterable[int]] = ..., bytes_per_s: _Optional[_Iterable[int]] = ...) -> None: ...

class ReportLoads(_message.Message):
    __slots__ = ("node_id", "broker_epoch", "topics", "has_more", "only_changes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    ONLY_CHANGES_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    broker_epoch: int
    topics: _containers.RepeatedCompositeFieldContainer[TopicLoads]
    has_more: bool
    only_changes: bool
    def __init__(self, node_id: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., topics: _Optional[_Iterable[_Union[TopicLoads, _Mapping]]] = ..., has_more: _Optional[bool] = ..., only_changes: _Optional[bool] = ...) -> None: ...

class DescribeBalance(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class NodeLoad(_message.Message):
    __slots__ = ("node_id", "replicas", "leaders", "disk_bytes", "traffic_bytes_per_s")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_BYTES_PER_S_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    replicas: int
    leaders: int
    disk_bytes: int
    traffic_bytes_per_s: int
    def __init__(self, node_id: _Optional[int] = ..., replicas: _Optional[int] = ..., leaders: _Optional[int] = ..., disk_bytes: _Optional[int] = ..., traffic_bytes_per_s: _Optional[int] = ...) -> None: ...

class PlannedMove(_message.Message):
    __slots__ = ("topic", "partition", "replicas", "target", "copied_bytes", "reason")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    target: _containers.RepeatedScalarFieldContainer[int]
    copied_bytes: int
    reason: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ..., target: _Optional[_Iterable[int]] = ..., copied_bytes: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class DescribeBalanceReply(_message.Message):
    __slots__ = ("is_continuous", "is_running", "waits_for", "moving", "before", "after", "moves", "is_complete")
    IS_CONTINUOUS_FIELD_NUMBER: _ClassVar[int]
    IS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    is_continuous: bool
    is_running: bool
    waits_for: str
    moving: _containers.RepeatedScalarFieldContainer[str]
    before: _containers.RepeatedCompositeFieldContainer[NodeLoad]
    after: _containers.RepeatedCompositeFieldContainer[NodeLoad]
    moves: _containers.RepeatedCompositeFieldContainer[PlannedMove]
    is_complete: bool
    def __init__(self, is_continuous: _Optional[bool] = ..., is_running: _Optional[bool] = ..., waits_for: _Optional[str] = ..., moving: _Optional[_Iterable[str]] = ..., before: _Optional[_Iterable[_Union[NodeLoad, _Mapping]]] = ..., after: _Optional[_Iterable[_Union[NodeLoad, _Mapping]]] = ..., moves: _Optional[_Iterable[_Union[PlannedMove, _Mapping]]] = ..., is_complete: _Optional[bool] = ...) -> None: ...

class UpdateLevel(_message.Message):
    __slots__ = ("level", "direction", "validate_only")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    DIRECTION_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    level: int
    direction: str
    validate_only: bool
    def __init__(self, level: _Optional[int] = ..., direction: _Optional[str] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class Done(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ClaimBucket(_message.Message):
    __slots__ = ("bucket",)
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    bucket: _metadata_pb2.Bucket
    def __init__(self, bucket: _Optional[_Union[_metadata_pb2.Bucket, _Mapping]] = ...) -> None: ...

class ExtendRemote(_message.Message):
    __slots__ = ("topic_id", "partition", "leader_epoch", "based_on_epoch", "based_on_sequence", "remote")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    BASED_ON_EPOCH_FIELD_NUMBER: _ClassVar[int]
    BASED_ON_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    REMOTE_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    leader_epoch: int
    based_on_epoch: int
    based_on_sequence: int
    remote: _metadata_pb2.RemoteLog
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., based_on_epoch: _Optional[int] = ..., based_on_sequence: _Optional[int] = ..., remote: _Optional[_Union[_metadata_pb2.RemoteLog, _Mapping]] = ...) -> None: ...

class TrimRemote(_message.Message):
    __slots__ = ("topic_id", "partition", "leader_epoch", "start_offset")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    leader_epoch: int
    start_offset: int
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., start_offset: _Optional[int] = ...) -> None: ...

class MirrorTopic(_message.Message):
    __slots__ = ("mirror", "name", "source_id", "partitions", "configs", "lineage", "deferred", "inherited")
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    DEFERRED_FIELD_NUMBER: _ClassVar[int]
    INHERITED_FIELD_NUMBER: _ClassVar[int]
    mirror: str
    name: str
    source_id: bytes
    partitions: int
    configs: _containers.RepeatedCompositeFieldContainer[ConfigEntry]
    lineage: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.Fork]
    deferred: _containers.RepeatedCompositeFieldContainer[_metadata_pb2.DeferredSetting]
    inherited: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, mirror: _Optional[str] = ..., name: _Optional[str] = ..., source_id: _Optional[bytes] = ..., partitions: _Optional[int] = ..., configs: _Optional[_Iterable[_Union[ConfigEntry, _Mapping]]] = ..., lineage: _Optional[_Iterable[_Union[_metadata_pb2.Fork, _Mapping]]] = ..., deferred: _Optional[_Iterable[_Union[_metadata_pb2.DeferredSetting, _Mapping]]] = ..., inherited: _Optional[_Iterable[str]] = ...) -> None: ...

class MirrorReport(_message.Message):
    __slots__ = ("partition", "leader_epoch", "stop", "caught_up_ms", "has_ended", "source_epoch", "has_caught_up", "copied_end")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    CAUGHT_UP_MS_FIELD_NUMBER: _ClassVar[int]
    HAS_ENDED_FIELD_NUMBER: _ClassVar[int]
    SOURCE_EPOCH_FIELD_NUMBER: _ClassVar[int]
    HAS_CAUGHT_UP_FIELD_NUMBER: _ClassVar[int]
    COPIED_END_FIELD_NUMBER: _ClassVar[int]
    partition: int
    leader_epoch: int
    stop: str
    caught_up_ms: int
    has_ended: bool
    source_epoch: int
    has_caught_up: bool
    copied_end: int
    def __init__(self, partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., stop: _Optional[str] = ..., caught_up_ms: _Optional[int] = ..., has_ended: _Optional[bool] = ..., source_epoch: _Optional[int] = ..., has_caught_up: _Optional[bool] = ..., copied_end: _Optional[int] = ...) -> None: ...

class ReportMirrored(_message.Message):
    __slots__ = ("topic_id", "partitions")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partitions: _containers.RepeatedCompositeFieldContainer[MirrorReport]
    def __init__(self, topic_id: _Optional[bytes] = ..., partitions: _Optional[_Iterable[_Union[MirrorReport, _Mapping]]] = ...) -> None: ...

class NoteCopied(_message.Message):
    __slots__ = ("mirror", "added", "removed")
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    mirror: str
    added: _containers.RepeatedScalarFieldContainer[str]
    removed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, mirror: _Optional[str] = ..., added: _Optional[_Iterable[str]] = ..., removed: _Optional[_Iterable[str]] = ...) -> None: ...

class PinSource(_message.Message):
    __slots__ = ("mirror", "identity")
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    mirror: str
    identity: str
    def __init__(self, mirror: _Optional[str] = ..., identity: _Optional[str] = ...) -> None: ...

class AnnounceStandby(_message.Message):
    __slots__ = ("standby",)
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    standby: _metadata_pb2.Standby
    def __init__(self, standby: _Optional[_Union[_metadata_pb2.Standby, _Mapping]] = ...) -> None: ...

class Unpair(_message.Message):
    __slots__ = ("mirror",)
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    mirror: str
    def __init__(self, mirror: _Optional[str] = ...) -> None: ...

class TruncateTopic(_message.Message):
    __slots__ = ("topic_id", "source_id", "ends")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_ID_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    source_id: bytes
    ends: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, topic_id: _Optional[bytes] = ..., source_id: _Optional[bytes] = ..., ends: _Optional[_Iterable[int]] = ...) -> None: ...

class ReplaceTopic(_message.Message):
    __slots__ = ("topic_id", "partitions")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partitions: int
    def __init__(self, topic_id: _Optional[bytes] = ..., partitions: _Optional[int] = ...) -> None: ...

class ControllerRequest(_message.Message):
    __slots__ = ("register_broker", "broker_heartbeat", "unregister_broker", "allocate_producer_ids", "create_topics", "delete_topics", "create_partitions", "alter_configs", "alter_isr", "report_damage", "elect_leaders", "alter_reassignments", "create_acls", "delete_acls", "alter_credentials", "alter_quotas", "put_token", "delete_tokens", "report_loads", "describe_balance", "update_level", "report_slow_node", "claim_bucket", "extend_remote", "trim_remote", "mirror_topic", "report_mirrored", "note_copied", "handover_request", "pin_source", "report_links", "announce_standby", "unpair", "truncate_topic", "replace_topic", "request_id", "seen_index", "may_overwrite")
    REGISTER_BROKER_FIELD_NUMBER: _ClassVar[int]
    BROKER_HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    UNREGISTER_BROKER_FIELD_NUMBER: _ClassVar[int]
    ALLOCATE_PRODUCER_IDS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    DELETE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    CREATE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ALTER_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    ALTER_ISR_FIELD_NUMBER: _ClassVar[int]
    REPORT_DAMAGE_FIELD_NUMBER: _ClassVar[int]
    ELECT_LEADERS_FIELD_NUMBER: _ClassVar[int]
    ALTER_REASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    CREATE_ACLS_FIELD_NUMBER: _ClassVar[int]
    DELETE_ACLS_FIELD_NUMBER: _ClassVar[int]
    ALTER_CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    ALTER_QUOTAS_FIELD_NUMBER: _ClassVar[int]
    PUT_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DELETE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    REPORT_LOADS_FIELD_NUMBER: _ClassVar[int]
    DESCRIBE_BALANCE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    REPORT_SLOW_NODE_FIELD_NUMBER: _ClassVar[int]
    CLAIM_BUCKET_FIELD_NUMBER: _ClassVar[int]
    EXTEND_REMOTE_FIELD_NUMBER: _ClassVar[int]
    TRIM_REMOTE_FIELD_NUMBER: _ClassVar[int]
    MIRROR_TOPIC_FIELD_NUMBER: _ClassVar[int]
    REPORT_MIRRORED_FIELD_NUMBER: _ClassVar[int]
    NOTE_COPIED_FIELD_NUMBER: _ClassVar[int]
    HANDOVER_REQUEST_FIELD_NUMBER: _ClassVar[int]
    PIN_SOURCE_FIELD_NUMBER: _ClassVar[int]
    REPORT_LINKS_FIELD_NUMBER: _ClassVar[int]
    ANNOUNCE_STANDBY_FIELD_NUMBER: _ClassVar[int]
    UNPAIR_FIELD_NUMBER: _ClassVar[int]
    TRUNCATE_TOPIC_FIELD_NUMBER: _ClassVar[int]
    REPLACE_TOPIC_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SEEN_INDEX_FIELD_NUMBER: _ClassVar[int]
    MAY_OVERWRITE_FIELD_NUMBER: _ClassVar[int]
    register_broker: RegisterBroker
    broker_heartbeat: BrokerHeartbeat
    unregister_broker: UnregisterBroker
    allocate_producer_ids: AllocateProducerIds
    create_topics: CreateTopics
    delete_topics: DeleteTopics
    create_partitions: CreatePartitions
    alter_configs: AlterConfigs
    alter_isr: AlterIsr
    report_damage: ReportDamage
    elect_leaders: ElectLeaders
    alter_reassignments: AlterReassignments
    create_acls: CreateAcls
    delete_acls: DeleteAcls
    alter_credentials: AlterCredentials
    alter_quotas: AlterQuotas
    put_token: PutToken
    delete_tokens: DeleteTokens
    report_loads: ReportLoads
    describe_balance: DescribeBalance
    update_level: UpdateLevel
    report_slow_node: ReportSlowNode
    claim_bucket: ClaimBucket
    extend_remote: ExtendRemote
    trim_remote: TrimRemote
    mirror_topic: MirrorTopic
    report_mirrored: ReportMirrored
    note_copied: NoteCopied
    handover_request: HandoverRequest
    pin_source: PinSource
    report_links: ReportLinks
    announce_standby: AnnounceStandby
    unpair: Unpair
    truncate_topic: TruncateTopic
    replace_topic: ReplaceTopic
    request_id: int
    seen_index: int
    may_overwrite: bool
    def __init__(self, register_broker: _Optional[_Union[RegisterBroker, _Mapping]] = ..., broker_heartbeat: _Optional[_Union[BrokerHeartbeat, _Mapping]] = ..., unregister_broker: _Optional[_Union[UnregisterBroker, _Mapping]] = ..., allocate_producer_ids: _Optional[_Union[AllocateProducerIds, _Mapping]] = ..., create_topics: _Optional[_Union[CreateTopics, _Mapping]] = ..., delete_topics: _Optional[_Union[DeleteTopics, _Mapping]] = ..., create_partitions: _Optional[_Union[CreatePartitions, _Mapping]] = ..., alter_configs: _Optional[_Union[AlterConfigs, _Mapping]] = ..., alter_isr: _Optional[_Union[AlterIsr, _Mapping]] = ..., report_damage: _Optional[_Union[ReportDamage, _Mapping]] = ..., elect_leaders: _Optional[_Union[ElectLeaders, _Mapping]] = ..., alter_reassignments: _Optional[_Union[AlterReassignments, _Mapping]] = ..., create_acls: _Optional[_Union[CreateAcls, _Mapping]] = ..., delete_acls: _Optional[_Union[DeleteAcls, _Mapping]] = ..., alter_credentials: _Optional[_Union[AlterCredentials, _Mapping]] = ..., alter_quotas: _Optional[_Union[AlterQuotas, _Mapping]] = ..., put_token: _Optional[_Union[PutToken, _Mapping]] = ..., delete_tokens: _Optional[_Union[DeleteTokens, _Mapping]] = ..., report_loads: _Optional[_Union[ReportLoads, _Mapping]] = ..., describe_balance: _Optional[_Union[DescribeBalance, _Mapping]] = ..., update_level: _Optional[_Union[UpdateLevel, _Mapping]] = ..., report_slow_node: _Optional[_Union[ReportSlowNode, _Mapping]] = ..., claim_bucket: _Optional[_Union[ClaimBucket, _Mapping]] = ..., extend_remote: _Optional[_Union[ExtendRemote, _Mapping]] = ..., trim_remote: _Optional[_Union[TrimRemote, _Mapping]] = ..., mirror_topic: _Optional[_Union[MirrorTopic, _Mapping]] = ..., report_mirrored: _Optional[_Union[ReportMirrored, _Mapping]] = ..., note_copied: _Optional[_Union[NoteCopied, _Mapping]] = ..., handover_request: _Optional[_Union[HandoverRequest, _Mapping]] = ..., pin_source: _Optional[_Union[PinSource, _Mapping]] = ..., report_links: _Optional[_Union[ReportLinks, _Mapping]] = ..., announce_standby: _Optional[_Union[AnnounceStandby, _Mapping]] = ..., unpair: _Optional[_Union[Unpair, _Mapping]] = ..., truncate_topic: _Optional[_Union[TruncateTopic, _Mapping]] = ..., replace_topic: _Optional[_Union[ReplaceTopic, _Mapping]] = ..., request_id: _Optional[int] = ..., seen_index: _Optional[int] = ..., may_overwrite: _Optional[bool] = ...) -> None: ...

class ControllerReply(_message.Message):
    __slots__ = ("register_broker", "broker_heartbeat", "allocate_producer_ids", "create_topics", "delete_topics", "create_partitions", "alter_configs", "alter_isr", "report_damage", "elect_leaders", "done", "alter_reassignments", "item_results", "delete_acls", "describe_balance")
    REGISTER_BROKER_FIELD_NUMBER: _ClassVar[int]
    BROKER_HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    ALLOCATE_PRODUCER_IDS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    DELETE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    CREATE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ALTER_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    ALTER_ISR_FIELD_NUMBER: _ClassVar[int]
    REPORT_DAMAGE_FIELD_NUMBER: _ClassVar[int]
    ELECT_LEADERS_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    ALTER_REASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    ITEM_RESULTS_FIELD_NUMBER: _ClassVar[int]
    DELETE_ACLS_FIELD_NUMBER: _ClassVar[int]
    DESCRIBE_BALANCE_FIELD_NUMBER: _ClassVar[int]
    register_broker: RegisterBrokerReply
    broker_heartbeat: BrokerHeartbeatReply
    allocate_producer_ids: AllocateProducerIdsReply
    create_topics: CreateTopicsReply
    delete_topics: DeleteTopicsReply
    create_partitions: CreatePartitionsReply
    alter_configs: AlterConfigsReply
    alter_isr: AlterIsrReply
    report_damage: ReportDamageReply
    elect_leaders: ElectLeadersReply
    done: Done
    alter_reassignments: AlterReassignmentsReply
    item_results: ItemResults
    delete_acls: DeleteAclsReply
    describe_balance: DescribeBalanceReply
    def __init__(self, register_broker: _Optional[_Union[RegisterBrokerReply, _Mapping]] = ..., broker_heartbeat: _Optional[_Union[BrokerHeartbeatReply, _Mapping]] = ..., allocate_producer_ids: _Optional[_Union[AllocateProducerIdsReply, _Mapping]] = ..., create_topics: _Optional[_Union[CreateTopicsReply, _Mapping]] = ..., delete_topics: _Optional[_Union[DeleteTopicsReply, _Mapping]] = ..., create_partitions: _Optional[_Union[CreatePartitionsReply, _Mapping]] = ..., alter_configs: _Optional[_Union[AlterConfigsReply, _Mapping]] = ..., alter_isr: _Optional[_Union[AlterIsrReply, _Mapping]] = ..., report_damage: _Optional[_Union[ReportDamageReply, _Mapping]] = ..., elect_leaders: _Optional[_Union[ElectLeadersReply, _Mapping]] = ..., done: _Optional[_Union[Done, _Mapping]] = ..., alter_reassignments: _Optional[_Union[AlterReassignmentsReply, _Mapping]] = ..., item_results: _Optional[_Union[ItemResults, _Mapping]] = ..., delete_acls: _Optional[_Union[DeleteAclsReply, _Mapping]] = ..., describe_balance: _Optional[_Union[DescribeBalanceReply, _Mapping]] = ...) -> None: ...
