"""Tests of the Fetch API: versions, long polling, size limits, offsets inside batches, epochs and leader hints."""

import struct
import threading
import time
from collections.abc import Iterator
from typing import Any
from uuid import UUID

import pytest

from quorumlog.node.api_table import API_TABLE
from quorumlog.testing import Cluster
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID
from tests.cluster.leaders import STEADY
from tests.cluster.own_topic import leader, topic, wait_committed
from tests.cluster.raw import (
    KEYS,
    RawConnection,
    address_of,
    batch,
    bugs_in,
    create,
    describe,
    fetch,
    fetch_body,
    framed,
    leader_of,
    other_than,
    produce,
    produce_body,
    produce_values,
    to_leader,
    values_of,
)
from tests.support.waiting import wait_until

__all__ = ["leader", "topic"]  # fixtures

FETCH_VERSIONS = range(4, 19)
PRODUCE_VERSIONS = range(3, 14)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings=STEADY | {"leader_rebalance_interval_s": 0}) as cluster:
        yield cluster
        assert not bugs_in(cluster)


def later(delay_s: float, action: Any) -> threading.Timer:
    timer = threading.Timer(delay_s, action)
    timer.start()
    return timer


# --- versions


@pytest.mark.parametrize("version", FETCH_VERSIONS)
def test_every_version_is_served(cluster: Cluster, version: int) -> None:
    """Every version of Fetch returns the same records, with the topic name or id and the offsets that it supports."""
    name = f"fetched-{version}"
    topic_id = create(cluster, name).topic_id
    with to_leader(cluster, name) as node:
        produce_values(node, name, b"one", b"two")
        answer = node.ask("fetch", version, **fetch_body(name, 0, topic_id=topic_id))
        found = answer.responses[0]
        assert (found.topic, found.topic_id) == (("", topic_id) if version >= 13 else (name, NO_TOPIC_ID))
        partition = found.partitions[0]
        assert values_of(partition.records) == [(0, b"one"), (1, b"two")]
        assert (partition.error_code, partition.high_watermark, partition.last_stable_offset) == (ErrorCode.none, 2, 2)
        assert partition.log_start_offset == (0 if version >= 5 else -1)
        assert answer.session_id == 0


@pytest.mark.parametrize("version", PRODUCE_VERSIONS)
def test_every_version_produces(cluster: Cluster, version: int) -> None:
    """Every version of Produce stores a batch and returns its offset, and from version 5 on the log start offset."""
    name = f"produced-{version}"
    topic_id = create(cluster, name).topic_id
    with to_leader(cluster, name) as node:
        body = produce_body(name, batch(b"one", b"two"))
        body["topic_data"][0]["topic_id"] = topic_id
        for base in (0, 2):
            answer = node.ask("produce", version, **body).responses[0]
            partition = answer.partition_responses[0]
            assert (partition.error_code, partition.base_offset) == (ErrorCode.none, base)
            assert partition.log_start_offset == (0 if version >= 5 else -1)
            assert partition.log_append_time_ms == -1
        assert answer.topic_id == (topic_id if version >= 13 else NO_TOPIC_ID)
        assert [value for _, value in values_of(fetch(node, name, 0).records)] == [b"one", b"two"] * 2


def test_unknown_topic_ids_and_names_have_different_error_codes(cluster: Cluster, topic: str, leader: RawConnection) -> None:
    """Fetch and Produce return different error codes for an unknown topic id and an unknown topic name."""
    unknown = UUID(int=0xBEEF)
    answer = leader.ask("fetch", 13, **fetch_body(topic, 0, topic_id=unknown)).responses[0]
    assert (answer.topic_id, answer.partitions[0].error_code) == (unknown, ErrorCode.unknown_topic_id)
    assert fetch(leader, "nowhere", 0).error_code == ErrorCode.unknown_topic_or_partition
    assert fetch(leader, topic, 0, partition=9).error_code == ErrorCode.unknown_topic_or_partition
    body = produce_body(topic, batch(b"x"))
    body["topic_data"][0]["topic_id"] = unknown
    answer = leader.ask("produce", 13, **body).responses[0]
    assert (answer.topic_id, answer.partition_responses[0].error_code) == (unknown, ErrorCode.unknown_topic_id)
    assert produce(leader, "nowhere", batch(b"x")).error_code == ErrorCode.unknown_topic_or_partition


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("version", FETCH_VERSIONS)
def test_a_fetch_session_returns_only_changes(topic: str, leader: RawConnection, version: int) -> None:
    """From version 7 on, a fetch session returns only changes, and rejects a wrong session epoch or id (KIP-227)."""
    produce_values(leader, topic, b"x")
    topic_id = leader.ask("metadata", 12, topics=[{"name": topic}]).topics[0].topic_id
    answer = leader.ask("fetch", version, **fetch_body(topic, 0, topic_id=topic_id, session_epoch=-1))
    assert (answer.error_code, answer.session_id, len(answer.responses)) == (ErrorCode.none, 0, 1)
    if version < 7:
        return
    begun = leader.ask("fetch", version, **fetch_body(topic, 1, topic_id=topic_id, session_epoch=0))
    assert begun.session_id > 0 and len(begun.responses) == 1
    step = fetch_body(topic, 1, session_id=begun.session_id) | {"topics": []}
    assert leader.ask("fetch", version, **step | {"session_epoch": 1}).responses == ()
    produce_values(leader, topic, b"y")
    wait_committed(leader, topic, 2)
    answer = leader.ask("fetch", version, **step | {"session_epoch": 2})
    assert values_of(answer.responses[0].partitions[0].records) == [(1, b"y")]
    answer = leader.ask("fetch", version, **step | {"session_epoch": 2})
    assert (answer.error_code, len(answer.responses)) == (ErrorCode.invalid_fetch_session_epoch, 0)
    answer = leader.ask("fetch", version, **step | {"session_epoch": 3, "session_id": begun.session_id ^ 1})
    assert (answer.error_code, len(answer.responses)) == (ErrorCode.fetch_session_id_not_found, 0)


@pytest.mark.parametrize("version", [4, 11, 12])
def test_a_fetch_of_a_broker_is_refused(topic: str, leader: RawConnection, version: int) -> None:
    """A Fetch with a broker's replica id is rejected, so that no client can read above the high watermark.

    quorumlog's followers replicate with another protocol.
    """
    answer = leader.ask("fetch", version, **fetch_body(topic, 0, replica_id=2))
    assert answer.responses[0].partitions[0].error_code == ErrorCode.invalid_request
    assert fetch(leader, topic, 0, replica_id=-2).error_code == ErrorCode.none


# --- waiting


def test_a_fetch_waits_for_records(cluster: Cluster, topic: str, leader: RawConnection) -> None:
    """A waiting fetch returns as soon as a record arrives, long before `max_wait_ms`."""
    with to_leader(cluster, topic) as other:
        started = time.monotonic()
        timer = later(0.3, lambda: produce_values(other, topic, b"woken"))
        answer = fetch(leader, topic, 0, max_wait_ms=10_000)
        assert 0.25 < time.monotonic() - started < 5
        assert values_of(answer.records) == [(0, b"woken")]
        timer.join()


def test_a_fetch_waits_no_longer_than_it_says(topic: str, leader: RawConnection) -> None:
    """A fetch that finds no records returns empty after `max_wait_ms`, or at once if the wait is not positive."""
    for wait_ms in (0, -5, 400):
        started = time.monotonic()
        answer = fetch(leader, topic, 0, max_wait_ms=wait_ms)
        waited = time.monotonic() - started
        assert (answer.error_code, answer.records or b"") == (ErrorCode.none, b"")
        assert wait_ms / 1000 - 0.01 <= waited < max(0, wait_ms / 1000) + 5


def test_a_fetch_waits_for_min_bytes(cluster: Cluster, topic: str, leader: RawConnection) -> None:
    """A fetch waits until `min_bytes` are available, or returns the available records after `max_wait_ms`."""
    one = batch(b"x" * 1000)
    with to_leader(cluster, topic) as other:
        leader.send("fetch", 12, **fetch_body(topic, 0, min_bytes=3 * len(one), max_wait_ms=10_000))
        for _ in range(3):
            assert produce(other, topic, one).error_code == ErrorCode.none
        assert len(values_of(leader.receive().responses[0].partitions[0].records)) == 3
    started = time.monotonic()
    assert len(values_of(fetch(leader, topic, 0, min_bytes=2**31 - 1, max_bytes=2**31 - 1, max_wait_ms=300).records)) == 3
    assert time.monotonic() - started >= 0.29


def test_min_bytes_is_capped_at_max_bytes(topic: str, leader: RawConnection) -> None:
    """A fetch whose `min_bytes` exceeds its `max_bytes` returns as soon as `max_bytes` are available, as in Kafka."""
    produce_values(leader, topic, b"x" * 5000)
    started = time.monotonic()
    answer = fetch(leader, topic, 0, min_bytes=1_000_000, max_bytes=1000, max_wait_ms=10_000)
    assert len(values_of(answer.records)) == 1
    assert time.monotonic() - started < 5


def test_an_error_does_not_wait(topic: str, leader: RawConnection) -> None:
    """A fetch returns without waiting if any of its partitions has an error."""
    body = fetch_body(topic, 0, max_wait_ms=10_000)
    body["topics"][0]["partitions"].append(body["topics"][0]["partitions"][0] | {"partition": 77})
    started = time.monotonic()
    partitions = leader.ask("fetch", 12, **body).responses[0].partitions
    assert {one.partition_index: ErrorCode(one.error_code) for one in partitions} == {
        0: ErrorCode.none,
        77: ErrorCode.unknown_topic_or_partition,
    }
    assert time.monotonic() - started < 5


def test_a_deleted_topic_ends_the_wait(cluster: Cluster, topic: str, leader: RawConnection) -> None:
    """A waiting fetch returns with an error as soon as its topic is deleted."""
    with to_leader(cluster, topic) as other:
        timer = later(0.2, lambda: other.ask("delete_topics", 3, topic_names=[topic], timeout_ms=5000))
        started = time.monotonic()
        answer = fetch(leader, topic, 0, max_wait_ms=10_000)
        timer.join()
    assert answer.error_code in (ErrorCode.unknown_topic_or_partition, ErrorCode.not_leader_or_follower)
    assert time.monotonic() - started < 5


# --- limits


def test_limits_of_a_partition_and_of_an_answer(cluster: Cluster) -> None:
    """A fetch respects the partition's and the response's size limits, but always returns at least one batch."""
    create(cluster, "limited", partitions=1)
    one = batch(b"x" * 1000)
    with to_leader(cluster, "limited") as node:
        for _ in range(5):
            produce(node, "limited", one)
        assert len(values_of(fetch(node, "limited", 0, partition_max_bytes=1).records)) == 1
        assert len(values_of(fetch(node, "limited", 0, max_bytes=1).records)) == 1
        assert len(values_of(fetch(node, "limited", 0, max_bytes=0).records)) == 1
        assert len(values_of(fetch(node, "limited", 0, partition_max_bytes=len(one) * 2 + 10).records)) == 2
        assert len(values_of(fetch(node, "limited", 0, max_bytes=len(one) * 3).records)) == 3
        assert len(values_of(fetch(node, "limited", 3).records)) == 2


def test_the_partitions_of_a_fetch_share_max_bytes(cluster: Cluster) -> None:
    """The partitions of a fetch share `max_bytes` in request order, and a repeated partition uses its last entry."""
    assignments = [{"partition_index": index, "broker_ids": [1, 2]} for index in (0, 1)]
    with RawConnection(address_of(cluster, 1)) as node:
        new = {"name": "shared", "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        node.ask("create_topics", 7, topics=[new], timeout_ms=10_000)
        one = batch(b"x" * 1000)
        for partition in (0, 0, 1, 1):
            wait_until(lambda partition=partition: not produce(node, "shared", one, partition=partition).error_code)  # type: ignore[misc]
        wanted = fetch_body("shared", 0)["topics"][0]["partitions"][0]
        body = fetch_body("shared", 0, max_bytes=len(one) * 3)
        body["topics"][0]["partitions"] = [wanted | {"partition": 1}, wanted]
        partitions = node.ask("fetch", 12, **body).responses[0].partitions
        assert [(found.partition_index, len(values_of(found.records))) for found in partitions] == [(1, 2), (0, 1)]
        body["topics"][0]["partitions"] = [wanted, wanted, wanted | {"fetch_offset": 1}]
        partitions = node.ask("fetch", 12, **body).responses[0].partitions
        assert [values_of(found.records)[0][0] for found in partitions] == [1]


def test_an_offset_inside_a_batch_gets_the_whole_batch(topic: str, leader: RawConnection) -> None:
    """A fetch from an offset inside a batch returns the entire batch, unchanged after its first 16 bytes.

    The client skips the records before its offset.
    """
    sent = batch(b"0", b"1", b"2", b"3")
    produce(leader, topic, sent)
    produce_values(leader, topic, b"4")
    for offset in range(4):
        answer = fetch(leader, topic, offset)
        assert [found for found, _ in values_of(answer.records)] == [0, 1, 2, 3, 4]
        assert answer.records[16 : len(sent)] == sent[16:]
    assert [found for found, _ in values_of(fetch(leader, topic, 4).records)] == [4]


def test_offsets_outside_the_log(topic: str, leader: RawConnection) -> None:
    """A fetch at the log end succeeds, and a fetch beyond the end or before the start gets OFFSET_OUT_OF_RANGE."""
    produce_values(leader, topic, b"0", b"1")
    assert fetch(leader, topic, 2).error_code == ErrorCode.none
    for offset in (3, -1, 2**63 - 1, -(2**63)):
        assert fetch(leader, topic, offset).error_code == ErrorCode.offset_out_of_range


@pytest.mark.parametrize("isolation", [0, 1])
def test_both_isolations_see_what_is_committed(topic: str, leader: RawConnection, isolation: int) -> None:
    """Without transactions, both isolation levels return the same records and no aborted transactions."""
    produce_values(leader, topic, b"x")
    answer = fetch(leader, topic, 0, isolation_level=isolation)
    assert (values_of(answer.records), answer.last_stable_offset) == ([(0, b"x")], 1)
    assert answer.aborted_transactions == (() if isolation else None), "null is for who did not ask"
    assert fetch(leader, "nowhere", 0, isolation_level=isolation).aborted_transactions == ()


def test_what_is_not_committed_is_not_read(cluster: Cluster) -> None:
    """While the followers are paused, a record that was acknowledged early is not visible to consumers."""
    topic = "acknowledged-early"
    create(cluster, topic, quorumlog_early_acks_enable="true")
    with to_leader(cluster, topic) as node:
        leader = leader_of(cluster, topic)
        others = [one.node_id for one in cluster.nodes if one.node_id != leader]
        produce_values(node, topic, b"safe")
        wait_committed(node, topic, 1)
        for other in others:
            cluster.pause(other)
        try:
            stored = produce(node, topic, batch(b"not yet"), acks=1)
            assert (stored.error_code, stored.base_offset) == (ErrorCode.none, 1)
            answer = fetch(node, topic, 0)
            assert (values_of(answer.records), answer.high_watermark) == ([(0, b"safe")], 1)
            assert (fetch(node, topic, 1).error_code, fetch(node, topic, 1).records or b"") == (ErrorCode.none, b"")
        finally:
            for other in others:
                cluster.resume(other)
        cluster.wait_ready()
    with to_leader(cluster, topic) as node:
        wait_until(lambda: produce(node, topic, batch(b"after")).error_code == ErrorCode.none)


# --- epochs and leaders


def test_a_fetch_with_a_wrong_leader_epoch_is_refused(cluster: Cluster, topic: str, leader: RawConnection) -> None:
    """A fetch with an older leader epoch is fenced, and a fetch with a newer one gets UNKNOWN_LEADER_EPOCH."""
    epoch = describe(cluster.nodes[0].kafka, topic).partitions[0].leader_epoch
    assert fetch(leader, topic, 0, current_leader_epoch=epoch).error_code == ErrorCode.none
    assert fetch(leader, topic, 0, current_leader_epoch=epoch + 1).error_code == ErrorCode.unknown_leader_epoch
    if epoch > 0:
        assert fetch(leader, topic, 0, current_leader_epoch=epoch - 1).error_code == ErrorCode.fenced_leader_epoch


def test_a_node_that_is_not_the_leader_names_the_leader(cluster: Cluster) -> None:
    """A NOT_LEADER_OR_FOLLOWER error names the current leader and its epoch (KIP-951).

    The leader's address is included from Fetch version 16 and Produce version 10 on.
    """
    topic = "alone"
    create(cluster, topic, replicas=1)
    leader = leader_of(cluster, topic)
    epoch = describe(address_of(cluster, leader), topic).partitions[0].leader_epoch
    host, _, port = address_of(cluster, leader).rpartition(":")
    topic_id = describe(address_of(cluster, leader), topic).topic_id
    with RawConnection(address_of(cluster, other_than(cluster, leader))) as node:
        for version in (12, 15, 16, 18):
            answer = node.ask("fetch", version, **fetch_body(topic, 0, topic_id=topic_id))
            partition = answer.responses[0].partitions[0]
            assert partition.error_code == ErrorCode.not_leader_or_follower
            assert (partition.current_leader.leader_id, partition.current_leader.leader_epoch) == (leader, epoch)
            endpoints = [(one.node_id, one.host, one.port) for one in answer.node_endpoints]
            assert endpoints == ([(leader, host, int(port))] if version >= 16 else [])
        for version in (9, 10, 12):
            answer = node.ask("produce", version, **produce_body(topic, batch(b"x")))
            partition = answer.responses[0].partition_responses[0]
            assert partition.error_code == ErrorCode.not_leader_or_follower
            hint = (partition.current_leader.leader_id, partition.current_leader.leader_epoch)
            assert hint == ((leader, epoch) if version >= 10 else (-1, -1))
            endpoints = [(one.node_id, one.host, one.port) for one in answer.node_endpoints]
            assert endpoints == ([(leader, host, int(port))] if version >= 10 else [])


def test_a_change_of_leader_under_a_waiting_fetch(cluster: Cluster, topic: str) -> None:
    """A leader change ends a waiting fetch, and the new leader reports where a consumer's old epoch diverges."""
    old = leader_of(cluster, topic)
    with to_leader(cluster, topic) as node:
        produce_values(node, topic, b"0", b"1")
        before = describe(address_of(cluster, old), topic).partitions[0].leader_epoch
        node.send("fetch", 12, **fetch_body(topic, 2, max_wait_ms=20_000))
        stopping = later(0.1, lambda: cluster.stop(old))
        started = time.monotonic()
        try:
            answer = node.receive().responses[0].partitions[0]
            assert answer.error_code in (ErrorCode.not_leader_or_follower, ErrorCode.fenced_leader_epoch)
            assert answer.current_leader.leader_id not in (old, -1)
        except ConnectionError:
            pass  # closed with the node, which is an answer too
        assert time.monotonic() - started < 10
        stopping.join()
    cluster.start(old)
    with to_leader(cluster, topic) as node:
        wait_until(lambda: produce(node, topic, batch(b"2")).error_code == ErrorCode.none)
        now = describe(address_of(cluster, leader_of(cluster, topic)), topic).partitions[0].leader_epoch
        assert now > before
        assert fetch(node, topic, 0, current_leader_epoch=before).error_code == ErrorCode.fenced_leader_epoch
        same = fetch(node, topic, 2, last_fetched_epoch=before)
        assert (same.diverging_epoch.epoch, [value for _, value in values_of(same.records)]) == (-1, [b"2"])
        parted = fetch(node, topic, 3, last_fetched_epoch=before)
        assert (parted.error_code, parted.diverging_epoch.epoch, parted.diverging_epoch.end_offset) == (0, before, 2)
        assert not parted.records
        headers = fetch(node, topic, 0).records
        assert read_header(headers).leader_epoch == before
        assert read_header(headers, read_header(headers).size).leader_epoch == now


@pytest.mark.slow
def test_the_end_does_not_go_back_when_the_leader_changes(cluster: Cluster, topic: str) -> None:
    """After a failover, ListOffsets returns a retriable error or the full end offset, but never a lower offset.

    A new leader may not know the high watermark at once.
    """
    old = leader_of(cluster, topic)
    with to_leader(cluster, topic) as node:
        for turn in range(20):
            produce_values(node, topic, b"%d" % turn)
        cluster.kill(old)
    seen: list[int] = []
    deadline = time.monotonic() + 30  # a busy machine elects slowly
    while time.monotonic() < deadline and (not seen or seen[-1] != 20):
        try:
            with RawConnection(address_of(cluster, leader_of(cluster, topic))) as node:
                wanted = {"partition_index": 0, "timestamp": -1, "current_leader_epoch": -1}
                topics = [{"name": topic, "partitions": [wanted]}]
                found = node.ask("list_offsets", 7, replica_id=-1, topics=topics).topics[0].partitions[0]
        except OSError:
            continue
        if found.error_code == ErrorCode.none:
            seen.append(found.offset)
        else:
            assert found.error_code in (ErrorCode.offset_not_available, ErrorCode.not_leader_or_follower)
    cluster.start(old)
    assert set(seen) == {20}


# --- pipelining


def test_answers_come_in_the_order_of_the_requests(topic: str, leader: RawConnection) -> None:
    """Pipelined requests of different APIs on one connection get their responses in request order."""
    leader.send("produce", 9, **produce_body(topic, batch(b"0")))
    leader.send("metadata", 12, topics=[{"name": topic}])
    leader.send("fetch", 12, **fetch_body(topic, 0, max_wait_ms=200))
    leader.send("produce", 9, answered=False, **produce_body(topic, batch(b"1"), acks=0))
    leader.send("api_versions", 3, client_software_name="raw", client_software_version="1")
    leader.send("produce", 9, **produce_body(topic, batch(b"2")))
    leader.send("fetch", 12, **fetch_body(topic, 2, max_wait_ms=2000))
    names = [type(leader.receive()).__name__ for _ in range(6)]
    assert names == [f"{name}Response" for name in ("Produce", "Metadata", "Fetch", "ApiVersions", "Produce", "Fetch")]
    assert [value for _, value in values_of(fetch(leader, topic, 0).records)] == [b"0", b"1", b"2"]


def test_a_hundred_produces_in_flight_keep_their_order(topic: str, leader: RawConnection) -> None:
    """A hundred pipelined Produce requests get offsets in the order in which they were sent."""
    for index in range(100):
        leader.send("produce", 9, **produce_body(topic, batch(b"%d" % index)))
    offsets = [leader.receive().responses[0].partition_responses[0].base_offset for _ in range(100)]
    assert offsets == list(range(100))


def test_api_versions_lists_the_supported_ranges(cluster: Cluster, leader: RawConnection) -> None:
    """Every version of ApiVersions lists the version ranges of `API_TABLE`, with Produce starting at version 0."""

    offered = {key: (api.versions[0], api.versions[-1]) for key, api in API_TABLE.items()}
    del offered[KEYS["perform_action"]]  # only our own tools are offered it
    assert offered[KEYS["produce"]] == (PRODUCE_VERSIONS[0], PRODUCE_VERSIONS[-1])
    offered[KEYS["produce"]] = (0, PRODUCE_VERSIONS[-1])  # older versions of librdkafka compress only if v0 is listed
    for version in range(5):
        answer = leader.ask("api_versions", version, client_software_name="raw", client_software_version="1")
        assert {api.api_key: (api.min_version, api.max_version) for api in answer.api_keys} == offered
    assert offered[KEYS["fetch"]] == (FETCH_VERSIONS[0], FETCH_VERSIONS[-1])


@pytest.mark.parametrize("version", [0, 1, 2])
def test_produce_versions_that_are_only_listed_close_the_connection(leader: RawConnection, version: int) -> None:
    header = struct.pack(">hhih", KEYS["produce"], version, 1, -1)
    body = struct.pack(">hii", 1, 1000, 0)  # acks, timeout, no topics
    leader.send_bytes(framed(header + body))
    assert leader.is_closed()
