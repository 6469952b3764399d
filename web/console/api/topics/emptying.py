"""Deletes the records of a topic, and keeps the topic. Records that arrive after the preview stay."""

from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter
from pydantic import Field

from quorumlog.admin import InvalidInput, PartialFailure
from quorumlog.admin.delays import ENABLE
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.pins import topic_pin
from quorumlog.web.console.api.common import Body, Int64, Number, Viewing
from quorumlog.web.console.api.polled import Name

router = APIRouter()


@dataclass(frozen=True, slots=True)
class EmptyingPreview:
    """What emptying a topic would delete. `records` counts offsets, and `ends` has the end offset of each partition."""

    id: str
    records: Int64
    ends: dict[int, Int64]
    warnings: list[str]


class Emptying(Body):
    """The topic's id and the end offsets of its partitions, from a preview."""

    id: str
    ends: Annotated[dict[Number, Int64], Field(min_length=1)]


@router.get("/topic/emptying")
def preview_emptying(viewer: Viewing, name: Name) -> EmptyingPreview:
    """Say which records emptying a topic would delete. Each partition needs a leader."""
    admin = viewer.admin
    topic = admin.topics.describe(name)
    settings = if_permitted(lambda: admin.configs.of_topic(name)) or {}
    if settings.get("cleanup.policy") == "compact":
        raise InvalidInput(f"topic {name!r} keeps the last record of each key; to empty it, set cleanup.policy=compact,delete")
    watermarks = admin.topics.watermarks(topic.places())
    return EmptyingPreview(
        id=str(topic.id),
        records=sum(end - start for start, end in watermarks.values()),
        ends={partition.partition: end for partition, (_, end) in watermarks.items()},
        warnings=["Delayed records that are not due yet stay, and are delivered."] if settings.get(ENABLE) == "true" else [],
    )


@router.post("/topic/emptying")
def empty_topic(viewer: Viewing, name: Name, previewed: Emptying) -> None:
    """Delete the records that a preview has counted, if it is still the same topic."""
    if min(previewed.ends.values()) < 0:  # negative offsets have special meanings in the protocol
        raise InvalidInput("an end offset must not be negative")
    topic = viewer.admin.topics.describe(name)
    topic_pin(topic).require(previewed.id)
    ends = {partition: previewed.ends[partition.partition] for partition in topic.places(previewed.ends)}
    try:
        viewer.admin.topics.delete_records(ends)
    except PartialFailure as failure:
        failure.details = [f"the records of {partition} are deleted" for partition in failure.results]
        raise
