"""MirrorMaker 2 copies a topic from a second cluster, with its settings and the offsets of a group."""

import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager

from confluent_kafka import OFFSET_STORED, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from tests.clients.peers import Quorumlog
from tests.cluster.leaders import leaders_of
from tests.streams.engines import Instance, Workspace
from tests.streams.pipelines.pipeline import GROUP, PARTITIONS, STANDSTILL_S, Pipeline, committed
from tests.streams.pipelines.rows import customer_of, text_of
from tests.streams.pipelines.workers import WORKER, java_command
from tests.support.events import create_topic
from tests.support.ports import free_port
from tests.support.waiting import wait_until

TOPIC, COPY = "rows", "old.rows"
SETTING, VALUE = "retention.ms", "123456789"
UNREAD = 10  # records of each partition that the group has not read in the source


@contextmanager
def mirror_maker(place: Workspace) -> Iterator[Pipeline]:
    """Yield a pipeline in which MirrorMaker 2, in dedicated mode, copies a topic from a second quorumlog cluster."""
    port = free_port()
    with Quorumlog() as source:
        create_topic(source.bootstrap_servers, TOPIC, partitions=PARTITIONS, config={"min.insync.replicas": "2", SETTING: VALUE})
        producer = Producer({"bootstrap.servers": source.bootstrap_servers, "enable.idempotence": True, "log_level": 0})

        def write(numbers: range) -> None:
            for number in numbers:
                producer.produce(TOPIC, text_of(number), customer_of(number))
            left = producer.flush(STANDSTILL_S)
            assert left == 0, f"the source has not acknowledged {left} rows"

        def kill_leader_for(seconds: float) -> None:
            leader = leaders_of(source.bootstrap_servers, TOPIC)[0]
            source.kill(leader)
            time.sleep(seconds)
            source.start(leader)

        yield Pipeline(
            write,
            [COPY],
            [_mirror_maker(place, source.bootstrap_servers, port)],
            {"a leader of the source": kill_leader_for},
            check=lambda _rows: [
                *_check_setting(place.bootstrap),
                *_check_group(source=source.bootstrap_servers, target=place.bootstrap),
                *(f"the source has logged: {line}" for line in source.bugs()),
            ],
        )


def _mirror_maker(place: Workspace, source: str, port: int) -> Instance:
    settings = {
        "clusters": "old,new",
        "old.bootstrap.servers": source,
        "new.bootstrap.servers": place.bootstrap,
        "old->new.enabled": "true",
        "old->new.topics": TOPIC,
        "new->old.emit.heartbeats.enabled": "false",
        "old->new.sync.group.offsets.enabled": "true",
        **{f"{what}.interval.seconds": "5" for what in ("refresh.groups", "emit.checkpoints", "sync.group.offsets")},
        "replication.factor": "3",
        "old.consumer.isolation.level": "read_committed",
        "dedicated.mode.enable.internal.rest": "true",
        "listeners": f"http://127.0.0.1:{port}",
        **{f"new.{name}": value for name, value in WORKER.items()},
    }
    command = java_command("org.apache.kafka.connect.mirror.MirrorMaker", settings, place.directory / "mm2.properties")
    return Instance("mirror-maker", command, place.log("mirror-maker"))


def _check_setting(target: str) -> list[str]:
    admin, resource = AdminClient({"bootstrap.servers": target}), ConfigResource(ConfigResource.Type.TOPIC, COPY)
    value = admin.describe_configs([resource])[resource].result(STANDSTILL_S)[SETTING].value
    return [] if value == VALUE else [f"{SETTING} of {COPY} is {value}, but {VALUE} in the source"]


def _check_group(*, source: str, target: str) -> list[str]:
    """Commit group offsets at the source, and return an error for each mirrored offset that would skip records."""
    with closing(Consumer({"bootstrap.servers": source, "group.id": GROUP})) as consumer:
        ends = Counter(partition for partition, _ in committed(source, TOPIC))
        consumer.commit(offsets=[TopicPartition(TOPIC, part, end - UNREAD) for part, end in ends.items()], asynchronous=False)
    with closing(Consumer({"bootstrap.servers": target, "group.id": GROUP})) as consumer:
        copies = [TopicPartition(COPY, part) for part in ends]
        wait_until(
            lambda: all(part.offset >= 0 for part in consumer.committed(copies, STANDSTILL_S)),
            "the target has the offsets of the group",
            timeout_s=STANDSTILL_S,
        )
    unread = Counter(partition for partition, _ in committed(target, COPY, OFFSET_STORED))
    return [f"the group skips {UNREAD - unread[part]} records of {COPY}-{part}" for part in ends if unread[part] < UNREAD]
