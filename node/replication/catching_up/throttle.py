"""Limits how fast replicas that are not in sync catch up, so that moved partitions leave room for the others (KIP-73).

    broker    leader.replication.throttled.rate        follower.replication.throttled.rate          bytes a second, all together
    topic     leader.replication.throttled.replicas    follower.replication.throttled.replicas      *, or partition:broker pairs

The leader holds back what it may not send; the follower requests a pause when it has taken more than it may. A follower in the
ISR is never held back, because commits wait for it, and its bytes are not counted. A rate below that of the producers
never lets a copy catch up.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Literal

from quorumlog.metadata.configs.broker import broker_value
from quorumlog.metadata.configs.setting import LONG_MAX, split_list
from quorumlog.metadata.image import Image
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.replication.stream.token_bucket import TokenBucket
from quorumlog.wire.ids import NodeId

from ..replicas import Replicas


class Throttle:
    """The rate limit for replicas that catch up, on the leader's or the follower's side of one node.

    That side owns it, and calls it before each portion.
    """

    def __init__(self, side: Literal["leader", "follower"], replicas: Replicas) -> None:
        self._rate_name = f"{side}.replication.throttled.rate"
        self._list_name = f"{side}.replication.throttled.replicas"
        self._replicas = replicas
        self._seen_configs: object = None
        self._bucket: TokenBucket | None = None  # None while there is no limit

    def bucket_for(self, partition: Partition, follower: NodeId, now: float) -> TokenBucket | None:
        """Return the token bucket that limits the copying of this partition to this follower, or None if there is no limit."""
        image = self._replicas.image
        if image is None or follower in partition.replica.isr:
            return None
        self._update_rate(image, now)
        if self._bucket is None or not self._is_listed(image, partition):
            return None
        return self._bucket

    def _update_rate(self, image: Image, now: float) -> None:
        """Read the throttled rate from the broker's settings if they have changed, and replace the bucket if necessary."""
        if image.broker_configs is self._seen_configs:
            return
        self._seen_configs = image.broker_configs
        rate = int(broker_value(image, self._rate_name, self._replicas.broker_defaults, self._replicas.node_id))
        if rate == LONG_MAX:
            self._bucket = None
        elif self._bucket is None or self._bucket.rate != rate:
            self._bucket = TokenBucket(rate, now)  # a debt of the old rate is forgiven

    def _is_listed(self, image: Image, partition: Partition) -> bool:
        tp = partition.tp
        configs: Mapping[str, str] = image.topic_configs.get(tp.topic, {})
        listed = _listed_replicas(configs.get(self._list_name, ""))
        return "*" in listed or f"{tp.partition}:{self._replicas.node_id}" in listed


@lru_cache(maxsize=64)
def _listed_replicas(text: str) -> frozenset[str]:
    return frozenset(split_list(text))
