"""Tracks the transactions that are about to begin on a partition, while the leader verifies them with their coordinator
(KIP-890).

    begin -> (a request to the coordinator) -> the batch returns with its guard -> appended, and the guard is dropped

A guard is valid until a marker ends its transaction, so a late response cannot open another transaction. The marker of the
previous transaction does not invalidate it, because with version 2 a producer continues before that marker has arrived
everywhere. The lowest waiting sequence is kept, so that a later batch cannot be stored first.

A leader also remembers which decision ended each producer's last transaction. A delayed copy of that marker therefore does not
end a later one. A new leader starts without this state, and refuses markers that were sent to its predecessor.
"""

from dataclasses import dataclass

from quorumlog.wire.errors import ClusterError, ErrorCode

VERIFYING_MAX = 10_000  # producers at once; beyond that, the one with the oldest request is forgotten


class VerificationGuard:
    """A token for one request to a coordinator to verify a transaction. Compared by identity.

    The transaction's first batch is appended only if its guard is still valid.
    """

    __slots__ = ("has_ended",)

    def __init__(self) -> None:
        self.has_ended = False  # a marker has ended the transaction since the request was made


@dataclass(slots=True)
class PendingVerification:
    """The pending verification of one producer's transaction."""

    guard: VerificationGuard
    epoch: int  # the producer epoch
    lowest_sequence: int  # of the batches that wait for the result; that batch must be appended first


class Verifications:
    """The pending transaction verifications of one partition's leader, and the last decision applied for each producer.

    The partition owns it.
    """

    def __init__(self) -> None:
        self._verifying: dict[int, PendingVerification] = {}  # by producer id
        self._ended: dict[int, int] = {}  # by producer id, the number of the decision that ended its last transaction

    def begin(self, producer_id: int, epoch: int, sequence: int) -> VerificationGuard:
        """Start or join the verification of a producer's transaction, and return the guard that its batch must present."""
        pending = self._verifying.get(producer_id)
        if pending is not None and pending.epoch == epoch:
            pending.lowest_sequence = min(pending.lowest_sequence, sequence)
            return pending.guard
        self._verifying.pop(producer_id, None)
        verifying = self._verifying[producer_id] = PendingVerification(VerificationGuard(), epoch, sequence)
        if len(self._verifying) > VERIFYING_MAX:
            del self._verifying[next(iter(self._verifying))]
        return verifying.guard

    def check(self, producer_id: int, epoch: int, sequence: int, guard: VerificationGuard | None) -> None:
        """Raise ClusterError unless `guard` belongs to the producer's pending verification, and no lower sequence waits for it.

        INVALID_TXN_STATE              the transaction was not verified, or has ended since
        OUT_OF_ORDER_SEQUENCE_NUMBER   the batch has overtaken an earlier one
        CONCURRENT_TRANSACTIONS        the verification was forgotten (leader change, or no room); the client retries
        """
        verifying = self._verifying.get(producer_id)
        if verifying is None or verifying.guard is not guard or verifying.epoch != epoch:
            if guard is not None and not guard.has_ended:
                raise ClusterError(
                    ErrorCode.concurrent_transactions,
                    f"the verification of the transaction of producer {producer_id}, epoch {epoch}, is out of date",
                )
            raise ClusterError(
                ErrorCode.invalid_txn_state,
                f"a transactional batch of producer {producer_id}, epoch {epoch}, is part of no ongoing transaction",
            )
        if sequence > verifying.lowest_sequence:
            raise ClusterError(
                ErrorCode.out_of_order_sequence_number,
                f"producer {producer_id} sent sequence {sequence}, but must first resend sequence {verifying.lowest_sequence}",
            )

    def forget(self, producer_id: int) -> None:
        """Drop a producer's verification, after the first batch of its transaction was appended."""
        self._verifying.pop(producer_id, None)

    def on_marker(self, producer_id: int, epoch: int, *, is_strict: bool) -> None:
        """Cancel the producer's pending verification if a marker of this producer epoch ends the transaction being verified.

        A marker ends a transaction of a lower epoch. It also ends one of the same epoch, unless `is_strict` says that the marker
        already has the epoch of the producer's next transaction.
        """
        verifying = self._verifying.get(producer_id)
        if verifying is not None and (verifying.epoch < epoch or (verifying.epoch == epoch and not is_strict)):
            verifying.guard.has_ended = True
            del self._verifying[producer_id]

    def is_ended(self, producer_id: int, decision: int) -> bool:
        """Return whether the marker of this commit or abort decision, or of a later one, was already appended here.

        A coordinator's decisions have rising numbers. A negative number means that the marker has none.
        """
        return 0 <= decision <= self._ended.get(producer_id, -1)

    def note_ended(self, producer_id: int, decision: int) -> None:
        """Remember the number of the commit or abort decision whose marker was just appended, so that a resent one is ignored.

        A negative number is not remembered.
        """
        if decision >= 0:
            self._ended.pop(producer_id, None)
            self._ended[producer_id] = decision
            if len(self._ended) > VERIFYING_MAX:
                del self._ended[next(iter(self._ended))]

    def clear(self) -> None:
        self._verifying.clear()
        self._ended.clear()
