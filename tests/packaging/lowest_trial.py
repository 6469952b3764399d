"""Smoke tests of each command group, which lowest.py runs with the lowest allowed dependency versions.

The commands run against secured node processes.
"""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from pkgutil import walk_packages
from urllib.request import Request, urlopen

import pytest

from quorumlog.cli.main import COMMANDS
from quorumlog.local.layout import ReservedPorts
from quorumlog.testing import Cluster

PROGRAM = str(Path(sys.executable).with_name("quorumlog"))
SEND = {"process": 1, "invoked": 1, "completed": 2, "kind": "send", "outcome": "ok"}
FILES = {
    "order.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}',
    "order.json": '{"type": "object", "properties": {"id": {"$ref": "#/$defs/id"}}, "$defs": {"id": {"type": "integer"}}}',
    "order.proto": 'syntax = "proto3"; import "google/type/money.proto"; option java_package = "shop"; '
    "message Order { repeated google.type.Money totals = 1 [deprecated = true]; }",
    "history.jsonl": json.dumps(SEND | {"steps": [{"send": "orders-0", "value": "a", "offset": 0}]}) + "\n",
    "password": "a long password\n",
    "topics.yaml": "topics:\n  declared:\n    partitions: 2\n",
}
# A command, and a part of its output. They run in this order.
LINES = """
topics create orders --partitions 2 --config retention.ms=86400000 -> created orders
topics describe orders --output yaml -> retention.ms
topics elect ->
produce orders ->
consume orders --group billing --from beginning --max 1 -> order 1
tail orders --match-value ^order -> order 1
copy orders again -> 1 record copied
apply topics.yaml -> declared
diff topics.yaml -> no differences
export -> declared
groups list -> billing
groups describe billing -> orders
groups reset billing --topic orders --to 1h --execute -> orders
configs alter group billing --set consumer.session.timeout.ms=50000 -> 1 setting changed
configs describe group billing -> 50000
configs describe broker 1 --all -> log.retention.ms
configs describe broker --all-brokers ->
cluster status ->
cluster health --wait 60 ->
cluster events -> orders
nodes list ->
quorum describe ->
features describe -> quorumlog.version
balance plan ->
disk usage ->
partitions hot orders ->
transactions list ->
dlq list ->
queues create jobs -> jobs
queues list -> jobs
topics create later --config quorumlog.delay.enable=true -> created later
delays describe later ->
mirror describe ->
tenants list ->
subscriptions list ->
users create alice --password-file password -> alice
users list -> alice
acls create --user alice --operation read --resource topic:orders ->
acls list -> alice
quotas alter --user alice producer_byte_rate=100000 ->
quotas list -> producer_byte_rate
tokens list ->
backup create copies -> orders
backup restore copies --topic orders --prefix restored- --rules -> restored-orders
lake run lake --topic orders --raw --until-end -> 1 row written
lake run tables --topic orders --format iceberg --until-end -> 1 record rejected
lake migrate tables -> nothing
support-bundle bundle.tar.gz ->
profile list ->
local status --dir cluster ->
outbox create-table sqlite:///shop.db ->
outbox run sqlite:///shop.db --until-end ->
check history.jsonl --report plot.png ->
capacity --rate 5MB/s --partitions 30 ->
certs --dir certs --cluster-id trial --nodes 1 ->
completion bash -> quorumlog
demo --records 1000 -> lost: 0, twice: 0
chaos --duration 2s --yes -> lost: 0
projections --help -> switch
cdc --help -> run
host --help -> --config
stray --help -> salvage
"""
STEPS = [tuple(part.strip() for part in line.split("->")) for line in LINES.strip().splitlines()]


def run(line: str, directory: Path, environment: dict[str, str]) -> str:
    options = {"cwd": directory, "env": os.environ | environment, "input": "order 1\n", "text": True, "timeout": 120}
    done = subprocess.run([PROGRAM, *shlex.split(line)], capture_output=True, check=False, **options)
    assert done.returncode == (3 if line.startswith(("lake run tables", "chaos")) else 0) and "Traceback" not in done.stderr, (
        done.stdout + done.stderr
    )
    return done.stdout + done.stderr


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("trial")
    for name, text in FILES.items():
        (directory / name).write_text(text)
    return directory


@pytest.fixture(scope="module")
def environment(directory: Path) -> Iterator[dict[str, str]]:
    """The environment variables with which commands connect to a running, secured local cluster."""
    own = {"XDG_CONFIG_HOME": str(directory)}
    ports = ReservedPorts(3)
    settings = f"--set delegation_token_secret={'s' * 32} --set session_timeout_ms=9000"
    run(f"local up --secure --detach --dir cluster --base-port {ports.base_port} {settings}", directory, own)
    try:
        words = shlex.split(run("local env --dir cluster", directory, own), comments=True)
        yield own | dict(word.split("=", 1) for word in words if "=" in word)
    finally:
        run("local down --dir cluster", directory, own)
        ports.release()


@pytest.mark.parametrize(("line", "expected"), STEPS, ids=[line for line, _ in STEPS])
def test_a_command_prints_its_expected_output(line: str, expected: str, directory: Path, environment: dict[str, str]) -> None:
    assert expected in run(line, directory, environment)


def test_no_group_of_commands_is_left_out() -> None:
    assert set(COMMANDS) - {line.split()[0] for line, _ in STEPS} == {"schema", "console", "gateway"}


@pytest.mark.parametrize("file", ["order.avsc", "order.json", "order.proto"])
def test_a_schema_can_be_registered_and_read(quorumlog: Cluster, directory: Path, file: str) -> None:
    at = f"--registry {quorumlog.schema_registry_url}"
    run(f"schema register {file} {file} {at}", directory, {})
    (directory / f"next-{file}").write_text(FILES[file].replace("true];", "true]; int32 id = 2;"))
    run(f"schema register {file} next-{file} {at}", directory, {})  # Protobuf compares it with the first version
    assert "id" in run(f"schema describe {file} --output json {at}", directory, {})


def test_a_later_edition_of_protobuf_is_refused(quorumlog: Cluster, tmp_path: Path) -> None:
    """The error for an edition that the oldest protobuf lacks names the version that it needs."""
    (tmp_path / "new.proto").write_text('edition = "2024"; message Order { int32 id = 1; }')
    with pytest.raises(AssertionError, match=r"needs the package protobuf 6\.32"):
        run(f"schema register new new.proto --registry {quorumlog.schema_registry_url}", tmp_path, {})


def test_the_console_serves_its_script_and_api(quorumlog: Cluster) -> None:
    topic = quorumlog.create_topic("shown")
    words = [PROGRAM, "console", "--port", "0", "--bootstrap-server", quorumlog.bootstrap_servers]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().split()[-1]
            for path, expected in (("static/app.js", "render"), ("api/openapi.json", "int64"), ("api/topics", topic)):
                with urlopen(url + path, timeout=60) as response:
                    assert expected in response.read().decode()
        finally:
            process.terminate()


def test_the_gateway_produces_and_reads_a_record(quorumlog: Cluster) -> None:
    topic = quorumlog.create_topic("posted", partitions=1)
    words = [PROGRAM, "gateway", "--port", "0", "--bootstrap-server", quorumlog.bootstrap_servers]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().split()[-1]
            headers = {"Content-Type": "application/vnd.kafka.json.v2+json"}
            urlopen(Request(f"{url}topics/{topic}", b'{"records": [{"value": 1.50}]}', headers), timeout=60).close()
            for path, expected in (("openapi.json", "JsonRecord"), (f"topics/{topic}/partitions/0/records?format=json", "1.50")):
                with urlopen(url + path, timeout=60) as response:
                    assert expected in response.read().decode()
        finally:
            process.terminate()


def test_a_node_serves_metrics(quorumlog_cluster) -> None:
    with urlopen(f"http://{quorumlog_cluster.nodes[0].http}/metrics", timeout=60) as response:
        assert b"# TYPE quorumlog_" in response.read()


def test_a_celery_task_returns_its_result(quorumlog_cluster) -> None:
    from celery import Celery
    from celery.contrib.testing.worker import start_worker

    app = Celery(broker=f"quorumlog://{quorumlog_cluster.bootstrap_servers}", backend="rpc://")

    @app.task
    def double(number):
        return 2 * number

    with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
        assert double.delay(2).get(timeout=60) == 4


def test_each_module_can_be_imported() -> None:
    """Every quorumlog module can be imported, including the connectors for databases that this trial does not run."""
    names = [module.name for module in walk_packages(import_module("quorumlog").__path__, "quorumlog.")]
    assert "quorumlog.connect.cdc.mongodb" in names
    for name in names:
        import_module(name)
