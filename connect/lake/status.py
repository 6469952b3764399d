"""How far the tables of a capture are behind their topics."""

from dataclasses import dataclass

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.records.continuity import RecordsDeleted

from .resuming import lost_text, resume_positions, topic_of
from .state import SinkCheckpoint


@dataclass(frozen=True, slots=True)
class SinkStatus:
    """The counters of one topic's table, and its lag behind the topic.

    `lag` counts offsets up to the last stable one. `skipped` counts those that were deleted before they were captured.
    """

    topic: str
    rows: int
    rejected: int
    skipped: int
    commits: int
    committed_ms: int
    offsets: list[int]
    lag: int | None
    problem: str | None


def status_of(admin: Admin, state: SinkCheckpoint) -> SinkStatus:
    """Compare a table's state with its topic, and return its lag and any problem that would stop a capture."""
    lag = None
    problem = None
    try:
        topic = topic_of(admin, state.topic, state)
        state.check_offsets()
        positions = resume_positions(admin, topic, state.positions())
        logs = admin.topics.watermarks(topic.places(), committed=True)
        lag = 0
        for (_, number), (start, end) in sorted(logs.items()):
            offset = positions[number].offset
            lag += max(0, end - max(start, offset))
            if offset < start:
                problem = problem or str(RecordsDeleted(TopicPartition(state.topic, number), range(offset, start)))
            elif offset > end:
                problem = problem or lost_text(state.topic, number, offset, end)
    except AdminError as error:
        problem = str(error)
    return SinkStatus(
        state.topic, state.rows, state.rejected, state.skipped, state.number, state.committed_ms, state.offsets, lag, problem
    )
