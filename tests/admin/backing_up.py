"""Steps for the tests of backups: fill a cluster or a backup, run a command, and read the result."""

import json
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from click.testing import CliRunner, Result
from confluent_kafka import Producer

from quorumlog.admin.backup import files
from quorumlog.admin.backup.catalogue import Backup, Catalogue, PartitionCopy, TopicCopy
from quorumlog.admin.records.block import Block
from quorumlog.cli.main import quorumlog as command
from quorumlog.testing import Cluster

SETTINGS = {"cluster_id": "prod", "authorization": "acl", "super_users": "User:ANONYMOUS"}


def ask(cluster: Cluster, line: str, status: int = 0) -> Result:
    done = CliRunner().invoke(command, [*line.split(), "--bootstrap-server", cluster.bootstrap_servers])
    assert done.exit_code == status, (done.output, done.exception)
    return done


def values(cluster: Cluster, topic: str) -> str:
    return b"".join(record.value or b"" for record in cluster.records(topic)).decode()


def registry(cluster: Cluster, path: str, body: Any = None) -> Any:
    url, data = cluster.schema_registry_url.split(",")[0] + path, body and json.dumps(body).encode()
    with urlopen(Request(url, data, {"content-type": "application/json"}), timeout=60) as response:
        return json.load(response)


def send(cluster: Cluster, topic: str, *texts: str | None, **fields: Any) -> None:
    """Produce each text to partition 0 of the topic, with its first character as the key."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for text in texts:
        producer.produce(topic, text, text and text[0], 0, **fields)
    assert producer.flush(60) == 0


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def listed(directory):
    return [
        row["number"]
        for row in json.loads(CliRunner().invoke(command, ["backup", "list", str(directory), "--output", "json"]).stdout)
    ]


def write(root: Path, blocks: list[Block]) -> TopicCopy:
    catalogue, topic = Catalogue(root), TopicCopy("orders", "id", partitions={0: PartitionCopy()})
    writer = files.TopicWriter(catalogue, topic)
    for block in blocks:
        writer.append(block)
    writer.save()
    catalogue.save(Backup("cluster", ["orders"], finished_ms=1))
    return topic
