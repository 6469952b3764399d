"""Tests of how the commands in the Helm chart's containers connect to Kubernetes, and which credentials they use."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import msgspec
import pytest
from click.testing import CliRunner

from quorumlog.local.kubernetes import api, hooks, steps
from quorumlog.local.kubernetes.api import Kubernetes, send_to
from quorumlog.local.kubernetes.release import Certificate, ChartError, DesiredState, Release
from quorumlog.local.kubernetes.shared import SharedPaths
from tests.deploy.api_server import ApiServer
from tests.node.certificates import Authority

RELEASE = Release("q", "shop", "prod", drain_seconds=0, rack_label="", has_metrics_user=False, settings={})
GOAL = DesiredState(3, 90, [Certificate(f"q-node-{node}", [RELEASE.host(node)], node) for node in (1, 2)])
ENVIRONMENT = {
    "RELEASE": msgspec.json.encode(RELEASE).decode(),
    "GOAL": msgspec.json.encode(GOAL).decode(),
    "KUBERNETES_SERVICE_HOST": "::1",
    "KUBERNETES_SERVICE_PORT": "1",
    "API_SERVER": "",
}


class Echo(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.send_response_only(201)
        self.end_headers()
        self.wfile.write(json.dumps([self.path, self.headers["Authorization"], self.headers["Content-Type"], body]).encode())


def test_a_token_is_sent_only_to_a_server_that_the_ca_of_the_pod_has_signed(tmp_path, monkeypatch):
    def post(token, body=None):
        serving = threading.Thread(target=server.handle_request, daemon=True)
        serving.start()
        status, content = send_to(f"127.0.0.1:{server.server_port}", "POST", "/path", body, token)
        serving.join()
        return status, *json.loads(content)

    authority, context = Authority(tmp_path / "cluster"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    files = authority.pair("api")
    context.load_cert_chain(files.certificate, files.key)
    monkeypatch.setattr(api, "ACCOUNT", tmp_path)
    monkeypatch.setattr("socket.getfqdn", str)  # HTTPServer would resolve its own address
    (tmp_path / "ca.crt").write_text(authority.file.read_text())
    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        for token in ("first", "renewed"):
            (tmp_path / "token").write_text(token)
            assert post("") == (201, "/path", f"Bearer {token}", "application/json", "")
        assert post("granted", {"a": 1}) == (201, "/path", "Bearer granted", "application/json", '{"a": 1}')
        (tmp_path / "ca.crt").write_text(Authority(tmp_path / "other").file.read_text())
        with pytest.raises(ChartError, match="certificate verify failed"):
            post("granted")


@pytest.fixture
def server(monkeypatch, tmp_path):
    """A fake Kubernetes API server that the chart's commands are patched to use, with their files in `tmp_path`."""

    def send(address, *request):
        assert address == "[::1]:1"
        return server.send(*request)

    server = ApiServer()
    monkeypatch.setattr(steps, "send_to", send)
    monkeypatch.setattr(steps, "SharedPaths", lambda: SharedPaths(tmp_path))
    monkeypatch.setattr(steps, "INITIALIZE_S", 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return server


def run(step, **variables):
    return CliRunner().invoke(steps.steps, [step], env=ENVIRONMENT | variables, catch_exceptions=False)


def test_a_pod_starts_as_its_own_node_only_when_its_certificate_exists(server, tmp_path):
    pod = {"NODE_ID": "2", "MACHINE": "m", "ZONE": "b", "MEMORY_BYTES": str(1 << 30), "POD_IP": "fd00::2"}
    assert run("prepare").exit_code == 0
    del server.secrets["q-node-2"]
    result = run("initialize", **pod)
    assert (result.exit_code, result.output) == (1, "Error: the Secret q-node-2 does not exist\n")
    assert run("renew").exit_code == run("initialize", **pod).exit_code == 0
    exports = {line.removeprefix("export QUORUMLOG_") for line in SharedPaths(tmp_path).environment.read_text().splitlines()}
    assert {"NODE_ID=2", "RACK=b", "PEER_LISTEN='[::]:9192'"} <= exports


@pytest.mark.parametrize("step", ["prepare", "finish"])
def test_a_job_logs_in_with_the_password_of_the_user_and_the_ca_of_the_release(server, tmp_path, monkeypatch, step):
    run("prepare")
    calls = []
    monkeypatch.setattr(hooks, step, lambda *arguments: calls.append((*arguments[1:3], arguments[3]("agent"))))
    run(step)
    [(release, goal, admin)], kubernetes = calls, Kubernetes(RELEASE, server.send)
    security = admin.servers.security
    assert (release, goal, security.user, security.password) == (RELEASE, GOAL, "agent", kubernetes.password("agent"))
    assert (tmp_path / security.ca_file).read_text() == kubernetes.secret("q-ca")["tls.crt"]


def test_a_failed_hook_says_how_to_continue_after_a_rollback(server):
    server.install(3)
    result = CliRunner().invoke(steps.steps, ["prepare"], env=ENVIRONMENT)
    assert result.exit_code == 1
    assert '"Lost password"' in result.output and '"Helm is blocked"' in result.output
