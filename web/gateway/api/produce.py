"""Produce as in REST Proxy v2. All records of a request are checked and encoded before the first is sent."""

from collections.abc import Callable, Sequence
from typing import Annotated, Any

import msgspec
from anyio import to_thread
from fastapi import APIRouter, Request, Response

from quorumlog.admin import AdminError
from quorumlog.admin.schemas.decoder import KEY, VALUE, subject_of
from quorumlog.web.gateway.failures import GatewayError, GatewayErrorCode
from quorumlog.web.gateway.formats import Header, as_key, unmasked
from quorumlog.web.gateway.producing import EVENT_ID, Outcome, Outgoing
from quorumlog.web.gateway.schemas import TYPES, CachedSchemas, SchemaCodec

from .common import (
    Number,
    Strict,
    body_of,
    caller_of,
    content_of,
    format_of,
    negotiate,
    openapi_arguments,
    respond,
    run_in_thread_if_large,
    target_of,
    type_of,
)

router = APIRouter(tags=["Produce"])
RECORDS_MAX = 10_000
NULL = msgspec.Raw(b"null")


class Placed(Strict, kw_only=True, gc=False):  # a body can have millions, and they are counted only at its end
    """The fields that all records to produce have: an optional partition, and headers."""

    partition: Number | None = None
    headers: Sequence[Header] | None = None


class BinaryRecord(Placed):
    """A record to produce, with its key and value in base64. A value of null is a tombstone."""

    key: bytes | None = None
    value: bytes | None = None


class JsonRecord(Placed):
    """A record to produce, with its key and value in JSON. A value of null is a tombstone."""

    key: msgspec.Raw = msgspec.field(default_factory=lambda: NULL)
    value: msgspec.Raw = msgspec.field(default_factory=lambda: NULL)


class Batch[Item](Strict):
    """The records of a produce request, and the schemas of their keys and values.

    A schema is registered in the subject TOPIC-key or TOPIC-value. An id must belong to a version of that subject.
    """

    records: Annotated[list[Item], msgspec.Meta(min_length=1, max_length=RECORDS_MAX)]
    key_schema: str | None = None
    key_schema_id: Number | None = None
    value_schema: str | None = None
    value_schema_id: Number | None = None


class Receipt(msgspec.Struct):
    """The result for one record: its partition and offset, or an error.

    With the `error_code` 50003, the record can be sent again, but it may have been stored.

    A record that the topic may have dropped as a duplicate has no offset.
    """

    partition: int | None
    offset: int | None
    error_code: int | None = None
    error: str | None = None


class Produced(msgspec.Struct):
    """The response to a produce request, with one receipt for each record.

    The status is 200 even if records have failed, unless all failed for lack of a permission.
    """

    offsets: list[Receipt]
    key_schema_id: int | None
    value_schema_id: int | None


BODIES = content_of(Batch[BinaryRecord], [type_of("binary")]) | content_of(Batch[JsonRecord], [*map(type_of, ["json", *TYPES])])


@router.post("/topics/{topic}", **openapi_arguments(Produced, BODIES))
async def produce_to_topic(request: Request, topic: str) -> Response:
    return await _produce(request, topic, None)


@router.post("/topics/{topic}/partitions/{partition}", **openapi_arguments(Produced, BODIES))
async def produce_to_partition(request: Request, topic: str, partition: int) -> Response:
    return await _produce(request, topic, partition)


async def _produce(request: Request, topic: str, partition: int | None) -> Response:
    """Decode, check and send the records of a request, and respond with their receipts."""
    await negotiate(request)
    caller = caller_of(request)
    form = format_of(request)
    kind: type[Batch[Any]] = Batch[BinaryRecord] if form == "binary" else Batch[JsonRecord]
    usage = f'this route takes {{"records": [{{"value": ...}}]}}. To send a body as one record, use POST /topics/{topic}/records'
    batch = await run_in_thread_if_large(request, lambda: body_of(request, kind, usage=usage))
    named = {number for number in {partition, *(record.partition for record in batch.records)} if number is not None}
    target = await target_of(caller, topic, named)
    if partition is not None and len(named) > 1:
        raise GatewayError(422, f"a record names another partition than {partition}")
    if form in TYPES:
        keys, values, ids = await to_thread.run_sync(_with_schemas, caller.schemas, topic, TYPES[form], batch)
    elif form == "json":
        keys = await run_in_thread_if_large(request, lambda: _encoded(batch, "key", as_key))
        values = _encoded(batch, "value", bytes)
        ids = (None, None)
    else:
        keys = [record.key for record in batch.records]
        values = [record.value for record in batch.records]
        ids = (None, None)
    records: list[Outgoing] = [
        (key, value, record.partition if partition is None else partition, _headers(record.headers) if record.headers else None)
        for key, value, record in zip(keys, values, batch.records, strict=True)
    ]
    outcomes = await caller.producers.send(target, records)
    if all(isinstance(outcome, AdminError) and outcome.is_not_permitted for outcome in outcomes):
        raise GatewayError(GatewayErrorCode.NOT_PERMITTED, f"topic {topic!r}: {outcomes[0]}")
    receipts = [*map(_receipt, outcomes)]
    if target.deduplicates or target.settings is None:
        for receipt, record in zip(receipts, batch.records, strict=True):
            if record.headers and any(header.key == EVENT_ID for header in record.headers):
                receipt.offset = None  # for a duplicate in a batch, librdkafka would name the offset of another record
    return respond(request, Produced(receipts, *ids))


Contents = list[bytes | None]


def _with_schemas(schemas: CachedSchemas, topic: str, kind: str, batch: Batch[Any]) -> tuple[Contents, Contents, tuple[Any, Any]]:
    """Encode the batch with its schemas. Return the keys, the values, and the ids of the key schema and the value schema."""
    for part, code in (("key", GatewayErrorCode.NO_KEY_SCHEMA), ("value", GatewayErrorCode.NO_VALUE_SCHEMA)):
        is_named = getattr(batch, f"{part}_schema") is not None or getattr(batch, f"{part}_schema_id") is not None
        if not is_named and any(getattr(record, part) != NULL for record in batch.records):
            raise GatewayError(code, f"the request has {part}s, but neither {part}_schema nor {part}_schema_id")
    key = _codec(schemas, subject_of(topic, KEY), kind, batch.key_schema, batch.key_schema_id)
    value = _codec(schemas, subject_of(topic, VALUE), kind, batch.value_schema, batch.value_schema_id)
    keys = _encoded(batch, "key", key.encode if key else bytes)
    return keys, _encoded(batch, "value", value.encode if value else bytes), (key and key.id, value and value.id)


def _codec(schemas: CachedSchemas, subject: str, kind: str, text: str | None, schema_id: int | None) -> SchemaCodec | None:
    """Return the codec for the schema id, or else for the schema text, which is registered if needed. None without both."""
    if schema_id is not None:
        return schemas.named(subject, schema_id)
    return None if text is None else schemas.registered(subject, kind, text)


def _encoded(batch: Batch[Any], part: str, encode: Callable[[bytes], bytes]) -> Contents:
    """Encode the key or the value (`part`) of each record. Raises GatewayError at the first one that does not fit."""
    contents: Contents = []
    try:
        for record in batch.records:
            text = getattr(record, part)
            contents.append(None if text == NULL else encode(unmasked(bytes(text))))
    except ValueError as error:
        raise GatewayError(
            GatewayErrorCode.NOT_CONVERTED, f"records[{len(contents)}].{part} {error}; no record was sent"
        ) from error
    return contents


def _headers(headers: Sequence[Header]) -> list[tuple[str, Any]]:
    if any("\0" in header.key for header in headers):
        raise GatewayError(422, "the key of a header must not contain a null character")
    return [(header.key, header.value) for header in headers]


def _receipt(outcome: Outcome) -> Receipt:
    if not isinstance(outcome, AdminError):
        return Receipt(outcome.partition(), outcome.offset())
    code = (
        GatewayErrorCode.NOT_PERMITTED
        if outcome.is_not_permitted
        else GatewayErrorCode.RETRIABLE
        if outcome.is_retriable
        else GatewayErrorCode.REFUSED
    )
    return Receipt(None, None, code, str(outcome))
