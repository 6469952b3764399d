"""The keys of a cluster's objects, relative to its prefix.

    owners/BUCKET-ID                                           the cluster that uses this prefix (JSON)
    topics/TOPIC-ID/PARTITION/segments/OFFSET-EPOCH-SEQUENCE   record batches (segment_object.py)
    topics/TOPIC-ID/PARTITION/pages/EPOCH-SEQUENCE             the older entries of a manifest (manifest.py)
    topics/TOPIC-ID/PARTITION/manifests/EPOCH-SEQUENCE         the list of the partition's segments (manifest.py)
    topics/TOPIC-ID/PARTITION/checks/EPOCH-SEQUENCE            what the scrubber has found, for the next leader (checks.py)

EPOCH-SEQUENCE is the *stamp* of the object: the leader epoch of its writer, and a number that rises with each object that the
writer begins. No key is written twice, so a late write cannot replace anything. The manifest with the greatest stamp is always
complete: its objects were verified before it was written, and none is deleted before a greater manifest exists.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple
from uuid import UUID

from quorumlog.wire.ids import LeaderEpoch, Offset

OWNERS, TOPICS = "owners/", "topics/"
SEGMENTS, PAGES, MANIFESTS, CHECKS = "segments/", "pages/", "manifests/", "checks/"
_KEY = re.compile(
    r"topics/([0-9a-f]{32})/([0-9]{1,10})/((?:segments/[0-9]{20}-|pages/|manifests/|checks/)([0-9]{10})-([0-9]{12}))",
)


class Stamp(NamedTuple):
    """The version in an object's key: the leader epoch of its writer, and a rising number. A later write has a greater one."""

    leader_epoch: LeaderEpoch
    sequence: int

    def __str__(self) -> str:
        return f"{self.leader_epoch:010d}-{self.sequence:012d}"


class ObjectKey(NamedTuple):
    """The parts of the key of a partition's object."""

    topic_id: UUID
    partition: int
    name: str  # within the partition's directory
    stamp: Stamp

    @property
    def base_offset(self) -> Offset | None:
        """The first offset of a segment object; None for a manifest, a page or the scrubber's findings."""
        return int(self.name[len(SEGMENTS) :].partition("-")[0]) if self.name.startswith(SEGMENTS) else None


def owner_key(bucket_id: UUID) -> str:
    """Return the key of the object with which a cluster claims its prefix in the store."""
    return OWNERS + bucket_id.hex


def topic_directory(topic_id: UUID) -> str:
    return f"{TOPICS}{topic_id.hex}/"


def partition_directory(topic_id: UUID, partition: int) -> str:
    """Return the common prefix of the keys of a partition's objects.

    The names of segments, pages and manifests are relative to it. No object's contents depend on it, so a partition can be copied
    to another directory.
    """
    return f"{topic_directory(topic_id)}{partition}/"


def segment_name(base_offset: Offset, stamp: Stamp) -> str:
    return f"{segments_from(base_offset)}-{stamp}"


def segments_from(base_offset: Offset) -> str:
    """Return the name prefix that sorts just before all segment objects that begin at `base_offset` or later."""
    return f"{SEGMENTS}{base_offset:020d}"


def page_name(stamp: Stamp) -> str:
    return f"{PAGES}{stamp}"


def manifest_name(stamp: Stamp) -> str:
    return f"{MANIFESTS}{stamp}"


def parse_key(key: str) -> ObjectKey | None:
    """Split the key of a partition's object into its parts. Return None for any other key."""
    if (match := _KEY.fullmatch(key)) is None:
        return None
    return ObjectKey(UUID(hex=match[1]), int(match[2]), match[3], Stamp(int(match[4]), int(match[5])))


def newest_manifests(keys: Iterable[str]) -> dict[tuple[UUID, int], Stamp]:
    """Return the stamp of the newest manifest among `keys`, for each topic id and partition.

    That manifest describes the log if only the bucket is left.
    """
    newest: dict[tuple[UUID, int], Stamp] = {}
    for key in filter(None, map(parse_key, keys)):
        if key.name.startswith(MANIFESTS):
            newest[key.topic_id, key.partition] = max(key.stamp, newest.get((key.topic_id, key.partition), key.stamp))
    return newest
