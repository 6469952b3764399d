"""Order by key: of the unfinished records with one key, only the first, its *head*, may be delivered.

The next ones wait in the queue of the key. If that is full, all later ones form its backlog (`backlogs.py`). For example:

    offset   0  1  2  3        0 and 2 are heads, and can be delivered at the same time. 1 and 3 wait in the queue of a.
    key      a  a  b  a        When 0 is finished, 1 becomes the head of a.
"""

from bisect import insort
from collections.abc import Container, Iterable
from hashlib import blake2b
from heapq import nlargest
from itertools import chain, starmap

from quorumlog.wire.ids import Offset

from .backlogs import BACKLOGS_MAX, Backlogs
from .ranges import Span

KEY_BYTES_MAX, DIGEST_BYTES = 80, 16


def shortened(key: bytes) -> bytes:
    """Return the start of a key followed by a digest of the whole key, so that a waiting record needs little memory.

    The caller passes only keys of at least KEY_BYTES_MAX bytes. The result has exactly that length.
    """
    return key[: KEY_BYTES_MAX - DIGEST_BYTES] + blake2b(key, digest_size=DIGEST_BYTES).digest()


class KeyOrder:
    """The per-key queues of a share partition, which let only one record of each key be delivered at a time.

    It is owned by `DeliveryState`, and gets the new records of a key in offset order. Records without a key have no order.
    """

    def __init__(self, backlogs: Backlogs) -> None:
        self.size = 0  # records in the queues, without the heads
        # Delivery counts of queued records that were delivered before, are replayed, or precede their heads.
        self.irregular: dict[Offset, int] = {}
        self._queues: dict[bytes, list[Offset]] = {}  # each begins with its head
        self._keys_of_heads: dict[Offset, bytes] = {}
        self._backlogs = backlogs

    def enqueue_new(
        self, first: Offset, keys: Iterable[bytes | None], expired: Container[Offset], queue_max: int
    ) -> tuple[list[Offset], list[Offset]]:
        """Sort newly read records, from offset `first` on, into the queues and backlogs of their keys.

        Return the offsets that need not wait, and those that went into a backlog.
        """
        free, deferred = list[Offset](), list[Offset]()
        queues = self._queues
        backlogs = self._backlogs.by_key
        for offset, key in enumerate(keys, first):
            if key not in backlogs:
                if key is None or offset in expired:
                    free.append(offset)
                    continue
                if (queue := queues.get(key)) is None:
                    queues[key], self._keys_of_heads[offset] = [offset], key
                    free.append(offset)
                    continue
                if len(queue) <= queue_max or len(backlogs) >= BACKLOGS_MAX:
                    queue.append(offset)
                    self.size += 1
                    continue
            self._backlogs.add(key, offset)
            deferred.append(offset)
        return free, deferred

    def set_head(self, offset: Offset, key: bytes | None) -> bool:
        """Make a record the head of its key. Return False if the key already has a head."""
        if key in self._queues:
            return False
        if key is not None:
            self._queues[key], self._keys_of_heads[offset] = [offset], key
            self._backlogs.due.pop(key, None)
        return True

    def admit(self, offset: Offset, key: bytes | None, deliveries: int, *, is_replayed: bool) -> bool:
        """Add a loaded, replayed or backlogged record. Return True if it can be delivered, or False if it was queued."""
        if key is None or self.set_head(offset, key):
            return True
        queue = self._queues[key]
        if deliveries or is_replayed or offset < queue[0]:
            self.irregular[offset] = deliveries
        insort(queue, offset, lo=1)
        self.size += 1
        return False

    def finish(self, spans: Iterable[Span]) -> list[Offset]:
        """Remove finished records from their queues, and return the offsets of the records that become heads in their place."""
        successors = []
        queues = self._queues
        heads = self._keys_of_heads
        backlogs = self._backlogs.by_key
        for offset in chain.from_iterable(starmap(range, spans)):
            if (key := heads.pop(offset, None)) is None:
                continue
            queue = queues[key]
            del queue[0]
            if queue:
                heads[queue[0]] = key
                successors.append(queue[0])
                continue
            del queues[key]
            if key in backlogs:
                self._backlogs.due[key] = backlogs[key]
        self.size -= len(successors)
        return sorted(successors)

    def drop_queued_below(self, end: Offset) -> None:
        """Remove the records below `end` from the queues. The heads stay."""
        for queue in self._queues.values():
            queue[1:] = [offset for offset in queue[1:] if offset >= end]
        self.size = sum(len(queue) - 1 for queue in self._queues.values())
        self.irregular = {offset: count for offset, count in self.irregular.items() if offset >= end}

    def waiting(self) -> list[Offset]:
        """Return the sorted offsets of the queued records, without the heads and those in `irregular`."""
        return sorted(set(chain.from_iterable(self._queues.values())).difference(self._keys_of_heads, self.irregular))

    def longest_queues(self, count: int) -> list[tuple[bytes, Offset, int]]:
        """Return (key, offset of its head, number of waiting records) for the `count` keys with the most waiting records."""
        deferred = {key: backlog.count for key, backlog in self._backlogs.by_key.items()}
        queues = [(key, queue[0], len(queue) - 1 + deferred.get(key, 0)) for key, queue in self._queues.items()]
        return [
            (key if len(key) < KEY_BYTES_MAX else key[:-DIGEST_BYTES], head, waiting)
            for key, head, waiting in nlargest(count, queues, key=lambda entry: entry[2])
            if waiting
        ]
