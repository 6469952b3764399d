"""Produce the body of a request as one record: any bytes, or a CloudEvent."""

import contextlib
from typing import Annotated
from urllib.parse import parse_qsl

import msgspec
from fastapi import APIRouter, Header, Query, Request, Response

from quorumlog.admin import AdminError, ErrorCode
from quorumlog.admin.delays import ENABLE, is_delay_header, refuses_delays
from quorumlog.admin.records.partitioners import MURMUR2
from quorumlog.web.gateway.events import STRUCTURED, read_event, unquoted
from quorumlog.web.gateway.failures import GatewayError, GatewayErrorCode
from quorumlog.web.gateway.idempotency import REUSED, KeyedRecord, digest_of
from quorumlog.web.gateway.producing import EVENT_ID, WINDOW, ProduceTarget

from .common import JSON, caller_of, media_type_of, openapi_arguments, respond, run_in_thread_if_large, target_of

router = APIRouter(tags=["Without state"])
KEY_LENGTH_MAX = 255
BODIES = {
    "application/octet-stream": {"schema": {"type": "string", "format": "binary"}},
    STRUCTURED: {"schema": {"type": "object"}},
}


class Stored(msgspec.Struct):
    """The partition and offset of a stored record. For a duplicate, those of the original.

    Rarely, the offset is null: the response with it was lost, and a later acknowledgment proves that the record is stored.
    """

    topic: str
    partition: int
    offset: int | None


@router.post("/topics/{topic}/records", **openapi_arguments(Stored, BODIES, as_types=[JSON]))
async def produce_body(
    request: Request,
    topic: str,
    key: str | None = None,
    partition: int | None = None,
    header: Annotated[list[str] | None, Query(description="NAME=VALUE, a header of the record")] = None,
    idempotency_key: Annotated[str | None, Header(description="A repeat is dropped; another body gets 422")] = None,
) -> Response:
    """Produce the request's body as the value of one record.

    Content-Type becomes the record's header `content-type`. The headers `ce-*` make the record a CloudEvent.
    """
    caller = caller_of(request)
    body = bytes(request.state.body)
    event_key, headers = await run_in_thread_if_large(request, lambda: read_event(media_type_of(request), request.headers, body))
    value = None if headers and not body else body  # an event in binary mode without data is a tombstone
    if "content-type" in request.headers:
        headers.append(("content-type", request.headers["content-type"].encode("latin-1")))
    headers += map(_header, _parameters(request, "header") if header else ())
    record_key = event_key if key is None else _parameters(request, "key")[-1]
    target = await target_of(caller, topic, () if partition is None else [partition])
    if idempotency_key is not None:
        keyed = KeyedRecord(_checked_key(idempotency_key, target), await caller.originals.scope(), digest_of(record_key, value))
        headers += keyed.headers
        caller.originals.check_remembered(target, keyed)
        if partition is None:  # each partition has its own event ids
            partition = MURMUR2.partition(keyed.event_id if record_key is None else record_key, len(target.topic.partitions))
    if any(is_delay_header(name) for name, _ in headers) and refuses_delays(target.settings or {}):
        # The leader would refuse it too, but librdkafka does not pass the reason on.
        raise GatewayError(422, f"topic {topic!r} has no delays: set {ENABLE}=true, or send no delay header")
    has_id = any(name == EVENT_ID for name, _ in headers)
    (outcome,) = await caller.producers.send(target, [(record_key, value, partition, [*headers])], has_event_ids=has_id)
    if isinstance(outcome, AdminError):
        raise GatewayError(GatewayErrorCode.KEY_REUSED, REUSED) if outcome.code is ErrorCode.duplicate_resource else outcome
    stored = Stored(topic, outcome.partition() or 0, outcome.offset())
    if idempotency_key is not None:
        caller.originals.remember(target, keyed)
    return respond(request, stored, JSON)


def _parameters(request: Request, name: str) -> list[bytes]:
    """Return the raw bytes of each query parameter with this name. The framework would replace bytes that are not UTF-8."""
    query: str = request.scope["query_string"].decode("latin-1")
    pairs = parse_qsl(query, keep_blank_values=True, encoding="latin-1")
    return [value.encode("latin-1") for key, value in pairs if key == name]


def _header(parameter: bytes) -> tuple[str, bytes]:
    """Parse NAME=VALUE into a record header."""
    name, sign, value = parameter.partition(b"=")
    if name and sign and 0 not in name:
        with contextlib.suppress(UnicodeDecodeError):
            return name.decode(), value
    raise GatewayError(400, f"header is {parameter.decode(errors='replace')!r}; expected NAME=VALUE, with a name in UTF-8")


def _checked_key(header: str, target: ProduceTarget) -> bytes:
    """Return the Idempotency-Key as bytes, after checking its length and that the topic drops duplicates."""
    key = unquoted(header).encode("latin-1")
    name = target.topic.name
    if not 0 < len(key) <= KEY_LENGTH_MAX:
        raise GatewayError(400, f"Idempotency-Key has {len(key)} bytes; allowed are 1 to {KEY_LENGTH_MAX}")
    if target.settings is None:
        reason = "the gateway must know whether it drops duplicates"
        raise GatewayError(
            GatewayErrorCode.NOT_PERMITTED, f"Idempotency-Key needs the permission DescribeConfigs for topic {name!r}: {reason}"
        )
    if not target.deduplicates:
        raise GatewayError(
            GatewayErrorCode.NO_DEDUPLICATION,
            f"topic {name!r} does not drop duplicates: set {WINDOW}, or send no Idempotency-Key",
        )
    return key
