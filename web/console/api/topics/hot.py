"""Hot partitions, their heaviest keys, and a better key: `quorumlog partitions hot`."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from threading import BoundedSemaphore
from typing import Annotated, Literal

from fastapi import APIRouter, Query

from quorumlog.admin import Unavailable
from quorumlog.admin.diagnosis.hot.fields import Candidate
from quorumlog.admin.diagnosis.hot.report import SAMPLE, examine, proposal
from quorumlog.admin.diagnosis.hot.skew import HeavyKey, hot_limit
from quorumlog.admin.records.positions import goal
from quorumlog.web.console.api.common import Int64, Viewing
from quorumlog.web.console.api.polled import Name

router = APIRouter()

TEXT_MAX = 200  # of a key or a value
SENTENCE_MAX = 500  # it may quote a key
WAIT_S = 20.0
samplings = BoundedSemaphore(2)  # each one has a consumer with its buffers


@dataclass(frozen=True, slots=True)
class PartitionShare:
    partition: int
    records: Int64
    share: float
    bytes_share: float
    is_hot: bool


@dataclass(frozen=True, slots=True)
class Spread:
    """The distribution of a topic's records over partitions and keys.

    Shares are between 0 and 1; one above `hot_limit` is hot. `proposed` names the `fields` that would be better keys.
    """

    records: Int64
    sampled: int
    hot_limit: float
    partitions: Sequence[PartitionShare]
    keys: Sequence[HeavyKey]
    without_key: float
    verdict: Sequence[str]
    fields: Sequence[Candidate]
    proposed: Sequence[str]
    proposal: Sequence[str]


@router.get("/topic/spread")
def examine_spread(
    viewer: Viewing,
    name: Name,
    since: Annotated[str, Query(max_length=100, description="beginning, -N, an age such as 1h, or a time")] = "beginning",
    by: Literal["records", "bytes"] = "records",
    sample: Annotated[int, Query(ge=1, le=4 * SAMPLE)] = SAMPLE,
) -> Spread:
    """Read a sample of a topic, and say how its records spread over partitions, over keys and over the fields of its values."""
    start = goal(since)
    if not samplings.acquire(timeout=WAIT_S):
        raise Unavailable("the console is reading other samples; try again")
    try:
        report = examine(viewer.admin, name, start, sample=sample, by_bytes=by == "bytes", by_field=True)
    finally:
        samplings.release()
    return Spread(
        records=report.records,
        sampled=report.sampled,
        hot_limit=hot_limit(len(report.partitions)),
        partitions=[
            PartitionShare(partition.partition, partition.records, partition.share, partition.bytes_share, partition.is_hot)
            for partition in report.partitions
        ],
        keys=[replace(key, key=_short(key.key), hex=key.hex and _short(key.hex)) for key in report.keys],
        without_key=report.without_key,
        verdict=[_short(sentence, SENTENCE_MAX) for sentence in report.verdict],
        fields=[
            replace(candidate, field=_short(candidate.field), heaviest=_short(candidate.heaviest))
            for candidate in report.fields or ()
        ],
        proposed=[_short(field) for field in report.proposed or ()],
        proposal=[_short(sentence, SENTENCE_MAX) for sentence in proposal(report)],
    )


def _short(text: str, most: int = TEXT_MAX) -> str:
    """Shorten a long text to its beginning and end. Unpaired surrogates, which JSON allows but UTF-8 does not, are escaped."""
    shown = text if len(text) <= most else f"{text[: most // 2]}…{text[-most // 2 :]}"
    return shown.encode(errors="backslashreplace").decode()
