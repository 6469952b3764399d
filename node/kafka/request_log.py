"""One log line for each Kafka request, while the level of this logger is DEBUG or TRACE.

    create_topics v7 of 'billing' ('User:ann' at 10.0.0.5): 61 bytes, 12.4 ms, TOPIC_ALREADY_EXISTS in 'orders'

DEBUG leaves out the requests that busy clients repeat all the time, unless they fail. A line has only error codes and the names
of topics and groups, because other fields can be passwords, tokens or records.
"""

import logging
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from itertools import islice
from typing import Any

from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.log_levels import LEVELS

from .api import AnyApi, Call

logger = logging.getLogger(__name__)

LINES_PER_S_MAX = 200
ITEMS_MAX = 5_000  # of one response, that are searched for errors
ERRORS_MAX = 5  # in one line
FREQUENT = frozenset({ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE}) | {
    key for key in ApiKey if key.name.endswith("HEARTBEAT")
}


class RequestLog:
    """Logs requests with their results, at a limited rate. The dispatcher has one only while its lines are wanted."""

    def __init__(self, threshold: int, now: Callable[[], float]) -> None:
        self._shows_all = threshold <= LEVELS["TRACE"]
        self._now = now
        self._second_ends_at = 0.0
        self._line_count = 0  # in the current second

    def observe(self, api: AnyApi, call: Call[Any], size: int, result: Any) -> Any:
        """Log a request when the handler's result is ready, and return that result or an awaitable of it."""
        write = partial(self._write, api, call, size, call.client.received_at)
        if isinstance(result, Awaitable):
            return _written_later(write, result)
        write(result)
        return result

    def _write(self, api: AnyApi, call: Call[Any], size: int, received_at: float, body: Any) -> None:
        now = self._now()
        if now >= self._second_ends_at:
            self._second_ends_at = now + 1
            self._line_count = 0
        if self._line_count >= LINES_PER_S_MAX:
            return
        errors = _errors_in(body)
        if not errors and api.key in FREQUENT and not self._shows_all:
            return
        sender = f"{(call.client_id or '')[:100]!r} ({str(call.client.principal)!r} at {call.client.host})"
        duration_ms = (now - received_at) * 1000
        logger.debug("%s v%d of %s: %d bytes, %.1f ms, %s", api.name, call.version, sender, size, duration_ms, errors or "ok")
        self._line_count += 1
        if self._line_count == LINES_PER_S_MAX:
            logger.debug("further requests of this second are not logged")


async def _written_later(write: Callable[[Any], None], result: Awaitable[Any]) -> Any:
    body = await result
    write(body)
    return body


def _errors_in(body: Any) -> str:
    """Describe the first distinct errors of a response body. The text is empty if there is none."""
    errors = dict.fromkeys((code, name) for code, name in islice(_codes(body, ""), ITEMS_MAX) if code)
    return ", ".join(
        ErrorCode(code).name.upper() + (f" in {name[:249]!r}" if name else "") for code, name in islice(errors, ERRORS_MAX)
    )


def _codes(item: Any, name: str) -> Iterator[tuple[int, str]]:
    """Yield the error code of a response's item and of each item below it, with the name of its topic or group."""
    if not isinstance(item, dict):  # Produce and Fetch have classes of their own
        item = {field: getattr(item, field, None) for field in ("error_code", "name", "topic_id", "topics", "partitions")}
    name = str(item.get("name") or item.get("group_id") or item.get("topic_id") or name)
    yield item.get("error_code") or 0, name
    for children in item.values():
        if isinstance(children, list | tuple):
            for child in children:
                yield from _codes(child, name)
