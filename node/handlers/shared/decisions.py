"""Sends a large admin request to the controller in parts.

The controller handles no other request while it decides on the items of one, so each part has a limited *weight*: an estimate of
its cost. A part is committed before the next one is sent.

For example, 60 new topics with one partition each weigh 8 each (`PARTITION_WEIGHT`). With a `PART_WEIGHT` of 200 they are sent in
parts of 25, 25 and 10. An item that is heavier than the limit is a part by itself.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Hashable, Iterator, Sequence

from quorumlog.metadata.access.requests import ItemResult, ItemResults
from quorumlog.metadata.configs.tenant import DEFAULT_PARTITIONS
from quorumlog.metadata.requests import Reply, Request
from quorumlog.metadata.tenants import default_number
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...controller.client import PROMPT_S
from ...kafka.services import ControllerServices

QUOTA_EXCEEDED = ClusterError(ErrorCode.throttling_quota_exceeded, "too many partitions were created or deleted lately")
PART_WEIGHT = 200  # about 20 ms of the controller's time, or of a broker's
PARTITION_WEIGHT = 8  # of a partition that brokers have to create or to delete


async def submit_in_parts[T](
    services: ControllerServices,
    items: Sequence[T],
    request_of: Callable[[tuple[T, ...]], Request],
    *,
    key: Callable[[T], Hashable],
    weight: Callable[[T], int] = lambda _: 1,
    timeout_s: float,
    admits: Callable[[T], bool] = lambda _: True,
) -> AsyncIterator[tuple[tuple[T, ...], Reply | ClusterError]]:
    """Send the items of an admin request to the controller in parts, and yield each part with its reply or error.

    `request_of` builds the request for a part. Items whose `key` is repeated are all sent in the first part, so that the
    controller sees the repetition and can refuse it. Items that `admits` refuses are not sent, and get THROTTLING_QUOTA_EXCEEDED.
    Parts that were not sent within the timeout, or have become stale behind a delayed part, get REQUEST_TIMED_OUT.
    """
    admitted = [admits(item) for item in items]
    if not all(admitted):
        yield tuple(item for item, is_admitted in zip(items, admitted, strict=True) if not is_admitted), QUOTA_EXCEEDED
        items = [item for item, is_admitted in zip(items, admitted, strict=True) if is_admitted]
    deadline = services.clock.now() + timeout_s
    index_before_delay = None
    for part in _parts(items, key, weight):
        begun_at = services.clock.now()
        seen_index = services.image.index
        remaining_s = deadline - begun_at
        try:
            if remaining_s <= 0:
                raise ClusterError(
                    ErrorCode.request_timed_out, f"the change was not begun within {timeout_s:.1f} s: request less at once"
                )
            request = request_of(part)
            if index_before_delay is not None:
                services.controller.check_not_stale(request, index_before_delay)
            yield part, await services.controller.request(request, timeout_s=remaining_s)
        except ClusterError as error:
            yield part, error
        if index_before_delay is None and services.clock.now() - begun_at >= PROMPT_S:
            index_before_delay = seen_index


def item_results(reply: Reply | ClusterError, count: int) -> Sequence[ItemResult]:
    """Return one result for each of the `count` items of a controller request. If the request failed, each has its error."""
    if isinstance(reply, ClusterError):
        return [ItemResult(reply.code, reply.message)] * count
    assert isinstance(reply, ItemResults)
    return reply.items


def _parts[T](items: Sequence[T], key: Callable[[T], Hashable], weight: Callable[[T], int]) -> Iterator[tuple[T, ...]]:
    """Split items into parts of at most PART_WEIGHT. All items with a repeated key form the first part, whatever its weight."""
    times_named = Counter(map(key, items))
    repeated = tuple(item for item in items if times_named[key(item)] > 1)
    if repeated:
        yield repeated
    part: list[T] = []
    part_weight = 0
    for item in items:
        if times_named[key(item)] > 1:
            continue
        if part and part_weight + weight(item) > PART_WEIGHT:
            yield tuple(part)
            part, part_weight = [], 0
        part.append(item)
        part_weight += weight(item)
    if part:
        yield tuple(part)


def default_partitions(services: ControllerServices, topic: str) -> int:
    """Return the number of partitions that a new topic gets if the request does not specify one."""
    return default_number(services.image, topic, DEFAULT_PARTITIONS, services.config.num_partitions)


def text_weight(*texts: str | None) -> int:
    """Return the weight that long strings add to a controller request: 1 for each 10,000 characters.

    This limits the size of a part, which must fit into one entry of the metadata log.
    """
    return sum(len(text) for text in texts if text is not None) // 10_000
