"""Consumer instances as in REST Proxy v2."""

import datetime
import time
import uuid
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, Literal, get_args
from urllib.parse import quote

import confluent_kafka
import msgspec
import re2
from anyio import from_thread
from fastapi import APIRouter, Depends, Path, Query, Request, Response

from quorumlog.admin import AdminError, ErrorCode, TopicPartition
from quorumlog.admin.acls import Operation
from quorumlog.admin.permissions import check_topics
from quorumlog.admin.topics import EARLIEST, LATEST
from quorumlog.web.gateway.callers import require_partition
from quorumlog.web.gateway.failures import GatewayError, GatewayErrorCode
from quorumlog.web.gateway.formats import RESPONSE_BYTES_MAX, Format, Record, format_record
from quorumlog.web.gateway.instances import ONE_WAY, Instance, InstanceOptions

from .common import (
    GENERAL,
    NEGOTIATED,
    IfUndecodable,
    Number,
    Offset,
    Strict,
    TopicName,
    body_of,
    call_of,
    caller_of,
    openapi_arguments,
    respond,
    type_of,
    type_of_records,
)

router = APIRouter(prefix="/consumers/{group}", tags=["Consumers"], dependencies=NEGOTIATED)
INSTANCE = "/instances/{instance}"
TIMEOUT_MS, TIMEOUT_MAX_MS = 1_000, 60_000
NAME = r"^[^/\x00-\x1f]{1,255}$"
Name = Annotated[str, msgspec.Meta(pattern=NAME)]
Setting = Annotated[int, msgspec.Meta(ge=-1, le=2**31 - 1)]  # -1 is the default
NOT_A_MEMBER = (ErrorCode.unknown_member_id, ErrorCode.illegal_generation, ErrorCode.rebalance_in_progress)


class NewInstance(msgspec.Struct, rename=lambda name: name.replace("_", ".")):
    """The settings of a new consumer instance.

    Settings of other proxies are ignored. `id` and `enable.auto.commit` are aliases of `name` and `auto.commit.enable`.
    """

    name: Name | None = None
    id: Name | None = None
    format: Annotated[str, msgspec.Meta(examples=list(get_args(Format)))] | None = None
    auto_offset_reset: Literal["earliest", "latest", "none", "smallest", "largest"] | None = None
    auto_commit_enable: bool | None = None
    enable_auto_commit: bool | None = None
    isolation_level: Literal["read_committed", "read_uncommitted"] | None = None
    fetch_min_bytes: Setting | None = None
    consumer_request_timeout_ms: Setting | None = None


class Created(msgspec.Struct):
    """The name and the URL of a new consumer instance."""

    instance_id: str
    base_uri: str


class Subscription(Strict, omit_defaults=True):
    """The topics that an instance reads, as a list or a pattern. The pattern is in RE2 syntax, and must match the whole name."""

    topics: list[TopicName] | None = None
    topic_pattern: Annotated[str, msgspec.Meta(max_length=1_000)] | None = None


class Place(Strict):
    """A partition of a topic."""

    topic: TopicName
    partition: Number

    @property
    def topic_partition(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class Places(Strict):
    """A list of partitions."""

    partitions: list[Place] | None = None


class Position(Place):
    """An offset in a partition."""

    offset: Offset
    metadata: Annotated[str, msgspec.Meta(max_length=4_096, pattern=r"^[^\x00]*$")] | None = None


class Moment(Place):
    """A point in time in a partition."""

    timestamp: Annotated[datetime.datetime, msgspec.Meta(tz=True)]
    metadata: str | None = None


class Positions(Strict):
    """A list of offsets in partitions."""

    offsets: list[Position] | None = None


class Goals(Positions):
    """The offsets or timestamps to seek to."""

    timestamps: list[Moment] | None = None


async def _instance(request: Request, group: str, instance: str) -> Instance:
    return caller_of(request).instances.find(group, instance)


Found = Annotated[Instance, Depends(_instance)]


@router.post("", **openapi_arguments(Created, NewInstance))
def create_instance(request: Request, group: Annotated[str, Path(pattern=NAME)]) -> Response:
    """Create a consumer instance. It exists only in this gateway, and belongs to the caller."""
    body = body_of(request, NewInstance, GatewayErrorCode.INVALID_SETTING)
    form: Any = (body.format or "binary").lower()
    if form not in get_args(Format):
        raise GatewayError(
            GatewayErrorCode.INVALID_SETTING, f"format is {body.format!r}; allowed are {', '.join(get_args(Format))}"
        )
    settings = {
        "group.id": group,
        "auto.offset.reset": "error" if body.auto_offset_reset == "none" else body.auto_offset_reset or "latest",
        "enable.auto.commit": False not in (body.auto_commit_enable, body.enable_auto_commit),
        "isolation.level": body.isolation_level or "read_committed",
    }
    name = body.name or body.id or f"consumer-{uuid.uuid4()}"
    timeout_s = _seconds(body.consumer_request_timeout_ms, TIMEOUT_MS / 1000)
    caller_of(request).instances.create(
        group, name, InstanceOptions(form, timeout_s, max(1, body.fetch_min_bytes or 1), settings)
    )
    scheme = "https" if request.headers.get("x-forwarded-proto") == "https" else request.scope["scheme"]
    base = request.app.state.public_url or f"{scheme}://{request.headers['host']}"
    uri = f"{base}/consumers/{quote(group, safe='')}/instances/{quote(name, safe='')}"
    return respond(request, Created(name, uri))


@router.delete(INSTANCE, **openapi_arguments())
def delete_instance(found: Found) -> None:
    """Delete a consumer instance.

    With automatic commits, the delivered records are committed first. If that fails, the instance is still deleted.
    """
    try:
        with found.member() as member:
            if member.commits_itself:
                member.commit_positions()
    except AdminError as error:
        if error.code not in NOT_A_MEMBER:  # otherwise it has lost its partitions, as in any rebalance
            raise
    finally:
        found.end()
        found.join()


@router.post(f"{INSTANCE}/subscription", **openapi_arguments(takes=Subscription))
def subscribe(request: Request, found: Found) -> None:
    """Subscribe the instance to a list of topics, or to the topics that match a pattern."""
    body = body_of(request, Subscription)
    if body.topics and body.topic_pattern is not None:
        raise GatewayError(GatewayErrorCode.ILLEGAL_STATE, ONE_WAY)
    if body.topics is None and body.topic_pattern is None:
        raise GatewayError(422, "a subscription needs topics or topic_pattern")
    options = re2.Options()
    options.log_errors = False
    try:
        matches = None if body.topic_pattern is None else re2.compile(body.topic_pattern, options).fullmatch
    except re2.error as error:
        raise GatewayError(422, f"topic_pattern is no regular expression: {error}") from None
    found.subscribe(body.topics or (), matches)


@router.get(f"{INSTANCE}/subscription", **openapi_arguments(Subscription))
def show_subscription(request: Request, found: Found) -> Response:
    with found.member() as member:
        return respond(request, Subscription(member.topics))


@router.delete(f"{INSTANCE}/subscription", **openapi_arguments())
def unsubscribe(found: Found) -> None:
    """End the instance's subscription or its manual assignment."""
    found.unsubscribe()


@router.post(f"{INSTANCE}/assignments", **openapi_arguments(takes=Places))
def assign(request: Request, found: Found) -> None:
    """Assign partitions to the instance manually. It must have no subscription."""
    if (wanted := body_of(request, Places).partitions) is None:
        raise GatewayError(422, "an assignment needs partitions")
    partitions = _existing(request, wanted)
    with found.member() as member:
        found.check_unsubscribed(member)
        member.confirm()
        member.assign(partitions)


@router.get(f"{INSTANCE}/assignments", **openapi_arguments(Places))
def show_assignments(request: Request, found: Found) -> Response:
    with found.member() as member:
        return respond(request, Places([Place(*partition) for partition in member.assigned]))


@router.get(f"{INSTANCE}/records", **openapi_arguments(list[Record], as_types=[*map(type_of, get_args(Format)), *GENERAL[:2]]))
def read_records(
    request: Request,
    found: Found,
    timeout: Annotated[int, Query(ge=-1, description=f"Milliseconds; at most {TIMEOUT_MAX_MS} are used")] = -1,
    max_bytes: Annotated[int, Query(ge=-1, description="Of keys, values and headers; the first record may have more")] = -1,
    undecodable: IfUndecodable = None,
) -> Response:
    """Fetch the instance's next records. With automatic commits, this request confirms the records of the previous one."""
    caller = caller_of(request)
    options = found.options
    media_type = type_of_records(request, options.form)
    bytes_max = min(max_bytes, RESPONSE_BYTES_MAX) if max_bytes > 0 else RESPONSE_BYTES_MAX
    with found.member() as member:
        member.confirm()
    found.await_start()
    deadline_s = time.monotonic() + _seconds(timeout, options.timeout_s)
    while True:
        is_over = found.await_records(options.bytes_min, bytes_max) or time.monotonic() >= deadline_s
        call_of(request).verify()
        if from_thread.run(request.is_disconnected):  # the records stay for the next request
            return respond(request, [], media_type)
        if is_over:
            records = found.deliver(
                bytes_max, lambda message: format_record(message, options.form, caller.schemas, undecodable, of_instance=True)
            )
            return respond(request, records, media_type)


@router.post(f"{INSTANCE}/offsets", **openapi_arguments(list[Position], Positions))
def commit_offsets(request: Request, found: Found) -> Response:
    """Commit offsets for the instance's group.

    Each offset is that of the last handled record. Without offsets, all delivered records are committed.
    """
    requested = body_of(request, Positions).offsets
    _existing(request, requested or ())
    offsets = [*map(_behind, requested or ())]
    try:
        with found.member() as member:
            if requested is None:
                offsets = [*member.commit_delivered()]
            else:
                member.commit_requested(offsets)
    except AdminError as error:
        if error.code in NOT_A_MEMBER:
            raise GatewayError(
                GatewayErrorCode.ILLEGAL_STATE, f"nothing was committed: the group rebalances, or has other members: {error}"
            ) from None
        raise
    return respond(
        request, [Position(position.topic, position.partition, position.offset, position.metadata or "") for position in offsets]
    )


@router.get(f"{INSTANCE}/offsets", **openapi_arguments(Positions, Places))
def show_offsets(request: Request, found: Found, group: str) -> Response:
    """Return the group's committed offsets for the given partitions, or by default for the assigned ones."""
    wanted = body_of(request, Places).partitions
    with found.member() as member:
        partitions = member.assigned if wanted is None else [partition.topic_partition for partition in wanted]
    check_topics(caller_of(request).admin, [tp.topic for tp in partitions], Operation.DESCRIBE)
    commits = caller_of(request).admin.groups.commits([group])[group]
    committed = {tp: commits[tp] for tp in partitions if tp in commits}
    offsets = [Position(*tp, offset, text.removesuffix("\0")) for tp, (offset, text) in committed.items()]
    return respond(request, Positions(offsets))  # confluent-kafka commits the metadata with C's terminating 0


@router.post(f"{INSTANCE}/positions", **openapi_arguments(takes=Goals))
def seek(request: Request, found: Found) -> None:
    """Move the instance to the given offsets, or to the first records that are not older than the given times."""
    body = body_of(request, Goals)
    times = {moment.topic_partition: max(0, round(1000 * moment.timestamp.timestamp())) for moment in body.timestamps or ()}
    _seek(request, found, {position.topic_partition: position.offset for position in body.offsets or ()}, times)


@router.post(f"{INSTANCE}/positions/{{edge}}", **openapi_arguments(takes=Places))
def seek_to_edge(request: Request, found: Found, edge: Literal["beginning", "end"]) -> None:
    """Move the instance to the beginning or the end of the given partitions, or by default of all assigned ones."""
    wanted = [partition.topic_partition for partition in body_of(request, Places).partitions or ()]
    found.await_partitions()
    with found.member() as member:
        partitions = wanted or member.assigned
    _seek(request, found, {}, dict.fromkeys(partitions, EARLIEST if edge == "beginning" else LATEST))


def _seek(request: Request, instance: Instance, offsets: dict[TopicPartition, int], times: Mapping[TopicPartition, int]) -> None:
    """Check the offsets against the logs, convert the times to offsets, and move the instance there."""
    instance.await_partitions()
    with instance.member() as member:
        member.check_assigned([*offsets, *times])
    topics = caller_of(request).admin.topics
    committed = instance.options.settings["isolation.level"] == "read_committed"
    for partition, log in (topics.watermarks(offsets) if offsets else {}).items():
        if offsets[partition] < log.start:  # librdkafka would apply auto.offset.reset, and `latest` skips all records
            raise GatewayError(
                GatewayErrorCode.OUT_OF_RANGE,
                f"{partition} begins at offset {log.start}, so it has no offset {offsets[partition]}",
            )
        offsets[partition] = min(offsets[partition], log.end)  # other proxies accept an offset beyond the end
    ends = topics.offsets(times, LATEST, committed=committed) if times else {}
    for time_ms in set(times.values()):
        offsets_at_time = topics.offsets(
            [partition for partition in times if times[partition] == time_ms], time_ms, committed=committed
        )
        offsets |= {
            partition: (ends[partition] or 0) if offset is None else offset for partition, offset in offsets_at_time.items()
        }
    with instance.member() as member:
        member.seek(offsets)


def _behind(handled: Position) -> confluent_kafka.TopicPartition:
    """Return the offset to commit for a handled record: the one after it. confluent-kafka refuses None as metadata."""
    metadata: dict[str, Any] = {"metadata": handled.metadata} if handled.metadata else {}
    return confluent_kafka.TopicPartition(handled.topic, handled.partition, handled.offset + 1, **metadata)


def _existing(request: Request, wanted: Iterable[Place]) -> list[TopicPartition]:
    """Return the requested partitions, after checking that each one exists."""
    topics = {name: caller_of(request).topic(name) for name in {partition.topic for partition in wanted}}
    return [require_partition(topics[partition.topic], partition.partition) for partition in wanted]


def _seconds(timeout_ms: int | None, default_s: float) -> float:
    """Convert a timeout to seconds, capped at the maximum. A missing or negative one means the default."""
    return default_s if timeout_ms is None or timeout_ms < 0 else min(timeout_ms, TIMEOUT_MAX_MS) / 1000
