"""Tests that the local network and disk faults have exactly their intended effect. They require root."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.chaos.disks import LocalDisks
from tests.chaos.local_target import LocalTarget
from tests.chaos.network import NamespaceNetwork
from tests.support.waiting import wait_until

CONNECT = """
import socket, sys
probe = socket.socket()
probe.settimeout(0.3)
try:
    probe.connect((sys.argv[1], 1))
except ConnectionRefusedError:
    print("reached")
except TimeoutError:
    print("silence")
"""

LISTEN = """
import socket, sys
receiver = socket.socket(type=socket.SOCK_DGRAM)
receiver.settimeout(0.5)
receiver.bind(("", 7))
print("bound", flush=True)
sys.stdin.read()  # until the datagram is sent
receiver.recv(1)
"""


@pytest.fixture
def network() -> Iterator[NamespaceNetwork]:
    made = NamespaceNetwork([1, 2])
    try:
        # The kernel can take a second to put a new link into service.
        wait_until(
            lambda: (
                {probe_connection(made, 1, 2), probe_connection(made, None, 1), probe_connection(made, None, 2)} == {"reached"}
            )
        )
        yield made
    finally:
        made.close()


def probe_connection(network: NamespaceNetwork, asker: int | None, asked: int) -> str:
    """Connect to node `asked` from node `asker`, or from the clients if that is None; return "reached" or "silence"."""
    place = network.command_prefix(asker) if asker else []
    command = [*place, sys.executable, "-I", "-S", "-c", CONNECT, network.address(asked)]
    return subprocess.run(command, capture_output=True, text=True, timeout=20, check=True).stdout.strip()


@pytest.mark.needs("networks")
def test_a_cut_blocks_one_direction_and_isolation_blocks_everything(network: NamespaceNetwork) -> None:
    """A cut blocks only one direction between two nodes, isolation also blocks clients, and `heal` undoes both."""
    assert [probe_connection(network, 1, 2), probe_connection(network, None, 2)] == ["reached", "reached"]
    network.cut(1, 2)
    assert [probe_connection(network, 1, 2), probe_connection(network, None, 2), probe_connection(network, None, 1)] == [
        "silence",
        "reached",
        "reached",
    ]
    assert is_received(network, sender=2, receiver=1)
    assert not is_received(network, sender=1, receiver=2)
    network.heal()
    network.isolate(2)
    assert [probe_connection(network, 1, 2), probe_connection(network, None, 2), probe_connection(network, None, 1)] == [
        "silence",
        "silence",
        "reached",
    ]
    network.heal()
    assert [probe_connection(network, 1, 2), probe_connection(network, None, 2)] == ["reached", "reached"]


def is_received(network: NamespaceNetwork, *, sender: int, receiver: int) -> bool:
    """Send one UDP datagram from node `sender`, and return whether node `receiver` gets it."""
    send = f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'x', ('{network.address(receiver)}', 7))"
    python = [sys.executable, "-I", "-S", "-c"]
    with subprocess.Popen(
        [*network.command_prefix(receiver), *python, LISTEN],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as listener:
        assert listener.stdout is not None
        listener.stdout.readline()
        subprocess.run([*network.command_prefix(sender), *python, send], timeout=20, check=True)
        listener.communicate(timeout=20)
        return listener.returncode == 0


@pytest.mark.extended
@pytest.mark.needs("networks")
def test_two_networks_live_side_by_side(network: NamespaceNetwork) -> None:
    """Two test networks on one machine get different addresses, and closing one does not affect the second."""
    other = NamespaceNetwork([1, 2])
    assert other.address(1) != network.address(1)
    other.close()
    assert probe_connection(network, 1, 2) == "reached"


@pytest.mark.extended
@pytest.mark.needs("networks")
def test_a_network_adds_no_address_to_the_machine(network: NamespaceNetwork) -> None:
    """The test network adds no IP address to the host, because that would abort requests of concurrent browser tests."""
    [route] = json.loads(subprocess.check_output(["ip", "-json", "route", "get", network.address(1)], timeout=20))
    [interface] = json.loads(subprocess.check_output(["ip", "-json", "address", "show", route["dev"]], timeout=20))
    assert interface["addr_info"] == []


@pytest.mark.needs("mounts")
def test_a_filled_disk_refuses_writes_until_it_is_freed(tmp_path: Path) -> None:
    """A filled disk refuses writes until it is freed, while another node's disk stays writable."""
    disks = LocalDisks(tmp_path, {node: tmp_path / "data" / f"node-{node}" for node in (1, 2)})
    try:
        full, free = (tmp_path / "data" / f"node-{node}" / "file" for node in (1, 2))
        disks.fill(1)
        with pytest.raises(OSError, match="No space left"):
            full.write_bytes(b"x" * 100)
        free.write_bytes(b"x" * 100)
        disks.free(1)
        full.write_bytes(b"x" * 100)
    finally:
        disks.close()


@pytest.mark.extended
@pytest.mark.process
def test_the_target_does_not_wait_for_a_node_that_stays_down() -> None:
    """`wait_ready` ignores a stopped node, so that a round can continue without a node whose files are damaged."""
    with closing(LocalTarget()) as target:
        target.start()
        target.kill(1)
        target.wait_ready(60)
        assert [target.is_running(node) for node in target.nodes] == [False, True, True]
