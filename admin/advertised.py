"""Finds nodes that advertise an address at which this client cannot reach them.

A client uses its bootstrap address only to learn the advertised ones. Behind a mapped port or a tunnel, the first connection
therefore works, and the later ones fail. A node that has just died looks the same, so there are two kinds of evidence:

no advertised address works    and yet the bootstrap address responds; known at the first contact
some do not work               and their nodes are still in service some seconds later; known only to a client that runs so long
"""

import queue
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass

from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey

from .connection import BROKERS, Connection, ConnectionProblem, NodeUnavailable, join_address, split_address
from .errors import FAILURES_SHOWN, AdminError, Unavailable
from .settings.servers import LOOPBACK

PROBE_S = 3.0  # for the probes of one attempt
RESPONSE_S = 10.0  # a response that misses its attempt counts in the next one
GRACE_S = 4.0  # in which an address may begin to work, as the name of a new pod does
FIRST_ATTEMPT_S, SECOND_ATTEMPT_S = 1.0, 5.5  # after the first contact; most commands end before the first attempt
BROKER_RESOURCE = 4  # in DescribeConfigs
REMEDY = (
    "set the node's kafka_advertised (the variable QUORUMLOG_KAFKA_ADVERTISED; advertised.listeners in Kafka) "
    "to an address that this client can reach"
)


class WrongAddress(Unavailable):
    """The error that a node stays unreachable at its advertised address, so that a command should not wait for it."""


@dataclass(frozen=True, slots=True, order=True)
class Unreachable:
    """A node, the address that it advertises, and why this client cannot use it."""

    node: int
    address: str
    reason: str

    def __str__(self) -> str:
        return f"node {self.node} advertises {self.address}, where it cannot be reached from here ({self.reason})"


class AddressCheck:
    """Probes the advertised addresses of a cluster, and passes a diagnosis to `notify`. Owned and closed by a `Transport`."""

    def __init__(
        self, *, read_brokers: Callable[[], Struct], connect: Callable[[str], Connection], notify: Callable[[str], None]
    ) -> None:
        self._read_brokers = read_brokers
        self._connect = connect
        self._notify = notify
        self._cluster_id: str | None = None
        self._started_at = 0.0
        self._is_closed = threading.Event()
        self._are_all_wrong = False
        self._has_any_worked = False  # also after PROBE_S, as with a slow name server

    def start(self, bootstrap: str) -> None:
        """Warn now if no advertised address works. Otherwise check all of them in the background."""
        self._started_at = time.monotonic()
        with suppress(AdminError):  # the caller's own request reports it
            addresses = self._addresses()
            failures = [] if bootstrap in addresses.values() else self._failures_of_all(addresses)
            if failures and self._addresses() == addresses:
                self._are_all_wrong = True
                self._warn(bootstrap, failures)
            elif set(addresses.values()) != {bootstrap}:
                threading.Thread(target=self._watch, args=(bootstrap,), name="address check", daemon=True).start()

    def require_any(self) -> None:
        """Raise Unavailable if no advertised address has worked so far, and WrongAddress if this has lasted for GRACE_S."""
        if not self._are_all_wrong or self._has_any_worked:
            return
        if failures := self._failures_of_all(self._addresses()):
            is_lasting = time.monotonic() >= self._started_at + GRACE_S
            raise (WrongAddress if is_lasting else Unavailable)(str(failures[0]))
        self._are_all_wrong = False

    def close(self) -> None:
        self._is_closed.set()

    def _watch(self, bootstrap: str) -> None:
        """Warn of the nodes that are in service and unreachable in both of two attempts."""
        with suppress(AdminError):
            if not self._wait_until(FIRST_ATTEMPT_S):
                return
            suspects = {failure.node for failure in self._probe_each(self._addresses()) if failure}
            if not suspects or not self._wait_until(SECOND_ATTEMPT_S):
                return
            in_service = {node: address for node, address in self._addresses().items() if node in suspects}
            failures = sorted(failure for failure in self._probe_each(in_service) if failure)
            if failures and not self._is_closed.is_set():
                self._warn(bootstrap, failures)

    def _wait_until(self, age_s: float) -> bool:
        """Wait until the check has this age, and return False if it is closed before."""
        return not self._is_closed.wait(self._started_at + age_s - time.monotonic())

    def _addresses(self) -> dict[int, str]:
        """Read the advertised address of each node in service."""
        response = self._read_brokers()
        self._cluster_id = getattr(response, "cluster_id", None)
        return {broker.node_id: join_address(broker.host, broker.port) for broker in response.brokers}

    def _failures_of_all(self, addresses: Mapping[int, str]) -> list[Unreachable]:
        """Return why each address fails, or an empty list as soon as one works."""
        failures = []
        for failure in self._probe_each(addresses):
            if failure is None:
                return []
            failures.append(failure)
        return [] if self._has_any_worked else sorted(failures)

    def _probe_each(self, addresses: Mapping[int, str]) -> Iterator[Unreachable | None]:
        """Probe the addresses in parallel, and yield each result when it is known: None for an address that works.

        The threads are never joined, because the lookup of a name cannot be interrupted.
        """
        results: queue.SimpleQueue[tuple[int, str | None]] = queue.SimpleQueue()

        def probe(node: int) -> None:
            problem = self._problem_at(addresses[node])
            if problem is None:
                self._has_any_worked = True
            results.put((node, problem))

        for node in addresses:
            threading.Thread(target=probe, args=(node,), name="address probe", daemon=True).start()
        pending = dict(addresses)
        deadline = time.monotonic() + PROBE_S
        with suppress(queue.Empty):
            while pending:
                node, reason = results.get(timeout=max(0.0, deadline - time.monotonic()))
                address = pending.pop(node)
                yield None if reason is None else Unreachable(node, address, reason)
        yield from (Unreachable(node, address, "no answer in time") for node, address in pending.items())

    def _problem_at(self, address: str) -> str | None:
        """Return why an address does not lead to this cluster, or None if it does."""
        try:
            with closing(self._connect(address)) as connection:
                cluster_id = getattr(connection.send(BROKERS, RESPONSE_S), "cluster_id", None)
        except NodeUnavailable as error:
            if error.is_wrong_login or error.finding is ConnectionProblem.UNVERIFIED:  # no matter of the address
                return None
            return error.detail or f"the server there {error.finding.value}"
        except AdminError as error:
            return str(error)
        is_other = cluster_id and self._cluster_id and cluster_id != self._cluster_id
        return f"another cluster responds there, with the id {cluster_id}" if is_other else None

    def _warn(self, bootstrap: str, failures: list[Unreachable]) -> None:
        for failure in failures[:FAILURES_SHOWN]:
            self._notify(f"warning: {failure}")
        if others := failures[FAILURES_SHOWN:]:
            self._notify(f"warning: also unreachable: {', '.join(f'node {other.node} at {other.address}' for other in others)}")
        self._notify(f"  The cluster responds at {bootstrap}, but clients produce and consume at the advertised addresses.")
        host, _ = split_address(failures[0].address) or ("", 0)
        if host in LOOPBACK:
            self._notify(f"  For a client, {host} is its own machine or container, and a mapped port can have another number.")
        if not self._are_all_wrong:
            self._notify(f"  If the node is running, {REMEDY}.")
        elif listeners := self._other_listeners(bootstrap, failures):
            self._notify(f"  The node has another listener, which may be meant for this client: try {' or '.join(listeners)}.")
            self._notify(f"  Otherwise, {REMEDY}. That changes it for all clients of this port.")
        else:
            example = f", such as {bootstrap}" if len(failures) == 1 else ""
            self._notify(f"  To fix this, {REMEDY}{example}.")

    def _other_listeners(self, bootstrap: str, failures: list[Unreachable]) -> list[str]:
        """Return `-b ADDRESS (NAME)` for each further listener of the node at `bootstrap`, if it shows them to this user."""
        wanted = {"resource_type": BROKER_RESOURCE, "configuration_keys": ["advertised.listeners"]}
        resources = [wanted | {"resource_name": str(failure.node)} for failure in failures]  # it responds for its own id
        try:
            with closing(self._connect(bootstrap)) as connection:
                results = connection.send(OutgoingRequest(ApiKey.DESCRIBE_CONFIGS, {"resources": resources}), PROBE_S).results
        except AdminError:
            return []
        value = next((config.value for result in results for config in result.configs if config.value), "")
        failed = {failure.address for failure in failures}
        listeners = (entry.strip().partition("://") for entry in value.split(","))
        return [f"-b {address} ({name})" for name, _, address in listeners if split_address(address) and address not in failed]
