"""The memory for the partitions of fetches in progress. Partitions of a session, or of a repeated fetch, have another limit.

    in use          a fetch
    up to half      may wait for records
    more            gets the records that exist; if there are none, its client is throttled instead of the wait
    all             gets no partitions, and its client is throttled, as by a quota (KIP-219)

A fetch of a few partitions does not count. Neither does the limit apply to a fetch that is alone, so each one can be served.
"""

PARTITION_BYTES = 1_000  # decoded, subscribed to, and read
FREE_PARTITIONS = 16
THROTTLE_MAX_S = 0.5


class WaitingFetches:
    """Counts the bytes of the fetches that are not answered at once. `ClientConnections` owns it."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self.throttled_at = float("-inf")  # when a consumer was last throttled, by the loop's time

    def may_begin(self, partition_count: int) -> bool:
        return not self.bytes or self.bytes + partition_count * PARTITION_BYTES <= self.bytes_max

    def may_wait(self, partition_count: int) -> bool:
        return self.bytes + partition_count * PARTITION_BYTES <= self.bytes_max // 2

    def add(self, partition_count: int) -> None:
        """Count the partitions of a fetch. A negative count gives their memory back."""
        self.bytes += partition_count * PARTITION_BYTES
