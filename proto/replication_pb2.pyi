from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class FollowerMessage(_message.Message):
    __slots__ = ("begins", "acknowledgments", "ends", "pauses", "resumes", "piece_bytes", "accepts_rounds", "synced_round")
    BEGINS_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGMENTS_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    RESUMES_FIELD_NUMBER: _ClassVar[int]
    PIECE_BYTES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_ROUNDS_FIELD_NUMBER: _ClassVar[int]
    SYNCED_ROUND_FIELD_NUMBER: _ClassVar[int]
    begins: _containers.RepeatedCompositeFieldContainer[Begin]
    acknowledgments: _containers.RepeatedCompositeFieldContainer[Acknowledgment]
    ends: _containers.RepeatedScalarFieldContainer[int]
    pauses: _containers.RepeatedScalarFieldContainer[int]
    resumes: _containers.RepeatedScalarFieldContainer[int]
    piece_bytes: int
    accepts_rounds: bool
    synced_round: int
    def __init__(self, begins: _Optional[_Iterable[_Union[Begin, _Mapping]]] = ..., acknowledgments: _Optional[_Iterable[_Union[Acknowledgment, _Mapping]]] = ..., ends: _Optional[_Iterable[int]] = ..., pauses: _Optional[_Iterable[int]] = ..., resumes: _Optional[_Iterable[int]] = ..., piece_bytes: _Optional[int] = ..., accepts_rounds: _Optional[bool] = ..., synced_round: _Optional[int] = ...) -> None: ...

class Begin(_message.Message):
    __slots__ = ("handle", "topic_id", "partition", "leader_epoch", "fetch_offset", "flushed_offset", "last_epoch", "broker_epoch", "log_start_offset", "lacks_producers", "high_watermark", "committed_epoch", "epoch_starts", "uncompared_epoch", "copy_of", "event_ids_end", "producers_up_to")
    HANDLE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    FETCH_OFFSET_FIELD_NUMBER: _ClassVar[int]
    FLUSHED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_EPOCH_FIELD_NUMBER: _ClassVar[int]
    BROKER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LACKS_PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    EPOCH_STARTS_FIELD_NUMBER: _ClassVar[int]
    UNCOMPARED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    COPY_OF_FIELD_NUMBER: _ClassVar[int]
    EVENT_IDS_END_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_UP_TO_FIELD_NUMBER: _ClassVar[int]
    handle: int
    topic_id: bytes
    partition: int
    leader_epoch: int
    fetch_offset: int
    flushed_offset: int
    last_epoch: int
    broker_epoch: int
    log_start_offset: int
    lacks_producers: bool
    high_watermark: int
    committed_epoch: int
    epoch_starts: _containers.RepeatedCompositeFieldContainer[EpochStart]
    uncompared_epoch: int
    copy_of: CopySource
    event_ids_end: int
    producers_up_to: int
    def __init__(self, handle: _Optional[int] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., fetch_offset: _Optional[int] = ..., flushed_offset: _Optional[int] = ..., last_epoch: _Optional[int] = ..., broker_epoch: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., lacks_producers: _Optional[bool] = ..., high_watermark: _Optional[int] = ..., committed_epoch: _Optional[int] = ..., epoch_starts: _Optional[_Iterable[_Union[EpochStart, _Mapping]]] = ..., uncompared_epoch: _Optional[int] = ..., copy_of: _Optional[_Union[CopySource, _Mapping]] = ..., event_ids_end: _Optional[int] = ..., producers_up_to: _Optional[int] = ...) -> None: ...

class EventIds(_message.Message):
    __slots__ = ("encoded", "is_last")
    ENCODED_FIELD_NUMBER: _ClassVar[int]
    IS_LAST_FIELD_NUMBER: _ClassVar[int]
    encoded: bytes
    is_last: bool
    def __init__(self, encoded: _Optional[bytes] = ..., is_last: _Optional[bool] = ...) -> None: ...

class CopySource(_message.Message):
    __slots__ = ("leader_epoch", "purge_count")
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PURGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    leader_epoch: int
    purge_count: int
    def __init__(self, leader_epoch: _Optional[int] = ..., purge_count: _Optional[int] = ...) -> None: ...

class Purged(_message.Message):
    __slots__ = ("purged_to", "purge_count")
    PURGED_TO_FIELD_NUMBER: _ClassVar[int]
    PURGE_COUNT_FIELD_NUMBER: _ClassVar[int]
    purged_to: int
    purge_count: int
    def __init__(self, purged_to: _Optional[int] = ..., purge_count: _Optional[int] = ...) -> None: ...

class EpochStart(_message.Message):
    __slots__ = ("epoch", "offset")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    offset: int
    def __init__(self, epoch: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Acknowledgment(_message.Message):
    __slots__ = ("handle", "leader_epoch", "flushed_offset", "log_start_offset")
    HANDLE_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    FLUSHED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    handle: int
    leader_epoch: int
    flushed_offset: int
    log_start_offset: int
    def __init__(self, handle: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., flushed_offset: _Optional[int] = ..., log_start_offset: _Optional[int] = ...) -> None: ...

class LeaderMessage(_message.Message):
    __slots__ = ("sections", "round", "handles", "sizes", "committed_handles", "high_watermarks")
    SECTIONS_FIELD_NUMBER: _ClassVar[int]
    ROUND_FIELD_NUMBER: _ClassVar[int]
    HANDLES_FIELD_NUMBER: _ClassVar[int]
    SIZES_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_HANDLES_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARKS_FIELD_NUMBER: _ClassVar[int]
    sections: _containers.RepeatedCompositeFieldContainer[Section]
    round: int
    handles: _containers.RepeatedScalarFieldContainer[int]
    sizes: _containers.RepeatedScalarFieldContainer[int]
    committed_handles: _containers.RepeatedScalarFieldContainer[int]
    high_watermarks: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, sections: _Optional[_Iterable[_Union[Section, _Mapping]]] = ..., round: _Optional[int] = ..., handles: _Optional[_Iterable[int]] = ..., sizes: _Optional[_Iterable[int]] = ..., committed_handles: _Optional[_Iterable[int]] = ..., high_watermarks: _Optional[_Iterable[int]] = ...) -> None: ...

class Section(_message.Message):
    __slots__ = ("handle", "leader_epoch", "high_watermark", "log_start_offset", "size", "diverging", "reset_offset", "error_code", "producers", "uncompared_epoch", "purged", "event_ids", "next_producer_id")
    HANDLE_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    DIVERGING_FIELD_NUMBER: _ClassVar[int]
    RESET_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_FIELD_NUMBER: _ClassVar[int]
    UNCOMPARED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    PURGED_FIELD_NUMBER: _ClassVar[int]
    EVENT_IDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    handle: int
    leader_epoch: int
    high_watermark: int
    log_start_offset: int
    size: int
    diverging: Divergence
    reset_offset: int
    error_code: int
    producers: bytes
    uncompared_epoch: int
    purged: Purged
    event_ids: EventIds
    next_producer_id: int
    def __init__(self, handle: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., high_watermark: _Optional[int] = ..., log_start_offset: _Optional[int] = ..., size: _Optional[int] = ..., diverging: _Optional[_Union[Divergence, _Mapping]] = ..., reset_offset: _Optional[int] = ..., error_code: _Optional[int] = ..., producers: _Optional[bytes] = ..., uncompared_epoch: _Optional[int] = ..., purged: _Optional[_Union[Purged, _Mapping]] = ..., event_ids: _Optional[_Union[EventIds, _Mapping]] = ..., next_producer_id: _Optional[int] = ...) -> None: ...

class RangeRequest(_message.Message):
    __slots__ = ("topic_id", "partition", "start_offset", "end_offset", "only_checks", "from_bucket", "high_watermark", "committed_epoch")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    ONLY_CHECKS_FIELD_NUMBER: _ClassVar[int]
    FROM_BUCKET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    start_offset: int
    end_offset: int
    only_checks: bool
    from_bucket: bool
    high_watermark: int
    committed_epoch: int
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., start_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., only_checks: _Optional[bool] = ..., from_bucket: _Optional[bool] = ..., high_watermark: _Optional[int] = ..., committed_epoch: _Optional[int] = ...) -> None: ...

class RangeResponse(_message.Message):
    __slots__ = ("has_replica", "batches", "next_offset", "is_intact", "empty_batches")
    HAS_REPLICA_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    IS_INTACT_FIELD_NUMBER: _ClassVar[int]
    EMPTY_BATCHES_FIELD_NUMBER: _ClassVar[int]
    has_replica: bool
    batches: bytes
    next_offset: int
    is_intact: bool
    empty_batches: _containers.RepeatedCompositeFieldContainer[OffsetRange]
    def __init__(self, has_replica: _Optional[bool] = ..., batches: _Optional[bytes] = ..., next_offset: _Optional[int] = ..., is_intact: _Optional[bool] = ..., empty_batches: _Optional[_Iterable[_Union[OffsetRange, _Mapping]]] = ...) -> None: ...

class OffsetRange(_message.Message):
    __slots__ = ("start", "end")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    start: int
    end: int
    def __init__(self, start: _Optional[int] = ..., end: _Optional[int] = ...) -> None: ...

class Divergence(_message.Message):
    __slots__ = ("epoch", "end_offset", "confirmed_epoch")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    end_offset: int
    confirmed_epoch: int
    def __init__(self, epoch: _Optional[int] = ..., end_offset: _Optional[int] = ..., confirmed_epoch: _Optional[int] = ...) -> None: ...
