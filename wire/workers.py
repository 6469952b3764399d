"""What quorumlog's own share client adds to Kafka's protocol. Servers that do not know these additions ignore them.

**A member id that begins with `quorumlog.worker.`** says that the member manages its own locks. It requests only as many records
as it can start, renews its locks every few seconds, and resends its acknowledgments to a new leader.

**An acknowledgment batch in ShareFetch v2** has the fields of `AcknowledgmentDetails` as tagged fields.

**A watch** is a ShareFetch v2 with the session epoch -2 and the tagged field `watched_groups`. It locks nothing, and waits until
one of the member's sessions with these groups has records. The response lists the topics that have them. So one connection
can wait for many queues, and a member with one free slot can wait at several nodes.
"""

from typing import NamedTuple

WORKER_PREFIX = "quorumlog.worker."
RENEWAL_INTERVAL_S = 4.0  # the longest time between two renewals of a lock
TAKEOVER_S = 15.0  # a new leader ends the locks that are not renewed within this time
WATCH_EPOCH = -2
WATCHED_GROUPS_MAX = 1_000
RETRY_AFTER_MAX_MS = 24 * 3600 * 1000
REASON_CHARACTERS_MAX, TRACEBACK_CHARACTERS_MAX = 1_000, 8_000


class AcknowledgmentDetails(NamedTuple):
    """How a released record is retried, and why a record has failed."""

    retry_after_ms: int = -1  # replaces the group's backoff; -1: none
    is_unstarted: bool = False  # the member returns a record that has not failed, so it is available again at once
    reason: str = ""  # for the dead-letter record, if this acknowledgment causes one
    traceback: str = ""

    def within_limits(self) -> AcknowledgmentDetails:
        """Return a copy with the delay and the texts reduced to their limits. A traceback keeps its end."""
        return self._replace(
            retry_after_ms=min(self.retry_after_ms, RETRY_AFTER_MAX_MS),
            reason=self.reason[:REASON_CHARACTERS_MAX].encode(errors="replace").decode(),
            traceback=self.traceback[-TRACEBACK_CHARACTERS_MAX:].encode(errors="replace").decode(),
        )


NO_DETAILS = AcknowledgmentDetails()

# By message and struct: name, type and options, as in wire/messages.txt. Kafka counts its own tags from 0.
TAGGED_FIELDS: dict[str, dict[str, list[tuple[str, str, dict[str, int]]]]] = {
    "share_fetch v2 request": {
        "ShareFetchRequest": [("watched_groups", "string", {"array": True, "tag": 16_000})],
        "AcknowledgementBatch": [
            ("retry_after_ms", "int64", {"tag": 16_000, "default": -1}),
            ("is_unstarted", "bool", {"tag": 16_001}),
            ("reason", "string", {"tag": 16_002}),
            ("traceback", "string", {"tag": 16_003}),
        ],
    },
}


def manages_own_locks(member_id: str) -> bool:
    """Return whether a member id is one of quorumlog's own share client."""
    return member_id.startswith(WORKER_PREFIX)
