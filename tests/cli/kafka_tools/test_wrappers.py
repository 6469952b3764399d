"""Tests the wrappers of Kafka's tools without Java: what scripts parse, what is refused, and where they differ from Kafka's."""

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.cli.kafka_tools import connection
from quorumlog.cli.kafka_tools.java_numbers import double_text
from quorumlog.cli.kafka_tools.main import MODULES
from quorumlog.local.layout import HOST, ReservedPorts
from quorumlog.testing import Cluster
from tests.cli.kafka_tools.wrappers import COMMAND, Result, run_wrapper, words_of

pytestmark = pytest.mark.slow

Tool = Callable[..., Result]
PAGE = Path(__file__).parents[3] / "docs" / "reference" / "kafka-tools.md"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1) as running:
        yield running


@pytest.fixture
def tool(cluster: Cluster) -> Tool:
    """A function that runs a command line against the cluster, and checks its status."""

    def run(line: str, stdin: str = "", status: int = 0) -> Result:
        result = run_wrapper(words_of(line, cluster.bootstrap_servers), stdin)
        assert result.status == status, result
        return result

    return run


@pytest.fixture
def closed_address() -> Iterator[str]:
    """An address of this machine at which nothing listens."""
    ports = ReservedPorts(1)
    yield f"{HOST}:{ports.base_port}"
    ports.release()


def test_each_name_has_help_and_is_on_the_page() -> None:
    names = run_wrapper(["--names"]).out.splitlines()
    assert names == list(MODULES) and len(names) == 9
    for name in names:
        text = run_wrapper([f"/opt/kafka/bin/{name}.sh", "--help"]).out
        assert text.startswith(f"Usage: {name} ")
        options = {line.split()[0].rstrip(",") for line in text.splitlines() if line.startswith("  --")}
        assert [option for option in sorted(options) if f"`{option}`" not in PAGE.read_text()] == []
    assert run_wrapper(["kafka-dump-log"]).status == run_wrapper([]).status == 1


def test_an_init_script_can_be_repeated(tool: Tool) -> None:
    create = "kafka-topics.sh @ --create --if-not-exists --topic init --partitions 2 --config retention.ms=60000"
    assert tool(create) == (0, "Created topic init.\n", "")
    assert tool(create) == (0, "", "")
    refused = tool("kafka-topics @ --create --topic init", status=1)
    assert refused.out == "Error while executing topic command : Topic 'init' already exists.\n"
    assert "TopicExistsException" in refused.err
    heading, _, second = tool("kafka-topics @ --describe --topic init").out.splitlines()
    assert "\tPartitionCount: 2\tReplicationFactor: 1\t" in heading and "retention.ms=60000" in heading
    assert second == "\tTopic: init\tPartition: 1\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: "
    tool("kafka-topics @ --delete --topic 'ini.'")
    assert tool("kafka-topics @ --list --topic init").out == "\n"


@pytest.mark.parametrize(
    "line",
    [
        "kafka-topics --bootstrap-server=PLAINTEXT://ADDRESS --list",
        "kafka-topics -bootstrap-server INTERNAL://ADDRESS, -list ' '",
        "kafka-topics --boot ADDRESS --li",
        "kafka-cluster cluster-id -b ADDRESS",
        "kafka-broker-api-versions @",
        "cub kafka-ready -b ADDRESS 1 5",
        "cub kafka-ready 1 5 -b ADDRESS",
        "cub kafka-ready 1 --bootstrap_broker_list ADDRESS 5 -s PLAINTEXT",
    ],
)
def test_a_health_check_passes_in_each_spelling(tool: Tool, line: str) -> None:
    assert tool(line).err == ""


def test_an_address_without_a_host_is_this_machine(tool: Tool, cluster: Cluster) -> None:
    port = cluster.bootstrap_servers.rpartition(":")[2]
    assert tool(f"kafka-cluster cluster-id --bootstrap-server :{port}").out.startswith("Cluster ID: ")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("kafka-topics --zookeeper localhost:2181 --list", "--zookeeper is not supported; quorumlog has no ZooKeeper; name a"),
        ("kafka-acls --authorizer-properties zookeeper.connect=localhost:2181 --list", "no ZooKeeper"),
        ("cub kafka-ready -z localhost:2181 1 20", "-z is not supported; quorumlog has no ZooKeeper"),
        ("cub sr-ready localhost 8081 20", "'sr-ready' is not supported"),
        ("cub kafka-ready -b ADDRESS 1", "needs two numbers"),
        ("kafka-cluster unregister @", "'unregister' is not supported"),
        ("kafka-topics @ --create --topic t --replica-assignment 1", "--replica-assignment is not supported; give --partitions"),
        ("kafka-topics @ --list --colour", "--colour is not supported; see `quorumlog topics --help`"),
        ("kafka-topics @ --de --topic t", "--de is ambiguous"),
        ("kafka-topics @ --list --partitions 3", "--partitions cannot be used with --list"),
        ("kafka-topics @ --create orders", "'orders' after --create belongs to no option"),
        ("kafka-topics @ --create --topic --partitions 3", "--topic needs a value"),
        ("kafka-topics @ --create --topic a --topic b", "--topic is given more than once"),
        ("kafka-topics @ --create --topic a --partitions 0", "--partitions is '0'; expected a whole number from 1"),
        ("kafka-topics @ --delete --topic ''", "--topic is empty"),
        ("kafka-topics @ --delete --topic '[a-z&&x-z]+'", "--topic does not support &&"),
        ("kafka-topics --bootstrap-server localhost --list", "'localhost' is not HOST:PORT"),
        ("kafka-topics --bootstrap-server SASL_SSL://ADDRESS --list", "needs the client property security.protocol=SASL_SSL"),
        ("kafka-topics @ --list --command-config no-such-file", "no-such-file"),
        ("kafka-console-producer @ --topic t --property parse.keys=true", "--property parse.keys is not supported; allowed are"),
        ("kafka-console-producer @ --topic t --property acks=1", "give a client property with --command-property"),
        ("kafka-console-producer @ --topic t --property parse.key=yes", "parse.key is 'yes'; expected true or false"),
        ("kafka-console-producer @ --topic t --producer-property group.id=g", "the property group.id is not supported"),
        ("kafka-console-consumer @ --topic t --formatter Avro", "--formatter Avro is not supported"),
        ("kafka-console-consumer @ --topic 't.*'", "a regular expression needs --include"),
        ("kafka-console-consumer @ --include '(?!a).*'", "lookarounds"),
        ("kafka-console-consumer @ --include '('", "is not a regular expression"),
        ("kafka-console-consumer @ --topic t --group a --consumer-property group.id=b", "--group contradicts"),
        ("kafka-consumer-groups @ --reset-offsets --group g --all-topics --by-duration 1h", "expected a duration such as PT15M"),
        ("kafka-configs @ --describe --entity-type broker-loggers", "--entity-type broker-loggers is not supported"),
        ("kafka-configs @ --alter --entity-type users --add-config producer_byte_rate=1", "needs --entity-name"),
        ("kafka-acls @ --remove --topic t", "--remove needs --force"),
        ("kafka-acls @ --remove --force --topic t --operation Read", "needs --allow-principal or --deny-principal"),
        ("kafka-acls @ --add --topic t --allow-principal ann", "such as User:ann"),
    ],
)
def test_a_wrong_command_line_is_refused_by_name(tool: Tool, line: str, message: str) -> None:
    result = tool(line, status=1)
    assert message in result.err
    assert result.out == "" or result.out.startswith("Error while executing")


@pytest.mark.parametrize(
    "line",
    [
        "kafka-configs @ --alter --user u --add-config SCRAM-SHA-256=[pasword=hunter2]",
        "kafka-configs @ --alter --user u --add-config SCRAM-SHA-256=iterations=8192,password=hunter2",
        "kafka-configs @ --alter --user u --add-config SCRAM-SHA-256=[iterations=8192, password=hunter2]",
        "kafka-console-producer @ --topic t --producer-property hunter2",
    ],
)
def test_an_error_shows_no_password(tool: Tool, line: str) -> None:
    result = tool(line, status=1)
    assert result.err and "hunter2" not in result.out + result.err


def test_no_property_of_a_file_is_silently_ignored(tool: Tool, tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text("acks=all\ngroup.id=g\nrequest.timeout.ms=20000\nclient.dns.lookup=use_all_dns_ips\n")
    result = tool(f"kafka-topics @ --list --command-config {file}")
    assert result.err == "warning: these properties have no meaning for this tool: acks, group.id\n"
    file.write_text("interceptor.classes=Audit\n")
    assert "interceptor.classes is not supported" in tool(f"kafka-topics @ --list --command-config {file}", status=1).err


def test_the_environment_names_no_cluster_and_no_user(tool: Tool, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLOG_BOOTSTRAP_SERVER", cluster.bootstrap_servers)
    monkeypatch.setenv("QUORUMLOG_PROFILE", "missing")
    monkeypatch.setenv("QUORUMLOG_SECURITY_PROTOCOL", "SASL_SSL")
    assert "--bootstrap-server is missing" in tool("kafka-topics --list", status=1).err
    assert tool("kafka-topics @ --list").err == ""


@pytest.mark.parametrize(
    "line",
    [
        "kafka-topics @ --list",
        "kafka-broker-api-versions @",
        "kafka-cluster cluster-id @",
        "kafka-consumer-groups @ --list",
        "kafka-configs @ --describe --entity-type topics",
        "kafka-acls @ --list",
        "kafka-console-producer @ --topic t",
        "kafka-console-consumer @ --topic t --timeout-ms 10",
        "cub kafka-ready -b ADDRESS 1 0",
    ],
)
def test_a_tool_fails_without_a_broker(line: str, closed_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "WAIT_S", 0)
    result = run_wrapper(words_of(line, closed_address))
    assert result.status == 1
    assert f"the cluster is not ready after 0 s: no node answers at {closed_address}" in result.err


def test_cub_counts_the_brokers(tool: Tool) -> None:
    assert "1 of 2 expected brokers are in service" in tool("cub kafka-ready -b ADDRESS 2 0", status=1).err


def test_a_tool_waits_for_a_broker_that_starts_later(closed_address: str) -> None:
    words = words_of("kafka-topics @ --create --topic early", closed_address)
    with subprocess.Popen([*COMMAND, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr.readline().startswith("waiting up to 60 s for the cluster")
        with Cluster(1, base_port=int(closed_address.rpartition(":")[2])):
            assert process.communicate(timeout=70) == ("Created topic early.\n", "")
    assert process.returncode == 0


def test_a_health_check_imports_little_and_survives_a_closed_pipe(cluster: Cluster) -> None:
    """Under `set -o pipefail`, `kafka-topics --list | grep -q NAME` needs status 0 although grep leaves early."""
    command = [sys.executable, "-X", "importtime", *COMMAND[1:], *words_of("kafka-topics @ --list", cluster.bootstrap_servers)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        process.stdout.close()
        imported = {line.rpartition("|")[2].strip() for line in process.stderr}
    assert process.returncode == 0
    assert "quorumlog.admin" in imported
    assert not imported & {"click", "rich", "confluent_kafka", "pydantic", "cryptography", "tenacity", "asyncio"}


def test_records_arrive_as_they_were_typed_and_a_group_continues(tool: Tool) -> None:
    tool("kafka-console-producer --broker-list ADDRESS --topic typed --property parse.key=true", "a\t1\r\n\t\nb\t[ü\t2]")
    consume = "kafka-console-consumer @ --topic typed --group typed --from-beginning --property print.key=true"
    assert tool(f"{consume} --max-messages 2") == (0, "a\t1\n\t\n", "Processed a total of 2 messages\n")
    described = tool("kafka-consumer-groups @ --describe --group typed").out.splitlines()[2]
    assert described.split() == ["typed", "typed", "0", "2", "3", "1", "-", "-", "-"]
    assert tool(f"{consume} --max-messages 1").out == "b\t[ü\t2]\n"
    tool("kafka-consumer-groups @ --reset-offsets --group typed --all-topics --shift-by -3 --execute")
    assert tool(f"{consume} --max-messages 1").out == "a\t1\n"


def test_a_pattern_has_the_syntax_of_java_and_selects_no_internal_topic(tool: Tool) -> None:
    tool("kafka-console-producer @ --topic series-12", "digits\n")
    tool("kafka-console-producer @ --topic series-dd", "letters\n")
    tool("kafka-consumer-groups @ --reset-offsets --group series --topic series-12 --to-earliest --execute")
    pattern = r"(?:series-\d+|__.*)"
    assert tool(f"kafka-console-consumer @ --whitelist '{pattern}' --from-beginning --timeout-ms 1500").out == "digits\n"


def test_a_refused_record_fails_the_producer(tool: Tool) -> None:
    tool("kafka-topics @ --create --topic compacted --config cleanup.policy=compact")
    assert "see --property parse.key=true" in tool("kafka-console-producer @ --topic compacted", "no key\n", status=1).err


def test_a_consumer_waits_for_its_topic_and_commits_at_sigterm(tool: Tool, cluster: Cluster) -> None:
    line = (
        "kafka-console-consumer @ --topic later --group later --from-beginning --consumer-property allow.auto.create.topics=false"
    )
    command = [*COMMAND, *words_of(line, cluster.bootstrap_servers)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "later" in process.stderr.readline()
            tool("kafka-console-producer @ --topic later", "one\n")
            assert process.stdout.readline() == "one\n"
            assert (
                "is inactive"
                in tool("kafka-consumer-groups @ --reset-offsets --group later --all-topics --to-latest", status=1).out
            )
        finally:
            process.terminate()
        assert process.communicate(timeout=30)[1].endswith("Processed a total of 1 messages\n")
    assert process.returncode == 128 + signal.SIGTERM
    with Admin(cluster.bootstrap_servers) as admin:
        assert list(admin.groups.offsets("later").values()) == [1]


def test_a_missing_group_is_no_failure(tool: Tool) -> None:
    assert "GroupIdNotFoundException" in tool("kafka-consumer-groups @ --describe --group none").out
    assert "GroupIdNotFoundException" in tool("kafka-consumer-groups @ --delete --group none").out


def test_settings_quotas_and_credentials_are_changed_one_by_one(tool: Tool) -> None:
    tool("kafka-topics @ --create --topic tuned")
    tool("kafka-configs @ --alter --entity-type topics --entity-name tuned --add-config 'cleanup.policy=[compact,delete]'")
    assert "\n  cleanup.policy=compact,delete sensitive=false synonyms={" in tool("kafka-configs @ --describe --topic tuned").out
    for settings in ("SCRAM-SHA-256=[iterations=8192,password=a]", "SCRAM-SHA-512=[password=b]", "producer_byte_rate=20000000"):
        assert (
            tool(f"kafka-configs @ --alter --user ann --add-config {settings}").out == "Completed updating config for user ann.\n"
        )
    assert tool("kafka-configs @ --describe --user ann").out.splitlines() == [
        "Quota configs for user-principal 'ann' are producer_byte_rate=2.0E7",
        "SCRAM credential configs for user-principal 'ann' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096",
    ]


def test_only_the_named_acls_are_removed(tool: Tool) -> None:
    tool("kafka-acls @ --add --allow-principal User:ann --producer --consumer --topic guarded --group guarded")
    tool("kafka-acls @ --remove --force --allow-principal User:ann --producer --topic guarded")
    assert tool("kafka-acls @ --list --topic guarded").out == (
        "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=guarded, patternType=LITERAL)`:\n"
        "\t(principal=User:ann, host=*, operation=READ, permissionType=ALLOW)\n\n"
    )


@pytest.mark.parametrize("text", ["0.0", "12.5", "9999999.0", "1.0E7", "-2.097152E7", "1.0E-4", "Infinity", "NaN"])
def test_a_number_is_printed_as_in_java(text: str) -> None:
    assert double_text(float(text)) == text
