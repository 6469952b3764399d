"""Describes records that a replica saves under `stray/` before it truncates them."""

from dataclasses import dataclass
from hashlib import blake2b

from quorumlog.wire.ids import LeaderEpoch, Offset

from ..log.log import Log

DIGEST_BYTES = 16


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedRecords:
    """The origin of a copy under `stray/`, and the reason for it."""

    log: Log
    offset: Offset  # of the first record
    leader_epoch: LeaderEpoch  # whose leader lacks them
    may_be_committed: bool  # if so, the copy is reported and stays; otherwise it is a tail, which expires
    reason: str
    digest: str  # of the copied bytes, so that they are not saved twice


def content_hash(content: bytes = b"") -> blake2b:
    """Return the hash whose hexadecimal value is the `digest` of a copy."""
    return blake2b(content, digest_size=DIGEST_BYTES)
