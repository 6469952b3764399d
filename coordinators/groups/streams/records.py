"""The records of streams groups (KIP-1071) in `__consumer_offsets`, in Apache Kafka's own format.

The notation is that of `../consumer/records.py`. A value of None is a tombstone.

    key    every type               int16 type | text group | 19, 21, 22: text member id

    value  17 StreamsGroupMetadata  int32 epoch | int64 hash of the topics | tags: 0 int32 validated topology epoch,
                                    1 pairs of settings, 16000 text member that has requested a shutdown (only ours)
           19 StreamsMember         ?text instance id | ?text rack | text client id | text client host | int32 rebalance timeout
                                    | int32 topology epoch | text process id | ?(text host | uint16 port) | pairs of client tags
           20 StreamsTargetEpoch    int32 epoch
           21 StreamsTarget         active, standby and warm-up tasks
           22 StreamsAssignment     int32 epoch | int32 previous epoch | int8 state | active, standby and warm-up tasks
                                    | the same three, being revoked
           23 StreamsTopology       int32 epoch | [] of (text id | [] text sources | [] text patterns | [] topic changelogs
                                    | [] text repartition sinks | [] topic repartition sources | [] of (three [] int16 indexes))

    pairs  [] of (text key | text value)
    tasks  [] of (text subtopology | [] int32 partitions | tags: 0 [] int32 epochs in which they became active, only in type 22)
    topic  text name | int32 partitions | int16 replication factor | pairs of settings
"""

from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import field

from quorumlog.metadata.records import CorruptRecord
from quorumlog.wire.cursor import Cursor, DecodeError
from quorumlog.wire.encoding import text
from quorumlog.wire.values import Value

from .layouts import INT8, INT16, INT32, INT64, NULLABLE_TEXT, TEXT, UINT16, Layout, array, converted, nullable, struct
from .tasks import NO_TASKS, Task, Tasks, by_subtopology
from .topology import CopartitionGroup, InternalTopic, Pairs, Subtopology, Topology

STABLE, UNREVOKED_TASKS, UNRELEASED_TASKS = range(1, 4)
FIRST_EPOCH = 1  # has an empty assignment. A member cannot wait in epoch 0, which means that it joins
NOT_VALIDATED = -1

Endpoint = tuple[str, int]  # host and port


class GroupEpoch(Value, frozen=True):
    """The epoch of a streams group, and the conditions under which it began."""

    epoch: int = FIRST_EPOCH
    topics_hash: int = 0
    validated_topology_epoch: int = NOT_VALIDATED  # the topology's epoch if all its topics were usable
    settings: Pairs = ()  # those that affect the assignment
    shutdown_by: str = ""  # the member that has requested all others to stop; cleared when the group is empty
    empty_since_ms: int = 0  # when the retention of offsets first found the group empty; cleared when a member joins


class MemberProfile(Value, frozen=True):
    """The data that a member has sent about itself. A member is one thread of a process."""

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    rebalance_timeout_ms: int = -1
    topology_epoch: int = 0
    process_id: str = ""
    endpoint: Endpoint | None = None  # at which the process serves interactive queries
    client_tags: Pairs = ()


class MemberTasks(Value, frozen=True):
    """A member's current tasks, with its epoch and its state of reconciliation (`reconcile.py`)."""

    epoch: int = 0  # -2 while a static member has left temporarily
    previous_epoch: int = 0  # still accepted, because the response with the new epoch may have been lost
    state: int = STABLE
    assigned: Tasks = NO_TASKS
    revoking: Tasks = NO_TASKS  # held until the member confirms their revocation; not in `assigned`
    active_since: Mapping[Task, int] = field(default_factory=dict)  # for each active task of both: the epoch of its assignment

    @property
    def held(self) -> Tasks:
        return Tasks(self.assigned.active | self.revoking.active, self.assigned.standby | self.revoking.standby)


class StreamsGroupMetadata(Value, frozen=True):
    group_id: str
    value: GroupEpoch | None


class StreamsTopology(Value, frozen=True):
    group_id: str
    value: Topology | None


class StreamsTargetEpoch(Value, frozen=True):
    """The log record of the group epoch for which the targets were computed."""

    group_id: str
    value: int | None


class StreamsMember(Value, frozen=True):
    group_id: str
    member_id: str
    value: MemberProfile | None


class StreamsTarget(Value, frozen=True):
    """The log record of the tasks that a member should eventually have."""

    group_id: str
    member_id: str
    value: Tasks | None


class StreamsAssignment(Value, frozen=True):
    """The log record of the tasks that a member has now."""

    group_id: str
    member_id: str
    value: MemberTasks | None


MemberRecord = StreamsMember | StreamsTarget | StreamsAssignment
StreamsRecord = StreamsGroupMetadata | StreamsTopology | StreamsTargetEpoch | MemberRecord


def encode_key(record: StreamsRecord) -> bytes:
    head = INT16.encode(_FORMATS[type(record)][0]) + text(record.group_id, flexible=False)
    return head + text(record.member_id, flexible=False) if isinstance(record, MemberRecord) else head


def encode_value(record: StreamsRecord) -> bytes | None:
    return None if record.value is None else INT16.encode(0) + _FORMATS[type(record)][1].encode(record.value)


def decode(key_type: int, key: bytes, value: bytes | None) -> StreamsRecord:
    """Decode a record whose type is in STREAMS_KEY_TYPES. Raises CorruptRecord."""
    kind = STREAMS_KEY_TYPES[key_type]
    cursor = Cursor(key, 2)
    names = ("group", "member") if issubclass(kind, MemberRecord) else ("group",)
    try:
        ids = [cursor.required_text(flexible=False, name=name) for name in names]
        cursor.finish()
        record: StreamsRecord = kind(*ids, None if value is None else _decode_value(_FORMATS[kind][1], value))
    except DecodeError as error:
        raise CorruptRecord(f"cannot decode the group record of type {key_type} with key {key[:100]!r}: {error}") from None
    return record


def _decode_value(layout: Layout, value: bytes) -> Any:
    cursor = Cursor(value, items_max=len(value))
    if version := cursor.int16("version"):
        raise DecodeError(f"it has version {version}, and this node reads version 0")
    decoded = layout.decode(cursor)
    cursor.finish()
    return decoded


# --- tasks

Rows = Sequence[tuple[str, Sequence[int], Sequence[int]]]  # subtopology, partitions, and their epochs if any


def _split_tasks(tasks: Tasks, active_since: Mapping[Task, int] | None = None) -> tuple[Rows, Rows, Rows]:
    active = [
        (name, partitions, tuple(active_since[name, partition] for partition in partitions) if active_since else ())
        for name, partitions in by_subtopology(tasks.active)
    ]
    return active, [(name, partitions, ()) for name, partitions in by_subtopology(tasks.standby)], []


def _build_tasks(active: Rows, standby: Rows, warmup: Rows) -> Tasks:
    def tasks_in(rows: Rows) -> frozenset[Task]:
        return frozenset((name, partition) for name, partitions, _ in rows for partition in partitions)

    return Tasks(tasks_in(active), tasks_in([*standby, *warmup]))


def _split_member_tasks(current: MemberTasks) -> tuple[Any, ...]:
    assigned = _split_tasks(current.assigned, current.active_since)
    revoking = _split_tasks(current.revoking, current.active_since)
    return (current.epoch, current.previous_epoch, current.state, *assigned, *revoking)


def _build_member_tasks(epoch: int, previous_epoch: int, state: int, *rows: Rows) -> MemberTasks:
    assigned, revoking = rows[:3], rows[3:]
    active_since = {
        (name, partition): epochs[index] if index < len(epochs) else epoch
        for name, partitions, epochs in (*assigned[0], *revoking[0])
        for index, partition in enumerate(partitions)
    }
    return MemberTasks(epoch, previous_epoch, state, _build_tasks(*assigned), _build_tasks(*revoking), active_since)


# --- layouts

_TEXTS = array(TEXT)
_PAIRS = array(struct(TEXT, TEXT))
_ROLES = [array(struct(TEXT, array(INT32), tags={0: (array(INT32), ())}))] * 3
_TOPICS = array(converted(struct(TEXT, INT32, INT16, _PAIRS), InternalTopic))
_COPARTITION_GROUPS = array(converted(struct(array(INT16), array(INT16), array(INT16)), CopartitionGroup))
_SUBTOPOLOGIES = array(converted(struct(TEXT, _TEXTS, _TEXTS, _TOPICS, _TEXTS, _TOPICS, _COPARTITION_GROUPS), Subtopology))
_GROUP_EPOCH = struct(INT32, INT64, tags={0: (INT32, NOT_VALIDATED), 1: (_PAIRS, ()), 16_000: (TEXT, ""), 16_001: (INT64, 0)})
_PROFILE = struct(NULLABLE_TEXT, NULLABLE_TEXT, TEXT, TEXT, INT32, INT32, TEXT, nullable(struct(TEXT, UINT16)), _PAIRS)

_FORMATS: dict[Any, tuple[int, Layout]] = {  # by class: the type in the key, and the layout of the value
    StreamsGroupMetadata: (17, converted(_GROUP_EPOCH, GroupEpoch)),
    StreamsMember: (19, converted(_PROFILE, MemberProfile)),
    StreamsTargetEpoch: (20, converted(struct(INT32), int, lambda epoch: (epoch,))),
    StreamsTarget: (21, converted(struct(*_ROLES), _build_tasks, _split_tasks)),
    StreamsAssignment: (22, converted(struct(INT32, INT32, INT8, *_ROLES, *_ROLES), _build_member_tasks, _split_member_tasks)),
    StreamsTopology: (23, converted(struct(INT32, _SUBTOPOLOGIES), Topology)),
}
STREAMS_KEY_TYPES = {key_type: kind for kind, (key_type, _) in _FORMATS.items()}
