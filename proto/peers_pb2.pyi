from quorumlog.proto import controller_pb2 as _controller_pb2
from quorumlog.proto import digests_pb2 as _digests_pb2
from quorumlog.proto import lag_pb2 as _lag_pb2
from quorumlog.proto import raft_pb2 as _raft_pb2
from quorumlog.proto import replication_pb2 as _replication_pb2
from quorumlog.proto import shares_pb2 as _shares_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Empty(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ControllerAnswer(_message.Message):
    __slots__ = ("reply", "refusal", "other_controller", "index")
    REPLY_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    OTHER_CONTROLLER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    reply: _controller_pb2.ControllerReply
    refusal: Refusal
    other_controller: int
    index: int
    def __init__(self, reply: _Optional[_Union[_controller_pb2.ControllerReply, _Mapping]] = ..., refusal: _Optional[_Union[Refusal, _Mapping]] = ..., other_controller: _Optional[int] = ..., index: _Optional[int] = ...) -> None: ...

class Refusal(_message.Message):
    __slots__ = ("error_code", "message")
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    error_code: int
    message: str
    def __init__(self, error_code: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class LinkProbe(_message.Message):
    __slots__ = ("index", "is_receiver_fenced", "report")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    IS_RECEIVER_FENCED_FIELD_NUMBER: _ClassVar[int]
    REPORT_FIELD_NUMBER: _ClassVar[int]
    index: int
    is_receiver_fenced: bool
    report: _controller_pb2.ControllerRequest
    def __init__(self, index: _Optional[int] = ..., is_receiver_fenced: _Optional[bool] = ..., report: _Optional[_Union[_controller_pb2.ControllerRequest, _Mapping]] = ...) -> None: ...

class MetadataIndex(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class MetadataUpdate(_message.Message):
    __slots__ = ("index", "snapshot", "records", "voters")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    index: int
    snapshot: bytes
    records: bytes
    voters: VoterAddresses
    def __init__(self, index: _Optional[int] = ..., snapshot: _Optional[bytes] = ..., records: _Optional[bytes] = ..., voters: _Optional[_Union[VoterAddresses, _Mapping]] = ...) -> None: ...

class Identity(_message.Message):
    __slots__ = ("process", "registered")
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    REGISTERED_FIELD_NUMBER: _ClassVar[int]
    process: str
    registered: Address
    def __init__(self, process: _Optional[str] = ..., registered: _Optional[_Union[Address, _Mapping]] = ...) -> None: ...

class Address(_message.Message):
    __slots__ = ("host", "port")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    host: str
    port: int
    def __init__(self, host: _Optional[str] = ..., port: _Optional[int] = ...) -> None: ...

class VoterAddresses(_message.Message):
    __slots__ = ("voters",)
    class Voter(_message.Message):
        __slots__ = ("node_id", "address")
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        ADDRESS_FIELD_NUMBER: _ClassVar[int]
        node_id: int
        address: Address
        def __init__(self, node_id: _Optional[int] = ..., address: _Optional[_Union[Address, _Mapping]] = ...) -> None: ...
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedCompositeFieldContainer[VoterAddresses.Voter]
    def __init__(self, voters: _Optional[_Iterable[_Union[VoterAddresses.Voter, _Mapping]]] = ...) -> None: ...

class Openness(_message.Message):
    __slots__ = ("is_open", "is_secured")
    IS_OPEN_FIELD_NUMBER: _ClassVar[int]
    IS_SECURED_FIELD_NUMBER: _ClassVar[int]
    is_open: bool
    is_secured: bool
    def __init__(self, is_open: _Optional[bool] = ..., is_secured: _Optional[bool] = ...) -> None: ...

class QuorumState(_message.Message):
    __slots__ = ("leader", "term", "commit_index", "members")
    class Member(_message.Message):
        __slots__ = ("node_id", "last_index", "storage_id", "is_voter", "silent_ms")
        NODE_ID_FIELD_NUMBER: _ClassVar[int]
        LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
        STORAGE_ID_FIELD_NUMBER: _ClassVar[int]
        IS_VOTER_FIELD_NUMBER: _ClassVar[int]
        SILENT_MS_FIELD_NUMBER: _ClassVar[int]
        node_id: int
        last_index: int
        storage_id: bytes
        is_voter: bool
        silent_ms: int
        def __init__(self, node_id: _Optional[int] = ..., last_index: _Optional[int] = ..., storage_id: _Optional[bytes] = ..., is_voter: _Optional[bool] = ..., silent_ms: _Optional[int] = ...) -> None: ...
    LEADER_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    leader: int
    term: int
    commit_index: int
    members: _containers.RepeatedCompositeFieldContainer[QuorumState.Member]
    def __init__(self, leader: _Optional[int] = ..., term: _Optional[int] = ..., commit_index: _Optional[int] = ..., members: _Optional[_Iterable[_Union[QuorumState.Member, _Mapping]]] = ...) -> None: ...

class VoterChange(_message.Message):
    __slots__ = ("kind", "node_id", "timeout_ms", "storage_id", "address", "seen_index")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NO_KIND: _ClassVar[VoterChange.Kind]
        ADD: _ClassVar[VoterChange.Kind]
        REMOVE: _ClassVar[VoterChange.Kind]
        UPDATE: _ClassVar[VoterChange.Kind]
    NO_KIND: VoterChange.Kind
    ADD: VoterChange.Kind
    REMOVE: VoterChange.Kind
    UPDATE: VoterChange.Kind
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    STORAGE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    SEEN_INDEX_FIELD_NUMBER: _ClassVar[int]
    kind: VoterChange.Kind
    node_id: int
    timeout_ms: int
    storage_id: str
    address: str
    seen_index: int
    def __init__(self, kind: _Optional[_Union[VoterChange.Kind, str]] = ..., node_id: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., storage_id: _Optional[str] = ..., address: _Optional[str] = ..., seen_index: _Optional[int] = ...) -> None: ...

class VoterChangeOutcome(_message.Message):
    __slots__ = ("outcome", "reason")
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NOT_LEADER: _ClassVar[VoterChangeOutcome.Outcome]
        COMMITTED: _ClassVar[VoterChangeOutcome.Outcome]
        BUSY: _ClassVar[VoterChangeOutcome.Outcome]
        IS_VOTER: _ClassVar[VoterChangeOutcome.Outcome]
        NO_VOTER: _ClassVar[VoterChangeOutcome.Outcome]
        REFUSED: _ClassVar[VoterChangeOutcome.Outcome]
        TIMED_OUT: _ClassVar[VoterChangeOutcome.Outcome]
        UNKNOWN: _ClassVar[VoterChangeOutcome.Outcome]
    NOT_LEADER: VoterChangeOutcome.Outcome
    COMMITTED: VoterChangeOutcome.Outcome
    BUSY: VoterChangeOutcome.Outcome
    IS_VOTER: VoterChangeOutcome.Outcome
    NO_VOTER: VoterChangeOutcome.Outcome
    REFUSED: VoterChangeOutcome.Outcome
    TIMED_OUT: VoterChangeOutcome.Outcome
    UNKNOWN: VoterChangeOutcome.Outcome
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    outcome: VoterChangeOutcome.Outcome
    reason: str
    def __init__(self, outcome: _Optional[_Union[VoterChangeOutcome.Outcome, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class ErrorCodes(_message.Message):
    __slots__ = ("codes",)
    CODES_FIELD_NUMBER: _ClassVar[int]
    codes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, codes: _Optional[_Iterable[int]] = ...) -> None: ...

class TransactionQuestion(_message.Message):
    __slots__ = ("transactional_id", "producer_id", "producer_epoch", "is_adding", "partitions")
    class Partition(_message.Message):
        __slots__ = ("topic", "partition")
        TOPIC_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        topic: str
        partition: int
        def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    IS_ADDING_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    producer_id: int
    producer_epoch: int
    is_adding: bool
    partitions: _containers.RepeatedCompositeFieldContainer[TransactionQuestion.Partition]
    def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., is_adding: _Optional[bool] = ..., partitions: _Optional[_Iterable[_Union[TransactionQuestion.Partition, _Mapping]]] = ...) -> None: ...

class MarkerOrders(_message.Message):
    __slots__ = ("orders",)
    class Target(_message.Message):
        __slots__ = ("topic_id", "partition", "leader_epoch")
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        topic_id: bytes
        partition: int
        leader_epoch: int
        def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ...) -> None: ...
    class Order(_message.Message):
        __slots__ = ("producer_id", "producer_epoch", "is_commit", "is_strict", "coordinator_epoch", "decision", "targets", "note")
        PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
        PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        IS_COMMIT_FIELD_NUMBER: _ClassVar[int]
        IS_STRICT_FIELD_NUMBER: _ClassVar[int]
        COORDINATOR_EPOCH_FIELD_NUMBER: _ClassVar[int]
        DECISION_FIELD_NUMBER: _ClassVar[int]
        TARGETS_FIELD_NUMBER: _ClassVar[int]
        NOTE_FIELD_NUMBER: _ClassVar[int]
        producer_id: int
        producer_epoch: int
        is_commit: bool
        is_strict: bool
        coordinator_epoch: int
        decision: int
        targets: _containers.RepeatedCompositeFieldContainer[MarkerOrders.Target]
        note: bytes
        def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., is_commit: _Optional[bool] = ..., is_strict: _Optional[bool] = ..., coordinator_epoch: _Optional[int] = ..., decision: _Optional[int] = ..., targets: _Optional[_Iterable[_Union[MarkerOrders.Target, _Mapping]]] = ..., note: _Optional[bytes] = ...) -> None: ...
    ORDERS_FIELD_NUMBER: _ClassVar[int]
    orders: _containers.RepeatedCompositeFieldContainer[MarkerOrders.Order]
    def __init__(self, orders: _Optional[_Iterable[_Union[MarkerOrders.Order, _Mapping]]] = ...) -> None: ...

class ForwardedBatch(_message.Message):
    __slots__ = ("topic", "partition", "batch", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    batch: bytes
    topic_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., batch: _Optional[bytes] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class AppendOutcome(_message.Message):
    __slots__ = ("error_code", "message", "base_offset")
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    BASE_OFFSET_FIELD_NUMBER: _ClassVar[int]
    error_code: int
    message: str
    base_offset: int
    def __init__(self, error_code: _Optional[int] = ..., message: _Optional[str] = ..., base_offset: _Optional[int] = ...) -> None: ...

class DelayedSearch(_message.Message):
    __slots__ = ("topic_id", "partitions", "cancellations", "own_partition", "age_s")
    class Cancellation(_message.Message):
        __slots__ = ("id", "key")
        ID_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        id: bytes
        key: bytes
        def __init__(self, id: _Optional[bytes] = ..., key: _Optional[bytes] = ...) -> None: ...
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    CANCELLATIONS_FIELD_NUMBER: _ClassVar[int]
    OWN_PARTITION_FIELD_NUMBER: _ClassVar[int]
    AGE_S_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partitions: _containers.RepeatedScalarFieldContainer[int]
    cancellations: _containers.RepeatedCompositeFieldContainer[DelayedSearch.Cancellation]
    own_partition: int
    age_s: float
    def __init__(self, topic_id: _Optional[bytes] = ..., partitions: _Optional[_Iterable[int]] = ..., cancellations: _Optional[_Iterable[_Union[DelayedSearch.Cancellation, _Mapping]]] = ..., own_partition: _Optional[int] = ..., age_s: _Optional[float] = ...) -> None: ...

class DelayedRecords(_message.Message):
    __slots__ = ("topic_id", "targets", "error")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    targets: bytes
    error: str
    def __init__(self, topic_id: _Optional[bytes] = ..., targets: _Optional[bytes] = ..., error: _Optional[str] = ...) -> None: ...

class WallClock(_message.Message):
    __slots__ = ("ms",)
    MS_FIELD_NUMBER: _ClassVar[int]
    ms: int
    def __init__(self, ms: _Optional[int] = ...) -> None: ...

class MirroredEnds(_message.Message):
    __slots__ = ("ends", "lag_s", "led_count", "stopped")
    class End(_message.Message):
        __slots__ = ("topic_id", "partition", "high_watermark")
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
        topic_id: bytes
        partition: int
        high_watermark: int
        def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., high_watermark: _Optional[int] = ...) -> None: ...
    ENDS_FIELD_NUMBER: _ClassVar[int]
    LAG_S_FIELD_NUMBER: _ClassVar[int]
    LED_COUNT_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    ends: _containers.RepeatedCompositeFieldContainer[MirroredEnds.End]
    lag_s: float
    led_count: int
    stopped: _containers.RepeatedCompositeFieldContainer[MirroredEnds.End]
    def __init__(self, ends: _Optional[_Iterable[_Union[MirroredEnds.End, _Mapping]]] = ..., lag_s: _Optional[float] = ..., led_count: _Optional[int] = ..., stopped: _Optional[_Iterable[_Union[MirroredEnds.End, _Mapping]]] = ...) -> None: ...

class TopicDefaults(_message.Message):
    __slots__ = ("settings",)
    class Setting(_message.Message):
        __slots__ = ("name", "value")
        NAME_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        name: str
        value: str
        def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    settings: _containers.RepeatedCompositeFieldContainer[TopicDefaults.Setting]
    def __init__(self, settings: _Optional[_Iterable[_Union[TopicDefaults.Setting, _Mapping]]] = ...) -> None: ...

class GroupOffset(_message.Message):
    __slots__ = ("group_id", "topic", "partition", "offset", "metadata")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    topic: str
    partition: int
    offset: int
    metadata: str
    def __init__(self, group_id: _Optional[str] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., metadata: _Optional[str] = ...) -> None: ...

class CutRequest(_message.Message):
    __slots__ = ("step", "cut_id")
    class Step(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        PAUSE: _ClassVar[CutRequest.Step]
        READ: _ClassVar[CutRequest.Step]
        RESUME: _ClassVar[CutRequest.Step]
    PAUSE: CutRequest.Step
    READ: CutRequest.Step
    RESUME: CutRequest.Step
    STEP_FIELD_NUMBER: _ClassVar[int]
    CUT_ID_FIELD_NUMBER: _ClassVar[int]
    step: CutRequest.Step
    cut_id: bytes
    def __init__(self, step: _Optional[_Union[CutRequest.Step, str]] = ..., cut_id: _Optional[bytes] = ...) -> None: ...

class CutAnswer(_message.Message):
    __slots__ = ("refusal", "shards", "ends", "offsets", "has_paused", "image_index")
    class Shard(_message.Message):
        __slots__ = ("partition", "leader_epoch", "life")
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        LIFE_FIELD_NUMBER: _ClassVar[int]
        partition: int
        leader_epoch: int
        life: int
        def __init__(self, partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., life: _Optional[int] = ...) -> None: ...
    class End(_message.Message):
        __slots__ = ("topic_id", "partition", "leader_epoch", "high_watermark")
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
        HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
        topic_id: bytes
        partition: int
        leader_epoch: int
        high_watermark: int
        def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., high_watermark: _Optional[int] = ...) -> None: ...
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    HAS_PAUSED_FIELD_NUMBER: _ClassVar[int]
    IMAGE_INDEX_FIELD_NUMBER: _ClassVar[int]
    refusal: str
    shards: _containers.RepeatedCompositeFieldContainer[CutAnswer.Shard]
    ends: _containers.RepeatedCompositeFieldContainer[CutAnswer.End]
    offsets: _containers.RepeatedCompositeFieldContainer[GroupOffset]
    has_paused: bool
    image_index: int
    def __init__(self, refusal: _Optional[str] = ..., shards: _Optional[_Iterable[_Union[CutAnswer.Shard, _Mapping]]] = ..., ends: _Optional[_Iterable[_Union[CutAnswer.End, _Mapping]]] = ..., offsets: _Optional[_Iterable[_Union[GroupOffset, _Mapping]]] = ..., has_paused: _Optional[bool] = ..., image_index: _Optional[int] = ...) -> None: ...

class NamedEnd(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class MirrorStep(_message.Message):
    __slots__ = ("step", "mirror", "cut_id", "ends", "offsets", "age_s")
    class Step(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CHECK: _ClassVar[MirrorStep.Step]
        APPEND: _ClassVar[MirrorStep.Step]
        OFFSETS: _ClassVar[MirrorStep.Step]
        GIVE_UP: _ClassVar[MirrorStep.Step]
    CHECK: MirrorStep.Step
    APPEND: MirrorStep.Step
    OFFSETS: MirrorStep.Step
    GIVE_UP: MirrorStep.Step
    STEP_FIELD_NUMBER: _ClassVar[int]
    MIRROR_FIELD_NUMBER: _ClassVar[int]
    CUT_ID_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    AGE_S_FIELD_NUMBER: _ClassVar[int]
    step: MirrorStep.Step
    mirror: str
    cut_id: str
    ends: _containers.RepeatedCompositeFieldContainer[NamedEnd]
    offsets: _containers.RepeatedCompositeFieldContainer[GroupOffset]
    age_s: float
    def __init__(self, step: _Optional[_Union[MirrorStep.Step, str]] = ..., mirror: _Optional[str] = ..., cut_id: _Optional[str] = ..., ends: _Optional[_Iterable[_Union[NamedEnd, _Mapping]]] = ..., offsets: _Optional[_Iterable[_Union[GroupOffset, _Mapping]]] = ..., age_s: _Optional[float] = ...) -> None: ...

class MirrorStepAnswer(_message.Message):
    __slots__ = ("ends", "stopped", "stored_groups")
    ENDS_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    STORED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    ends: _containers.RepeatedCompositeFieldContainer[NamedEnd]
    stopped: _containers.RepeatedCompositeFieldContainer[NamedEnd]
    stored_groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ends: _Optional[_Iterable[_Union[NamedEnd, _Mapping]]] = ..., stopped: _Optional[_Iterable[_Union[NamedEnd, _Mapping]]] = ..., stored_groups: _Optional[_Iterable[str]] = ...) -> None: ...

class StoredBytes(_message.Message):
    __slots__ = ("tenants", "rest")
    class Tenant(_message.Message):
        __slots__ = ("name", "size")
        NAME_FIELD_NUMBER: _ClassVar[int]
        SIZE_FIELD_NUMBER: _ClassVar[int]
        name: str
        size: int
        def __init__(self, name: _Optional[str] = ..., size: _Optional[int] = ...) -> None: ...
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    REST_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedCompositeFieldContainer[StoredBytes.Tenant]
    rest: StoredBytes
    def __init__(self, tenants: _Optional[_Iterable[_Union[StoredBytes.Tenant, _Mapping]]] = ..., rest: _Optional[_Union[StoredBytes, _Mapping]] = ...) -> None: ...

class RegistryRequest(_message.Message):
    __slots__ = ("method", "path", "query", "takes_all", "body")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    TAKES_ALL_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    method: str
    path: str
    query: str
    takes_all: bool
    body: bytes
    def __init__(self, method: _Optional[str] = ..., path: _Optional[str] = ..., query: _Optional[str] = ..., takes_all: _Optional[bool] = ..., body: _Optional[bytes] = ...) -> None: ...

class RegistryAnswer(_message.Message):
    __slots__ = ("status", "about", "body")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ABOUT_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    status: int
    about: _containers.RepeatedScalarFieldContainer[bytes]
    body: bytes
    def __init__(self, status: _Optional[int] = ..., about: _Optional[_Iterable[bytes]] = ..., body: _Optional[bytes] = ...) -> None: ...
