"""The statuses with which a successful heartbeat informs a member of a problem in its group."""

from enum import IntEnum
from typing import NamedTuple


class StatusCode(IntEnum):
    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6  # clients of version 0 fail on it


class Status(NamedTuple):
    status_code: StatusCode
    status_detail: str
