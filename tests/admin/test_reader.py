"""Tests of `Reader` with transaction markers, offset gaps, recreated topics and custom librdkafka settings."""

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition, Unavailable
from quorumlog.admin.records import gapless
from quorumlog.admin.records.continuity import Position, RecordsDeleted, RecordsLost, TopicReplaced, TopicWatch
from quorumlog.admin.records.positions import ENDLESS, Span
from quorumlog.admin.records.reading import Polled, Reader
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as found:
        yield found


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as found:
        yield found


def fill(cluster, topic, count):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for number in range(count):
        producer.produce(topic, b"%d" % number)
    assert producer.flush(30) == 0
    return TopicPartition(topic, 0)


def poll_until(reader, is_reached):
    def expected_poll():
        polled = reader.poll()
        return polled if is_reached(polled) else None

    return wait_until(expected_poll, "a poll has the expected result", timeout_s=30, pause_s=0)


def test_a_read_reaches_its_end_past_markers_but_not_past_an_open_transaction(cluster):
    partition, settings = fill(cluster, cluster.create_topic(), 2), {"bootstrap.servers": cluster.bootstrap_servers}
    producer = Producer(settings | {"transactional.id": partition.topic})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(partition.topic, b"aborted")
    assert producer.flush(30) == 0
    with Reader(settings) as reader:
        assert reader.span_of(partition) == Span(0, 2)
        with pytest.raises(Unavailable, match="sends no records"):
            list(reader.read({partition: Span(2, 3)}, quiet_s=0.5))
        producer.abort_transaction(30)
        assert [one.value() for one in reader.read({partition: Span(0, 4)})] == [b"0", b"1"]
        assert [one.value() for one in reader.read({partition: Span(0, 1)})] == [b"0"]
        reader.assign({partition: Span(0, ENDLESS)})
        poll_until(reader, lambda polled: polled.positions.get(partition) == Position(4))


def test_a_gap_is_explained_by_deleted_or_by_lost_records(cluster, admin):
    partition = fill(cluster, cluster.create_topic(), 10)
    admin.topics.delete_records({partition: 4})
    with Reader(admin.servers) as reader:
        with pytest.raises(RecordsDeleted, match="deleted offsets 1 to 3 before they were read"):
            list(reader.read({partition: Span(1, 10)}))
        with pytest.raises(RecordsLost, match="does not continue at offset 20; it has 4 to 10"):
            list(reader.read({partition: Span(20, ENDLESS)}))
    skipped = []
    with Reader({"bootstrap.servers": cluster.bootstrap_servers, "stats_cb": print}) as reader:
        assert [one.offset() for one in reader.follow({partition: Span(1, 10)}, 30, skipped.append)] == [*range(4, 10)]
    assert [deleted.offsets for deleted in skipped] == [range(1, 4)]


@pytest.fixture
def gap_with_records(cluster, admin, monkeypatch):
    """Return a topic whose partition 0 has two records, and whose partition 1 reports a gap in the same poll as the last one."""
    topic = cluster.create_topic(partitions=2)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for number in (0, 0, 1, 1):
        producer.produce(topic, b"", partition=number)
    assert producer.flush(30) == 0
    admin.topics.delete_records({TopicPartition(topic, 1): 2})
    poll = Reader.poll

    def joined_poll(reader):
        joined = Polled([], {}, {}, {})

        def has_both():
            polled = poll(reader)
            joined.records.extend(polled.records)
            joined.gaps.update(polled.gaps)
            return len(joined.records) == 2 and joined.gaps

        wait_until(has_both, pause_s=0)
        return joined

    monkeypatch.setattr(Reader, "poll", joined_poll)
    return topic


def test_the_records_of_a_poll_come_before_the_error_at_its_gap(admin, gap_with_records):
    with Reader(admin.servers) as reader:
        batches = reader.batches({TopicPartition(gap_with_records, number): Span(0, 2) for number in range(2)})
        assert [record.offset() for record in next(batches)] == [0, 1]
        with pytest.raises(RecordsDeleted):
            next(batches)


def test_a_copy_has_its_last_records_if_a_gap_completes_it(admin, gap_with_records):
    reading = gapless.TopicReading(admin, gap_with_records, {0: Span(0, 2), 1: Span(0, 2)}, print)
    assert [block.offsets for block in reading.blocks()] == [[0, 1]]
    assert reading.deleted == [(TopicPartition(gap_with_records, 1), range(2))]


def test_an_endless_pass_stops_if_its_topic_is_created_again(cluster, admin):
    partition = fill(cluster, cluster.create_topic(), 3)
    watch = TopicWatch.of(admin, [partition.topic])
    cluster.delete_topic(partition.topic)
    fill(cluster, cluster.create_topic(partition.topic), 5)
    with Reader(admin.servers, watch=watch) as reader, pytest.raises(TopicReplaced):
        next(reader.follow({partition: Span(3, ENDLESS)}))


def test_a_copy_takes_no_records_of_a_topic_that_was_created_again(cluster, admin):
    topic = fill(cluster, cluster.create_topic(), 3).topic
    reading = gapless.TopicReading(admin, topic, gapless.stable_spans(admin, topic, print), print)
    cluster.delete_topic(topic)
    fill(cluster, cluster.create_topic(topic), 3)
    with pytest.raises(TopicReplaced):
        next(reading.blocks())
