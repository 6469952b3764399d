"""The timeouts of admin requests."""

from typing import Any

from ...kafka.api import Call

LEAST_S, MOST_S = 1.0, 60.0
UNSTATED_S = 30.0  # for requests without a timeout field


def request_timeout_s(call: Call[Any]) -> float:
    """Return the request's timeout in seconds, clamped to between LEAST_S and MOST_S."""
    timeout_ms: int = call.message.timeout_ms
    return min(MOST_S, max(LEAST_S, timeout_ms / 1000))
