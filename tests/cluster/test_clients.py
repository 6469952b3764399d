"""Tests of producing, consuming and administration with unmodified Kafka client libraries and kcat."""

import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import STEADY, busiest_leader
from tests.cluster.libraries import BEGINNING, END, LIBRARIES, KafkaPython, Library, Message, Refused
from tests.cluster.raw import RawConnection, bugs_in, create, leader_of
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

COMPRESSIONS = [None, "gzip", "snappy", "lz4", "zstd"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings=STEADY | {"num_partitions": 2, "leader_rebalance_interval_s": 0}) as cluster:
        yield cluster
        assert not bugs_in(cluster)


@pytest.fixture
def connect(cluster: Cluster) -> Iterator[Callable[[str], Library]]:
    """A function that connects a client library by name. kafka-python's admin client is closed after the test."""

    def make(name: str) -> Library:
        library = LIBRARIES[name](cluster.bootstrap_servers)
        if isinstance(library, KafkaPython):
            stack.callback(library.close)
        return library

    with ExitStack() as stack:
        yield make


@pytest.fixture(params=LIBRARIES)
def library(connect: Callable[[str], Library], request: pytest.FixtureRequest) -> Library:
    return connect(request.param)


@pytest.fixture
def topic(cluster: Cluster, request: pytest.FixtureRequest) -> str:
    """The name of a new topic with two partitions for this test."""
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)[:200]
    create(cluster, name, partitions=2, retention_ms="-1")  # the tests use old timestamps
    return name


# --- records


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("compression", COMPRESSIONS)
def test_records_come_back_as_they_were_sent(library: Library, topic: str, compression: str | None) -> None:
    """Keys, values, nulls, headers and timestamps are read back unchanged, with every library and compression."""
    sent = [
        Message(b"value", b"key", (("name", b"value"), ("name", b""), ("\u00e4", b"\x00\xff")), 1_600_000_000_123),
        Message(None, b"tombstone", (), 1_600_000_000_124),
        Message(b"no key", None, (), 1_600_000_000_122),
        Message(b"", b"", (), 1_600_000_000_125),
        *(Message(b"x" * 1000, b"%d" % index, (), 1_600_000_001_000 + index) for index in range(50)),
    ]
    places = library.produce(topic, sent, compression=compression)
    assert places == [(0, index) for index in range(54)]
    assert [message for _, message in library.consume(topic, BEGINNING, 54)] == sent


def test_one_library_reads_what_another_wrote(cluster: Cluster, connect: Callable[[str], Library]) -> None:
    """Every library reads the same records from a partition that all have written to with different compressions."""
    create(cluster, "mixed", retention_ms="-1")
    libraries = {name: connect(name) for name in LIBRARIES}
    sent = []
    for turn, (name, library) in enumerate(libraries.items()):
        batch = [Message(name.encode(), b"%d" % index, (("h", name.encode()),), 1000 * (turn + 1) + index) for index in range(20)]
        library.produce("mixed", batch, compression=COMPRESSIONS[1 + turn])
        sent += batch
    for library in libraries.values():
        assert [message for _, message in library.consume("mixed", BEGINNING, 60)] == sent


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("acks", ["all", 1, 0])
def test_records_are_stored_with_every_acks_setting(library: Library, topic: str, acks: str | int) -> None:
    """Records are stored with acks=all, 1 and 0, and acknowledged records get their offsets."""
    places = library.produce(topic, [Message(b"%d" % index) for index in range(10)], acks=acks)
    assert [offset for _, offset in places] == ([-1] * 10 if acks == 0 and places[0][1] < 0 else list(range(10)))
    assert [message.value for _, message in library.consume(topic, BEGINNING, 10)] == [b"%d" % index for index in range(10)]


@pytest.mark.sampled(every=3)
def test_large_records(library: Library, topic: str) -> None:
    """A record within `max.message.bytes` is stored, and each library reports MESSAGE_TOO_LARGE for a larger one."""
    fitting = Message(os.urandom(1_000_000))
    assert library.produce(topic, [fitting], record_bytes_max=20_000_000) == [(0, 0)]
    with pytest.raises(Refused) as refused:
        library.produce(topic, [Message(os.urandom(2_000_000))], record_bytes_max=20_000_000)
    assert refused.value.code == ErrorCode.message_too_large
    ((_, found),) = library.consume(topic, BEGINNING, 1)
    assert found.value == fitting.value
    assert library.ends(topic) == (0, 1)


@pytest.mark.extended
def test_a_raised_limit_is_obeyed(library: Library, cluster: Cluster) -> None:
    """Every library can produce and consume an 8 MB record if the topic's `max.message.bytes` allows it."""
    name = f"large-{type(library).__name__}"
    create(cluster, name, max_message_bytes="9000000")
    large = Message(os.urandom(8_000_000))
    assert library.produce(name, [large], record_bytes_max=20_000_000) == [(0, 0)]
    assert library.consume(name, 0, 1)[0][1].value == large.value


# --- reading from somewhere


@pytest.mark.sampled(every=3)
def test_seeking(library: Library, topic: str) -> None:
    """Every library can seek to an offset, the beginning or the end, and can look up start and end offsets."""
    library.produce(topic, [Message(b"%d" % index, timestamp_ms=1000 + index) for index in range(20)])
    assert [offset for offset, _ in library.consume(topic, 13, 7)] == list(range(13, 20))
    assert [offset for offset, _ in library.consume(topic, BEGINNING, 3)] == [0, 1, 2]
    assert library.consume(topic, END, 0) == []
    assert library.ends(topic) == (0, 20)
    assert library.ends(topic, partition=1) == (0, 0)
    assert library.consume(topic, 5, 1)[0][1].value == b"5"


@pytest.mark.sampled(every=3)
def test_offsets_for_times(library: Library, topic: str) -> None:
    """A lookup by timestamp finds the first record at or after that time, and no record after the newest."""
    for start in (1000, 2000):
        library.produce(
            topic, [Message(b"%d" % index, timestamp_ms=start + 10 * index) for index in range(10)], compression="gzip"
        )
    assert library.offset_at(topic, 0) == 0
    assert library.offset_at(topic, 1031) == 4
    assert library.offset_at(topic, 1500) == 10
    assert library.offset_at(topic, 2090) == 19
    assert library.offset_at(topic, 2091) in (None, 20)


# --- administration


@pytest.mark.sampled(every=3)
def test_topics_are_made_shown_grown_and_deleted(library: Library) -> None:
    """Every library can create, describe, grow and delete a topic, and gets Kafka's error codes for invalid steps."""
    name = f"life-{type(library).__name__}"
    library.create_topic(name, 2, 3, {"retention.ms": "123456"})
    wait_until(lambda: library.topics().get(name) == 2)
    with pytest.raises(Refused) as refused:
        library.create_topic(name, 2, 3, {})
    assert refused.value.code == ErrorCode.topic_already_exists
    assert library.configs(name)["retention.ms"] == "123456"
    library.grow_topic(name, 5)
    wait_until(lambda: library.topics().get(name) == 5)
    with pytest.raises(Refused) as refused:
        library.grow_topic(name, 3)
    assert refused.value.code == ErrorCode.invalid_partitions
    assert library.produce(name, [Message(b"x", partition=4)]) == [(4, 0)]
    library.delete_topic(name)
    wait_until(lambda: name not in library.topics())
    with pytest.raises(Refused) as refused:
        library.delete_topic(name)
    assert refused.value.code == ErrorCode.unknown_topic_or_partition


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("name", "replicas", "configs", "code"),
    [
        ("not/a/name", 3, {}, ErrorCode.invalid_topic_exception),
        ("too-many", 4, {}, ErrorCode.invalid_replication_factor),
        ("wrong", 3, {"no.such": "1"}, ErrorCode.invalid_config),
    ],
)
def test_wrong_topics_are_refused(library: Library, name: str, replicas: int, configs: dict[str, str], code: ErrorCode) -> None:
    """Creating a topic with an invalid name, replication factor or setting fails with Kafka's error code."""
    with pytest.raises(Refused) as refused:
        library.create_topic(name, 1, replicas, configs)
    assert refused.value.code == code


def setting_at(address: str, topic: str, name: str) -> str:
    with RawConnection(address) as node:
        resource = {"resource_type": 2, "resource_name": topic, "configuration_keys": [name]}
        return str(node.ask("describe_configs", 4, resources=[resource]).results[0].configs[0].value)


@pytest.mark.sampled(every=3)
def test_settings_are_described_and_altered(library: Library, cluster: Cluster, topic: str) -> None:
    """A changed topic setting appears on every node, and an invalid value is rejected without effect."""
    assert library.configs(topic)["max.message.bytes"] == "1048588"
    if type(library).__name__ == "Aiokafka":
        with pytest.raises(NotImplementedError):
            library.set_config(topic, "max.message.bytes", "2000")
        return
    library.set_config(topic, "max.message.bytes", "2000")
    wait_until(lambda: all(setting_at(node.kafka, topic, "max.message.bytes") == "2000" for node in cluster.nodes))
    with pytest.raises(Refused) as refused:
        library.set_config(topic, "max.message.bytes", "many")
    assert refused.value.code == ErrorCode.invalid_config
    assert library.configs(topic)["max.message.bytes"] == "2000"


@pytest.mark.sampled(every=3)
def test_the_cluster_is_described(library: Library, cluster: Cluster) -> None:
    """Every library's cluster description has all brokers' addresses, and one broker as the controller."""
    _, brokers, controller = library.cluster()
    assert brokers == {node.node_id: node.kafka for node in cluster.nodes}
    assert controller in brokers


@pytest.mark.sampled(every=3)
def test_records_are_deleted(library: Library, topic: str) -> None:
    """Every library can delete the records below an offset, and can still read the remaining records."""
    library.produce(topic, [Message(b"%d" % index) for index in range(10)])
    assert library.delete_records(topic, 6) == 6
    assert library.ends(topic) == (6, 10)
    assert [offset for offset, _ in library.consume(topic, BEGINNING, 4)] == [6, 7, 8, 9]


@pytest.mark.sampled(every=3)
def test_producing_to_an_unknown_topic_creates_it(library: Library) -> None:
    """Producing to an unknown topic creates it, with the cluster's number of partitions."""
    name = f"born-{type(library).__name__}"
    assert library.produce(name, [Message(b"first")]) == [(0, 0)]
    assert wait_until(lambda: library.topics().get(name)) == 2
    assert library.consume(name, BEGINNING, 1)[0][1].value == b"first"


# --- a leader dies


@pytest.mark.parametrize("name", [pytest.param("confluent-kafka", marks=pytest.mark.essential), "kafka-python", "aiokafka"])
def test_a_leader_dies_under_a_producer_and_a_consumer(cluster: Cluster, connect: Callable[[str], Library], name: str) -> None:
    """When a leader is killed, a producer and a consumer fail over, and every record is read exactly once."""
    topic = f"survives-{name}"
    create_topic(cluster.bootstrap_servers, topic, partitions=3)
    library = connect(name)
    stop = threading.Event()
    found: list[tuple[int, int, bytes | None]] = []
    reader = threading.Thread(
        target=lambda: found.extend((*place, one.value) for place, one in library.stream(topic, range(3), stop)), daemon=True
    )
    reader.start()
    victim = busiest_leader(cluster.bootstrap_servers, topic)
    killer = threading.Timer(0.3, cluster.kill, [victim])
    killer.start()
    sent: dict[tuple[int, int], bytes | None] = {}
    number = 0
    started = time.monotonic()
    while time.monotonic() - started < 1.5:
        messages = [Message(b"%d" % (number + index), b"k", partition=index % 3) for index in range(30)]
        places = library.produce(topic, messages)
        sent |= dict(zip(places, (message.value for message in messages), strict=True))
        number += len(messages)
    killer.join()
    cluster.start(victim)
    wait_until(lambda: len({(partition, offset) for partition, offset, _ in found}) >= len(sent))
    stop.set()
    reader.join(30)
    assert not reader.is_alive()
    assert sent == {(partition, offset): value for partition, offset, value in found}
    assert len(found) == len(sent)
    assert leader_of(cluster, topic) > 0


# --- kcat


def kcat(*arguments: str, stdin: bytes = b"") -> bytes:
    """Run kcat, assert that it succeeds, and return its standard output."""
    done = subprocess.run(["kcat", *arguments], input=stdin, capture_output=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
@pytest.mark.needs("kcat")
def test_kcat_produces_and_consumes(cluster: Cluster, topic: str, compression: str) -> None:
    """kcat, with Debian's old librdkafka, produces and consumes keys and headers with every compression."""
    bootstrap = ("-b", cluster.bootstrap_servers)
    lines = b"".join(b"key-%d:value-%d\n" % (index, index) for index in range(100))
    kcat(*bootstrap, "-P", "-t", topic, "-p", "0", "-K:", "-z", compression, "-H", "name=value", "-X", "acks=all", stdin=lines)
    read = kcat(*bootstrap, "-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q", "-f", "%o %k:%s %h\n")
    assert read.decode().splitlines() == [f"{index} key-{index}:value-{index} name=value" for index in range(100)]
    last = kcat(*bootstrap, "-C", "-t", topic, "-p", "0", "-o", "-3", "-e", "-q", "-f", "%s\n")
    assert last.decode().split() == ["value-97", "value-98", "value-99"]


@pytest.mark.extended
@pytest.mark.needs("kcat")
def test_kcat_lists_and_searches(cluster: Cluster, topic: str) -> None:
    """kcat lists brokers and topics, and finds an offset by timestamp."""
    bootstrap = ("-b", cluster.bootstrap_servers)
    kcat(*bootstrap, "-P", "-t", topic, "-p", "1", stdin=b"one\ntwo\n")
    listed = kcat(*bootstrap, "-L").decode()
    assert all(f"broker {node.node_id} at {node.kafka}" in listed for node in cluster.nodes)
    assert f'topic "{topic}" with 2 partitions' in listed
    assert f"{topic} [1] offset 0" in kcat(*bootstrap, "-Q", "-t", f"{topic}:1:1000").decode()
