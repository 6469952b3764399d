"""A crash leaves the beginning of a batch, which nobody was promised; rotten bytes are another matter."""

import pytest

from quorumlog.wire.batches import HEADER_SIZE
from tests.partitions.stage import Host, send

EPOCH_BYTES = range(12, 16)  # compared with the history of epochs, which ends with the last checkpoint


def filled(batch_count: int) -> tuple[Host, str, list[int]]:
    """A log that was synced after its last checkpoint: its host, the path of its segment, and where its batches begin."""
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
def test_the_beginning_of_a_batch_is_truncated(power: bool) -> None:
    """Wherever the write ended: the log goes on before it, and nothing is in doubt."""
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
    """Each byte of a batch that was synced, its length included, which no CRC covers."""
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


def test_a_replica_in_doubt_goes_on_when_it_is_elected() -> None:
    """The controller elects it only if no other replica has more."""
    host, path, places = filled(2)
    host.crash(power=False)
    host.disk.corrupt(path, places[1] + HEADER_SIZE)
    again = host.leader(leader_epoch=2)
    assert (again.damage, again.log_end_offset) == (None, 3)
    assert send(again, [b"next"]) == 3
