"""Order by key: of the unfinished records with one key, only the first may be delivered. The others wait in its queue."""

from collections import deque
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from heapq import nlargest
from itertools import chain, starmap

from quorumlog.wire.ids import Offset

from .ranges import Span

KEY_BYTES_MAX, DIGEST_BYTES = 80, 16


def shortened(key: bytes) -> bytes:
    """A long key with a digest in place of its end, so that a waiting record needs little memory."""
    return key[: KEY_BYTES_MAX - DIGEST_BYTES] + blake2b(key, digest_size=DIGEST_BYTES).digest()


class KeyOrder:
    """Owned by `Deliveries`. It sees the records of a key in the order of their offsets. Records without a key have no order."""

    def __init__(self) -> None:
        self._heads: dict[bytes, Offset] = {}
        self._keys_of_heads: dict[Offset, bytes] = {}
        self._queues: dict[bytes, deque[Offset]] = {}

    def divide(self, first: Offset, keys: Sequence[bytes | None], room: int) -> tuple[list[Offset], list[Offset]]:
        """Of the records from `first` on: those that may be delivered, up to `room`, and those before them that now wait."""
        free: list[Offset] = []
        waiting: list[Offset] = []
        for offset, key in enumerate(keys, first):
            if key is not None:
                if self._heads.setdefault(key, offset) != offset:
                    if (queue := self._queues.get(key)) is None:
                        queue = self._queues[key] = deque()
                    queue.append(offset)
                    waiting.append(offset)
                    continue
                self._keys_of_heads[offset] = key
            free.append(offset)
            if len(free) == room:
                break
        return free, waiting

    def hold(self, offset: Offset, key: bytes | None) -> None:
        """This record is unfinished, and will not be offered before later ones."""
        if key is not None and self._heads.setdefault(key, offset) == offset:
            self._keys_of_heads[offset] = key

    def finish(self, spans: Iterable[Span]) -> list[Offset]:
        """The records that need not wait any more, now that these are finished."""
        successors = []
        for offset in chain.from_iterable(starmap(range, spans)):
            if (key := self._keys_of_heads.pop(offset, None)) is None:
                continue
            if (queue := self._queues.get(key)) is None:
                del self._heads[key]
                continue
            self._heads[key] = successor = queue.popleft()
            self._keys_of_heads[successor] = key
            successors.append(successor)
            if not queue:
                del self._queues[key]
        return successors

    def longest_queues(self, count: int) -> list[tuple[bytes, Offset, int]]:
        """Key, offset of its first record, and the number of records that wait for that."""
        longest = nlargest(count, self._queues, key=lambda key: len(self._queues[key]))
        shown = KEY_BYTES_MAX - DIGEST_BYTES
        return [(key if len(key) < KEY_BYTES_MAX else key[:shown], self._heads[key], len(self._queues[key])) for key in longest]
