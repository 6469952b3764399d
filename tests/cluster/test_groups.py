"""Tests of consumer groups with real clients and nodes: killed members and coordinators, rebalances and seeks."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import pairwise

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from quorumlog.testing import LocalCluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.group_member import MemberConfig
from tests.cluster.group_rewinder import ConfluentRewinder, KafkaPythonRewinder, Rewinder, read
from tests.cluster.group_stage import Load, Members, begin_at_zero, coordinator_of
from tests.cluster.leaders import wait_in_sync
from tests.cluster.raw import RawConnection, address_of
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

PARTITIONS = 24
MEMBERS = 6
SESSION_MS, HEARTBEAT_MS = 6_000, 500  # a busy machine lets its members wait for seconds
SETTINGS = {
    "group_min_session_timeout_ms": 1_000,
    "group_initial_rebalance_delay_ms": 200,
    "group_consumer_min_session_timeout_ms": SESSION_MS,
    "group_consumer_session_timeout_ms": SESSION_MS,
    # librdkafka waits only one interval for the response to a heartbeat, and that response waits for the commits before it.
    "group_consumer_min_heartbeat_interval_ms": 2_000,
    "group_consumer_heartbeat_interval_ms": 2_000,
}
PAUSE_MAX_S = 10.0  # generous: a partition whose reader forgot it would stand still until the test gives up


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        yield cluster


def prepare_group(cluster: LocalCluster, name: str, **how: object) -> MemberConfig:
    """Create a topic and a group with committed offsets of 0, and return the configuration for the group's members."""
    config = MemberConfig(cluster.bootstrap_servers, f"readers-{name}", f"read-{name}", **how)  # type: ignore[arg-type]
    create_topic(config.bootstrap, config.topic, partitions=PARTITIONS)
    begin_at_zero(config.bootstrap, config.group, config.topic, PARTITIONS)
    return config


@pytest.mark.sampled(every=2)
@pytest.mark.timeout(600)
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_no_record_is_skipped_when_a_member_and_then_the_coordinator_is_killed(cluster: LocalCluster, protocol: str) -> None:
    """A group reads every acknowledged record, although first a member and then the coordinator is killed.

    The classic group mixes confluent-kafka and kafka-python, and rebalances eagerly.
    """
    is_classic = protocol == "classic"
    timeouts = {"session_ms": SESSION_MS, "heartbeat_ms": HEARTBEAT_MS, "assignor": "range"} if is_classic else {}
    config = prepare_group(cluster, protocol, protocol=protocol, **timeouts)
    with Load(config.bootstrap, config.topic, PARTITIONS) as load, Members(config, PARTITIONS) as members:
        members.start(0, 1, 2)
        members.start(3, 4, 5, client="kafka-python" if is_classic else "confluent")
        members.wait_for(lambda: members.share_all(MEMBERS), "all members share the partitions")
        members.kill(0)
        members.wait_for(lambda: members.share_all(MEMBERS - 1), "the others have taken over what the dead member had")
        _wait_for_new_reads(load, members, "a member was killed")

        coordinator = coordinator_of(config.bootstrap, config.group)
        killed_at = time.monotonic()
        cluster.kill(coordinator)
        _wait_for_new_reads(load, members, "the coordinator was killed")
        _wait_for_new_commits(members, killed_at)
        cluster.start(coordinator)
        wait_in_sync(config.bootstrap, "__consumer_offsets")
        _finish(load, members)


def _wait_for_new_reads(load: Load, members: Members, since: str) -> None:
    """Wait until the group has read a newly produced record from every partition."""
    members.wait_for(lambda: len(load.ends) == PARTITIONS, "each partition has an acknowledged record")
    ends = dict(load.ends)
    members.wait_for(lambda: len(members.read_behind(ends)) == PARTITIONS, f"all partitions are read on after {since}")


def _wait_for_new_commits(members: Members, since: float) -> None:
    """Wait until every member has completed a commit that began after `since`."""
    members.wait_for(
        lambda: all(any(commit.began_at > since for commit in members.commits[member]) for member in members.owned),
        "every member commits again",
    )


def _finish(load: Load, members: Members) -> None:
    """Stop the producer, and assert that the group reads every acknowledged record without errors or offset resets."""
    load.stop()
    last = {partition: end - 1 for partition, end in load.ends.items()}
    members.wait_for(lambda: len(members.read_behind(last)) == PARTITIONS, "everything is read to its end")
    assert load.failed == []
    assert members.errors == []
    assert members.skipped(load.ends) == {}


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_rebalance_moves_only_what_must_move(cluster: LocalCluster, protocol: str) -> None:
    """A restarted static member moves no partition, and a new member takes only its fair share.

    The members have the default session timeout, and use cooperative-sticky assignment or KIP-848.
    """
    timeouts = {"heartbeat_ms": HEARTBEAT_MS, "assignor": "cooperative-sticky"} if protocol == "classic" else {}
    config = prepare_group(cluster, f"few-moves-{protocol}", protocol=protocol, **timeouts)
    _set_session_timeout(config, 45_000)
    with Load(config.bootstrap, config.topic, PARTITIONS) as load, Members(config, PARTITIONS) as members:
        members.start(*range(MEMBERS), instance="static-{number}")
        members.wait_for(lambda: members.share_all(MEMBERS), "all members share the partitions")
        _wait_for_new_reads(load, members, "the group came together")
        before, began_at = dict(members.owned), time.monotonic()
        members.given_up.clear()

        stop = members.kill if protocol == "classic" else members.leave  # KIP-848: the dead keep their id for the session timeout
        stop(0)
        members.start(0, instance="static-{number}")
        members.wait_for(lambda: members.owned.get(0) == before[0], "the member that came back has what it had")
        assert [number for number, _ in members.given_up if number] == [], "a static member that comes back moves nothing"
        assert members.owned == before
        members.given_up.clear()

        members.start(MEMBERS, instance="static-{number}")
        members.wait_for(lambda: members.share_all(MEMBERS + 1), "the new member has its share")
        moved = members.owned[MEMBERS]
        given_up = sorted(partition for _, partition in members.given_up)
        # What classic members give up is decided by a client, which may exchange some more.
        assert given_up == moved if protocol == "consumer" else set(given_up) >= set(moved)
        assert len(moved) == PARTITIONS // (MEMBERS + 1), "the new member takes the least that is fair"
        _wait_for_new_reads(load, members, "a member has joined")
        _finish(load, members)
        kept = set(range(PARTITIONS)) - set(given_up) - set(before[0])
        assert kept
        _check_read_without_pause(members, kept, began_at)


def _set_session_timeout(config: MemberConfig, session_ms: int) -> None:
    """Set the group's `consumer.session.timeout.ms`, which affects only KIP-848 members."""
    entry = ConfigEntry("consumer.session.timeout.ms", str(session_ms), incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.GROUP, config.group, incremental_configs=[entry])
    admin = AdminClient({"bootstrap.servers": config.bootstrap})  # must live until the answer is there
    admin.incremental_alter_configs([resource])[resource].result(20)


def _check_read_without_pause(members: Members, partitions: set[int], since: float) -> None:
    """Assert that after `since`, a single member read each partition without repeats, gaps or long pauses."""
    for partition in partitions:
        readings = [reading for reading in members.readings if reading.partition == partition and reading.at > since]
        assert len({reading.member for reading in readings}) == 1
        for earlier, later in pairwise(readings):
            assert later.first == earlier.last + 1, f"{partition} is read anew: {earlier}, {later}"
            assert later.at - earlier.at < PAUSE_MAX_S, f"{partition} stood still: {earlier}, {later}"


# --- groups that rewind

REWOUND, RECORDS, FIRST_MS = "rewound", 100, 1_600_000_000_000  # records of each partition
BOTH = (0, 1)
GROUPS = 10


@pytest.mark.extended
def test_ten_groups_that_rewind_do_not_disturb_each_other(cluster: LocalCluster) -> None:
    """Ten groups seek and commit in one topic at the same time, and each sees only its own positions and offsets.

    They seek by offset, by time, to the start and to the end, with both protocols and two client libraries.
    """
    bootstrap = cluster.bootstrap_servers
    kept = {"min.insync.replicas": "2", "retention.ms": "-1"}  # records of 2020 would be gone at the next look of retention
    create_topic(bootstrap, REWOUND, partitions=len(BOTH), config=kept)
    producer = Producer({"bootstrap.servers": bootstrap})
    for offset in range(RECORDS):
        for partition in BOTH:
            producer.produce(REWOUND, b"%d" % offset, partition=partition, timestamp=FIRST_MS + offset)
    assert producer.flush(30) == 0
    with ThreadPoolExecutor(GROUPS) as pool:
        seen = list(pool.map(lambda index: _rewind(bootstrap, index), range(GROUPS)))
    assert seen == [_expected(index) for index in range(GROUPS)]

    cluster.kill(1)
    for index in range(GROUPS):
        wait_until(partial(_is_loaded, cluster, f"rewinder-{index}"))
    assert {index: _committed(bootstrap, index) for index in range(GROUPS)} == {index: [index, index] for index in range(GROUPS)}
    cluster.start(1)


def _is_loaded(cluster: LocalCluster, group: str) -> bool:
    """Return whether the group's coordinator is running and has loaded the group's offsets."""
    with RawConnection(address_of(cluster, cluster.coordinator(group))) as node:
        return bool(node.ask("offset_fetch", 7, group_id=group, topics=None).error_code == ErrorCode.none)


def _rewinder(bootstrap: str, index: int) -> Rewinder:
    group = f"rewinder-{index}"
    if index % 3 == 2:
        return KafkaPythonRewinder(bootstrap, group, REWOUND, BOTH)
    return ConfluentRewinder(bootstrap, group, REWOUND, ("classic", "consumer")[index % 3], BOTH)


def _rewind(bootstrap: str, index: int) -> list[object]:
    """Run one group through all seeks, and return the offsets that it read and committed after each."""
    begin_at_zero(bootstrap, f"rewinder-{index}", REWOUND, len(BOTH))
    rewinder, seen = _rewinder(bootstrap, index), list[object]()
    for go, count in _steps(rewinder, index):
        go()
        seen.append(read(rewinder, BOTH, count))
        rewinder.commit(index + count)
        seen.append(rewinder.committed())
    rewinder.to_end()
    assert rewinder.positions() == [RECORDS, RECORDS]
    assert list(rewinder.poll()) == []
    rewinder.commit(index)
    rewinder.close()
    return seen


def _steps(rewinder: Rewinder, index: int) -> Iterator[tuple[Callable[[], None], int]]:
    """Yield pairs of a seek action and the number of records to read after that seek."""
    yield (lambda: None), 10 + index  # as it is assigned
    yield partial(rewinder.to_offset, 3 * index), 5
    yield partial(rewinder.to_time, FIRST_MS + 50 + index), RECORDS - 50 - index
    yield rewinder.to_start, RECORDS


def _expected(index: int) -> list[object]:
    starts = [(0, 10 + index), (3 * index, 5), (50 + index, RECORDS - 50 - index), (0, RECORDS)]
    return [
        each
        for start, count in starts
        for each in ({partition: list(range(start, start + count)) for partition in BOTH}, [index + count] * 2)
    ]


def _committed(bootstrap: str, index: int) -> list[int]:
    """Return the committed offsets of the group with this index, as an admin client fetches them."""
    request = ConsumerGroupTopicPartitions(f"rewinder-{index}", [TopicPartition(REWOUND, partition) for partition in BOTH])
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})  # must live until the answer is there
    answer = admin.list_consumer_group_offsets([request], request_timeout=30)
    return [place.offset for place in answer[request.group_id].result(40).topic_partitions]
