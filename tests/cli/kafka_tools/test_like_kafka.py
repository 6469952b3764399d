"""Runs the same command lines through Kafka's own tools and through the wrappers, and compares the output and the status.

A script runs on two equal clusters, one for each side, so that later lines also compare the effects of earlier ones. In a script,
`<<<` precedes the standard input. A line that begins with `!` must fail on both sides, and only the beginning of its standard
output is compared. A line that begins with `=` must have the same order of lines; elsewhere Java's order is that of a hash table.
"""

import re
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import Admin
from quorumlog.testing import Cluster
from tests.cli.kafka_tools.originals import Originals
from tests.cli.kafka_tools.wrappers import Result, run_wrapper, words_of
from tests.clients.cache import LackingError, kafka_version
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("java"), pytest.mark.slow]

ADVICE = re.compile(  # that only Kafka prints
    r"^(WARNING: Due to limitations in metric names.*|.* is deprecated and will be removed .*|\nWarn: Partition .* is empty.*)\n",
    re.MULTILINE,
)
VARYING = re.compile(r"(?<=TopicId: )\S+|(?<=CreateTime:)\d+|(?<=127\.0\.0\.1:)\d+")
PARSED_ERRORS = re.compile(r"Processed a total of \d+ messages|Consumer group '.*' has no active members\.")

TOPICS = r"""
kafka-topics @ --list
kafka-topics @ --create --topic a.b --partitions 2 --config retention.ms=1000000 --config cleanup.policy=compact,delete
kafka-topics @ --create --if-not-exists --topic a.b --partitions 5
kafka-topics -bootstrap-server PLAINTEXT://ADDRESS -create -topic c -replication-factor 1
kafka-topics --bootstrap-server=ADDRESS --create --if-not-exists --topic=d --partitions=3
! kafka-topics @ --create --topic c
! kafka-topics @ --create --topic e --replication-factor 5
! kafka-topics @ --create --topic e --config no.such=1
! kafka-topics @ --create
= kafka-topics @ --list
= kafka-topics @ --list --topic 'a.*, d' --exclude-internal
kafka-topics @ --list --topic none
kafka-topics @ --describe
= kafka-topics @ --describe --topic a.b
kafka-topics @ --describe --topics-with-overrides
kafka-topics @ --describe --at-min-isr-partitions
kafka-topics @ --describe --if-exists --topic none
! kafka-topics @ --describe --topic none
kafka-topics @ --alter --topic 'c|d' --partitions 4
kafka-topics @ --alter --if-exists --topic none --partitions 4
! kafka-topics @ --alter --topic c --partitions 4
! kafka-topics @ --alter --topic c --config retention.ms=1
kafka-topics @ --describe
kafka-topics @ --delete --topic '[cd]'
kafka-topics @ --delete --if-exists --topic c
! kafka-topics @ --delete --topic c
! kafka-topics @ --delete --topic '*'
! kafka-topics @ --list --describe
! kafka-topics @ --list --if-not-exists
! kafka-topics --zookeeper localhost:2181 --list
! kafka-topics --list
kafka-topics @ --list
"""
RECORDS = r"""
kafka-topics @ --create --topic keyed --partitions 3
kafka-console-producer @ --topic plain --producer-property acks=1 <<< x\n\n y \r\nlast
= kafka-console-consumer @ --topic plain --from-beginning --max-messages 4
= kafka-console-consumer @ --topic plain --partition 0 --offset 2 --max-messages 2 --property print.offset=true
kafka-console-producer @ --topic keyed --property parse.key=true --property key.separator=: --sync <<< a:1\nb:2\n:\nc:3:4\nd:\n
! kafka-console-producer @ --topic keyed --property parse.key=true --compression-codec <<< e\t5\nno key\nf\t6\n
kafka-console-consumer @ --topic keyed --from-beginning --max-messages 6 --property print.key=true --property print.partition=true
kafka-console-producer @ --topic marked --reader-property parse.key=true --reader-property parse.headers=true \
    --reader-property ignore.error=true --reader-property null.marker=N <<< h:1,g:N\tk\tN\nnone\n\nbad,x:1\tk\tv\nN\tN\tv\nk\tv\n
= kafka-console-consumer @ --topic marked --from-beginning --max-messages 6 --property print.key=true \
    --property print.headers=true --property print.timestamp=true --property null.literal=X --property key.separator=| \
    --property headers.separator=;
kafka-console-producer @ --topic numbers --property parse.key=true <<< abcd\t12345678\n
kafka-console-consumer @ --topic numbers --partition 0 --from-beginning --max-messages 1 --property print.key=true \
    --property key.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer \
    --value-deserializer org.apache.kafka.common.serialization.DoubleDeserializer
kafka-console-consumer @ --include 'pla.n|(?:n\D)[\w\-]+?s' --from-beginning --max-messages 5 --isolation-level read_committed
= kafka-console-consumer @ --topic plain --from-beginning --max-messages 1 --group g
= kafka-console-consumer @ --topic plain --from-beginning --max-messages 2 --consumer-property group.id=g
kafka-consumer-groups @ --describe --group g
kafka-console-consumer @ --topic plain --group late --timeout-ms 3000
kafka-consumer-groups @ --describe --group late
kafka-console-consumer @ --topic missing --timeout-ms 2000
kafka-topics @ --list --exclude-internal
! kafka-console-consumer @ --topic plain --offset 1
! kafka-console-consumer @ --topic plain --partition 0 --group g
! kafka-console-consumer @ --from-beginning
! kafka-console-producer @
"""
GROUPS = r"""
kafka-consumer-groups @ --list
kafka-consumer-groups @ --list --state
kafka-topics @ --create --topic t --partitions 2
kafka-topics @ --create --topic a-topic-with-a-rather-long-name
kafka-console-producer @ --topic t --property parse.key=true <<< a\t1\nb\t2\nc\t3\nd\t4\ne\t5\n
kafka-consumer-groups @ --reset-offsets --group g --topic t --to-earliest
kafka-consumer-groups @ --list
kafka-consumer-groups @ --reset-offsets --group g --topic t:0 --to-offset 1 --execute
kafka-consumer-groups @ --reset-offsets --group g --topic t --to-current --execute
kafka-consumer-groups @ --reset-offsets --group a-group-with-a-rather-long-name --topic a-topic-with-a-rather-long-name \
    --topic t --to-offset 99 --execute
kafka-consumer-groups @ --reset-offsets --all-groups --all-topics --shift-by -1 --dry-run
kafka-consumer-groups @ --reset-offsets --group g --all-topics --to-datetime 2020-01-01T00:00:00.000 --dry-run
kafka-consumer-groups @ --reset-offsets --group g --all-topics --by-duration P1DT1H --dry-run
kafka-consumer-groups @ --reset-offsets --group g --all-topics --by-duration PT0S --dry-run
kafka-consumer-groups @ --reset-offsets --group none --all-topics --to-latest --execute
kafka-consumer-groups @ --list --timeout 20000
kafka-consumer-groups @ --list --state empty --type
kafka-consumer-groups @ --list --state stable
kafka-consumer-groups @ --describe --all-groups
kafka-consumer-groups @ --describe --group g --members
kafka-consumer-groups @ --describe --group g --state
kafka-consumer-groups @ --describe --group none
kafka-consumer-groups @ --delete-offsets --group g --topic t:1
kafka-consumer-groups @ --delete-offsets --group none --topic t:1
kafka-consumer-groups @ --describe --group g --offsets
kafka-consumer-groups @ --delete --group g --group none
kafka-consumer-groups @ --delete --all-groups
kafka-consumer-groups @ --list
! kafka-consumer-groups @ --describe
! kafka-consumer-groups @ --reset-offsets --group g --topic t --to-earliest --to-latest
"""
CONFIGS = r"""
kafka-topics @ --create --topic t
kafka-configs @ --alter --entity-type topics --entity-name t --add-config 'retention.ms=5000000,cleanup.policy=[compact,delete]'
= kafka-configs @ --describe --topic t
kafka-configs @ --alter --topic t --delete-config retention.ms,segment.ms
= kafka-configs @ --describe --topic t --all
kafka-configs @ --describe --entity-type topics
kafka-configs @ --describe --topic none
! kafka-configs @ --alter --topic none --add-config retention.ms=1
! kafka-configs @ --alter --topic t --add-config cleanup.policy=compact,delete
! kafka-configs @ --alter --topic t
kafka-configs @ --alter --entity-type brokers --entity-default --add-config log.retention.ms=99999999
kafka-configs @ --alter --broker 1 --add-config log.retention.ms=88888888
= kafka-configs @ --describe --entity-type brokers
kafka-configs @ --describe --broker-defaults
kafka-configs @ --describe --broker 9
kafka-configs @ --alter --entity-type users --entity-name ann --add-config 'SCRAM-SHA-256=[iterations=8192,password=secret]'
kafka-configs @ --alter --user ann --add-config 'SCRAM-SHA-512=[password=secret]'
kafka-configs @ --alter --user bob --add-config 'SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]'
kafka-configs @ --alter --user ann --add-config producer_byte_rate=1024,consumer_byte_rate=20971520,request_percentage=12.5
kafka-configs @ --alter --entity-type users --entity-name ann --entity-type clients --entity-default \
    --add-config producer_byte_rate=10000000
kafka-configs @ --alter --user-defaults --add-config producer_byte_rate=2048
kafka-configs @ --alter --client c --add-config producer_byte_rate=1024
kafka-configs @ --alter --ip 127.0.0.9 --add-config connection_creation_rate=10
kafka-configs @ --describe --entity-type users
kafka-configs @ --describe --user-defaults
kafka-configs @ --describe --user nobody
kafka-configs @ --describe --entity-type clients
kafka-configs @ --describe --entity-type ips
kafka-configs @ --describe --entity-type users --entity-type clients
kafka-configs @ --alter --user ann --delete-config SCRAM-SHA-256
kafka-configs @ --alter --user ann --delete-config producer_byte_rate
= kafka-configs @ --describe --user ann
! kafka-configs @ --alter --user ann --delete-config SCRAM-SHA-256
! kafka-configs @ --alter --client c --delete-config consumer_byte_rate
! kafka-configs @ --alter --user ann --add-config 'SCRAM-SHA-256=[iterations=1,password=secret]'
"""
ACLS = r"""
kafka-acls @ --list
kafka-acls @ --add --allow-principal User:ann --operation Read --operation describeconfigs --topic t
kafka-acls @ --add --allow-principal User:ann --operation Read --operation Write --topic t
kafka-acls @ --add --allow-principal User:bob --producer --idempotent --topic p --transactional-id x \
    --resource-pattern-type prefixed
kafka-acls @ --add --allow-principal User:bob --allow-host 127.0.0.9 --consumer --topic t --group g
kafka-acls @ --add --allow-principal User:cy --producer --consumer --topic t --topic '*' --group '*'
kafka-acls @ --add --allow-principal User:di --producer --topic t --group g --cluster
kafka-acls @ --add --deny-principal User:eve --cluster --force
kafka-acls @ --add --allow-principal User:fay --operation ClusterAction --cluster kafka-cluster
! kafka-acls @ --add --allow-principal User:eve --group g --operation Write
! kafka-acls @ --add --allow-principal User:eve --consumer --topic t
! kafka-acls @ --add --topic t
kafka-acls @ --list
kafka-acls @ --list --topic t
kafka-acls @ --list --principal User:ann --principal User:nobody
kafka-acls @ --list --topic pp --resource-pattern-type match
kafka-acls @ --remove --force --allow-principal User:ann --operation Read --topic t
kafka-acls @ --remove --force --allow-principal User:cy --topic t
kafka-acls @ --remove --force --allow-principal User:bob --producer --topic p --resource-pattern-type any
kafka-acls @ --remove --force --group g
kafka-acls @ --list
"""


@pytest.fixture(scope="module")
def originals() -> Iterator[Originals]:
    try:
        with closing(Originals()) as jvm:
            yield jvm
    except LackingError as error:
        skip_or_fail(str(error))


def comparable(result: Result, mark: str = "") -> tuple[int, list[str], list[str]]:
    """Return the status, the lines of the standard output, and the lines of the standard error that scripts parse."""
    out = VARYING.sub("?", ADVICE.sub("", result.out))
    out = re.sub(r"(?<=\tConfigs: ).*", lambda match: ",".join(sorted(match[0].split(","))), out)
    out = out.replace(": \n \t(", ": \n\t(")  # only the first of the added ACLs has this blank
    lines = out.split("\n")
    if mark == "!":
        return result.status, [lines[0].partition(" : ")[0]], []
    return result.status, lines if mark == "=" else sorted(lines), PARSED_ERRORS.findall(result.err)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    "script", [TOPICS, RECORDS, GROUPS, CONFIGS, ACLS], ids=["topics", "records", "groups", "configs", "acls"]
)
def test_a_script_has_the_same_output_and_effects(originals: Originals, script: str) -> None:
    with Cluster(1) as for_kafka, Cluster(1) as for_wrappers:
        for line in script.replace("\\\n", "").strip().splitlines():
            mark = line[0] if line[0] in "!=" else ""
            command, _, escaped = line.removeprefix(mark).partition(" <<< ")
            stdin = escaped.encode().decode("unicode_escape")
            expected = originals.run(words_of(command, for_kafka.bootstrap_servers), stdin)
            actual = run_wrapper(words_of(command, for_wrappers.bootstrap_servers), stdin)
            assert expected.status == (mark == "!"), (line, expected)
            assert comparable(actual, mark) == comparable(expected, mark), (line, actual.err)


def assert_same(originals: Originals, cluster: Cluster, line: str) -> str:
    """Run a command that changes nothing through both sides, compare the results, and return the wrapper's output."""
    words = words_of(line, cluster.bootstrap_servers)
    actual = run_wrapper(words)
    assert comparable(actual) == comparable(originals.run(words)), line
    return actual.out


@pytest.mark.extended
def test_the_health_checks_describe_a_cluster_that_loses_a_node(originals: Originals) -> None:
    with Cluster(3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("wide", partitions=3, replication_factor=3)
        admin.topics.create("narrow", partitions=3, replication_factor=1)
        assert assert_same(originals, cluster, "kafka-cluster cluster-id @").startswith("Cluster ID: ")
        assert assert_same(originals, cluster, "kafka-topics @ --describe --under-replicated-partitions") == ""
        assert "broker 3" in assert_same(originals, cluster, "kafka-configs @ --describe --entity-type brokers")
        assert run_wrapper(["kafka-topics", "--version"]).out.split()[0] == kafka_version()

        # Kafka's tool also lists the APIs that a broker lacks, and its client knows other versions.
        words = words_of("kafka-broker-api-versions @", cluster.bootstrap_servers)
        expected, actual = (
            sorted(re.sub(r",\n\t.*UNSUPPORTED|usable: \d+", "", result.out).splitlines())
            for result in (originals.run(words), run_wrapper(words))
        )
        assert actual == expected and sum("(id: " in line for line in actual) == 3

        cluster.kill(3)
        wait_until(lambda: len(admin.metadata(()).brokers) == 2, "node 3 is out of service")
        for option in ("under-replicated", "unavailable", "under-min-isr", "at-min-isr"):
            described = assert_same(originals, cluster, f"kafka-topics @ --describe --{option}-partitions")
            assert "Partition: " in described, option


@pytest.mark.extended
@pytest.mark.parametrize(
    "settings", [{}, {"group.protocol": "consumer", "group.instance.id": "first"}], ids=["classic", "consumer"]
)
def test_a_group_with_a_member_is_described_but_not_changed(originals: Originals, settings: dict[str, str]) -> None:
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        first, _ = admin.topics.create("t", partitions=2).places()
        admin.groups.commit("g", {first: 0})
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "g", **settings})) as consumer:
            consumer.subscribe(["t"])
            wait_until(lambda: not consumer.poll(0.05) and consumer.assignment(), "the member has partitions")
            wait_until(lambda: admin.groups.describe("g").state == "stable")
            for options in ("--list --type --state", "--describe --group g --members", "--describe --group g --state"):
                assert_same(originals, cluster, f"kafka-consumer-groups @ {options}")
            assert "rdkafka" in assert_same(originals, cluster, "kafka-consumer-groups @ --describe --group g")

            # Kafka's tool exits with 0 after these failures.
            for options in ("--reset-offsets --group g --topic t --to-latest --execute", "--delete --group g"):
                words = words_of(f"kafka-consumer-groups @ {options}", cluster.bootstrap_servers)
                expected, actual = originals.run(words), run_wrapper(words)
                assert (expected.status, actual.status) == (0, 1)
                assert actual.out.partition("due to")[0] == expected.out.partition("due to")[0]
