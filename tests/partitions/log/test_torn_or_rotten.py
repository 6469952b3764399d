"""Tests that recovery truncates a partly written last batch, but reports corrupt bytes as damage."""

import pytest

from quorumlog.wire.batches import HEADER_SIZE
from tests.partitions.stage import Host, send

EPOCH_BYTES = range(12, 16)  # compared with the history of epochs, which ends with the last checkpoint


def filled(batch_count: int) -> tuple[Host, str, list[int]]:
    """Write and sync batches after the last checkpoint, and return the host, segment path and batch positions."""
    host = Host()
    partition = host.leader()
    send(partition, [b"before"])
    host.flush(partition, sync_store=True)
    path = f"{host.directory}/{host.segment_names()[0]}"
    places = []
    for number in range(batch_count):
        places.append(host.disk.size(path))
        send(partition, [b"value %d" % number] * 2)
    host.disk.open(path).sync()
    return host, path, places


@pytest.mark.parametrize("power", [False, True])
def test_a_partly_written_batch_is_truncated(power: bool) -> None:
    """Recovery truncates a partly written last batch without reporting damage, wherever the write stopped."""
    for size in range(1, 60, 7):
        host, path, (place,) = filled(1)
        file = host.disk.open(path)
        file.truncate(place + size)
        file.sync()
        host.crash(power=power)
        again = host.open()
        assert (again.damage, again.log_end_offset) == (None, 1)
        assert host.disk.size(path) == place


@pytest.mark.parametrize("is_last", [False, True])
def test_rotten_bytes_behind_the_last_checkpoint_are_never_cut_silently(is_last: bool) -> None:
    """Recovery reports, and does not truncate, a corrupt batch that was synced after the last checkpoint.

    This includes a corrupt length field, which no CRC covers.
    """
    for byte in range(HEADER_SIZE + 4):
        if byte in EPOCH_BYTES:
            continue
        host, path, places = filled(1 if is_last else 3)
        host.crash(power=False)
        size = host.disk.size(path)
        host.disk._files[path].live[places[0] + byte] ^= 0x10
        again = host.open()
        assert again.damage is not None and not again.damage.is_certain, byte
        assert (again.damage.offset, again.log_end_offset) == (1, 1)
        assert host.disk.size(path) == size


def test_a_replica_with_a_torn_tail_accepts_writes_once_elected() -> None:
    """A replica with a torn tail truncates it and accepts writes when it becomes the leader.

    The controller elects such a replica only if no other replica has more records.
    """
    host, path, places = filled(2)
    host.crash(power=False)
    host.disk.corrupt(path, places[1] + HEADER_SIZE)
    again = host.leader(leader_epoch=2)
    assert (again.damage, again.log_end_offset) == (None, 3)
    assert send(again, [b"next"]) == 3
