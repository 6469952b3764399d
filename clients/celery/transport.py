"""The class that kombu loads for `quorumlog://`: one connection, which waits for the messages of its channels."""

import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from itertools import count
from math import inf
from typing import Any, Self

from celery import signals
from celery.worker.consumer.mingle import Mingle
from kombu import exceptions
from kombu.transport import base

import quorumlog
from quorumlog.admin.client import TIMEOUT_S

from .broker import broker_at
from .channel import Channel
from .declarations import EXCHANGE_TYPES
from .errors import as_kombu_errors
from .step import add_step
from .unsupported import check_transport_options
from .url import BrokerAddress, WholeUrl, parse_url, whole_url, without_secrets

DRIVER = "quorumlog"
WAIT_MAX_S = 1.0
LOCK_CHECK_S = 0.5
MESSAGES_PER_TURN = 100  # of the worker's event loop

# Only with a listed transport does a new worker ask the others for the revoked tasks. Without that, it would run them.
Mingle.compatible_transports.add(DRIVER)
signals.worker_init.connect(add_step)  # a worker has loaded its transport by then


class Transport(base.Transport):  # type: ignore[misc]  # kombu is untyped for mypy
    """A transport of kombu, which is also its own connection object.

    Background threads fetch the messages, and signal them through a pair of sockets. Consumers are called in kombu's thread.
    """

    driver_type = driver_name = DRIVER
    can_parse_url = True
    implements = base.Transport.implements.extend(asynchronous=True, exchange_type=EXCHANGE_TYPES)
    connection_errors = (exceptions.ConnectionError,)
    # kombu raises OperationalError if a sender cannot open its connection. As it is recoverable, the retry policy applies then.
    recoverable_connection_errors = (exceptions.ConnectionError, exceptions.OperationalError)

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        self._url = _hide_secrets(client)
        self.channels: list[Channel] = []
        self.command_queues: set[str] = set()  # their mailboxes outlast a channel, and end with the connection
        self.advance_worker: Callable[[], bool] | None = None  # in a Celery worker, which then checks the locks itself
        self._check_locks_at = 0.0
        self._is_signalled = False
        self._channel_ids = count(1)
        self._loop: Any = None
        self._loop_process = 0

    @cached_property
    def address(self) -> BrokerAddress:
        return parse_url(self._url)

    @property
    def timeout_s(self) -> float:
        """The longest wait for a declaration, or for one attempt to publish."""
        return self._timeout_s("socket_timeout")

    def _timeout_s(self, option: str) -> float:
        """Return the timeout in a transport option, as Redis has it, or else `broker_connection_timeout`."""
        value = self.client.transport_options.get(option) or self.client.connect_timeout or TIMEOUT_S
        if not isinstance(value, int | float) or not 0 < value < inf:
            raise exceptions.ChannelError(f"{option} or broker_connection_timeout is {value!r}; expected are seconds above 0")
        return value

    def driver_version(self) -> str:
        return quorumlog.__version__

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return self._url if include_password else without_secrets(self._url, mask)

    @as_kombu_errors
    def establish_connection(self) -> Self:
        if len(self.client.alt) > 1:
            raise exceptions.ChannelError("name all nodes in one broker URL, such as quorumlog://node1:9092,node2:9092")
        if self.client.ssl and not self.address.servers.security.uses_tls:
            raise exceptions.ChannelError(
                "broker_use_ssl does not apply here: add ?security.protocol=SSL or SASL_SSL to the broker URL"
            )
        check_transport_options(self.client.transport_options)
        broker = broker_at(self.address)
        check = partial(broker.admin.queues.check_for_workers, [])
        subject = f"connecting to {self.address.servers.addresses}"
        broker.calls.call("connect", check, timeout_s=self._timeout_s("socket_connect_timeout"), subject=subject)
        self._is_signalled = False
        self._signals, self._signal_sender = socket.socketpair()
        self._signal_sender.setblocking(False)
        return self

    def close_connection(self, connection: Self) -> None:
        self.unregister_from_event_loop(connection, self._loop)
        for channel in list(self.channels):
            channel.close()
        while self.command_queues:
            broker_at(self.address).mailboxes.delete(self.command_queues.pop())
        self._signal_sender.close()
        self._signals.close()

    def create_channel(self, connection: Self) -> Channel:
        channel = Channel(self, next(self._channel_ids))
        self.channels.append(channel)
        return channel

    def close_channel(self, channel: Channel) -> None:
        channel.close()

    def wake(self) -> None:
        """Signal that a channel may have a message. Safe to call from any thread."""
        if not self._is_signalled:
            self._is_signalled = True
            with suppress(OSError):  # the connection is closed
                self._signal_sender.send(b"!")

    def failure(self, outage_max_s: float = inf) -> exceptions.ConnectionError | None:
        """Return the error that ends this connection if other consumers may have its unacknowledged messages."""
        cause = next(filter(None, (channel.failure(outage_max_s) for channel in list(self.channels))), None)
        return None if cause is None else exceptions.ConnectionError(cause)

    def drain_events(self, connection: Self, timeout: float | None = None) -> None:
        """Pass one message to its consumer. Raises TimeoutError if none arrives in time."""
        began_at = time.monotonic()
        while not self._deliver_next():
            left_s = WAIT_MAX_S if timeout is None else began_at + timeout - time.monotonic()
            if left_s <= 0:
                raise TimeoutError
            self._take_signals(min(left_s, WAIT_MAX_S))

    def register_with_event_loop(self, connection: Self, loop: Any) -> None:
        self._loop = loop
        self._loop_process = os.getpid()
        loop.add_reader(self._signals, self._on_signal)
        self.wake()

    def unregister_from_event_loop(self, connection: Self, loop: Any) -> None:
        if self._loop is not None and self._loop_process == os.getpid():  # a child shares its parent's epoll
            self._loop.remove(self._signals)
        self._loop = None

    def _on_signal(self) -> None:
        self._take_signals(0)
        for _ in range(MESSAGES_PER_TURN):
            if not self._deliver_next():
                return
        self.wake()

    def _deliver_next(self) -> bool:
        if self.advance_worker is not None:
            if self.advance_worker():
                return True
        elif time.monotonic() >= self._check_locks_at:
            if (failure := self.failure()) is not None:
                raise failure
            self._check_locks_at = time.monotonic() + LOCK_CHECK_S
        return any(channel.deliver_next() for channel in list(self.channels))

    def _take_signals(self, timeout_s: float) -> None:
        self._signals.settimeout(timeout_s)
        with suppress(TimeoutError, BlockingIOError):
            self._signals.recv(4096)
        self._is_signalled = False


def _hide_secrets(connection: Any) -> WholeUrl:
    """Move the login and the client properties of a kombu connection into its `password`, and return that.

    `celery inspect stats` shows all other attributes, and its reply is stored in a topic. A clone gets them all.
    """
    if not isinstance(connection.password, WholeUrl):
        options = connection.transport_options
        properties = {name: value for name, value in options.items() if "." in name}
        connection.password = whole_url(connection.hostname or "", connection.password, properties)
        connection.hostname = without_secrets(connection.password, "")
        connection.transport_options = {name: value for name, value in options.items() if name not in properties}
    url: WholeUrl = connection.password
    return url
