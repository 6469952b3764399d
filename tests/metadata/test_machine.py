"""Tests of how the metadata state machine applies log entries, and dumps and restores snapshots."""

import pytest
from google.protobuf.message import DecodeError

from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import MetadataMachine, dump_image, load_image
from quorumlog.metadata.records import (
    BrokerChange,
    ConfigRecord,
    CorruptRecord,
    ProducerIds,
    Record,
    RemoveTopic,
    ResourceKind,
    TopicRecord,
)
from quorumlog.proto.metadata_pb2 import Snapshot
from tests.metadata.given import broker_record, image_of, state, uuid

Heard = list[tuple[Image, tuple[Record, ...] | None]]


def machine_with_listener(cluster_id: str = "test") -> tuple[MetadataMachine, Heard]:
    heard: Heard = []
    return MetadataMachine(cluster_id, lambda image, records: heard.append((image, records))), heard


def test_the_listener_gets_each_entry_with_its_image() -> None:
    """The listener is called once per applied entry, with the records and the resulting image."""
    machine, heard = machine_with_listener()
    first, second = (broker_record(1, 1),), (BrokerChange(1, 1, fenced=True, in_shutdown=False), ProducerIds(1000, 1))
    machine.apply(3, 1, encode_records(first))
    machine.apply(4, 1, encode_records(second))
    machine.apply(5, 2, b"")  # an entry without records still moves the index
    assert [(image.index, records) for image, records in heard] == [(3, first), (4, second), (5, ())]
    assert heard[-1][0] is machine.image and not machine.image.is_live(1)


def test_snapshot_makes_an_equal_machine() -> None:
    """Restoring a snapshot reproduces the image, including its counters, and notifies the listener of a full reload."""
    machine, _ = machine_with_listener()
    image = image_of(
        brokers=[broker_record(3, 1, rack="a"), broker_record(1, 5, fenced=True), broker_record(2, 9)],
        partitions=[state((1, 2, 3), (2, 3), leader=2, elr=(1,), leader_epoch=4, partition_epoch=8), state((2,), partition=1)],
        topic_configs={"retention.ms": "5"},
        broker_configs={"num.partitions": "3"},
    )
    machine.restore(40, dump_image(image))
    machine.apply(41, 3, encode_records((ProducerIds(5000, 2), TopicRecord("gone", uuid(7)), RemoveTopic(uuid(7)))))
    twin, heard = machine_with_listener()
    twin.restore(41, b"".join(machine.dump()))
    assert twin.image == machine.image and list(twin.dump()) == list(machine.dump())
    assert (twin.image.index, twin.image.next_broker_epoch, twin.image.next_producer_id) == (41, 10, 5000)
    assert heard == [(twin.image, None)]


def test_equal_images_have_equal_bytes() -> None:
    """The bytes of a snapshot do not depend on the order in which records were applied."""
    settings = [ConfigRecord(ResourceKind.BROKER, str(n), key, "1") for n in range(3) for key in ("a", "b", "c")]
    one, two = machine_with_listener()[0], machine_with_listener()[0]
    one.apply(1, 1, encode_records(settings))
    two.apply(1, 1, encode_records(reversed(settings)))
    assert list(one.dump()) == list(two.dump())


def test_foreign_and_damaged_snapshots_are_refused() -> None:
    """Restoring a corrupt snapshot, or one from another cluster, fails and leaves the image unchanged."""
    machine, heard = machine_with_listener("ours")
    for data in (dump_image(Image(cluster_id="theirs")), b"\xff\xff", b""):
        with pytest.raises(CorruptRecord):
            machine.restore(1, data)
    assert machine.image == Image(cluster_id="ours") and not heard


def test_a_command_that_is_no_batch_is_refused() -> None:
    """Applying bytes that are not a valid batch raises CorruptRecord and leaves the image unchanged."""
    machine, heard = machine_with_listener()
    with pytest.raises(CorruptRecord):
        machine.apply(1, 1, b"\xff\xff")
    assert machine.image.index == 0 and not heard


def test_load_is_the_inverse_of_dump() -> None:
    """An image is unchanged after `dump_image` and `load_image`."""
    image = image_of(partitions=[state((1, 2, 3))], min_isr=2)
    assert load_image(dump_image(image)) == image


def test_the_pieces_of_a_snapshot_are_one_message_of_the_image_at_its_beginning() -> None:
    machine, _ = machine_with_listener()
    machine.apply(1, 1, encode_records((broker_record(1, 1),), time_ms=5))
    before, pieces = machine.image, machine.dump()
    machine.apply(2, 1, encode_records((broker_record(2, 2),), time_ms=6))
    data = b"".join(pieces)
    assert load_image(data) == before
    assert Snapshot.FromString(data).SerializeToString(deterministic=True) == data


@pytest.mark.parametrize("part_size", [1, 2, 7, 1000])
def test_a_snapshot_is_loaded_in_parts_and_replaces_the_image_at_the_end(part_size: int) -> None:
    image = image_of(partitions=[state((1, 2, 3), partition=number) for number in range(30)], min_isr=2)
    data = dump_image(image)
    unknown_fields = bytes([15 << 3 | 1, *bytes(8), 14 << 3 | 5, *bytes(4)])
    machine, heard = machine_with_listener("test")
    pauses = [not heard for _ in machine.restore_in_steps(1, data + unknown_fields, part_size)]
    assert all(pauses) and len(pauses) >= len(Snapshot.FromString(data).records) // part_size
    assert heard == [(image, None)]


def test_a_truncated_snapshot_is_refused_whenever_protobuf_refuses_it() -> None:
    data = dump_image(image_of(partitions=[state((1, 2, 3))], broker_configs={"long": "x" * 200}))
    for length in range(2, len(data)):
        try:
            Snapshot.FromString(data[:length])
        except DecodeError:
            with pytest.raises(CorruptRecord):
                load_image(data[:length])
        else:
            load_image(data[:length])
