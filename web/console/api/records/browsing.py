"""Pages of records, and single records."""

from dataclasses import dataclass
from typing import Annotated, Literal

from confluent_kafka import Message
from fastapi import APIRouter
from pydantic import Field
from starlette.responses import Response

from quorumlog.admin import NotFound, partly
from quorumlog.admin.records.paging import QUIET_S, find_page
from quorumlog.admin.records.positions import Span, spans
from quorumlog.admin.records.reading import partition_of
from quorumlog.admin.topics import LATEST
from quorumlog.admin.wording import amount
from quorumlog.web.console.api.common import Int64, Number, Viewing, attachment, changes_nothing
from quorumlog.web.console.viewers import Viewer

from .decoders import Choice
from .selection import (
    Columns,
    Cursor,
    GoalText,
    Name,
    Source,
    Spans,
    decoder_of,
    ends_of,
    logs_of,
    reader_of,
    remaining_spans,
    starts_of,
)
from .shown import IN_FULL, ShownRecord, notes_of, show

router = APIRouter()


@dataclass(frozen=True, slots=True)
class RecordTopic:
    name: str
    partitions: int


@dataclass(frozen=True, slots=True)
class RecordLogs:
    """The range of committed offsets in a topic or a partition.

    `count` adds up the offsets, of which some may have no record. `start` is the lowest, and `end` is after the highest.
    """

    partitions: int
    count: Int64
    start: Int64
    end: Int64
    notes: list[str]
    is_internal: bool = False  # clients cannot write to it
    is_of_cluster: bool = False  # internal, or `_schemas`


class PageRequest(Source):
    """A request for a page of records.

    Without `cursor` and `position`, the page is at the end of the topic if `is_backward`, and otherwise at its start.
    """

    is_backward: bool = True
    position: GoalText = ""
    cursor: Cursor = ""
    count: Annotated[int, Field(ge=1, le=500)] = 50
    columns: Columns = ()


@dataclass(frozen=True, slots=True)
class RecordPage:
    """A page of records, in the direction of reading. Continue backward from the cursor `older`, and forward from `newer`."""

    records: list[ShownRecord]
    older: str
    newer: str
    has_older: bool
    has_newer: bool
    notes: list[str]


@dataclass(frozen=True, slots=True)
class OneRecord:
    record: ShownRecord
    notes: list[str]


@router.get("/records/topics")
def record_topics(viewer: Viewing) -> list[RecordTopic]:
    """List the topics that the user may describe, with their numbers of partitions."""
    return [RecordTopic(name, len(topic.partitions)) for name, topic in viewer.admin.topics.all().items()]


@router.get("/records/logs")
def record_logs(viewer: Viewing, topic: Name, partition: Number | None = None) -> RecordLogs:
    """Count the offsets that can be read in a topic, or in one of its partitions."""
    logs = logs_of(viewer, Source(topic=topic, partition=partition))
    ranges = logs.spans.values()
    count = sum(span.count for span in ranges)
    start = min(span.start for span in ranges)
    end = max(span.end for span in ranges)
    described = viewer.admin.topics.describe(topic)
    return RecordLogs(len(described.partitions), count, start, end, logs.notes, described.is_internal, described.is_of_cluster)


@router.post("/records/page")
@changes_nothing
def record_page(viewer: Viewing, request: PageRequest) -> RecordPage:
    """Read a page of committed records. The partitions are merged by time, and long keys and values are truncated."""
    logs = logs_of(viewer, request)
    decoder = request.decoder(viewer)
    wanted = remaining_spans(viewer, logs.spans, request.position, request.cursor, is_backward=request.is_backward)
    with reader_of(viewer) as reader:
        page = find_page(reader, wanted, request.count, is_backward=request.is_backward)
        records = {
            (partition_of(message), message.offset()): show(message, decoder, columns=request.columns)
            for message in page.read(reader)
        }
    has_newer = any(span.end < logs.spans[partition].end for partition, span in page.spans.items())
    unmoved = logs.missing_partitions_cursor(request.cursor, is_backward=request.is_backward)
    return RecordPage(
        [
            records[position] for position in page.order if position in records
        ],  # retention or compaction may have removed one meanwhile
        older=starts_of(page.spans) + unmoved,
        newer=ends_of(page.spans) + unmoved,
        has_older=any(span.start > logs.spans[partition].start for partition, span in page.spans.items()),
        has_newer=has_newer,
        notes=[*logs.notes, *notes_of(decoder), *(() if has_newer else _open_transaction_notes(viewer, logs.spans))],
    )


@router.get("/record")
def one_record(
    viewer: Viewing,
    topic: Name,
    partition: Number,
    offset: Int64,
    decode: bool = True,
    key_decoder: Choice = "auto",
    value_decoder: Choice = "auto",
) -> OneRecord:
    """Read one record, with up to 256 KiB of its key and of its value."""
    decoder = decoder_of(viewer, decode, key=key_decoder, value=value_decoder)
    return OneRecord(show(_read(viewer, topic, partition, offset), decoder, IN_FULL), notes_of(decoder))


@router.get("/record/bytes", response_class=Response)
def record_bytes(
    viewer: Viewing, topic: Name, partition: Number, offset: Int64, part: Literal["key", "value"] = "value"
) -> Response:
    """Download the stored bytes of a record's key or value as a file."""
    message = _read(viewer, topic, partition, offset)
    if (content := message.key() if part == "key" else message.value()) is None:
        raise NotFound(f"the record at {topic}-{partition}, offset {offset} has no {part}")
    return Response(
        content, media_type="application/octet-stream", headers=attachment(f"{topic}-{partition}-{offset}-{part}.bin")
    )


def _read(viewer: Viewer, topic: str, partition: int, offset: int) -> Message:
    ((tp, log),) = spans(viewer.admin, viewer.admin.topics.describe(topic).places([partition])).items()
    if not log.start <= offset < log.end:
        has = f"its committed offsets are {log.start} to {log.end - 1}" if log.count else "it has no committed records"
        raise NotFound(f"{topic}-{partition} has no offset {offset}: {has}")
    with reader_of(viewer) as reader:
        for message in reader.read({tp: Span(offset, offset + 1)}, QUIET_S):
            return message
    raise NotFound(
        f"{topic}-{partition} has no record at offset {offset}: it may be a marker, or a compacted, aborted or delayed record"
    )


def _open_transaction_notes(viewer: Viewer, logs: Spans) -> list[str]:
    """Return a note on how many offsets an open transaction hides, if any.

    The end is requested before the last stable offset, so that new records do not look like an open transaction.
    """
    ends, _ = partly(lambda: viewer.admin.topics.offsets(logs, LATEST))
    later = [partition for partition, end in ends.items() if (end or 0) > logs[partition].end]
    stable, _ = partly(lambda: viewer.admin.topics.offsets(later, LATEST, committed=True))
    count = sum(max(0, (ends[partition] or 0) - (end or 0)) for partition, end in stable.items())
    return [f"an open transaction hides the last {amount(count, 'offset')} until it ends"] if count else []
