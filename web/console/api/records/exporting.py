"""Records as a download."""

import time
from collections.abc import Generator
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from starlette.responses import StreamingResponse

from quorumlog.admin import AdminError
from quorumlog.admin.records.exporting import Separator, csv_head, csv_rows, json_lines
from quorumlog.admin.records.searching import Search
from quorumlog.web.console.api.common import Viewing, changes_nothing, streamed_bytes

from .selection import Previewed, all_matches, gapless_reader_of

router = APIRouter()
MEDIA_TYPES = {"jsonl": "application/x-ndjson", "csv": "text/csv; charset=utf-8"}
CHUNK_BYTES, CHUNK_S = 256 << 10, 0.25


class ExportRequest(Previewed):
    """A request to download records as JSON lines or CSV.

    JSON lines have the stored bytes. CSV is decoded, and has an apostrophe before a cell that a spreadsheet would compute.
    `separator` must be the one that the spreadsheet expects, which is the semicolon where numbers have a decimal comma.
    """

    format: Literal["jsonl", "csv"] = "jsonl"
    separator: Separator = ","


@router.post("/records/export", response_class=StreamingResponse)
@changes_nothing
def export_previewed_records(viewer: Viewing, request: ExportRequest) -> StreamingResponse:
    """Download records as with GET. The cursors of a topic with many partitions are too long for a URL."""
    return export_records(viewer, request)


@router.get("/records/export", response_class=StreamingResponse)
def export_records(viewer: Viewing, request: Annotated[ExportRequest, Query()]) -> StreamingResponse:
    """Download the matching committed records as a file. After an error, its last line says so and the connection breaks."""
    decoder = request.decoder(viewer)
    wanted = request.offsets(viewer)
    is_csv = request.format == "csv"
    accepts = request.accepts(decoder)

    def chunks() -> Generator[bytes]:
        buffer = bytearray(csv_head(request.separator) if is_csv else b"")
        last_s = time.monotonic()
        has_begun = False
        try:
            with gapless_reader_of(viewer, request.topic) as reader:
                search = Search(reader, wanted, accepts, lambda message: message)
                for matches in all_matches(search, decoder, is_filtered=accepts is not None):
                    buffer += csv_rows(matches, decoder, request.separator) if is_csv else json_lines(matches)
                    if len(buffer) >= CHUNK_BYTES or time.monotonic() - last_s >= CHUNK_S:
                        yield bytes(buffer)
                        buffer = bytearray()
                        last_s = time.monotonic()
                        has_begun = True
        except AdminError:
            if has_begun:  # for a client that keeps what it has received; `quorumlog produce` refuses this line
                yield b"INCOMPLETE: the export has failed\n"
            raise
        yield bytes(buffer)

    return streamed_bytes(viewer, chunks(), MEDIA_TYPES[request.format], f"{request.topic}.{request.format}")
