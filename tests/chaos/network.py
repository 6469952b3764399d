"""A network namespace for each node, joined by a bridge, with links that can fail in each direction. Requires root.

    root namespace            qlcN      198.18.N.254   clients
    namespace qlcN-hub        bridge
    namespace qlcN-1, -2 ...  eth0      198.18.N.1, 198.18.N.2 ...

The bridge has its own namespace, because Docker makes the host's firewall drop bridged packets. 198.18.0.0/15 is reserved for
network tests (RFC 2544). A cut link drops packets at the receiver, without a reset or an ICMP error, like a broken switch.
"""

import contextlib
import shutil
import socket
import subprocess
from collections.abc import Iterable
from pathlib import Path

from tests.chaos.targets import TargetError

COMMAND_TIMEOUT_S = 20
NUMBER_MAX = 200
CLIENTS_HOST = 254  # the last byte of the clients' address
IPV6_SETTINGS = Path("/proc/sys/net/ipv6")  # missing if the kernel has no IPv6


class NetworkError(TargetError):
    """A failure to set up or change the test network, with the message of the command that failed."""


class NamespaceNetwork:
    """An implementation of `targets.Links` with a bridge and one network namespace per node, which exist until `close`."""

    def __init__(self, nodes: Iterable[int]) -> None:
        """Create the bridge and a network namespace for each node.

        Raises NetworkError, and leaves nothing behind, if this machine does not permit namespaces.
        """
        self._nodes = tuple(nodes)
        self._number, self._lock = _claim_number()
        self._hub = f"qlc{self._number}-hub"
        try:
            self._remove_all()  # leftovers of a killed run that had this number
            self._make()
        except BaseException:
            self.close()
            raise

    def address(self, node: int) -> str:
        return f"198.18.{self._number}.{node}"

    def command_prefix(self, node: int) -> list[str]:
        """Return the arguments that make a command run in the node's network namespace, without an extra process."""
        return [_path_of("nsenter"), f"--net=/run/netns/{self._namespace(node)}", "--"]

    def cut(self, sender: int, receiver: int) -> None:
        self._firewall(receiver, "-A", "INPUT", "-s", self.address(sender), "-j", "DROP")

    def reject(self, sender: int, receiver: int) -> None:
        """Answer the sender's TCP packets with ICMP's "port unreachable": old connections fall silent, and new ones are refused.

        The rule is on the sender, because Linux limits the rate of ICMP messages to other machines.
        """
        self._firewall(sender, "-A", "OUTPUT", "-p", "tcp", "-d", self.address(receiver), "-j", "REJECT")

    def isolate(self, node: int) -> None:
        """Drop all packets to and from the node, except on its loopback interface."""
        self._firewall(node, "-A", "INPUT", "!", "-i", "lo", "-j", "DROP")
        self._firewall(node, "-A", "OUTPUT", "!", "-o", "lo", "-j", "DROP")

    def heal(self) -> None:
        for node in self._nodes:
            self._firewall(node, "-F")

    def close(self) -> None:
        self._remove_all()
        self._lock.close()

    def _namespace(self, node: int) -> str:
        return f"qlc{self._number}-{node}"

    def _make(self) -> None:
        _ip("netns", "add", self._hub)
        _ip("-n", self._hub, "link", "add", "bridge", "type", "bridge")
        _ip("-n", self._hub, "link", "set", "bridge", "up")
        self._connect_clients()
        for node in self._nodes:
            self._connect_node(node)

    def _connect_clients(self) -> None:
        """Connect this process's namespace to the bridge, without adding an address to any of its interfaces.

        Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an interface gains or loses an address, which would
        fail the browser tests that run at the same time. A local route lets the clients use an address without that.
        """
        interface, address = f"qlc{self._number}", self.address(CLIENTS_HOST)
        self._add_link(CLIENTS_HOST, interface)
        if IPV6_SETTINGS.exists():
            _ip("link", "set", interface, "addrgenmode", "none")  # no link-local address
        _ip("link", "set", interface, "up")
        _ip("route", "add", "local", address, "dev", interface)
        _ip("route", "add", f"{self.address(0)}/24", "dev", interface, "src", address)

    def _connect_node(self, node: int) -> None:
        """Create the node's namespace, and connect it to the bridge."""
        namespace = self._namespace(node)
        interface = f"qlc{self._number}x{node}"  # it is created in this process's namespace, where the name must be free
        _ip("netns", "add", namespace)
        _ip("-n", namespace, "link", "set", "lo", "up")
        self._add_link(node, interface)
        _ip("link", "set", interface, "netns", namespace, "name", "eth0")
        _ip("-n", namespace, "address", "add", f"{self.address(node)}/24", "dev", "eth0")
        _ip("-n", namespace, "link", "set", "eth0", "up")
        self._firewall(node, "-F")  # fail early if there is no firewall

    def _add_link(self, host: int, interface: str) -> None:
        """Create a veth pair between a new interface in this process's namespace and a port of the bridge."""
        port = f"port-{host}"
        _ip("link", "add", interface, "type", "veth", "peer", "name", port, "netns", self._hub)
        _ip("-n", self._hub, "link", "set", port, "master", "bridge", "up")

    def _firewall(self, node: int, *words: str) -> None:
        _run(*self.command_prefix(node), _path_of("iptables"), "-w", *words)

    def _remove_all(self) -> None:
        for namespace in (*(self._namespace(node) for node in self._nodes), self._hub):
            _remove("netns", namespace)
        _remove("link", f"qlc{self._number}")


def _claim_number() -> tuple[int, socket.socket]:
    """Reserve a network number that no other run on this machine uses, and return it with the socket that locks it.

    The lock is an abstract Unix socket (unix(7)), which disappears when its process ends.
    """
    for number in range(1, NUMBER_MAX):
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind(f"\0quorumlog-chaos-{number}")
        except OSError:
            lock.close()
            continue
        return number, lock
    raise NetworkError(f"{NUMBER_MAX} networks are in use")


def _ip(*words: str) -> None:
    _run(_path_of("ip"), *words)


def _path_of(program: str) -> str:
    path = shutil.which(program)
    if path is None:
        raise NetworkError(f"{program} is not installed")
    return path


def _run(*command: str) -> None:
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)
    if done.returncode != 0:
        raise NetworkError(f"{' '.join(command)}: {done.stderr.strip()}")


def _remove(kind: str, name: str) -> None:
    """Delete a network namespace or link with `ip`, ignoring errors such as a missing one."""
    with contextlib.suppress(NetworkError):
        _ip(kind, "delete", name)
