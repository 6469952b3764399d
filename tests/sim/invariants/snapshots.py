"""Checks that each snapshot of a coordinator's partition has exactly the last committed records below its end."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps
from typing import TYPE_CHECKING
from unittest.mock import patch

from msgspec import msgpack

from quorumlog.coordinators.snapshot import Snapshot, decode_snapshot
from quorumlog.node.coordination.snapshots import ShardSnapshots

from .ledger import Ledger
from .sight import Violation

if TYPE_CHECKING:
    from tests.sim.world import SimulatedCluster


@contextmanager
def watched_snapshots(world: SimulatedCluster) -> Iterator[None]:
    """Check the snapshots of the world's own nodes. A cluster that is restored from it has the same topic ids."""
    model, write = world.watch.model, ShardSnapshots._write_file

    @wraps(write)
    def checking(snapshots: ShardSnapshots, path: str, data: bytes) -> None:
        snapshot = decode_snapshot(data)
        key = snapshot.origin.topic_id, snapshot.origin.partition
        is_own = any(machine.node and machine.node.shard_snapshots is snapshots for machine in world.machines.values())
        if is_own and key in model.ledgers and world.has_one_history(key):
            for problem in _problems(snapshot, model.ledgers[key]):
                world.fail(Violation("snapshot-is-committed", f"the snapshot of {snapshot.origin} {problem}"))
        write(snapshots, path, data)

    with patch.object(ShardSnapshots, "_write_file", checking):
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
