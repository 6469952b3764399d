"""`cub kafka-ready` of Confluent's images: wait until a number of brokers are in service."""

from quorumlog.cli.kafka_tools.arguments import Arguments, Option, Syntax, UsageError, integer
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of

NO_ZOOKEEPER = "quorumlog has no ZooKeeper; name a broker, as in `cub kafka-ready -b HOST:PORT 1 60`"
SYNTAX = Syntax(
    "Wait for up to TIMEOUT seconds until the cluster has a quorum, and at least COUNT brokers are in service.",
    [
        BOOTSTRAP_SERVER._replace(aliases=("b", "bootstrap_broker_list", "bootstrap-broker-list")),
        COMMAND_CONFIG._replace(aliases=("c", "config")),
        Option("security-protocol", "PROTOCOL", "The client property security.protocol.", ("s",)),
    ],
    remedy="see `quorumlog cluster health --help`",
    refused=dict.fromkeys(("z", "zookeeper", "zookeeper_connect"), NO_ZOOKEEPER),
    words="kafka-ready COUNT TIMEOUT",
)


def run(arguments: Arguments) -> int:
    command, *numbers = arguments.words or ("",)
    if command == "zk-ready":
        raise UsageError(f"zk-ready is not supported; {NO_ZOOKEEPER}")
    if command != "kafka-ready":
        raise UsageError(f"{command!r} is not supported, only kafka-ready" if command else "the command kafka-ready is missing")
    if len(numbers) != 2:
        raise UsageError("kafka-ready needs two numbers: the count of brokers, and the timeout in seconds")
    brokers = integer("the count of brokers", numbers[0], 0)
    wait_s = integer("the timeout", numbers[1], 0)
    protocol = arguments.value("security-protocol")
    target = target_of(arguments, {"security.protocol": protocol} if protocol else {})
    with connected(target._replace(wait_s=wait_s), brokers=brokers):
        return 0
