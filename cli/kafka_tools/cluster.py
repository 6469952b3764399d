"""`kafka-cluster cluster-id`: print the id of the cluster."""

from quorumlog.cli.kafka_tools.arguments import Arguments, Syntax, UsageError
from quorumlog.cli.kafka_tools.connection import BOOTSTRAP_SERVER, COMMAND_CONFIG, connected, target_of
from quorumlog.cli.kafka_tools.output import say

SYNTAX = Syntax(
    "Print the id of the cluster.",
    [BOOTSTRAP_SERVER._replace(aliases=("b",)), COMMAND_CONFIG._replace(aliases=("c", "config"))],
    remedy="see `quorumlog cluster --help` and `quorumlog nodes --help`",
    refused={"bootstrap-controller": "each node is a broker; name one with --bootstrap-server HOST:PORT"},
    words="cluster-id",
)


def run(arguments: Arguments) -> int:
    if not arguments.words:
        raise UsageError("the command cluster-id is missing")
    if list(arguments.words) != ["cluster-id"]:
        raise UsageError(f"{' '.join(arguments.words)!r} is not supported, only cluster-id; {SYNTAX.remedy}")
    with connected(target_of(arguments)) as admin:
        say(f"Cluster ID: {admin.metadata(()).cluster_id}")
    return 0
