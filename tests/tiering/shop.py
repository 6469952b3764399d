"""Helpers for the tiered storage tests: write and read records, and wait for uploads and backups."""

import asyncio
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.tiers import read_tiers
from quorumlog.host.objects import NoSuchObject
from quorumlog.metadata.access.entries import Acl
from quorumlog.partitions.remote.backup import decode_backup
from quorumlog.testing import MemoryObjects
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from tests.support.waiting import wait_until

TIMEOUT_S = 90
QUICK = {"remote_upload_interval_ms": 100, "remote_check_interval_ms": 50, "retention_check_interval_ms": 100}
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1"}
RULE = Acl(ResourceType.TOPIC, PatternType.LITERAL, "orders", "User:ann", "*", Operation.READ, Permission.ALLOW)


def write(cluster, topic, pairs, **options):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "linger.ms": 1})
    producer.list_topics(topic, timeout=TIMEOUT_S)  # or it looks for the topic only after a second
    for key, value in pairs:
        producer.produce(topic, value, key, **options)
    assert producer.flush(TIMEOUT_S) == 0


def read(cluster, topic, *, isolation="read_committed", **config):
    """Return all records of the topic as sorted (partition, offset, timestamp, key, value) tuples."""
    settings = {"group.id": "reader", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 50}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "isolation.level": isolation, **settings, **config})
    try:
        waiting, records = set(consumer.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions), []
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in waiting])
        deadline = time.monotonic() + TIMEOUT_S
        while waiting:
            assert time.monotonic() < deadline, f"partitions {waiting} of {topic} were not read to their ends"
            for message in consumer.consume(10_000, 0.02):
                if message.error() is None:
                    records.append(
                        (message.partition(), message.offset(), message.timestamp()[1], message.key(), message.value())
                    )
                else:
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    waiting.discard(message.partition())
        return sorted(records)
    finally:
        consumer.close()


def wait_uploaded(admin: Admin, topic, *, is_deleted_locally=False):
    """Wait until the topic is uploaded up to its last stable offsets, and optionally deleted from the local disks."""
    ends = admin.topics.watermarks(admin.topics.describe(topic).places(), committed=True)

    def is_done():
        tiers = read_tiers(admin, topic)
        reached = {n: tier.local_start_offset if is_deleted_locally else tier.remote_end_offset for n, tier in tiers.items()}
        return all(start == end or reached.get(place.partition, -1) >= end for place, (start, end) in ends.items())

    wait_until(is_done, f"the upload of {topic}", timeout_s=TIMEOUT_S)


def is_backed_up(admin: Admin, store, topic):
    """Return whether the newest backup of each partition in `store` reaches the partition's end offset."""
    if isinstance(store, MemoryObjects):  # it belongs to the thread of the nodes
        objects, store = dict(store.objects), MemoryObjects()
        store.objects = objects

    async def end_of(folder):
        lists = [one.key for one in await store.list(folder) if one.key.endswith(".list")]
        try:
            return decode_backup(await store.get(lists[-1])).end_offset if lists else None
        except NoSuchObject:
            return None

    description = admin.topics.describe(topic)
    ends = admin.topics.watermarks(description.places())
    return all(asyncio.run(end_of(f"backups/{description.id.hex}/{place.partition}")) == end for place, (_, end) in ends.items())


def copy_of(store, marker):
    """Wait until a metadata snapshot in `store` contains the bytes `marker`, and return a copy of the store."""
    wait_until(
        lambda: any(marker in data for key, data in dict(store.objects).items() if "metadata/" in key),
        "the metadata",
        timeout_s=TIMEOUT_S,
    )
    old = MemoryObjects()
    old.objects = dict(store.objects)
    return old


def transaction(cluster, name, *topics):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": name, "linger.ms": 0})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, name.encode() * 300, b"key 1", partition=0)
    assert producer.flush(TIMEOUT_S) == 0
    return producer
