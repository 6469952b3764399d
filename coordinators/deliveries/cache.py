"""Keeps parsed batches, so that one that is delivered in parts is read and parsed once."""

import logging
from collections import OrderedDict

from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.wire.batches import BatchError, BatchHeader, Buffer
from quorumlog.wire.ids import Offset

from .contents import Contents, contents_of
from .ranges import Ranges

logger = logging.getLogger(__name__)

NODE_BYTES_MAX = 32 << 20


class CacheRoom:
    """The memory of all caches of a node. The oldest batch leaves first, and the newest always stays."""

    def __init__(self, bytes_max: int = NODE_BYTES_MAX) -> None:
        self._free = bytes_max
        self._owners: OrderedDict[Contents, Ranges[Contents]] = OrderedDict()

    def add(self, contents: Contents, owner: Ranges[Contents]) -> None:
        while self._owners and self._free < contents.memory_bytes:
            self.remove(next(iter(self._owners)))
        owner.add(contents.base, contents.end, contents)
        self._owners[contents] = owner
        self._free -= contents.memory_bytes

    def remove(self, contents: Contents) -> None:
        self._owners.pop(contents).take(contents.base, contents.end)
        self._free += contents.memory_bytes


class ContentsCache:
    """Owned by the reader of one share partition. It has only batches whose records the group may get."""

    def __init__(self, config: ShareConfig, room: CacheRoom, decompressed_bytes_max: int) -> None:
        self._config, self._room, self._bytes_max = config, room, decompressed_bytes_max
        self._cached: Ranges[Contents] = Ranges()

    def at(self, offset: Offset) -> Contents | None:
        return self._cached.value_of(offset, offset + 1)

    def get(self, batch: Buffer, header: BatchHeader) -> Contents | None:
        """None if the records cannot be read."""
        for _, _, known in self._cached.within(header.base_offset, header.next_offset):
            if known.header == header:
                return known
            self._room.remove(known)  # compaction has replaced it
        try:
            contents = contents_of(batch, header, self._config, self._bytes_max)
        except BatchError as error:
            logger.warning("a batch is delivered whole, without order and expiry, because it cannot be read: %s", error)
            return None
        self._room.add(contents, self._cached)
        return contents

    def drop_below(self, offset: Offset) -> None:
        while self._cached.size and self._cached.ends[0] <= offset:
            self._room.remove(self._cached.values[0])
