"""What a container does with the ZooKeeper of Kafka's settings: it learns there whether it has other brokers, and which.

    /quorumlog-members/ID    ephemeral: the address of a broker whose replication factor shows that it has others
    /quorumlog-voters        the voters that the first of these brokers has chosen among them
    /quorumlog-broker        ephemeral: a broker that runs as a cluster of one. A second one finds it, and stops

A path in `zookeeper.connect` is appended to these names. The nodes themselves never use ZooKeeper.
"""

import logging
import secrets
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import click
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError

from quorumlog.host.files import replace_file, sync_directory, sync_path
from quorumlog.host.ports import StorageError
from quorumlog.host.text import TextError, read_text
from quorumlog.node.config import ConfigError
from quorumlog.node.config.kafka.given import Given
from quorumlog.node.config.kafka.quorum import VOTERS_REMEDY, VotersUnknown
from quorumlog.node.config.kafka.table import ZOOKEEPER
from quorumlog.node.data_directory import refuse_kafkas_data

SESSION_S = 4.0  # the shortest that ZooKeeper allows by default
CONFLICT_S = 3 * SESSION_S  # the node of a killed container is gone by then
PAUSE_S = 1.0
PAUSE_MAX_S = 5.0  # while ZooKeeper cannot be reached
FIND_TIMEOUT_S = 180.0
SETTLE_S = 5.0  # for a third broker, if the replication factor needs only two
VOTER_COUNT = 3
VOTERS_FILE = "voters"  # in the data directory


def voters_of(broker: VotersUnknown) -> str:
    """Return the setting `voters`: from the data directory, or at the first start from ZooKeeper. Raises ConfigError.

    So a broker that has started once needs neither ZooKeeper nor all the other brokers again.
    """
    file = Path(broker.data_dir, VOTERS_FILE)
    try:
        if file.exists():
            return read_text(file).strip()
        refuse_kafkas_data(broker.data_dir)
        voters = find_voters(broker)
        file.parent.mkdir(parents=True, exist_ok=True)
        new_file = file.with_suffix(".new")
        new_file.write_text(f"{voters}\n", encoding="utf-8")
        sync_path(new_file)
        replace_file(new_file, file)
        sync_directory(file.parent)
    except (OSError, StorageError, TextError) as error:
        raise ConfigError(str(error)) from error
    return voters


def find_voters(broker: VotersUnknown) -> str:
    """Wait for the other brokers at the ZooKeeper, and return the setting `voters`, which is the same for all of them.

    Raises ConfigError after FIND_TIMEOUT_S.
    """
    click.echo(f"waiting at {broker.zookeeper.value!r} for {broker.count_min} brokers, as the replication factor needs", err=True)
    client = _connect(broker.zookeeper)
    deadline = time.monotonic() + FIND_TIMEOUT_S
    enough_since = None
    members: dict[int, str] = {}
    try:
        while time.monotonic() < deadline:
            with suppress(KazooException, KazooTimeoutError):
                members = _join(client, broker) if client.connected else {}
                enough_since = (enough_since or time.monotonic()) if len(members) >= broker.count_min else None
                is_complete = enough_since and (len(members) >= VOTER_COUNT or time.monotonic() - enough_since > SETTLE_S)
                proposal = choose_voters(members).encode() if is_complete else None
                if members and (voters := _first_value(client, _path("voters", broker.zookeeper), proposal, is_ephemeral=False)):
                    return voters.decode(errors="replace")
            time.sleep(PAUSE_S / 5)
    finally:
        _disconnect(client)
    raise broker.zookeeper.refused(
        f"after {FIND_TIMEOUT_S:g} s, {len(members)} of at least {broker.count_min} brokers with different ids have reached "
        f"ZooKeeper. Start it and them, and let no broker depend on the health of another. If there are no more brokers, lower "
        f"the replication factors. Or, without ZooKeeper, {VOTERS_REMEDY}"
    )


def choose_voters(members: Mapping[int, str]) -> str:
    """Return the setting `voters` for brokers by id and address: the first three, or the first if there are only two."""
    chosen = sorted(members)[: VOTER_COUNT if len(members) >= VOTER_COUNT else 1]
    return ",".join(f"{node_id}@{members[node_id]}" for node_id in chosen)


def _join(client: KazooClient, broker: VotersUnknown) -> dict[int, str]:
    """Register this broker, and return the addresses of all registered ones by id."""
    folder = _path("members", broker.zookeeper)
    _first_value(client, f"{folder}/{broker.node_id}", str(broker.address).encode(), is_ephemeral=True)
    names = filter(str.isdecimal, client.get_children_async(folder).get(timeout=SESSION_S))
    return {int(name): client.get_async(f"{folder}/{name}").get(timeout=SESSION_S)[0].decode(errors="replace") for name in names}


class SoleBrokerCheck:
    """Claims a ZooKeeper for this broker, in a thread. Its owner calls `check` periodically, and finally `close`."""

    def __init__(self, setting: Given, *, name: str) -> None:
        """`name` describes this broker in the message of another one. Scaled containers can have the same name."""
        self._setting = setting
        self._identity = f"{name} ({secrets.token_hex(4)})".encode()
        self._path = _path("broker", setting)
        self._other_broker: str | None = None
        self._is_closed = threading.Event()
        self._client = _connect(setting)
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
        _disconnect(self._client)

    def _watch(self) -> None:
        conflict_since = None
        while not self._is_closed.wait(PAUSE_S):
            with suppress(KazooException, KazooTimeoutError):
                owner = self._identity
                if self._client.connected:
                    owner = _first_value(self._client, self._path, self._identity, is_ephemeral=True)
                conflict_since = None if owner == self._identity else conflict_since or time.monotonic()
                if conflict_since is not None and time.monotonic() - conflict_since > CONFLICT_S:
                    self._other_broker = owner.decode(errors="replace")


def _connect(setting: Given) -> KazooClient:
    """Return a client that connects in the background, and tries again for ever. Raises ConfigError."""
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # it would log each attempt
    retries = {"max_tries": -1, "max_delay": PAUSE_MAX_S}
    try:
        client = KazooClient(setting.value.partition("/")[0], timeout=SESSION_S, connection_retry=retries)
    except ValueError as error:
        raise setting.refused("expected HOST:PORT, separated by commas") from error
    client.start_async()
    return client


def _disconnect(client: KazooClient) -> None:
    if client.connected:  # otherwise, it has no session to end
        client.stop()


def _path(name: str, setting: Given) -> str:
    return "-".join([f"/quorumlog-{name}", *filter(None, setting.value.split("/")[1:])])


def _first_value(client: KazooClient, path: str, proposal: bytes | None, *, is_ephemeral: bool) -> bytes:
    """Return the value at a path. If there is none, store the proposal first; without a proposal, return no bytes."""
    if client.exists_async(path).get(timeout=SESSION_S) is None:
        if proposal is None:
            return b""
        with suppress(NodeExistsError):
            client.create_async(path, proposal, ephemeral=is_ephemeral, makepath=True).get(timeout=SESSION_S)
    value, _ = client.get_async(path).get(timeout=SESSION_S)
    return bytes(value)
