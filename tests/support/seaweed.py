"""A real S3 server for a test: SeaweedFS on the loopback address, with one bucket and two users."""

import asyncio
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from quorumlog.host.object_stores import open_object_store
from quorumlog.host.objects import ObjectStore, ObjectStoreError
from tests.support.machine import require
from tests.support.ports import free_port
from tests.support.waiting import wait_until

TIMEOUT_S = 120.0
BUCKET = "logs"
KEYS = {"access_key_id": "writer-key-id", "secret_access_key": "writer-secret-key"}
READ_ONLY_KEYS = {"access_key_id": "reader-key-id", "secret_access_key": "reader-secret-key"}


def environment(keys: dict[str, str] = KEYS) -> dict[str, str]:
    """Return the AWS environment variables that pass the given S3 keys to a process."""
    return {f"AWS_{name.upper()}": value for name, value in keys.items()}


class Seaweed:
    """A SeaweedFS process that serves S3 locally, and keeps its ports and objects across `kill` and `start`."""

    def __init__(self, program: str, directory: Path) -> None:
        self._directory = directory
        names = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
        ports = {name: free_port() for name in names}
        self.endpoint = f"http://127.0.0.1:{ports['s3.port']}"
        users = [_user("writer", KEYS, "Admin", "Read", "List", "Write"), _user("reader", READ_ONLY_KEYS, "Read", "List")]
        (directory / "users.json").write_text(json.dumps({"identities": users}))
        self._command = [
            *(program, "server", "-s3", "-filer", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={directory}"),
            *("-s3.config=users.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-master.peers=none"),
            *("-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.minFreeSpace=0", "-volume.preStopSeconds=0"),
            *(f"-filer.localSocket={directory}/filer.sock", f"-s3.localSocket={directory}/s3.sock"),
            *(f"-{name}={port}" for name, port in ports.items()),
        ]
        self.start()

    def url(self, prefix: str) -> str:
        return f"s3://{BUCKET}/{prefix}?endpoint={self.endpoint}&region=us-east-1"

    def open(self, prefix: str, keys: dict[str, str] = KEYS, **options: float) -> ObjectStore:
        return open_object_store(self.url(prefix), keys, **options)

    def start(self) -> None:
        with open(self._directory / "log", "ab") as log:
            variables = {"PATH": os.environ["PATH"], "HOME": str(self._directory)}
            self._process = subprocess.Popen(self._command, stdout=log, stderr=log, cwd=self._directory, env=variables)
        try:
            wait_until(
                lambda: self._is_ready() or self._process.poll() is not None, "SeaweedFS starts", timeout_s=TIMEOUT_S, pause_s=0.2
            )
            assert self._process.poll() is None, "SeaweedFS has ended"
        except AssertionError as error:
            self.kill()
            raise AssertionError((self._directory / "log").read_text()[-4000:]) from error

    def kill(self) -> None:
        self._process.kill()
        self._process.wait(TIMEOUT_S)

    close = kill

    def _is_ready(self) -> bool:
        """Return whether the S3 server accepts an upload, which also creates the bucket.

        The probe is large enough to need the volume server, because small objects stay in the filer.
        """
        try:
            asyncio.run(self.open("ready", timeout_s=10).put("probe", bytes(64 << 10)))
        except ObjectStoreError:
            return False
        return True


def _user(name: str, keys: dict[str, str], *actions: str) -> dict[str, object]:
    credentials = [{"accessKey": keys["access_key_id"], "secretKey": keys["secret_access_key"]}]
    return {"name": name, "credentials": credentials, "actions": actions}


@contextmanager
def seaweed_server() -> Iterator[Seaweed]:
    """Run a temporary SeaweedFS S3 server, and yield it.

    If `weed` is not installed, skip the test, or fail it under CI=true.
    """
    require("seaweedfs")
    with tempfile.TemporaryDirectory(prefix="quorumlog-s3-") as name, closing(Seaweed("weed", Path(name))) as server:
        yield server
