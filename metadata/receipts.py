"""Receipts in the metadata let every controller recognize a request that has already taken effect. They need level 6.

A receipt is in the same log entry as the request's other records, so it is committed if and only if they are.
"""

from quorumlog.wire.ids import NodeId
from quorumlog.wire.values import Value

RECEIPTS_MAX = 2_000  # twice the changes that can be in flight
REPLIES_BYTES_MAX = 1 << 20  # of all receipts together
REPLY_BYTES_MAX = 64 << 10


class Origin(Value, frozen=True):
    """The sender and the id of a request, and the version of the metadata to which its names refer."""

    node_id: NodeId
    request_id: int  # the same in each attempt
    seen_index: int
    may_overwrite: bool = False  # it competes with other writers of a value, and any order of them is right


class ReceiptRecord(Value, frozen=True):
    """A metadata record which says that a request has taken effect."""

    node_id: NodeId
    request_id: int
    seen_index: int
    reply: bytes  # encoded; empty if it is larger than REPLY_BYTES_MAX


class Receipts(Value, frozen=True):
    """The newest receipts, as a part of the image."""

    kept: tuple[ReceiptRecord, ...] = ()  # the oldest first
    reply_bytes: int = 0
    complete_from: int = 0  # no receipt with this `seen_index` or a later one was dropped

    def find(self, origin: Origin) -> ReceiptRecord | None:
        for receipt in self.kept:
            if receipt.request_id == origin.request_id and receipt.node_id == origin.node_id:
                return receipt
        return None

    def with_receipt(self, receipt: ReceiptRecord) -> Receipts:
        """Return a copy with one more receipt, and without the oldest ones if a limit is exceeded."""
        kept = (*self.kept, receipt)
        reply_bytes = self.reply_bytes + len(receipt.reply)
        complete_from = self.complete_from
        first = 0
        while len(kept) - first > RECEIPTS_MAX or reply_bytes > REPLIES_BYTES_MAX:
            reply_bytes -= len(kept[first].reply)
            complete_from = max(complete_from, kept[first].seen_index + 1)
            first += 1
        return Receipts(kept[first:], reply_bytes, complete_from)
