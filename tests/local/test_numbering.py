"""Tests of the node ids, ports and voters that a host derives from `nodes`, also after the machine changes."""

import json
import threading

import pytest

from quorumlog.cli.machine import host as command
from quorumlog.local.hosting import readiness as readiness_module
from quorumlog.local.hosting.plan import certificate_names, parse_host_file, plan_nodes
from quorumlog.local.hosting.readiness import ReadinessServer
from quorumlog.local.hosting.resources import Resources
from quorumlog.local.layout import LocalClusterError, toml_text
from quorumlog.node.controller import second_node
from tests.cli.conftest import run

__all__ = ["run"]  # a fixture

HOSTS = [f"127.0.0.{number}" for number in range(1, 7)]


@pytest.fixture
def values(tmp_path):
    return {"cluster_id": "c", "hosts": HOSTS[:3], "host": HOSTS[1], "nodes": "auto", "data_dir": str(tmp_path / "data")}


@pytest.fixture
def host(run, values, tmp_path, monkeypatch):
    """A function that runs `quorumlog host` as if the machine had three cores."""
    monkeypatch.setattr(command, "read_resources", lambda: Resources(3, 64 << 30))
    monkeypatch.setattr(command, "usable_cores", lambda: {0, 1, 2})

    def call(*words, tables="", **changes):
        (tmp_path / "host.toml").write_text(toml_text(values | changes) + tables)
        return run("host", "--config", tmp_path / "host.toml", *words)

    return call


def started(values, cores):
    """Plan a host's nodes for the given number of cores, write their config files, and return the nodes."""
    file = parse_host_file(values)
    nodes = plan_nodes(file, Resources(cores, 64 << 30))
    command.write_settings(file, nodes)
    return nodes


def ports(nodes):
    return {node.node_id: int(node.settings["kafka_listen"].rpartition(":")[2]) for node in nodes}


@pytest.mark.parametrize(("count", "voters"), [(0, 1), (1, 1), (2, 1), (3, 3), (6, 3)])
def test_the_first_nodes_of_the_first_hosts_vote(values, count, voters):
    nodes = started(values | {"hosts": HOSTS[:count], "host": HOSTS[0]}, cores=8)
    assert {node.settings["voters"] for node in nodes} == {",".join(f"{n}01@127.0.0.{n}:19192" for n in range(1, voters + 1))}


def test_nodes_and_their_ports_outlast_changes_of_the_machine(values, tmp_path):
    assert ports(started(values, cores=3)) == {201: 19092, 202: 19093}
    assert ports(started(values, cores=4)) == ports(started(values, cores=1)) == {201: 19092, 202: 19093, 203: 19094}
    (tmp_path / "data" / "node-202.toml").unlink()
    assert ports(started(values, cores=3)) == {201: 19092, 203: 19094}


def test_data_is_found_without_a_file_of_settings(values, tmp_path):
    for directory in ("data/node-204/store", "disk/store", "empty/lost+found"):
        (tmp_path / directory).mkdir(parents=True)
    own = {node: {"data_dir": str(tmp_path / name)} for node, name in {"107": "disk", "207": "disk", "208": "empty"}.items()}
    assert {node.node_id: node.is_new for node in started(values | {"node": own}, cores=1)} == {201: True, 204: False, 207: False}


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"hosts": HOSTS[1:]}, "data_dir has node 201, but this is host 1, .* It was host 2"),
        ({"hosts": [*HOSTS, "A", "a."]}, "hosts names a twice"),
        ({"hosts": ["a:9092"]}, "without a port"),
        ({"hosts": "a,b"}, "expected a list of texts"),
        ({"host": HOSTS[4]}, "expected one of hosts"),
        ({"node_ids": [1]}, "either nodes, .* or node_ids"),
        ({"node_ids": [1], "nodes": {}}, "hosts needs nodes"),
        ({"node": {"401": {}}}, "none of hosts has"),
        *(({"nodes": wrong}, 'expected "auto", or a number from 1 to 99') for wrong in (0, 100, True, "all", [1], 2.0)),
    ],
)
def test_mistakes_are_named(values, change, complaint):
    started(values, cores=2)
    with pytest.raises(LocalClusterError, match=complaint):
        started(values | change, cores=2)


def test_nodes_with_chosen_ids_are_not_left_behind(host, tmp_path):
    (tmp_path / "data" / "node-11").mkdir(parents=True)
    assert "Keep node_ids" in str(host("--dry-run").exception)
    assert "belong under [node.ID]" in str(host("--dry-run", tables="[nodes.201]\n").exception)


def test_the_preview_writes_nothing(host, tmp_path):
    plan = json.loads(host("--dry-run", "--output", "json").stdout)
    assert (plan["number"], plan["cores"]) == (2, 3)
    assert [(node["id"], node["peer"]) for node in plan["nodes"]] == [(201, "127.0.0.2:19192"), (202, "127.0.0.2:19193")]
    assert host("--output", "json").exit_code == 2
    assert not (tmp_path / "data").exists()


def test_pinned_nodes_start_on_a_smaller_machine(host, values):
    started(values, cores=6)
    result = host("--dry-run", pin_cores=True)
    assert result.exit_code == 0 and "5 nodes share 3 cores" in result.output and "3 more than" in result.output


def test_a_number_of_another_machine_is_refused(host, run, tmp_path):
    """A host refuses to start if its certificate or its first node shows that another machine has its number."""
    certs = tmp_path / "certs"
    assert "no ca.key to sign it" in str(host(certs_dir=str(certs)).exception)
    run("certs", "--dir", certs, "--cluster-id", "c", "--hosts", ",".join(HOSTS[1:]))
    assert "another machine is host 2" in str(host("--dry-run", certs_dir=str(certs)).exception)
    (first := tmp_path / "data" / "node-201").mkdir(parents=True)
    (first / second_node.FILE).write_text("node id 201 is in use\n")
    result = host()
    assert result.exit_code == 1 and "another machine is host 2 (node id 201 is in use)" in str(result.exception)


def test_a_host_certificate_suffices_but_node_and_listener_certificates_are_preferred(values, tmp_path):
    file = parse_host_file(values | {"nodes": 2, "hosts": [], "certs_dir": str(tmp_path)})
    command.prepare_certificates(file, plan_nodes(file))
    assert {path.stem for path in tmp_path.iterdir()} == {"ca", "host-1"}
    for name in ("node-101", "listener-127.0.0.2"):
        (tmp_path / f"{name}.pem").touch()
    assert certificate_names(file, plan_nodes(file)) == ["node-101", "host-1", "listener-127.0.0.2"]


def test_only_new_nodes_wait_for_the_first(values, tmp_path, monkeypatch):
    monkeypatch.setattr(readiness_module, "CHECK_S", 0.001)
    monkeypatch.setattr(readiness_module, "unready_reason", lambda *_: "")
    (tmp_path / "data" / "node-202" / "store").mkdir(parents=True)
    nodes, ready = started(values, cores=4), threading.Event()
    readiness = ReadinessServer(nodes, ("127.0.0.1", 0), lambda _: ready.set(), new_nodes_wait=True)
    assert list(map(readiness.may_start, nodes)) == [True, True, False]
    readiness.start()
    assert ready.wait(60) and all(map(readiness.may_start, nodes))
    readiness.close()


def test_a_longer_list_does_not_add_voters_to_a_cluster(values):
    started(values | {"hosts": HOSTS[:2]}, cores=2)
    with pytest.raises(LocalClusterError, match=r'Set voters = "101@127.0.0.1:19192"'):
        started(values, cores=2)
    started(values | {"voters": "101@127.0.0.1:19192"}, cores=2)


def test_the_host_repeats_the_warnings_of_its_nodes(values, monkeypatch):
    monkeypatch.setattr(readiness_module, "CHECK_S", 0.001)
    monkeypatch.setattr(readiness_module, "unready_reason", lambda _, warn: warn("it expires") or "")
    ready = threading.Event()
    readiness = ReadinessServer(started(values, cores=2), ("127.0.0.1", 0), lambda _: ready.set())
    readiness.start()
    assert ready.wait(60)
    readiness.close()
    assert readiness.response("/readyz") == (
        200,
        {"status": "ready", "nodes": {"201": "ready"}, "warning": "node 201: it expires"},
    )


@pytest.mark.parametrize("address", ["::1", "[::1]"])
def test_the_loopback_address_of_ipv6_is_refused(host, address):
    assert "listens on IPv4" in str(host("--dry-run", host=address, hosts=[address]).exception)
