"""Tests of reading a log that ends with duplicates: inside a batch, at a follower, in a share group, by a mirror."""

from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, KafkaError, ShareConsumer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.mirrors import control
from quorumlog.admin.mirrors.comparing import find_divergence
from quorumlog.admin.mirrors.plan import MirrorSpec, plan_mirror
from quorumlog.testing import Cluster
from quorumlog.wire.batches import iterate_headers, read_header
from tests.clients.stage import WAIT_S
from tests.clients.tails.logs import DEDUP, SAME_EVENT, Writer
from tests.cluster.raw import RawConnection, fetch
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
TIMES = 12  # librdkafka fails at the eleventh response without records


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3) as running:
        yield running


@pytest.fixture
def writer(cluster, request):
    """A writer of a deduplicated topic whose only batch has one record and the offsets of two dropped duplicates."""
    with ExitStack() as stack:
        topic_writer = Writer(cluster.bootstrap_servers, request.node.name.replace("[", "-").rstrip("]"), DEDUP, stack)
        topic_writer.keep(b"first", SAME_EVENT, copies=3)
        yield topic_writer


def checksums(node, topic):
    return [header.crc for _, header in iterate_headers(fetch(node, topic, 0, min_bytes=0).records)]


def test_librdkafka_can_resume_repeatedly_after_the_last_record_of_a_batch(writer):
    """A librdkafka consumer can resume repeatedly behind the last record of a batch that ends with duplicates.

    An application resumes at each rebalance, and whenever it has paused a partition.
    """
    settings = {"group.id": "unused", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    with closing(Consumer({"bootstrap.servers": writer.log.servers, **settings})) as consumer:
        for _ in range(TIMES):
            consumer.assign([TopicPartition(writer.log.topic, 0, 1)])
            event = consumer.poll(WAIT_S)
            assert (event.error().code(), event.offset()) == (KafkaError._PARTITION_EOF, 3)


@pytest.mark.extended
@pytest.mark.parametrize("duplicates", [0, 2], ids=["in_its_batch", "later"])
def test_the_position_of_librdkafka_reaches_the_end(writer, duplicates):
    """The position of a librdkafka consumer reaches the end offset of a log that ends with duplicates.

    Libraries that restore state wait for this position, and a group commits it.
    """
    for _ in range(duplicates):
        writer.write(b"first", SAME_EVENT, key=b"kept")
    partition = TopicPartition(writer.log.topic, 0, 0)
    with closing(Consumer({"bootstrap.servers": writer.log.servers, "group.id": "unused"})) as consumer:
        consumer.assign([partition])
        assert consumer.poll(WAIT_S).value() == b"first"

        def is_at_end():
            assert consumer.poll(0.05) is None
            return consumer.position([partition])[0].offset == writer.log.end

        wait_until(is_at_end, "the position is the end offset", timeout_s=WAIT_S)


def test_a_follower_stores_the_empty_batch_and_returns_a_placeholder(cluster, writer):
    writer.write(b"first", SAME_EVENT, key=b"kept")
    topic = writer.log.topic
    with RawConnection(cluster.nodes[cluster.leader(topic) % 3].kafka) as follower:
        shown = read_header(wait_until(lambda: fetch(follower, topic, 3).records, "the follower has the batch", timeout_s=WAIT_S))
        stored = read_header(fetch(follower, topic, 3, min_bytes=0).records)
    assert [(one.is_control, one.record_count, one.next_offset) for one in (shown, stored)] == [(True, 1, 4), (False, 0, 4)]


def test_a_member_of_a_share_group_gets_only_the_records(cluster, writer):
    cluster.configure_group("workers", {"share.auto.offset.reset": "earliest"})
    settings = {"bootstrap.servers": writer.log.servers, "group.id": "workers", "fetch.wait.max.ms": 10}
    with closing(ShareConsumer(settings)) as member:
        member.subscribe([writer.log.topic])

        def polled():
            return [one.error() or one.value() for one in member.poll(0.05)]

        assert wait_until(polled, "the first record", timeout_s=WAIT_S) == [b"first"]
        for _ in range(TIMES):
            writer.write(b"first", SAME_EVENT, key=b"kept")
            assert polled() == []
        writer.keep(b"last")
        assert wait_until(polled, "the last record", timeout_s=WAIT_S) == [b"last"]


@pytest.mark.extended
def test_a_mirror_copies_and_compares_the_empty_batches(writer):
    topic = writer.log.topic
    writer.write(b"first", SAME_EVENT, key=b"kept")
    with Cluster(1) as copy, Admin(copy.bootstrap_servers) as admin, RawConnection(copy.bootstrap_servers) as node:
        control.create(admin, writer.admin, plan_mirror(admin, writer.admin, "copy", MirrorSpec(topics=(topic,))))
        for _ in range(2):
            wait_until(
                lambda: fetch(node, topic, 0).high_watermark == writer.log.end,
                "the mirror has copied everything",
                timeout_s=WAIT_S,
            )
            control.pause(admin, "copy")
            control.resume(admin, "copy")
            writer.write(b"first", SAME_EVENT, key=b"kept")
        wait_until(lambda: fetch(node, topic, 0).high_watermark == writer.log.end, "the mirror has continued", timeout_s=WAIT_S)
        assert checksums(node, topic) == checksums(writer.node, topic)
        control.pause(admin, "copy")
        writer.keep(b"later")  # from offset 3 on, only the source has a record
        ((place, here),) = admin.topics.watermarks(admin.topics.describe(topic).places()).items()
        there = writer.admin.topics.watermarks([place])[place]
        assert find_divergence(admin, writer.admin, place, here._replace(start=3), there) is None
