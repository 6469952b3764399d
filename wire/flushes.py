"""The state of a node's flush to the bucket."""

from typing import TypedDict


class FlushState(TypedDict):
    """The progress of one node's flush of its partitions to the bucket. Partitions are named TOPIC-NUMBER."""

    topics: dict[str, int]  # all tiered and compacted ones, with the number of their partitions
    other_topics: list[str]  # the bucket never gets their records
    saved: list[str]  # of the partitions that this node leads
    switched_off: list[str]  # they have records to upload, and remote.log.copy.disable=true
    waiting: dict[str, str]  # with the cause
    error: str | None  # if there is none and nothing waits, the metadata is saved too
