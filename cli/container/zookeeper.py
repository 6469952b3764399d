"""Notices that several containers were meant to form one cluster through ZooKeeper.

Their settings need not show it, and each would run as a cluster of one. So each creates the same ephemeral node in ZooKeeper, and
a container that finds another one's there stops. The node does not wait for this, and ZooKeeper has no other use.
"""

import logging
import secrets
import threading
import time
from contextlib import suppress

import click
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError

from quorumlog.node.config.kafka.given import Given
from quorumlog.node.config.kafka.quorum import VOTERS_REMEDY
from quorumlog.node.config.kafka.table import ZOOKEEPER

SESSION_S = 4.0  # the shortest that ZooKeeper allows by default
CONFLICT_S = 3 * SESSION_S  # the node of a killed container is gone by then
PAUSE_S = 1.0
PAUSE_MAX_S = 30.0  # while ZooKeeper cannot be reached


class SoleBrokerCheck:
    """Claims a ZooKeeper for this broker, in a thread. Its owner calls `check` periodically, and finally `close`."""

    def __init__(self, setting: Given, *, name: str) -> None:
        """`name` describes this broker in the message of another one. Scaled containers can have the same name."""
        hosts, _, chroot = setting.value.partition("/")
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # a ZooKeeper that is missing is no problem
        self._setting = setting
        self._identity = f"{name} ({secrets.token_hex(4)})".encode()
        self._path = "-".join(["/quorumlog-broker", *filter(None, chroot.split("/"))])
        self._other_broker: str | None = None
        self._is_closed = threading.Event()
        try:
            self._client = KazooClient(hosts, timeout=SESSION_S, connection_retry={"max_tries": -1, "max_delay": PAUSE_MAX_S})
        except ValueError as error:
            raise setting.refused("expected HOST:PORT, separated by commas") from error
        self._client.start_async()
        threading.Thread(target=self._watch, name="zookeeper", daemon=True).start()

    def check(self) -> None:
        """Raise ClickException if another broker uses the same ZooKeeper."""
        if self._other_broker is not None:
            raise click.ClickException(
                f"{self._setting.source}: {ZOOKEEPER}, but the broker {self._other_broker!r} uses the same one. They would be "
                f"separate clusters: {VOTERS_REMEDY}"
            )

    def close(self) -> None:
        self._is_closed.set()
        if self._client.connected:
            self._client.stop()

    def _watch(self) -> None:
        conflict_since = None
        while not self._is_closed.wait(PAUSE_S):
            with suppress(KazooException, KazooTimeoutError):
                owner = self._claim() if self._client.connected else self._identity
                conflict_since = None if owner == self._identity else conflict_since or time.monotonic()
                if conflict_since is not None and time.monotonic() - conflict_since > CONFLICT_S:
                    self._other_broker = owner.decode(errors="replace")

    def _claim(self) -> bytes:
        """Create the ephemeral node unless it exists, and return the identity in it."""
        if self._client.exists_async(self._path).get(timeout=SESSION_S) is None:
            with suppress(NodeExistsError):
                self._client.create_async(self._path, self._identity, ephemeral=True).get(timeout=SESSION_S)
        owner, _ = self._client.get_async(self._path).get(timeout=SESSION_S)
        return bytes(owner)
