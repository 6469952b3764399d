from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Cursors(_message.Message):
    __slots__ = ("cursors", "counts", "is_partial")
    class Cursor(_message.Message):
        __slots__ = ("topic_id", "partition", "offset", "is_committed", "counts_open")
        TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
        PARTITION_FIELD_NUMBER: _ClassVar[int]
        OFFSET_FIELD_NUMBER: _ClassVar[int]
        IS_COMMITTED_FIELD_NUMBER: _ClassVar[int]
        COUNTS_OPEN_FIELD_NUMBER: _ClassVar[int]
        topic_id: bytes
        partition: int
        offset: int
        is_committed: bool
        counts_open: bool
        def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., is_committed: _Optional[bool] = ..., counts_open: _Optional[bool] = ...) -> None: ...
    CURSORS_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    IS_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    cursors: _containers.RepeatedCompositeFieldContainer[Cursors.Cursor]
    counts: bool
    is_partial: bool
    def __init__(self, cursors: _Optional[_Iterable[_Union[Cursors.Cursor, _Mapping]]] = ..., counts: _Optional[bool] = ..., is_partial: _Optional[bool] = ...) -> None: ...

class Remainders(_message.Message):
    __slots__ = ("remainders",)
    class Remainder(_message.Message):
        __slots__ = ("is_leader", "log_start_offset", "records", "age_ms", "retention_ms", "is_estimate")
        IS_LEADER_FIELD_NUMBER: _ClassVar[int]
        LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
        RECORDS_FIELD_NUMBER: _ClassVar[int]
        AGE_MS_FIELD_NUMBER: _ClassVar[int]
        RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
        IS_ESTIMATE_FIELD_NUMBER: _ClassVar[int]
        is_leader: bool
        log_start_offset: int
        records: int
        age_ms: int
        retention_ms: int
        is_estimate: bool
        def __init__(self, is_leader: _Optional[bool] = ..., log_start_offset: _Optional[int] = ..., records: _Optional[int] = ..., age_ms: _Optional[int] = ..., retention_ms: _Optional[int] = ..., is_estimate: _Optional[bool] = ...) -> None: ...
    REMAINDERS_FIELD_NUMBER: _ClassVar[int]
    remainders: _containers.RepeatedCompositeFieldContainer[Remainders.Remainder]
    def __init__(self, remainders: _Optional[_Iterable[_Union[Remainders.Remainder, _Mapping]]] = ...) -> None: ...
