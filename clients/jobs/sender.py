"""Sends jobs to queues."""

import asyncio
import json
import math
from collections.abc import Mapping, Sequence
from typing import Self

from quorumlog.admin import Admin, InvalidInput, Servers
from quorumlog.admin.appending import RecordAppender
from quorumlog.admin.delays import delay_header

CLIENT_ID = "quorumlog-jobs"
SEND_TIMEOUT_S = 30.0

ServersArgument = str | Sequence[str] | Mapping[str, object] | Servers
Headers = Mapping[str, str | bytes]


class Sender:
    """Sends jobs, and waits until each is stored. Threads and forked processes may share it. It connects at the first job.

    Args:
        servers: Addresses, or client properties, as for `Admin`.
        timeout_s: How long `send` retries while the cluster is unavailable.
    """

    def __init__(self, servers: ServersArgument, *, timeout_s: float = SEND_TIMEOUT_S) -> None:
        self._admin = Admin(servers, client_id=CLIENT_ID, timeout_s=timeout_s)
        self._appender = RecordAppender(self._admin)
        self._queues_with_delays: set[str] = set()

    def send(
        self, queue: str, value: object, *, key: str | bytes | None = None, headers: Headers | None = None, delay_s: float = 0
    ) -> None:
        """Send one job. Bytes are sent as they are, and any other value as JSON.

        In an ordered queue, the jobs of one `key` run one after the other. `delay_s` needs a queue with delays. Raises
        AdminError; if that `is_retriable`, the job may have been stored.
        """
        if not math.isfinite(delay_s):
            raise InvalidInput(f"delay_s must be a number of seconds, not {delay_s}")
        data = bytes(value) if isinstance(value, bytes | bytearray) else json.dumps(value).encode()
        encoded_headers = [(name, _encoded(text)) for name, text in (headers or {}).items()]
        if delay_s > 0:
            self._check_delays(queue)
            encoded_headers.append(delay_header(delay_s))
        self._appender.append(queue, data, key=None if key is None else _encoded(key), headers=encoded_headers)

    def _check_delays(self, queue: str) -> None:
        if queue not in self._queues_with_delays and not self._admin.delays.are_enabled(queue):
            raise InvalidInput(f"queue {queue!r} has no delays; run `quorumlog queues create {queue} --delays`")
        self._queues_with_delays.add(queue)

    def close(self) -> None:
        self._admin.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncSender:
    """A `Sender` for asyncio. It waits for the cluster in the event loop's default executor."""

    def __init__(self, servers: ServersArgument, *, timeout_s: float = SEND_TIMEOUT_S) -> None:
        self._sender = Sender(servers, timeout_s=timeout_s)

    async def send(
        self, queue: str, value: object, *, key: str | bytes | None = None, headers: Headers | None = None, delay_s: float = 0
    ) -> None:
        """Send one job, like `Sender.send`. If the call is cancelled, the job may still be stored."""
        await asyncio.to_thread(self._sender.send, queue, value, key=key, headers=headers, delay_s=delay_s)

    async def close(self) -> None:
        self._sender.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _encoded(text: str | bytes) -> bytes:
    if not isinstance(text, str | bytes):
        raise InvalidInput(f"the key and the headers of a job must be str or bytes, not {text!r}")
    return text.encode() if isinstance(text, str) else text
