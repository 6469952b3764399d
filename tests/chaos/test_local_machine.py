"""The machine's faults are sharp: a cut link drops one direction, a full disk takes nothing. Needs root."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.chaos.disks import LocalDisks
from tests.chaos.local_target import LocalTarget
from tests.chaos.network import Network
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
def network() -> Iterator[Network]:
    made = Network([1, 2])
    try:
        # The kernel can take a second to put a new link into service.
        wait_until(lambda: {asked(made, 1, 2), asked(made, None, 1), asked(made, None, 2)} == {"reached"})
        yield made
    finally:
        made.close()


def asked(network: Network, asker: int | None, asked: int) -> str:
    """What comes of connecting to a node, from another one or from where the clients are."""
    place = network.command_prefix(asker) if asker else []
    command = [*place, sys.executable, "-I", "-S", "-c", CONNECT, network.address(asked)]
    return subprocess.run(command, capture_output=True, text=True, timeout=20, check=True).stdout.strip()


@pytest.mark.needs("networks")
def test_cuts_and_isolation(network: Network) -> None:
    """A cut of one direction leaves packets of the other; clients go on; an isolated node hears nobody; healing heals all."""
    assert [asked(network, 1, 2), asked(network, None, 2)] == ["reached", "reached"]
    network.cut(1, 2)
    assert [asked(network, 1, 2), asked(network, None, 2), asked(network, None, 1)] == ["silence", "reached", "reached"]
    assert is_received(network, sender=2, receiver=1)
    assert not is_received(network, sender=1, receiver=2)
    network.heal()
    network.isolate(2)
    assert [asked(network, 1, 2), asked(network, None, 2), asked(network, None, 1)] == ["silence", "silence", "reached"]
    network.heal()
    assert [asked(network, 1, 2), asked(network, None, 2)] == ["reached", "reached"]


def is_received(network: Network, *, sender: int, receiver: int) -> bool:
    """Whether one datagram arrives."""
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


@pytest.mark.needs("networks")
def test_two_networks_live_side_by_side(network: Network) -> None:
    """Two rounds on one machine do not meet, and the end of one leaves the other alone."""
    other = Network([1, 2])
    assert other.address(1) != network.address(1)
    other.close()
    assert asked(network, 1, 2) == "reached"


@pytest.mark.needs("networks")
def test_a_network_adds_no_address_to_the_machine(network: Network) -> None:
    """A new address, of IPv4 or IPv6, would abort the requests of the browser tests that run at the same time."""
    [route] = json.loads(subprocess.check_output(["ip", "-json", "route", "get", network.address(1)], timeout=20))
    [interface] = json.loads(subprocess.check_output(["ip", "-json", "address", "show", route["dev"]], timeout=20))
    assert interface["addr_info"] == []


@pytest.mark.needs("mounts")
def test_a_full_disk(tmp_path: Path) -> None:
    """Nothing can be written until there is room again, and the other node's disk has room all the time."""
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


@pytest.mark.process
def test_the_target_does_not_wait_for_a_node_that_stays_down() -> None:
    """A round goes on without a node that has stopped because of its damaged files."""
    with closing(LocalTarget()) as target:
        target.start()
        target.kill(1)
        target.wait_ready(60)
        assert [target.is_running(node) for node in target.nodes] == [False, True, True]
