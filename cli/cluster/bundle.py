"""`quorumlog support-bundle`: everything that others need to help, in one file, and nothing secret."""

import importlib.metadata
import json
import os
import platform
import time
import zipfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click
from confluent_kafka import KafkaException

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.cluster.disk import disk_report
from quorumlog.cli.cluster.health import check_health
from quorumlog.cli.cluster.state import read_state
from quorumlog.cli.configs.commands import resource_rows
from quorumlog.cli.groups.listing import group_rows
from quorumlog.cli.groups.lookup import list_all
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.python_client import with_retries

PACKAGES = ("quorumlog", "confluent-kafka", "kafka-python")
TOPICS_MAX = 500  # whose settings are included


@click.command("support-bundle")
@click.argument("file", type=click.Path(dir_okay=False, writable=True, path_type=Path), required=False)
@bootstrap_option
def support_bundle(file: Path | None, bootstrap_servers: Servers) -> None:
    """Write the state of the cluster to FILE, a zip archive of JSON files, for a bug report.

    It contains settings, and names and addresses of nodes, topics, groups and clients. It contains no records, no passwords and
    no keys. If a part cannot be read, its file says why. FILE must not exist.

    \b
        quorumlog support-bundle cluster.zip
    """
    path = file or Path(time.strftime("quorumlog-%Y%m%d-%H%M%S.zip"))
    missing = []
    with (
        open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as target,
        zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive,
    ):
        for name, read in _parts(bootstrap_servers).items():
            content = _read(read)
            archive.writestr(f"{name}.json", json.dumps(content, indent=2, ensure_ascii=False))
            if isinstance(content, Mapping) and "not_available" in content:
                missing.append(name)
    click.echo(f"{path}; not available: {', '.join(missing)}" if missing else path)


def _read(part: Callable[[], Any]) -> Any:
    """A cluster that is ill answers some questions only: the others are part of the answer."""
    try:
        return part()
    except click.ClickException as error:
        return {"not_available": error.message}
    except (KafkaException, TimeoutError) as error:
        return {"not_available": str(error) or "no answer in time"}


def _parts(servers: Servers) -> dict[str, Callable[[], Any]]:
    return {
        "versions": lambda: {name: importlib.metadata.version(name) for name in PACKAGES} | {"python": platform.python_version()},
        "health": lambda: check_health(servers, 0),
        "status": lambda: read_state(servers).summary,
        "quorum": lambda: _quorum(servers),
        "disks": lambda: disk_report(servers),
        "groups": lambda: _groups(servers),
        "broker_settings": lambda: _broker_settings(servers),
        "topic_settings": lambda: _topic_settings(servers),
    }


def _quorum(servers: Servers) -> Any:
    """With the ids of directories as text."""
    with cluster_at(servers):
        found = with_retries(servers, lambda client: client.describe_metadata_quorum())
    return json.loads(json.dumps(found, default=str))


def _groups(servers: Servers) -> Any:
    with cluster_at(servers):
        client = admin_client(servers)
        return group_rows(client, servers, list_all(client), with_time=False)


def _broker_settings(servers: Servers) -> Any:
    """What differs from the defaults on each broker. Brokers do not send sensitive values."""
    with cluster_at(servers):
        client = admin_client(servers)
        found = {str(node): resource_rows(client, "broker", str(node)) for node in sorted(metadata(client).brokers)}
    return {node: [row for row in rows if row["source"] != "default"] for node, rows in found.items()}


def _topic_settings(servers: Servers) -> Any:
    with cluster_at(servers):
        client = admin_client(servers)
        names = sorted(metadata(client).topics)[:TOPICS_MAX]
        found = {name: resource_rows(client, "topic", name) for name in names}
    return {name: {row["name"]: row["value"] for row in rows if row["source"] == "topic"} for name, rows in found.items()}
