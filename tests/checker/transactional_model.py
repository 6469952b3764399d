"""A model cluster with concurrent multi-partition transactions, and anomalies to plant in them.

A transaction is decided at one instant, and its marker reaches each partition later. Readers see only the records before the
first one whose transaction has no marker yet. An abort marker removes the transaction's records.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from quorumlog.checker.history import Operation, Outcome, Poll, Send
from tests.checker.model import KEYS, POLL_MAX, SKIPS, ModelCluster, PlantedAnomaly

WRITERS = range(60, 64)


@dataclass
class Transaction:
    """A model transaction that is open or still lacks markers. `values` holds its records in the partitions without one."""

    begun: float
    steps: list[Send | Poll] = field(default_factory=list)
    values: dict[str, list[str]] = field(default_factory=dict)
    is_commit: bool = False


class TransactionalCluster(ModelCluster):
    """A model cluster whose transactions stay open over several steps, and get their markers one partition at a time."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self.instant = 0
        self.open: dict[int, Transaction] = {}  # by process
        self.decided: list[Transaction] = []
        self.ends = dict.fromkeys(KEYS, 0)  # what was aborted keeps its offsets

    def now(self) -> float:
        self.instant += 1
        return float(self.instant)

    def record_operation(
        self, process: int, kind: str, outcome: Outcome, *steps: Send | Poll, keys: tuple[str, ...] = ()
    ) -> None:
        now = self.now()
        self.history.append(Operation(process, kind, now, now + 0.5, outcome, steps, keys))

    def append(self, key: str, value: str) -> int:
        offset = self.ends[key] + self.rng.choice((0, 0, 0, 1, 4))
        self.ends[key] = offset + 1
        self.logs[key].append((offset, value))
        return offset

    # --- transactions

    def begin(self, process: int) -> Transaction:
        self.open[process] = Transaction(self.now())
        return self.open[process]

    def write(self, process: int, key: str) -> str:
        transaction, value = self.open[process], self.value()
        offset = self.append(key, value)
        transaction.steps.append(Send(key, value, offset if self.rng.random() < 0.8 else None))
        transaction.values.setdefault(key, []).append(value)
        return value

    def end(self, process: int, outcome: Outcome, *, is_commit: bool) -> Transaction:
        """Decide the process's open transaction: `is_commit` is the real decision, and `outcome` is what the client sees."""
        transaction = self.open.pop(process)
        transaction.is_commit = is_commit
        commit_requested_at = None if outcome is Outcome.FAIL else self.now()
        completed = None if outcome is Outcome.UNKNOWN else self.now()
        steps = tuple(transaction.steps)
        self.history.append(Operation(process, "txn", transaction.begun, completed, outcome, steps, ending=commit_requested_at))
        self.decided.append(transaction)
        return transaction

    def write_marker(self, transaction: Transaction, key: str) -> None:
        """Write the transaction's marker to one partition, which removes its records there if it has aborted."""
        values = transaction.values.pop(key)
        if not transaction.is_commit:
            self.logs[key] = [record for record in self.logs[key] if record[1] not in values]

    def stable(self, key: str) -> int:
        """Return the number of records in the partition that are below the last stable offset."""
        pending = {value for transaction in (*self.open.values(), *self.decided) for value in transaction.values.get(key, ())}
        log = self.logs[key]
        return next((place for place, (_, value) in enumerate(log) if value in pending), len(log))

    def read(self, process: int, key: str) -> Poll:
        place = self.places.get((process, key), 0)
        records = self.logs[key][place : min(place + self.rng.randint(0, POLL_MAX), self.stable(key))]
        self.places[process, key] = place + len(records)
        return Poll(key, tuple(records))

    # --- what happens

    def step(self) -> None:
        if self.rng.random() < 0.4:
            super().step()
            return
        process = self.rng.choice(WRITERS)
        if self.decided and self.rng.random() < 0.4:
            self.write_random_marker()
        elif process not in self.open:
            self.begin(process)
        else:
            self.continue_transaction(process)

    def continue_transaction(self, process: int) -> None:
        chance = self.rng.random()
        if chance < 0.5:
            self.write(process, self.key())
        elif chance < 0.65:
            self.open[process].steps.append(self.read(process, self.key()))
        else:
            self.end_with_random_outcome(process)

    def end_with_random_outcome(self, process: int) -> None:
        outcome = self.rng.choice((Outcome.OK, Outcome.OK, Outcome.FAIL, Outcome.UNKNOWN))
        is_commit = outcome is Outcome.OK or (outcome is Outcome.UNKNOWN and self.rng.random() < 0.5)
        self.end(process, outcome, is_commit=is_commit)

    def write_random_marker(self) -> None:
        transaction = self.rng.choice(self.decided)
        if transaction.values:
            self.write_marker(transaction, self.rng.choice(sorted(transaction.values)))
        else:
            self.decided.remove(transaction)

    def settle(self) -> None:
        """Abort all open transactions, and write all outstanding markers."""
        for process in list(self.open):
            self.end(process, Outcome.FAIL, is_commit=False)
        for transaction in self.decided:
            for key in sorted(transaction.values):
                self.write_marker(transaction, key)
        self.decided.clear()


# --- plants: what the cluster of the model does to one transaction


def _open_two_partition_transaction(cluster: ModelCluster, process: int) -> tuple[TransactionalCluster, tuple[str, str]]:
    """Begin a transaction, write to two random partitions, and return the cluster and those partitions.

    All other transactions are ended first, so that they do not block readers.
    """
    assert isinstance(cluster, TransactionalCluster)
    cluster.settle()
    keys = cluster.rng.sample(KEYS, 2)
    cluster.begin(process)
    for key in keys:
        cluster.write(process, key)
    return cluster, (keys[0], keys[1])


def _torn_transaction(outcome: Outcome) -> Callable[[ModelCluster, int], None]:
    """Return a function that commits a transaction in one partition and aborts it in another, reporting `outcome`."""

    def tear(cluster: ModelCluster, process: int) -> None:
        torn, (first, second) = _open_two_partition_transaction(cluster, process)
        transaction = torn.end(process, outcome, is_commit=True)
        torn.write_marker(transaction, first)
        transaction.is_commit = False
        torn.write_marker(transaction, second)

    return tear


def _lost(cluster: ModelCluster, process: int) -> None:
    """Plant a transaction whose commit is acknowledged, but which aborts in every partition."""
    losing, _ = _open_two_partition_transaction(cluster, process)
    transaction = losing.end(process, Outcome.OK, is_commit=True)
    transaction.is_commit = False


def _failed_but_committed(cluster: ModelCluster, process: int) -> None:
    leaking, _ = _open_two_partition_transaction(cluster, process)
    leaking.end(process, Outcome.FAIL, is_commit=True)


def _seen_early(cluster: ModelCluster, process: int) -> None:
    """Plant a poll that reads a record of a transaction that is still open."""
    early, (key, _) = _open_two_partition_transaction(cluster, process)
    early.record_operation(next(early.planters), "poll", Outcome.OK, Poll(key, (early.logs[key][-1],)))
    early.end(process, Outcome.OK, is_commit=True)


def _seen_by_each_other(cluster: ModelCluster, process: int) -> None:
    both, (first, second) = _open_two_partition_transaction(cluster, process)
    other = next(both.planters)
    both.begin(other)
    both.write(other, second)
    both.open[process].steps.append(Poll(second, (both.logs[second][-1],)))
    both.open[other].steps.append(Poll(first, (both.logs[first][-1],)))
    both.end(process, Outcome.OK, is_commit=True)
    both.end(other, Outcome.OK, is_commit=True)


MISSING = frozenset({"lost-write"}) | SKIPS

TRANSACTIONAL_PLANTS = {
    "half of an unknown one": (
        "torn-transaction",
        PlantedAnomaly(before=_torn_transaction(Outcome.UNKNOWN), may_imply=MISSING),
    ),
    "half of an acknowledged one": (
        "torn-transaction",
        PlantedAnomaly(before=_torn_transaction(Outcome.OK), implies=frozenset({"unseen"}), may_imply=MISSING),
    ),
    "an acknowledged one that is lost": ("unseen", PlantedAnomaly(before=_lost, may_imply=MISSING)),
    "an aborted one that is there": ("aborted-read", PlantedAnomaly(before=_failed_but_committed)),
    "one that is read while it is open": ("intermediate-read", PlantedAnomaly(before=_seen_early)),
    "two that read each other": ("G1c", PlantedAnomaly(before=_seen_by_each_other, implies=frozenset({"intermediate-read"}))),
}
