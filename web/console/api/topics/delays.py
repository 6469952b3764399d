"""The delayed records that wait in a topic: `quorumlog delays`."""

from collections.abc import Sequence
from dataclasses import dataclass

from fastapi import APIRouter

from quorumlog.admin import AdminError
from quorumlog.web.console.api.common import Int64, Viewing
from quorumlog.web.console.api.polled import Name

router = APIRouter()

SHOWN_MAX = 100


@dataclass(frozen=True, slots=True)
class WaitingRecord:
    partition: int
    offset: Int64
    due_ms: int
    id: str
    key: str | None
    bytes: int


@dataclass(frozen=True, slots=True)
class WaitingRecords:
    """The count and size of a topic's delayed records, and the next ones that are due.

    `problem` says why `records` is missing.
    """

    waiting: Int64
    bytes: Int64
    records: Sequence[WaitingRecord]
    problem: str | None


@router.get("/topic/delays")
def list_delayed(viewer: Viewing, name: Name) -> WaitingRecords:
    """Count the delayed records that wait in a topic, and list the next hundred."""
    counts = viewer.admin.delays.counts(name)
    problem = None
    delayed = []
    try:
        delayed = viewer.admin.delays.records(name, limit=SHOWN_MAX)
    except AdminError as error:
        if not error.is_not_permitted:
            raise
        problem = str(error)
    records = [
        WaitingRecord(record.partition, record.offset, record.due_ms, record.id, record.key, record.bytes) for record in delayed
    ]
    return WaitingRecords(sum(count.waiting for count in counts), sum(count.bytes for count in counts), records, problem)
