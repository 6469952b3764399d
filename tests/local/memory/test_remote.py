"""Tests of `quorumlog local up --memory` and its HTTP API for fault injection."""

import json
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from click.testing import CliRunner

from quorumlog.cli.machine.local import up
from quorumlog.local.layout import LocalClusterError, ReservedPorts
from quorumlog.local.memory.remote import METHODS, serving_faults
from quorumlog.testing import Cluster

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "testing.md"


def requested(url: str, body: str = "", **headers: str) -> Any:
    try:
        response = urlopen(Request(url, body.encode() or None, headers), timeout=90)
    except HTTPError as error:
        response = error
    with response:
        return json.load(response)


@pytest.mark.sampled(every=2)
@pytest.mark.process
@pytest.mark.slow
@pytest.mark.parametrize(("options", "host"), [("", "127.0.0.1"), ("--listen-host 127.0.0.2", "127.0.0.2")])
@pytest.mark.needs("loopbacks")
def test_the_commands_of_the_page_work(options: str, host: str) -> None:
    with ExitStack() as stack:
        stack.callback((ports := ReservedPorts(3)).release)
        words = f"local up --memory --faults-port 0 --base-port {ports.base_port} {options}".split()
        command = [Path(sys.executable).with_name("quorumlog"), *words]
        process = stack.enter_context(subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, text=True))
        stack.callback(process.kill)
        assert process.stdout is not None
        line = process.stdout.readline()
        assert "ready in memory" in line and set(re.findall(r"([\d.]+):\d+", line)) == {host}
        url = line.split()[-1]
        calls = re.findall(r"^curl 127.0.0.1:19000(\S+)(?: -d '(.*)')?$", PAGE.read_text(), re.MULTILINE)
        topic, leader, *others, description = [requested(url + path, body) for path, body in calls]
        assert topic == {"result": "orders"} and leader["result"] in (1, 2, 3) and others == [{"result": None}] * 3
        assert list(description["paths"]) == [f"/{method}" for method in METHODS]
        process.terminate()
        assert process.wait(60) == 0


def test_only_valid_requests_have_an_effect() -> None:
    with Cluster(nodes=1) as cluster, serving_faults(cluster, 0) as url:
        assert requested(f"{url}/create_queue", '{"name": "jobs", "attempts": 2}') == {"result": "jobs"}
        assert "no method 'close'" in requested(f"{url}/close", "{}")["error"]
        assert "not of type 'integer'" in requested(f"{url}/kill", '{"node_id": "1"}')["error"]
        assert "Expecting" in requested(f"{url}/kill", "{")["error"]
        assert "no node 2" in requested(f"{url}/kill", '{"node_id": 2}')["error"]
        assert "web pages" in requested(f"{url}/kill", '{"node_id": 1}', origin="https://example.com")["error"]
        assert cluster.states() == {1: "ready"}
        requested(f"{url}/kill", '{"node_id": 1}')
        assert requested(f"{url}/states", "{}") == {"result": {"1": "stopped"}}


@pytest.mark.parametrize(
    "words",
    [
        "--dir x --faults-port 1",
        "--memory --dir x",
        "--memory --detach",
        "--dir x --listen-host 0.0.0.0",
        "--dir x --ready-listen a:1",
        "--memory --unset num_partitions",
    ],
)
def test_options_that_do_not_fit_are_refused(words: str) -> None:
    result = CliRunner().invoke(up, words.split(), env={"QUORUMLOG_LOCAL_DIR": None})
    assert result.exit_code == 2 and "--memory" in result.output


def test_the_server_starts_without_a_reverse_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.getfqdn", pytest.fail)
    with serving_faults(Cluster(), 0) as url:
        assert "paths" in requested(f"{url}/openapi.json")


def test_a_second_server_cannot_take_the_port() -> None:
    with serving_faults(Cluster(), 0) as url, ExitStack() as stack, pytest.raises(LocalClusterError, match="cannot listen"):
        stack.enter_context(serving_faults(Cluster(), int(url.rpartition(":")[2])))
