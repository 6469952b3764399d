"""Workers of Kafka Connect in distributed mode, with exactly-once support for sources."""

import json
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any

from tests.clients import cache
from tests.streams.engines import LOGGING, Instance, Workspace

Settings = Mapping[str, str]

SMALL_JVM = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
STRINGS = "org.apache.kafka.connect.storage.StringConverter"
REQUEST_TIMEOUT_S = 10.0
CHECK_EVERY_S = 2.0
WORKER: Settings = {
    "exactly.once.source.support": "enabled",
    # The others only make the start and the failover faster.
    "plugin.discovery": "service_load",
    "offset.storage.partitions": "3",
    "status.storage.partitions": "1",
    "scheduled.rebalance.max.delay.ms": "0",
}


def java_command(main: str, settings: Settings, file: Path, jvm: Sequence[str] = SMALL_JVM) -> list[str]:
    """Write `settings` to `file`, and return the command that runs the Java class `main` with it. Raises LackingError."""
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return [cache.java(), *jvm, *LOGGING, "-cp", cache.classpath(Path(__file__).parent), main, str(file)]


class Worker(Instance):
    """A Kafka Connect worker process and its connectors. `died` also counts restarts of failed tasks."""

    def __init__(
        self,
        name: str,
        place: Workspace,
        port: int,
        connectors: Mapping[str, Settings],
        jvm: Sequence[str] = SMALL_JVM,
        *,
        own: Settings | None = None,
    ) -> None:
        self._url, self._connectors = f"http://127.0.0.1:{port}", connectors
        self._next_check = 0.0
        settings = {
            "bootstrap.servers": place.bootstrap,
            "group.id": "connect",
            "listeners": self._url,
            "key.converter": STRINGS,
            "value.converter": STRINGS,
            **{f"{what}.storage.topic": f"connect-{what}" for what in ("config", "offset", "status")},
            **WORKER,
            **(own or {}),
        }
        main, file = "org.apache.kafka.connect.cli.ConnectDistributed", place.directory / f"{name}.properties"
        super().__init__(name, java_command(main, settings, file, jvm), place.log(name))

    def revive(self) -> None:
        """Restart the worker if it has exited, create missing connectors, and restart failed tasks."""
        super().revive()
        if self._connectors and time.monotonic() > self._next_check:
            with suppress(OSError, HTTPException):  # the worker is starting, or its group is rebalancing
                self._check_connectors()
            self._next_check = time.monotonic() + CHECK_EVERY_S

    def _check_connectors(self) -> None:
        existing = self._request("GET", "")
        for name, settings in self._connectors.items():
            if name not in existing:
                self._request("POST", "", {"name": name, "config": {**settings, "exactly.once.support": "required"}})
            elif failure := self._failure(name):
                self._request("POST", f"/{name}/restart?includeTasks=true&onlyFailed=true")
                self.died += 1
                print(f"connector {name} is restarted after {failure}", file=sys.stderr, flush=True)

    def _failure(self, name: str) -> str | None:
        status = self._request("GET", f"/{name}/status")
        failed = (part for part in (status["connector"], *status["tasks"]) if part["state"] == "FAILED")
        return next((part["trace"].splitlines()[0] for part in failed), None)

    def _request(self, method: str, path: str, body: object = None) -> Any:
        """Call the worker's `/connectors` REST API, and return the JSON response.

        Raises ValueError if the worker refuses the settings of a connector, and OSError for other failures.
        """
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            f"{self._url}/connectors{path}", data, {"Content-Type": "application/json"}, method=method
        )
        try:
            with urllib.request.urlopen(request, timeout=REQUEST_TIMEOUT_S) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code == HTTPStatus.BAD_REQUEST:
                raise ValueError(f"{self.name} refuses {body}: {error.read().decode()}") from error
            raise
