"""Tests that the commands of each tutorial succeed, and print what the page shows."""

import json
import re
import subprocess
import sys
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.local.layout import ReservedPorts
from quorumlog.testing import Cluster
from tests.docs.blocks import ROOT, TUTORIALS, follow

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DOCS = ROOT / "docs"
WITHOUT_DOWNLOADS = [page for page in TUTORIALS if page.stem != "streams"]  # `make tutorials` follows all
ONLY_OUR_PLUGIN = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "quorumlog.testing.plugin"}  # saves seconds


@pytest.mark.process
@pytest.mark.parametrize("guide", ["start.md", pytest.param("operate.md", marks=pytest.mark.nightly)])
def test_a_guide_that_starts_the_development_cluster(guide: str, tmp_path: Path) -> None:
    ports = ReservedPorts(4)
    free = {"9092": ports.base_port, "9292": ports.base_port + 200, "19080": ports.base_port + 99}
    page = (DOCS / "guides" / guide).read_text().replace("up --detach", "up --detach --base-port 9092 --console-port 19080")
    # Without the address, the commands would prefer a cluster that the developer runs at 19092.
    variables = {
        "XDG_STATE_HOME": str(tmp_path),
        "QUORUMLOG_BOOTSTRAP_SERVER": ",".join(f"127.0.0.1:{ports.base_port + index}" for index in range(3)),
    }
    try:
        follow(re.sub(r"\b(9092|9292|19080)\b", lambda port: str(free[port[0]]), page), tmp_path, variables)
    finally:
        down = [sys.executable, "-m", "quorumlog.cli.main", "local", "down", "--dir", "quorumlog/local"]
        subprocess.run(down, cwd=tmp_path, check=False, timeout=60)
        ports.release()


@pytest.mark.extended
@pytest.mark.process
def test_the_disaster_drill(tmp_path: Path) -> None:
    ports = {"19092": ReservedPorts(1), "29092": ReservedPorts(1)}
    try:
        follow(
            re.sub("[12]9092", lambda found: str(ports[found[0]].base_port), (DOCS / "operations" / "drill.md").read_text()),
            tmp_path,
            {},
        )
    finally:
        for running in tmp_path.glob("*/cluster.json"):
            subprocess.run(
                [sys.executable, "-m", "quorumlog.cli.main", "local", "down", "--dir", running.parent], check=False, timeout=60
            )
        for one in ports.values():
            one.release()


@pytest.mark.parametrize("page", WITHOUT_DOWNLOADS, ids=lambda page: page.stem)
def test_the_commands_of_a_tutorial_print_what_it_shows(page: Path, tmp_path: Path) -> None:
    with Cluster() as cluster:
        follow(page.read_text(), tmp_path, {"QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers, **ONLY_OUR_PLUGIN})


@pytest.mark.extended
def test_the_page_about_mirrors(tmp_path: Path) -> None:
    with Cluster(nodes=1) as old, Cluster(nodes=1) as new:
        old.create_topic("orders")
        addresses = {"SOURCE": old.bootstrap_servers, "QUORUMLOG_BOOTSTRAP_SERVER": new.bootstrap_servers}
        follow((DOCS / "features" / "mirror.md").read_text(), tmp_path, addresses)
        assert "orders" in new.topics()


@pytest.mark.extended
def test_a_migration_by_backup_moves_records_offsets_and_schemas(tmp_path: Path) -> None:
    with Cluster(nodes=1) as old, Cluster(nodes=1) as new:
        producer = Producer({"bootstrap.servers": old.bootstrap_servers, "enable.idempotence": True})
        producer.produce(old.create_topic("orders"), b"order 1")
        assert producer.flush(60) == 0
        with Consumer({"bootstrap.servers": old.bootstrap_servers, "group.id": "billing"}) as consumer:
            old.coordinator("billing")
            consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
        schema, headers = json.dumps({"schema": '"long"'}).encode(), {"Content-Type": "application/json"}
        urlopen(Request(f"{old.schema_registry_url}/subjects/orders-value/versions", schema, headers), timeout=60).close()

        addresses = {"OLD": old.bootstrap_servers, "NEW": new.bootstrap_servers}
        addresses |= {"OLD_REGISTRY": old.schema_registry_url, "NEW_REGISTRY": new.schema_registry_url}
        follow((DOCS / "features" / "migration.md").read_text().partition("## Without a connection")[2], tmp_path, addresses)

        assert [record.value for record in new.records("orders")] == [b"order 1"]
        with Consumer({"bootstrap.servers": new.bootstrap_servers, "group.id": "billing"}) as consumer:
            assert consumer.committed([TopicPartition("orders", 0)], timeout=60)[0].offset == 1
        with urlopen(f"{new.schema_registry_url}/schemas/ids/1", timeout=60) as response:
            assert json.load(response)["schema"] == '"long"'


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("```sh\nfalse | cat\necho a\n```", "status 1"),
        ("```sh\necho a; echo a\n```\n```text\na\n```", "the page shows"),
        ("```python\npass\n```", "name of its file"),
        ("```\ntrue\n```", "no block"),
    ],
)
def test_a_wrong_page_fails(text: str, reason: str, tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=reason):
        follow(text, tmp_path, {})
