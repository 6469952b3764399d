"""The audit log of a node: denied requests, administrative changes, and authentications.

An event costs the event loop one line in memory. Twice a second the lines go to a thread, which writes them to a file, and to a
topic. If the file cannot be written, the lines are lost, the node logs an error, and it continues.
"""

import asyncio
import logging
from collections.abc import Callable
from math import inf
from typing import Any

from quorumlog.host.ports import Clock, Worker
from quorumlog.host.rotated_file import RotatedFile
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.metadata.configs.client_metrics import CLIENT_METRICS_SETTINGS
from quorumlog.metadata.configs.group import GROUP_SETTINGS
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.security.audit import TEXT_MAX, AuditTrail, errors_in, redact_request
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.ids import NodeId
from quorumlog.wire.log_levels import DURATION

from ...config import ConfigError, NodeConfig
from .topic import AuditTopic

logger = logging.getLogger(__name__)

WRITE_S = 0.5
CLOSE_TIMEOUT_S = 5.0
FIRST_USE = "create_topic_on_first_use"
KNOWN_SETTINGS = frozenset({*TOPIC_SETTINGS, *BROKER_SETTINGS, *GROUP_SETTINGS, *CLIENT_METRICS_SETTINGS, DURATION})


def open_audit(config: NodeConfig, clock: Clock, make_worker: Callable[[str], Worker], topic: AuditTopic) -> Audit:
    """Create the audit log with the file and the topic that the configuration enables.

    Raises ConfigError if the file cannot be written.
    """
    copy = topic if config.audit_topic else None
    if not config.audit_log_file:
        return Audit(config.node_id, clock, copy=copy)
    mode = 0o640 if config.audit_log_group_readable else 0o600
    try:
        file = RotatedFile(
            config.audit_log_file, bytes_max=config.audit_log_bytes_max, old_files=config.audit_log_old_files, mode=mode
        )
    except OSError as error:
        raise ConfigError(f"audit_log_file {config.audit_log_file} cannot be written: {error.strerror}") from error
    return Audit(config.node_id, clock, file, make_worker("audit log"), copy)


class Audit:
    """A node's audit log, which collects security events and writes them to a file, a topic, or both.

    The feature `Auditing` owns it. Without a file and a topic it does nothing.
    """

    def __init__(
        self,
        node_id: NodeId,
        clock: Clock,
        file: RotatedFile | None = None,
        worker: Worker | None = None,
        copy: AuditTopic | None = None,
    ) -> None:
        """Create an audit log that writes to `file` on the thread of `worker`, and sends the same lines to the topic `copy`."""
        self._lost_bytes = 0
        self._clock = clock
        self._file = file
        self._worker = worker
        self._copy = copy
        self._trail = AuditTrail(node_id)

    @property
    def is_on(self) -> bool:
        return self._file is not None or self._copy is not None

    @property
    def lost_bytes(self) -> int:
        """The bytes of audit events that could not be written, summed over the file and the topic."""
        return self._lost_bytes + (0 if self._copy is None else self._copy.lost_bytes)

    def denied(self, client: Client, operation: Operation, resource_type: ResourceType, name: str) -> None:
        """Record that the client was denied an operation on a resource."""
        details = {"operation": operation.name, "resource": f"{resource_type.name}:{name[:TEXT_MAX]}"}
        self._add("denied", client, details, is_repeatable=True)

    def authenticated(self, client: Client, mechanism: str, user: str, error: str | None) -> None:
        """Record the client's attempt to authenticate as `user`. `error` is None if it succeeded."""
        details = {"mechanism": mechanism, "user": user[:TEXT_MAX], "result": "ok" if error is None else error[:TEXT_MAX]}
        self._add("authentication", client, details, is_repeatable=True)

    def changed(
        self, client: Client, client_id: str | None, action: str, request: Any, response: Any, *, is_frequent: bool = False
    ) -> None:
        """Record an administrative request and its result.

        `response` is None if the client did not wait for it; the result is then unknown. `is_frequent` means that ordinary
        clients send such requests, too. They have their own limit, so that they do not displace other events.
        """
        if self.is_on:
            result = "unknown" if response is None else errors_in(response) or "ok"
            details = {
                "client_id": client_id,
                "action": action,
                "request": redact_request(request, KNOWN_SETTINGS),
                "result": result,
            }
            self._add("change", client, details, kind=action if is_frequent else "")

    def record_auto_creation(self, client: Client, client_id: str | None, topic: str) -> None:
        """Record that the node requests the automatic creation of a missing topic that the client has named."""
        details = {"client_id": client_id, "action": FIRST_USE, "request": topic, "result": "requested"}
        self._add("change", client, details, kind=FIRST_USE)

    def changed_schemas(self, client: Client, request: str, error: str | None) -> None:
        """Record a request that changes the schema registry, such as `DELETE /subjects/orders-value`."""
        result = "ok" if error is None else error[:TEXT_MAX]
        self._add("change", client, {"action": "schemas", "request": request[: 4 * TEXT_MAX], "result": result})

    def _add(self, event: str, client: Client, details: dict[str, Any], *, is_repeatable: bool = False, kind: str = "") -> None:
        """Buffer an event with the client's identity and the given details, if auditing is on."""
        if self.is_on:
            fields = {"principal": str(client.principal), "host": client.host, "listener": client.listener} | details
            now = self._clock.now()
            wall_ms = self._clock.wall_ms()
            self._trail.add(event, fields, now=now, wall_ms=wall_ms, is_repeatable=is_repeatable, kind=kind)

    # --- writing

    async def run(self) -> None:
        """Write the buffered events twice a second, until cancelled."""
        while self.is_on:
            await sleep(WRITE_S)
            await self.write()

    async def close(self) -> None:
        """Write the remaining events, unless the disk does not respond, and close the worker thread."""
        await self.flush()
        if self._worker is not None:
            self._worker.close()

    async def flush(self) -> None:
        """Write all events at shutdown, including repeated ones that are only counted until the end of their interval.

        If the disk does not respond within `CLOSE_TIMEOUT_S`, the file is abandoned.
        """
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await self.write(ends_window=True)
        except TimeoutError:
            logger.error("the audit log cannot be written: its disk does not respond")
            self._file = self._worker = None

    async def write(self, *, ends_window: bool = False) -> None:
        """Write the events buffered since the last call to the file, and queue them for the topic.

        With `ends_window`, also write the counts of repeated events now, instead of at the end of their interval.
        """
        file = self._file
        lines = self._trail.take(inf if ends_window else self._clock.now(), self._clock.wall_ms())
        if not lines:
            return
        if self._copy is not None:
            self._copy.add(lines)
        if file is None or self._worker is None:
            return
        try:
            await self._worker.run(lambda: file.append(lines))
        except OSError as error:
            self._lost_bytes += len(lines)
            logger.error("the audit log cannot be written, %d bytes are lost: %s", len(lines), error)
