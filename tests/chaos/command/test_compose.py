"""Tests that the load and the faults reach the same Compose project, from the host or the image, with a fake Docker."""

import json
import shlex
import signal
import socketserver
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from click.testing import CliRunner

from quorumlog.chaos.container import OWN_CONTAINER, SOCKET, docker
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.targets import compose
from quorumlog.cli import chaos as command
from quorumlog.cli import options
from quorumlog.local.default_cluster import Candidate, DefaultCluster

from .running import documented

ROOT = Path(__file__).parents[3]


def container(project, service, *variables, port=0):
    endpoint = {"Aliases": [service], "IPAddress": "192.0.2.1", "IPAMConfig": {"IPv4Address": "192.0.2.1"}}
    return {
        "Name": f"/{project}-{service}",
        "State": {"Status": "running"},
        "Config": {
            "Labels": {compose.PROJECT: project},
            "Hostname": service,
            "Image": "quorumlog:test",
            "Env": variables,
            "User": "quorumlog",
        },
        "NetworkSettings": {"Networks": {project: endpoint}, "Ports": {"kafka": [{"HostPort": str(port)}]}},
    }


def node(project, number):
    advertised = f"QUORUMLOG_KAFKA_ADVERTISED=HOST://{project}.invalid:{number},NETWORK://node-{number}:9092"
    return container(project, f"node-{number}", f"QUORUMLOG_NODE_ID={number}", advertised, port=number)


class FakeDockerEngine(BaseHTTPRequestHandler):
    def do_GET(self):
        containers = self.server.containers
        name = self.path.split("/")[2]
        body = [{"Id": name} for name in [*containers, "removed"]] if name.startswith("json?") else containers.get(name)
        self.wfile.write(f"HTTP/1.0 {200 if body else 404} \r\n\r\n{json.dumps(body)}".encode())

    def do_POST(self):
        self.server.changes.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "null")))
        self.wfile.write(b"HTTP/1.0 204 \r\n\r\n")


@pytest.fixture
def engine(monkeypatch):
    containers = [container("ours", "chaos"), *(node(project, number) for project in ("other", "ours") for number in (1, 2))]
    with (
        tempfile.TemporaryDirectory() as directory,
        socketserver.UnixStreamServer(f"{directory}/socket", FakeDockerEngine) as server,
    ):
        server.containers = {fields["Name"][1:]: fields for fields in containers}
        server.changes = []
        for module in (docker, compose):
            monkeypatch.setattr(module, "SOCKET", server.server_address)
        monkeypatch.setattr(compose, "run_program", lambda words, **_: docker.perform(words[1:]).decode())
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_the_image_performs_each_fault_in_its_own_project(engine, monkeypatch):
    monkeypatch.setenv(OWN_CONTAINER, "ours-chaos")
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "other")
    target = compose.compose_target("", needs_servers=True)
    assert target.servers.addresses == "node-1:9092,node-2:9092"
    for action in (target.actions[2][kind] for kind in ("kill", "stop", "pause", "isolate")):
        docker.perform(action.inject[1:])
        docker.perform(action.undo[1:])
    endpoint = {"Aliases": ["node-2"], "IPAMConfig": {"IPv4Address": "192.0.2.1"}}
    assert engine.changes == [
        *((f"/containers/ours-node-2/{verb}", None) for verb in ("kill", "start", "stop", "start", "pause", "unpause")),
        ("/networks/ours/disconnect", {"Container": "ours-node-2"}),
        ("/networks/ours/connect", {"Container": "ours-node-2", "EndpointConfig": endpoint}),
    ]


def test_the_image_fills_a_disk_as_the_nodes_user_and_starts_the_node_afterwards(engine, monkeypatch):
    engine.containers["ours-node-2"]["Config"]["Env"] += ("QUORUMLOG_DATA_DIR=/data",)
    action = compose.compose_target("ours", needs_servers=False).actions[2]["fill"]
    free, start = (shlex.split(line) for line in action.undo[-1].split(" && "))
    monkeypatch.setattr(docker, "_run", lambda settings: settings)
    for verb, words in (("check", action.check), ("fill", action.inject), ("free", free)):
        settings = docker.perform(words[1:])
        assert (settings["Cmd"][-2:], settings["User"]) == ([verb, "/data"], "quorumlog")
        assert settings["HostConfig"] == {"NetworkMode": "none", "VolumesFrom": ["ours-node-2"]}
    assert start == ["docker", "start", "ours-node-2"]


@pytest.mark.parametrize(
    ("own", "project", "reason"),
    [
        ("ours-chaos", "other", "only test its own project"),
        ("stranger", "", "mount the socket that Compose uses"),
        ("ours-chaos", "", "docker start ours-node-1"),
        ("", "ours", "docker start ours-node-1"),
    ],
)
def test_no_other_project_replaces_one_whose_node_is_down(engine, monkeypatch, own, project, reason):
    monkeypatch.setenv(OWN_CONTAINER, own)
    engine.containers["ours-node-1"]["State"]["Status"] = "exited"
    with pytest.raises(ChaosError, match=reason):
        compose.compose_target(project, needs_servers=True)


@pytest.mark.parametrize("words", [[], ["-X", "security.protocol=SSL"]])
def test_the_host_loads_the_project_and_not_the_development_cluster(engine, monkeypatch, tmp_path, words):
    login = tmp_path / "client.properties"
    login.write_text("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password=secret\n")
    development = Candidate("development.invalid:9092", is_development=True, properties=login)
    monkeypatch.setattr(options, "find_default_cluster", Mock(return_value=DefaultCluster(development)))
    load = Mock(is_lost=True, connect=Mock(side_effect=ChaosError("no load")))
    monkeypatch.setattr(command, "RemoteLoad", lambda _: load)
    assert "no load" in CliRunner().invoke(command.chaos, ["--compose", "ours", *words]).output
    [servers] = load.connect.call_args.args
    assert (servers.addresses, servers.security.user) == ("ours.invalid:1,ours.invalid:2", "")


def test_only_the_documented_line_mounts_the_socket():
    assert documented("docker compose run", containing="docker.sock")[-2:] == [f"/var/run/docker.sock:{SOCKET}", "chaos"]
    files = {path.name: yaml.safe_load(path.read_text()) for path in ROOT.glob("docker-compose*.yml")}
    assert files["docker-compose.yml"]["services"]["chaos"]["scale"] == 0
    assert "docker.sock" not in str(files) and "/var/run" not in str(files)


@pytest.mark.skipif(sys.platform != "linux", reason="the image is for Linux")
def test_the_container_forwards_a_signal_and_outlives_its_other_processes():
    program = """
import subprocess, sys
from quorumlog.chaos.container.__main__ import supervise
subprocess.Popen(["cat"])  # as a guard that process 1 has inherited
sys.exit(supervise(["/bin/sh", "-c", "echo started; exec sleep 100"]))
"""
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.terminate()
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.3)
        process.stdin.close()
        assert process.wait(60) == 128 + signal.SIGTERM


def test_a_link_is_cut_only_on_request_in_the_container_of_one_end(engine):
    engine.containers["ours-node-2"]["NetworkSettings"]["Networks"]["ours"]["IPAddress"] = "192.0.2.2"
    target = compose.compose_target("ours", needs_servers=False)
    assert "cut" in target.possible_kinds and "cut" not in target.kinds
    [(node_id, action)] = target.actions_for("cut", (1, 2)).items()
    assert (node_id, action.inject[6], action.inject[-2:], action.undo[-2:]) == (
        1,
        "--network=container:ours-node-1",
        ("drop", "192.0.2.2"),
        ("restore", "192.0.2.2"),
    )
    engine.containers["ours-node-2"]["NetworkSettings"]["Networks"]["ours"]["GlobalIPv6Address"] = "2001:db8::2"
    assert "cut" not in compose.compose_target("ours", needs_servers=False).possible_kinds


def test_a_node_is_recognized_by_kafkas_variables_only_in_our_image():
    variables = ("KAFKA_CFG_NODE_ID=0", "CLUSTER_ID=shop", "KAFKA_ADVERTISED_LISTENERS=A://kafka:9092,B://localhost:9092")
    ours = compose.Container(container("shop", "kafka", "QUORUMLOG_IN_IMAGE=yes", *variables, port=9092))
    assert (ours.setting("NODE_ID"), ours.setting("CLUSTER_ID"), ours.addresses_for(None)[0]) == ("0", "shop", "localhost:9092")
    assert compose.Container(container("shop", "kafka", *variables)).setting("NODE_ID") == ""
