"""Scenarios that run Kafka's command-line tools and kcat, and check their output."""

import json
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from quorumlog.wire.batches import COMPRESSION_MASK, iterate_headers
from quorumlog.wire.records.compression import Compression
from tests.clients import cache
from tests.clients.access import Access
from tests.clients.catalogue import JVM, QUIET
from tests.clients.peers import Peer
from tests.clients.stage import WAIT_S
from tests.cluster.group_settings import configure_group
from tests.cluster.libraries import Confluent, Message
from tests.support.waiting import wait_until

TIMEOUT_S = 150
NOW_MS = int(time.time() * 1000)
TOOLS = "org.apache.kafka.tools."


@dataclass(frozen=True, slots=True)
class ToolRunner:
    """A runner of Kafka's command-line tools and kcat against one cluster. `java` is empty for kcat."""

    peer: Peer
    java: tuple[str, ...] = ()

    def tool(self, name: str, *arguments: str, stdin: str = "", status: int | None = 0) -> str:
        """Run one of Kafka's tools, check its exit status, and return its output. A `status` of None allows any."""
        return _run([*self.java, TOOLS + name, *arguments], stdin, status)

    def ask(self, name: str, *arguments: str, stdin: str = "", status: int | None = 0, access: Access | None = None) -> str:
        """Run one of Kafka's tools against the cluster, and return its output. Pass `access` to run as another user."""
        return self.tool(name, *self.where(access), *arguments, stdin=stdin, status=status)

    def where(self, access: Access | None = None) -> tuple[str, ...]:
        chosen = access or self.peer.access
        return ("--bootstrap-server", chosen.bootstrap_servers, *chosen.command_config)

    def kcat(self, *arguments: str, stdin: str = "") -> str:
        return _run([*self.kcat_command, *arguments], stdin, 0)

    @property
    def kcat_command(self) -> tuple[str, ...]:
        access = self.peer.access
        settings = [word for name, value in access.librdkafka.items() for word in ("-X", f"{name}={value}")]
        return ("kcat", "-b", access.bootstrap_servers, *settings)

    @property
    def reference(self) -> Confluent:
        return Confluent(self.peer.bootstrap_servers)

    def topic(self, name: str, partitions: int = 1, replicas: int = 3, **configs: str) -> str:
        settings = {key.replace("_", "."): value for key, value in configs.items()}
        self.reference.create_topic(name, partitions, replicas, settings)
        wait_until(lambda: self.reference.topics().get(name) == partitions, f"{name} is there", timeout_s=WAIT_S)
        return name


def _run(command: list[str], stdin: str, status: int | None) -> str:
    try:
        process = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired as error:
        raise AssertionError(f"{command[-8:]} did not end within {TIMEOUT_S} s: {error.stdout!r}") from None
    output = process.stdout + process.stderr
    assert status in (None, process.returncode), f"{command[-8:]} ended with {process.returncode}: {output[-800:]}"
    return output


def assert_matches(text: str, *patterns: str) -> None:
    for pattern in patterns:
        assert re.search(pattern, text), f"no {pattern!r} in: {text[-800:]}"


def topics(at: ToolRunner) -> None:
    at.ask("TopicCommand", "--create", "--topic", "tool-topics", "--partitions", "3", "--config", "retention.ms=123456")
    described = at.ask("TopicCommand", "--describe", "--topic", "tool-topics")
    assert_matches(
        described, r"PartitionCount: ?3", r"ReplicationFactor: ?3", r"retention\.ms=123456", r"Partition: 2\s+Leader: [123]"
    )
    at.ask("TopicCommand", "--alter", "--topic", "tool-topics", "--partitions", "5")
    assert_matches(at.ask("TopicCommand", "--list"), r"tool-topics")
    assert_matches(at.ask("TopicCommand", "--create", "--topic", "tool-topics", status=1), r"already exists")
    at.ask("TopicCommand", "--delete", "--topic", "tool-topics")
    assert "tool-topics" not in at.ask("TopicCommand", "--list")


def configs(at: ToolRunner) -> None:
    topic = at.topic("tool-configs")
    entity = ("--entity-type", "topics", "--entity-name", topic)
    at.ask("ConfigCommand", *entity, "--alter", "--add-config", "retention.ms=654321,cleanup.policy=compact")
    described = at.ask("ConfigCommand", *entity, "--describe")
    assert_matches(described, r"retention\.ms=654321", r"cleanup\.policy=compact", r"DYNAMIC_TOPIC_CONFIG")
    at.ask("ConfigCommand", *entity, "--alter", "--delete-config", "retention.ms")
    everything = at.ask("ConfigCommand", *entity, "--describe", "--all")
    assert_matches(everything, r" retention\.ms=(-1|604800000) ", r"DEFAULT_CONFIG")
    user = ("--entity-type", "users", "--entity-name", "tool", "--entity-type", "clients", "--entity-default")
    at.ask("ConfigCommand", *user, "--alter", "--add-config", "consumer_byte_rate=2048000")
    assert_matches(at.ask("ConfigCommand", *user, "--describe"), r"user-principal 'tool'.*consumer_byte_rate=2048000")
    broker = ("--entity-type", "brokers", "--entity-name", "1")
    assert_matches(at.ask("ConfigCommand", *broker, "--describe", "--all"), r"num\.partitions=2", r"STATIC_BROKER_CONFIG")


def console(at: ToolRunner) -> None:
    topic = at.topic("tool-console")
    lines = "".join(f"key-{number}\tvalue-{number}\n" for number in range(50))
    at.ask("ConsoleProducer", "--topic", topic, "--reader-property", "parse.key=true", stdin=lines)
    how = ("--from-beginning", "--max-messages", "50", "--formatter-property", "print.key=true", "--timeout-ms", "30000")
    read = at.ask("consumer.ConsoleConsumer", "--topic", topic, *how)
    assert [line for line in read.splitlines() if line.startswith("key-")] == lines.splitlines()


def groups(at: ToolRunner) -> None:
    """Describe, list, reset and delete a console consumer's group with kafka-consumer-groups."""
    topic, group = at.topic("tool-groups"), "tool-group"
    at.reference.produce(topic, [Message(b"%d" % number) for number in range(20)])
    read = ("--topic", topic, "--group", group, "--from-beginning", "--max-messages", "20", "--timeout-ms", "30000")
    at.ask("consumer.ConsoleConsumer", *read)
    command = partial(at.ask, "consumer.group.ConsumerGroupCommand")
    assert_matches(command("--describe", "--group", group), rf"{group}\s+{topic}\s+0\s+20\s+20\s+0")
    assert_matches(command("--list", "--state"), rf"{group}\s+\S*\s*Empty")
    moved = command("--reset-offsets", "--group", group, "--topic", topic, "--to-offset", "5", "--execute")
    assert_matches(moved, rf"{topic}\s+0\s+5")
    assert_matches(command("--describe", "--group", group), rf"{group}\s+{topic}\s+0\s+5\s+20\s+15")
    assert_matches(command("--delete-offsets", "--group", group, "--topic", topic), r"Successful")
    assert_matches(command("--delete", "--group", group), r"successful")


def share_groups(at: ToolRunner) -> None:
    """Describe, list, reset and delete a console share consumer's group with kafka-share-groups."""
    topic, group = at.topic("tool-shares"), "tool-shares"
    configure_group(at.peer.bootstrap_servers, group, {"share.auto.offset.reset": "earliest"})
    command = partial(at.ask, "consumer.group.ShareGroupCommand", "--group", group)
    read = partial(at.ask, "consumer.ConsoleShareConsumer", "--topic", topic, "--group", group, "--timeout-ms", "120000")
    with ThreadPoolExecutor(1) as pool:
        reading = pool.submit(read, "--max-messages", "20")
        try:
            member = rf"{group}\s.*console-share-consumer\s.*{topic}:0"
            wait_until(
                lambda: re.search(member, command("--describe", "--members", status=None)),
                "the member is shown",
                timeout_s=WAIT_S,
            )
            assert_matches(command("--describe", "--state"), rf"{group}\s.*Stable\s+1")
        finally:
            at.reference.produce(topic, [Message(b"job-%d" % number) for number in range(20)])
        assert re.findall(r"job-(\d+)", reading.result()) == [str(number) for number in range(20)]
    assert_matches(at.ask("consumer.group.ShareGroupCommand", "--list", "--state"), rf"{group}\s+Empty")
    assert_matches(command("--reset-offsets", "--topic", topic, "--to-earliest", "--execute"), rf"{topic}\s+0\s+0")
    assert_matches(command("--describe"), rf"{group}\s+{topic}\s+0\s+0\s+20")
    assert_matches(read("--max-messages", "1", "--formatter-property", "print.delivery=true"), r"Delivery:1\s+job-0")
    assert_matches(command("--delete-offsets", "--topic", topic), r"Successful")
    assert_matches(command("--delete"), r"successful")


def offsets(at: ToolRunner) -> None:
    topic = at.topic("tool-offsets", 2)
    at.reference.produce(topic, [Message(b"%d" % number, timestamp_ms=NOW_MS + number) for number in range(7)])
    assert_matches(at.ask("GetOffsetShell", "--topic", topic, "--time", "-1"), rf"{topic}:0:7", rf"{topic}:1:0")
    assert_matches(at.ask("GetOffsetShell", "--topic", topic, "--time", "-2"), rf"{topic}:0:0")
    assert_matches(at.ask("GetOffsetShell", "--topic", topic, "--time", "-3"), rf"{topic}:0:6")


def reassigned(at: ToolRunner) -> None:
    """Reassign a partition with a throttle, and check that `--verify` removes the throttle."""
    topic = at.topic("tool-reassign", replicas=2)
    at.reference.produce(topic, [Message(b"%d" % number) for number in range(100)])
    held = at.peer.admin.list_topics(topic, timeout=30).topics[topic].partitions[0].replicas
    target = [({1, 2, 3} - set(held)).pop(), held[0]]
    with tempfile.NamedTemporaryFile("w", suffix=".json") as plan:
        json.dump({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": target}]}, plan)
        plan.flush()
        command = partial(at.ask, "reassign.ReassignPartitionsCommand", "--reassignment-json-file", plan.name)
        assert_matches(command("--execute", "--throttle", "10000000"), r"Successfully started partition reassignment")
        wait_until(lambda: "is completed" in command("--verify"), "the reassignment is completed", timeout_s=60)
    assert at.peer.admin.list_topics(topic, timeout=30).topics[topic].partitions[0].replicas == target
    # Without the name, the tool describes all topics, and fails if another scenario deletes one meanwhile.
    settings = at.ask("ConfigCommand", "--entity-type", "topics", "--entity-name", topic, "--describe")
    assert_matches(settings, f"Dynamic configs for topic {topic}")
    assert "throttled.replicas=" not in settings.replace("throttled.replicas=,", "")


def dump_log(at: ToolRunner) -> None:
    """Check that kafka-dump-log finds every batch of the segment files valid, and prints every record."""
    topic = at.topic("tool-dump")
    for compression in ("none", "gzip", "zstd"):
        messages = [Message(b"value-%d" % number, b"key") for number in range(10)]
        at.reference.produce(topic, messages, compression=None if compression == "none" else compression)
    wait_until(
        lambda: _count_dumped_records(at, topic) == 30, "30 records are in the segment files of a replica", timeout_s=WAIT_S
    )


def _count_dumped_records(at: ToolRunner, topic: str) -> int:
    with tempfile.TemporaryDirectory() as directory:
        files = []
        for segment in at.peer.segments(topic, 0):
            files.append(str(shutil.copy(segment, Path(directory) / f"{int(re.sub(r'[^0-9]', '', segment.stem)):020}.log")))
        output = at.tool("DumpLogSegments", "--deep-iteration", "--print-data-log", "--files", ",".join(files))
    assert "isvalid: false" not in output, output[-800:]
    return len(re.findall(r"payload: value-\d", output))


def verifiable(at: ToolRunner) -> None:
    topic = at.topic("tool-verifiable", 3)
    output = at.ask("VerifiableProducer", "--topic", topic, "--max-messages", "300", "--acks", "-1")
    assert_matches(output, r'"acked":300')
    how = ("--topic", topic, "--group-id", "tool-verifiable", "--max-messages", "300", "--reset-policy", "earliest")
    output = at.ask("VerifiableConsumer", *how)
    counts = [
        int(count)
        for count in re.findall(r'"name":"records_consumed".*?"count":(\d+)|"count":(\d+),"partitions"', output)
        for count in count
        if count
    ]
    assert sum(counts) == 300, output[-800:]
    assert_matches(output, r'"name":"offsets_committed".*"success":true|"success":true.*"name":"offsets_committed"')


def performance(at: ToolRunner) -> None:
    topic = at.topic("tool-perf", 3)
    properties = ("--command-property", "acks=all")
    records = ("--num-records", "20000", "--record-size", "100", "--throughput", "-1")
    assert_matches(at.ask("ProducerPerformance", "--topic", topic, *records, *properties), r"20000 records sent")
    output = at.ask("ConsumerPerformance", "--topic", topic, "--messages", "20000", "--timeout", "30000")
    assert_matches(output, r", 20000, ")


def other_admin(at: ToolRunner) -> None:
    """Run Kafka's tools for API versions, the quorum, features, log directories, elections and record deletion."""
    assert_matches(at.ask("BrokerApiVersionsCommand"), r"\(id: 3 .*ConsumerGroupHeartbeat|ConsumerGroupHeartbeat\(68\)")
    assert_matches(at.ask("MetadataQuorumCommand", "describe", "--status"), r"LeaderId:\s+[123]")
    features = at.ask("FeatureCommand", "describe")
    assert_matches(features, r"metadata\.version\s+SupportedMinVersion: 3\.3", r"FinalizedVersionLevel: 4\.")
    assert_matches(features, r"share\.version\s.*FinalizedVersionLevel: [12]")
    topic = at.topic("tool-admin")
    at.reference.produce(topic, [Message(b"%d" % number) for number in range(10)])
    assert_matches(at.ask("LogDirsCommand", "--describe", "--topic-list", topic), rf'"partition":"{topic}-0"')
    assert_matches(
        at.ask("LeaderElectionCommand", "--election-type", "preferred", "--topic", topic, "--partition", "0"),
        r"(?i)valid replica already elected",
    )
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": 4}]}, file)
        file.flush()
        assert_matches(at.ask("DeleteRecordsCommand", "--offset-json-file", file.name), r"low_watermark: 4")


def kcat_lists(at: ToolRunner) -> None:
    topic = at.topic("kcat-list", 2)
    at.kcat("-P", "-t", topic, "-p", "1", stdin="one\ntwo\n")
    assert_matches(at.kcat("-L"), r"3 brokers", rf'topic "{topic}" with 2 partitions')
    assert_matches(at.kcat("-Q", "-t", f"{topic}:1:1000"), rf"{topic} \[1\] offset 0")


def kcat_records(at: ToolRunner) -> None:
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        topic = at.topic(f"kcat-{codec}")
        lines = "".join(f"key-{number}:value-{number}\n" for number in range(50))
        at.kcat("-P", "-t", topic, "-K:", "-z", codec, "-H", "name=value", stdin=lines)
        read = at.kcat("-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f", "%o %k:%s %h\n")
        assert read.splitlines() == [f"{number} key-{number}:value-{number} name=value" for number in range(50)]
        assert at.kcat("-C", "-t", topic, "-o", "-2", "-e", "-q", "-f", "%s\n").split() == ["value-48", "value-49"]
        at.kcat("-P", "-t", topic, "-z", codec, stdin="compressible " * 1000)
        wait_until(
            partial(_has_stored, at, topic, Compression[codec.upper()]),
            f"a batch of {topic} is stored with {codec}",
            timeout_s=WAIT_S,
        )


def _has_stored(at: ToolRunner, topic: str, compression: Compression) -> bool:
    """Return whether the topic's segment files have a batch with this compression."""
    headers = [header for segment in at.peer.segments(topic, 0) for _, header in iterate_headers(segment.read_bytes())]
    return any(header.attributes & COMPRESSION_MASK == compression for header in headers)


def kcat_groups(at: ToolRunner) -> None:
    """Consume twice with kcat as a group's only member, and check that committed records are not read again."""
    topic = at.topic("kcat-group")
    at.kcat("-P", "-t", topic, stdin="one\ntwo\nthree\n")
    how = ("-G", "kcat-group", "-q", "-e", "-f", "%s\n", "-X", "auto.offset.reset=earliest", topic)
    assert at.kcat(*how).split() == ["one", "two", "three"]
    at.kcat("-P", "-t", topic, stdin="four\n")
    assert at.kcat(*how).split() == ["four"]


Work = Callable[[ToolRunner], None]
KAFKA_TOOLS: dict[str, Work] = {
    "kafka-topics": topics,
    "kafka-configs": configs,
    "kafka-console-producer, -consumer": console,
    "kafka-consumer-groups": groups,
    "kafka-share-groups, kafka-console-share-consumer": share_groups,
    "kafka-get-offsets": offsets,
    "kafka-reassign-partitions": reassigned,
    "kafka-dump-log on segment files": dump_log,
    "kafka-verifiable-producer, -consumer": verifiable,
    "kafka-producer-perf-test, -consumer-": performance,
    "kafka-broker-api-versions, -metadata-quorum, -features, -log-dirs, -leader-election, -delete-records": other_admin,
}
KCAT: dict[str, Work] = {"lists and asks": kcat_lists, "produces and consumes": kcat_records, "consumes by group": kcat_groups}


def java_command() -> tuple[str, ...]:
    """Return the `java` command with Kafka's tools on its classpath. Raises LackingError if either is missing."""
    return (cache.java(), *JVM, QUIET, "-cp", cache.classpath())


def kcat_version() -> str:
    """Return the version of the installed kcat. Raises LackingError if kcat is missing."""
    path = shutil.which("kcat")
    if path is None:
        raise cache.LackingError("there is no kcat (apt-get install kcat)")
    output = subprocess.run([path, "-V"], capture_output=True, text=True, check=False).stdout
    version_match = re.search(r"Version (\S+)", output)
    return version_match.group(1) if version_match else "?"
