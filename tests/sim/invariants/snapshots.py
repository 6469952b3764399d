"""Checks that each snapshot of a coordinator's partition has exactly the last committed records below its end."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from msgspec import msgpack

from quorumlog.coordinators.snapshot import Snapshot
from quorumlog.node.coordination import snapshots

from .ledger import Ledger
from .model import ClusterModel
from .sight import Violation


@contextmanager
def watched_snapshots(model: ClusterModel, fail: Callable[[Violation], None]) -> Iterator[None]:
    encode = snapshots.encode_snapshot

    def checking(snapshot: Snapshot) -> bytes:
        key = snapshot.origin.topic_id, snapshot.origin.partition
        if key in model.ledgers and key not in model.excused and key not in model.given_up:
            for problem in _problems(snapshot, model.ledgers[key]):
                fail(Violation("snapshot-is-committed", f"the snapshot of {snapshot.origin} {problem}"))
        return encode(snapshot)

    with patch.object(snapshots, "encode_snapshot", checking):
        yield


def _problems(snapshot: Snapshot, ledger: Ledger) -> Iterator[str]:
    """Yield what is wrong. For a key with a later record, compaction may have left any committed value, or none."""
    values = {key: value for part in snapshot.parts for key, value, _ in msgpack.decode(part)}
    for key, record in ledger.last.items():
        if record.offset < snapshot.origin.end_offset and values.get(key) != record.value:
            yield f"differs from the record at offset {record.offset}"
    for key, value in values.items():
        if all(ledger.written[offset].value != value for offset in ledger.values.get(key, ())):
            yield f"has a value of {key!r} that was never committed"
