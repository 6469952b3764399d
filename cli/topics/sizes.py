"""The bytes and offsets of a topic's partitions, for `quorumlog topics describe`."""

from collections.abc import Mapping, Sequence
from typing import Any

from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.groups.lags import read_logs
from quorumlog.cli.python_client import python_client

Sizes = Mapping[int, Mapping[int, int]]  # partition -> node -> bytes


def add_logs(rows: Sequence[dict[str, Any]], name: str, topic: Any, client: AdminClient, servers: Servers) -> None:
    """`topic` is confluent_kafka's TopicMetadata. What is not known is None."""
    logs = read_logs(client, [(name, row["partition"]) for row in rows], {name: topic})
    sizes = sizes_of(servers, name, [row["partition"] for row in rows])
    for row in rows:
        place, found = (name, row["partition"]), sizes.get(row["partition"], {})
        row |= {"log_start": logs.starts.get(place), "log_end": logs.ends.get(place)}
        row |= {"bytes": found.get(row["leader"]), "bytes_on": {str(node): size for node, size in found.items()}}


def sizes_of(servers: Servers, topic: str, partitions: Sequence[int]) -> dict[int, dict[int, int]]:
    """Of each node that responds and permits it."""
    from kafka.errors import KafkaError

    found: dict[int, dict[int, int]] = {number: {} for number in partitions}
    with python_client(servers) as client:
        for node in sorted(broker.node_id for broker in client._manager.cluster.brokers()):
            try:
                answers = client.describe_log_dirs({topic: list(partitions)}, brokers=[node])
            except KafkaError:
                continue
            for directory in (one for answer in answers for one in answer["log_dirs"]):
                for one in (one for listed in directory["topics"] for one in listed["partitions"]):
                    found[one["partition_index"]][node] = one["partition_size"]
    return found
