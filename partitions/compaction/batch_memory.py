"""The memory that compaction needs for one batch, which it holds whole, with an object for each record.

A new batch of a compacted topic is admitted only up to about seven times the node's `batch_bytes_max`. A stored one can need
more: a larger node or a mirror has written it, or its topic was not compacted then. If that is half of the node's memory, the
pass fails. To skip the batch would be wrong, because the tombstones of its keys would be purged.
"""

from quorumlog.compiled import is_compiled
from quorumlog.host.ports import StorageError
from quorumlog.wire.batches import HEADER_SIZE, BatchHeader, Buffer
from quorumlog.wire.records.compression import decompress
from quorumlog.wire.records.record import RECORD_BYTES_MIN

from .job import CleaningJob

COMPACTED_RECORD_BYTES = 128  # each record of a compacted topic counts as at least so many bytes of `batch_bytes_max`
COPIES = 4  # decompressed, as bytes, the kept records, and the new batch
RECORD_BYTES = 256 if is_compiled() else 420  # of its objects
BATCHES_OF_WORK = 8  # the limit, as a multiple of `batch_bytes_max`


def records_of(job: CleaningJob, header: BatchHeader, batch: Buffer) -> bytes:
    """Return the decompressed records of a batch.

    Raises BatchError if they cannot be read, and StorageError if the node's memory is too small to compact them.
    """
    payload: Buffer = memoryview(batch)[HEADER_SIZE : header.size]
    if header.record_count:  # an emptied batch has no payload, compressed or not
        payload = decompress(header.compression, payload, bytes_max=job.decompressed_bytes_max)
    needed_bytes = COPIES * len(payload) + RECORD_BYTES * min(header.record_count, len(payload) // RECORD_BYTES_MIN)
    if needed_bytes > BATCHES_OF_WORK * job.batch_bytes_max:
        raise StorageError(
            f"the batch at offset {header.base_offset} needs {needed_bytes} bytes of memory, which is more than half of "
            "memory_bytes; give the node more memory"
        )
    return bytes(payload)
