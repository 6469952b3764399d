"""Job queues: their workers, and the numbers of their jobs in each state."""

from dataclasses import dataclass, fields

from fastapi import APIRouter

from quorumlog.admin import Unsupported

from .common import Int64, Viewing

router = APIRouter(tags=["Queues"])

MAX_AGE_S = 2.0


@dataclass(frozen=True, slots=True)
class JobQueue:
    """The state of a job queue.

    `waiting` is null if a leader does not respond, and an upper bound if `is_estimate` is set.
    `accepted` and `dead` are totals, which a replay does not lower.
    """

    name: str
    dead_letters: str
    workers: int
    waiting: Int64 | None
    is_estimate: bool
    running: int
    backing_off: int
    accepted: Int64
    dead: Int64


@router.get("/queues")
def list_queues(viewer: Viewing) -> list[JobQueue]:
    """List the job queues that the user may describe."""
    try:
        queues = viewer.cache("queues", MAX_AGE_S, viewer.admin.queues.all)
    except Unsupported:
        return []
    return [JobQueue(**{field.name: getattr(queue, field.name) for field in fields(JobQueue)}) for queue in queues]
