"""Finds records that the retention of a topic would delete as soon as they are written, because of their timestamps."""

import time
from collections.abc import Mapping

from quorumlog.admin.units import age


def age_limit_ms(settings: Mapping[str, str | None]) -> int | None:
    """Return the age at which a topic with these settings deletes a record by its producer's timestamp, or None if it never does.

    It is also None if the settings are not known.
    """
    limit_ms = int(settings.get("retention.ms") or -1)
    is_deleting = "delete" in (settings.get("cleanup.policy") or "")
    is_stamped_again = settings.get("message.timestamp.type") == "LogAppendTime"
    return limit_ms if limit_ms >= 0 and is_deleting and not is_stamped_again else None


def is_too_old(timestamp_ms: int, limit_ms: int) -> bool:
    """Return whether a record is older than the limit. A timestamp below 1 stands for the present."""
    return 0 < timestamp_ms < 1000 * time.time() - limit_ms


def why_too_old(topic: str, limit_ms: int) -> str:
    """Return the cause and the remedy of a refusal of records that are too old for a topic."""
    return (
        f"topic {topic!r} deletes records that are older than {age(limit_ms / 1000)} at once (retention.ms={limit_ms}); "
        f"to keep them, run `quorumlog configs alter topic {topic} --set retention.ms=-1`"
    )
