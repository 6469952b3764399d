"""Tests of what a read-committed consumer sees in a compacted log, compared with a model of committed values."""

from collections import deque
from typing import Literal

import hypothesis.strategies as st
from hypothesis import given, settings

from quorumlog.partitions.partition import Partition
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from tests.partitions.appending import inspect_and_append, to_verify
from tests.partitions.compaction.stage import close_segment, compact, last_values, with_config
from tests.partitions.stage import Host
from tests.partitions.transactions import end
from tests.sorting import examples

PRODUCERS, KEYS = (7, 8, 9), (b"a", b"b", b"c")
DELETE_RETENTION_MS = 500

NO_KEYS: st.SearchStrategy[list[bytes]] = st.just([])
writes = st.tuples(st.just("write"), st.sampled_from(PRODUCERS), st.lists(st.sampled_from(KEYS), min_size=1, max_size=3))
ends = st.tuples(st.sampled_from(["commit", "abort"]), st.sampled_from(PRODUCERS), NO_KEYS)
passes = st.tuples(st.sampled_from(["compact", "later", "restart"]), st.just(0), NO_KEYS)
Step = tuple[Literal["write", "commit", "abort", "compact", "later", "restart"], int, list[bytes]]


class CommittedValuesModel:
    """A reference model that tracks open transactions and the latest committed value of each key."""

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        self.order: dict[bytes, int] = {}
        self.open: dict[int, list[tuple[int, bytes, bytes]]] = {}
        self.sequences = dict.fromkeys(PRODUCERS, 0)

    def commit(self, producer_id: int) -> None:
        for offset, key, value in self.open.pop(producer_id, []):
            if offset >= self.order.get(key, -1):  # of two records of a key the later one counts, whichever was committed last
                self.values[key], self.order[key] = value, offset


def write(partition: Partition, twin: CommittedValuesModel, producer_id: int, keys: list[bytes], number: int) -> None:
    sequence = twin.sequences[producer_id]
    made = [Record(i, 1000, key, b"%d" % (number * 10 + i)) for i, key in enumerate(keys)]
    batch = build_batch(made, producer_id=producer_id, producer_epoch=0, base_sequence=sequence, is_transactional=True)
    verification = to_verify(partition, batch)
    base = inspect_and_append(
        partition, batch, acks=1, now=0.0, wall_ms=1000, guard=verification[1] if verification else None
    ).base_offset
    twin.sequences[producer_id] += len(keys)
    opened = twin.open.setdefault(producer_id, [])
    opened += [(base + record.offset, record.key or b"", record.value or b"") for record in made]


def read_committed(partition: Partition) -> list[Record]:
    """Return the committed records, filtering out aborted transactions as a consumer does (KIP-98)."""
    offset, committed = partition.log_start_offset, list[Record]()
    while offset < partition.last_stable_offset:
        response = partition.reader.read(offset, max_bytes=150, isolation_committed=True)
        coming = deque(sorted(response.aborted, key=lambda transaction: transaction.first_offset))
        ignored: set[int] = set()
        data = b"".join(response.buffers)
        for position, header in iterate_headers(data):
            batch = data[position : position + header.size]
            while coming and coming[0].first_offset <= header.last_offset:
                ignored.add(coming.popleft().producer_id)
            if header.is_control:
                marker = read_marker(batch, header)
                if marker is not None and not marker.is_commit:
                    ignored.discard(header.producer_id)
            elif not (header.is_transactional and header.producer_id in ignored):
                committed += iterate_records(batch, header, decompressed_bytes_max=1 << 20)
        offset = response.next_offset
    return committed


@settings(max_examples=examples(quick=25, rest=400), deadline=None)
@given(st.lists(st.one_of(writes, writes, ends, passes), max_size=40))
def test_read_committed_yields_the_latest_committed_values(steps: list[Step]) -> None:
    """A read-committed consumer gets the latest committed values, however compaction and transactions interleave."""
    host = Host(config=with_config(delete_retention_ms=DELETE_RETENTION_MS))
    partition, twin, wall_ms = host.leader(), CommittedValuesModel(), 1000
    steps = [*steps, *(("commit", producer_id, []) for producer_id in PRODUCERS)]
    for number, (what, producer_id, keys) in enumerate(steps):
        match what:
            case "write":
                write(partition, twin, producer_id, keys, number)
            case "commit" | "abort" if producer_id in twin.open:
                end(partition, producer_id=producer_id, commit=what == "commit")
                twin.commit(producer_id) if what == "commit" else twin.open.pop(producer_id)
            case "compact":
                close_segment(partition, host)
                compact(partition, host, wall_ms=wall_ms)
            case "later":
                wall_ms += DELETE_RETENTION_MS + 1
            case "restart":
                host.flush(partition)
                host.crash(power=False)
                partition = host.leader(leader_epoch=number + 2)
    host.flush(partition)
    assert last_values(read_committed(partition)) == twin.values
    close_segment(partition, host)
    for _ in range(3):
        wall_ms += DELETE_RETENTION_MS + 1
        compact(partition, host, wall_ms=wall_ms)
        assert last_values(read_committed(partition)) == twin.values
    left = [record for record in read_committed(partition) if record.offset < partition.log_end_offset]
    assert len(left) == len(twin.values), "each key is there once"


def test_a_pass_over_the_dirty_part_knows_which_transactions_are_over() -> None:
    """A transaction aborted in the compacted part of the log does not affect its producer's later records."""
    host = Host(config=with_config(delete_retention_ms=DELETE_RETENTION_MS))
    partition, twin = host.leader(), CommittedValuesModel()
    write(partition, twin, 7, [b"a"], 1)
    end(partition, producer_id=7, commit=False)
    close_segment(partition, host)
    compact(partition, host)
    for number in (2, 3):
        write(partition, twin, 7, [b"a"], number)
        end(partition, producer_id=7, commit=True)
    close_segment(partition, host)
    compact(partition, host)
    assert [record.value for record in read_committed(partition)] == [b"30"]
