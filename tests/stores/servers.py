"""Starts local object store servers, each with the bucket `logs`.

All have explicit credentials, so that no client contacts a cloud metadata service.
"""

import base64
import hashlib
import hmac
import json
import os
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from email.utils import formatdate
from http.client import HTTPConnection
from pathlib import Path

from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStore
from tests.fakes.s3 import Request, Response, serving
from tests.host.certificates import make_authority
from tests.support.ports import free_port
from tests.support.seaweed import KEYS, TIMEOUT_S, environment, seaweed_server
from tests.support.waiting import wait_until

AZURE_KEY = base64.b64encode(b"key of the account").decode()
GOOGLE_KEY = json.dumps({"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True})
RETENTION = (
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)


@dataclass(frozen=True)
class Server:
    pattern: str
    keys: Mapping[str, str]
    variables: Mapping[str, str]  # the same keys, for a process

    def url(self, prefix: str) -> str:
        return self.pattern.format(prefix)

    def open(self, prefix: str) -> ObjectStore:
        return open_object_store(self.url(prefix), self.keys)


@contextmanager
def seaweedfs(_directory: Path) -> Iterator[Server]:
    with seaweed_server() as server:
        yield Server(server.url("{}"), KEYS, environment())


@contextmanager
def minio(directory: Path) -> Iterator[Server]:
    """Run a MinIO server with a private CA, a region, and Object Lock."""
    port, tls = free_port(), make_authority().credentials("localhost", "store")
    for name, content in {"ca.pem": tls.ca_pem, "public.crt": tls.certificate_pem, "private.key": tls.key_pem}.items():
        (directory / name).write_bytes(content)
    user, password = KEYS.values()
    settings = {"ROOT_USER": user, "ROOT_PASSWORD": password, "SITE_REGION": "eu-west-1", "UPDATE": "off", "BROWSER": "off"}
    endpoint = f"https://127.0.0.1:{port}"

    def put(path: str, *options: str) -> bool:
        login = ["--aws-sigv4", "aws:amz:eu-west-1:s3", "--user", f"{user}:{password}", "--cacert", "ca.pem", "--noproxy", "*"]
        command = ["curl", "-fsS", "-XPUT", "-Hx-amz-content-sha256: UNSIGNED-PAYLOAD", *login, *options, endpoint + path]
        return subprocess.run(command, cwd=directory, timeout=TIMEOUT_S, check=False).returncode == 0

    command = f"minio server --address 127.0.0.1:{port} --certs-dir . data"
    with _running(command, directory, port, {f"MINIO_{name}": value for name, value in settings.items()}):
        wait_until(lambda: put("/logs", "-Hx-amz-bucket-object-lock-enabled: true"), "the bucket", timeout_s=90)
        assert put("/logs?object-lock=", "-HContent-Type: application/xml", "--data", RETENTION)
        yield Server(f"s3://logs/{{}}?endpoint={endpoint}&region=eu-west-1&ca_file={directory}/ca.pem", KEYS, environment())


@contextmanager
def azurite(directory: Path) -> Iterator[Server]:
    port = free_port()
    command = f"azurite-blob --blobHost 127.0.0.1 --blobPort {port} --disableTelemetry --inMemoryPersistence --silent"
    with _running(command, directory, port, {"AZURITE_ACCOUNTS": f"shop:{AZURE_KEY}"}):
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = ["PUT", *[""] * 11, *map(":".join, headers.items()), "/shop/shop/logs", "restype:container"]
        signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), "\n".join(lines).encode(), "sha256")).decode()
        headers["authorization"] = f"SharedKey shop:{signature}"
        assert _send(port, Request("PUT", "/shop/logs?restype=container", headers, b"")).status == 201
        pattern = f"az://logs/{{}}?account_name=shop&endpoint=http://127.0.0.1:{port}/shop"
        yield Server(pattern, {"account_key": AZURE_KEY}, {"AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY})


@contextmanager
def fake_gcs(directory: Path) -> Iterator[Server]:
    """Run fake-gcs-server behind a proxy that adapts uploads through Google's XML API.

    The server accepts a PUT only with a signed URL, and returns no ETag. The proxy adds both.
    """

    def forward(request: Request) -> Response:
        if request.method != "PUT":
            return _send(port, request)
        response = _send(port, request._replace(target=f"{request.target}?X-Goog-Algorithm=GOOG4-RSA-SHA256"))
        return response._replace(headers={**response.headers, "etag": hashlib.md5(request.body).hexdigest()})

    port = free_port()
    (directory / "data" / "logs").mkdir(parents=True)
    command = f"fake-gcs-server -scheme http -host 127.0.0.1 -port {port} -public-host 127.0.0.1 -backend memory -data data"
    with _running(command, directory, port, {}), serving(forward) as endpoint:
        keys = {"service_account_key": GOOGLE_KEY}
        yield Server(f"gs://logs/{{}}?base_url={endpoint}", keys, {"GOOGLE_SERVICE_ACCOUNT_KEY": GOOGLE_KEY})


SERVERS = {"seaweedfs": seaweedfs, "minio": minio, "azurite": azurite, "fake-gcs": fake_gcs}


@contextmanager
def _running(command: str, directory: Path, port: int, variables: Mapping[str, str]) -> Iterator[None]:
    def listens() -> bool:
        assert process.poll() is None, (directory / "log").read_text()[-4000:]
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    variables = {"PATH": os.environ["PATH"], "HOME": str(directory), **variables}
    with open(directory / "log", "wb") as log:
        process = subprocess.Popen(command.split(), stdout=log, stderr=log, cwd=directory, env=variables)
    try:
        wait_until(listens, "the start of the server", timeout_s=90)
        yield
    finally:
        process.kill()
        process.wait(TIMEOUT_S)


def _send(port: int, request: Request) -> Response:
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request(request.method, request.target, request.body, request.headers)
        response = connection.getresponse()
        headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
        return Response(response.status, response.read(), headers)
