"""A mirrored partition, and batches as its source sends them."""

from dataclasses import replace

from quorumlog.partitions.mirroring import PartitionMirror
from quorumlog.wire.batches import read_header
from tests.partitions.stage import TINY, Host, batch_of, changed, stored

COMPACTED = replace(TINY, cleanup_policy="compact", delete_retention_ms=1)


def at(offset, batch):
    """Return the batch as the source stores it, with the given base offset and the source's leader epoch."""
    return changed(batch, base_offset=offset, leader_epoch=77)


def plain(offset, *values):
    return at(offset, batch_of(list(values)))


class Mirror:
    """A mirrored leader partition, to which a test feeds batches as if they were fetched from the source."""

    def __init__(self, config=TINY):
        self.host = Host(config=config)
        self.lead()

    def lead(self, **state):
        self.partition = self.host.leader(**state)
        self.partition.apply_mirror("west")
        self.copy = PartitionMirror(self.partition, 1000)

    def restart(self, **state):
        self.host.crash(power=False)
        self.lead(**state)

    def take(self, *batches, start=0, end=None, wall_ms=1000):
        end = read_header(batches[-1]).next_offset if end is None else end
        appended = self.copy.append_fetched(b"".join(batches), start=start, end=end, now=0.0, wall_ms=wall_ms)
        self.host.flush(self.partition)
        return appended

    def shape(self):
        """Return the base offset and the record count of each batch in the mirror's log."""
        return [(offset, read_header(batch).record_count) for offset, _, batch in stored(self.partition)]
