"""Helpers that inspect a batch and append it to a partition in one call."""

from quorumlog.partitions.checks.inspection import inspect
from quorumlog.wire.batches import read_header


def inspect_and_append(partition, records, *, wall_ms, by_coordinator=False, **more):
    appender = partition.appender
    batch = appender.inspect_internal(records) if by_coordinator else appender.inspect(records, wall_ms=wall_ms)
    return appender.append(batch, wall_ms=wall_ms, **more)


def to_verify(partition, records):
    """Return the batch's header and verification guard, or None if the coordinator need not verify its transaction."""
    header = read_header(records)
    guard = partition.appender.transaction_to_verify(header)
    return None if guard is None else (header, guard)


def inspected(tp, batch, header, config, **limits):
    inspection = inspect(tp, batch, header, config, **limits)
    if inspection.refusal is not None:
        raise inspection.refusal
    return inspection.records, inspection.header
