"""How requests reach the nodes of a cluster. It knows their addresses, and keeps connections to them.

request -> persist -> send -> Connection.send          one response
scatter -> locate, then send to each node at once      a result or an error for each key; only the failed keys are retried
"""

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from functools import partial

from quorumlog.wire.client.conversation import ALL_VERSIONS, OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.encoding import Body

from .advertised import REMEDY, AddressCheck, WrongAddress
from .connection import BROKERS, Connection, ConnectionProblem, NodeUnavailable, join_address
from .contact import Contact, examine, make_contact, unready_reason_at
from .errors import AdminError, NotFound, PartialFailure, Unavailable, checked, error_in
from .retry import is_retriable, persist
from .settings.known_nodes import KnownNode
from .settings.servers import Servers

__all__ = ["Transport"]

Node = int | None  # None: the node of the contact, which passes on to the controller what only that can decide

CONNECT_TIMEOUT_S = 3.0
REQUEST_TIMEOUT_S = 10.0
MARGIN_S = 2.0  # beyond the time that a request gives the node
NODES_AT_ONCE_MAX = 16
IDLE_CONNECTIONS_MAX = 4  # to each node
GROUP, TRANSACTION = 0, 1  # kinds of coordinators
OF_CONTROLLER = {  # a broker with ZooKeeper does not pass these on: it responds with NOT_CONTROLLER
    *(ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.CREATE_PARTITIONS, ApiKey.ELECT_LEADERS, ApiKey.UPDATE_FEATURES),
    *(ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.LIST_PARTITION_REASSIGNMENTS, ApiKey.ALTER_USER_SCRAM_CREDENTIALS),
}


class Transport:
    """Sends requests to the nodes of a cluster, with pooled connections and retries.

    Owned by an `Admin`. Several threads may use it. Each method raises AdminError.
    """

    def __init__(self, servers: Servers, *, client_id: str, timeout_s: float, needs_quorum: bool) -> None:
        self.servers = servers
        self.timeout_s = timeout_s
        self._client_id = client_id
        self._needs_quorum = needs_quorum
        self._contact: Contact | None = None
        self._had_contact = False
        self._addresses: dict[int, str] = {}  # by node id
        self._pinned_addresses: dict[int, str] = {}
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)
        self._lock = threading.Lock()  # of _idle and _is_closed
        self._is_closed = False
        self._retries = True
        self._reached: set[str] = set()  # addresses that have accepted a connection
        self._address_check: AddressCheck | None = None

    def close(self) -> None:
        if self._address_check is not None:
            self._address_check.close()
        with self._lock:
            self._is_closed = True
            for connections in self._idle.values():
                while connections:
                    connections.pop().close()

    def stop_retries(self) -> None:
        """Make all calls fail at their next error, also those that other threads have begun."""
        self._retries = False

    # --- one node

    def request(self, api: ApiKey, body: Body, *, node: Node = None, versions: range = ALL_VERSIONS, subject: str = "") -> Struct:
        """Send a request with retries, and return a response that has no top-level error code.

        The caller checks the codes of its items.
        """
        return self.persist(lambda: checked(self.send(api, body, node=node, versions=versions), subject))

    def persist[Value](self, attempt: Callable[[], Value]) -> Value:
        """Retry an attempt while its error is transient, and return its result.

        A cluster that has never responded is not waited for.
        """
        if not self._had_contact:
            self._healthy_contact()
        try:
            return persist(attempt, self.timeout_s, self._may_retry)
        except NodeUnavailable:
            if self._needs_quorum:  # without a quorum, a dead node stays in the metadata: that is the cause to name
                self._contact = None
                self._healthy_contact()
            raise

    def _may_retry(self, error: BaseException) -> bool:
        return self._retries and is_retriable(error) and not isinstance(error, WrongAddress)

    def change(self, attempt: Callable[[], object], done: ErrorCode, *, is_done_ok: bool = False) -> None:
        """Retry an attempt to make a change that is not idempotent, such as the creation of a topic.

        The error code `done` says that the change exists already. It counts as success if an earlier attempt may have made the
        change and lost its response, or if `is_done_ok` is set.
        """
        is_doubtful = is_done_ok

        def once() -> None:
            nonlocal is_doubtful
            try:
                attempt()
            except AdminError as error:
                if error.code is done and is_doubtful:
                    return
                error.is_retriable &= error.code is not done
                was_sent = isinstance(error, NodeUnavailable) and error.was_sent
                is_doubtful |= was_sent or error.code is ErrorCode.request_timed_out
                raise

        self.persist(once)

    def send(
        self, api: ApiKey, body: Body, *, node: Node = None, versions: range = ALL_VERSIONS, timeout_s: float | None = None
    ) -> Struct:
        """Send a request once, and return the response without checking its error codes.

        The fields that the chosen version lacks are dropped.
        """
        timeout_s = timeout_s or max(REQUEST_TIMEOUT_S, body.get("timeout_ms", 0) / 1000 + MARGIN_S)
        if node is None and api in OF_CONTROLLER and self.version_of(ApiKey.DESCRIBE_QUORUM) is None:
            node = self._controller()
        with self._connection_to(node) as connection:
            return connection.send(OutgoingRequest(api, body, versions), timeout_s)

    def version_of(self, api: ApiKey, *, node: Node = None) -> int | None:
        """Return the version in which a request would be sent, or None if the node does not offer the API."""
        with self._connection_to(node) as connection:
            return connection.conversation.version_of(api)

    # --- several nodes

    def scatter[Key, Value](
        self,
        keys: Iterable[Key],
        send: Callable[[Node, list[Key]], Mapping[Key, Value | AdminError]],
        locate: Callable[[list[Key]], Mapping[Key, Node | AdminError]] = dict.fromkeys,
    ) -> dict[Key, Value]:
        """Send a request about many keys to their nodes in parallel, and return a result for each key, in their order.

        `locate` names the node of each key; by default that of the contact. `send` makes one attempt at one node. Only keys with
        a transient error are retried. Raises PartialFailure, which has the results of the keys that succeeded.
        """
        ordered = list(dict.fromkeys(keys))
        results: dict[Key, Value] = {}
        errors: dict[Key, AdminError] = {}

        def attempt() -> None:
            pending = [key for key in ordered if key not in results and (key not in errors or errors[key].is_retriable)]
            for key, outcome in _outcomes(pending, send, locate).items():
                if isinstance(outcome, AdminError):
                    errors[key] = outcome
                else:
                    results[key] = outcome
                    errors.pop(key, None)
            if retriable := [error for error in errors.values() if error.is_retriable]:
                raise retriable[0]

        try:
            self.persist(attempt)
        except AdminError as error:
            if error not in errors.values():  # `locate` has failed, or there is no contact
                if not results:
                    raise
                errors = {key: errors.get(key, error) for key in ordered if key not in results}
        succeeded = {key: results[key] for key in ordered if key in results}
        if errors:
            raise PartialFailure(succeeded, errors)
        return succeeded

    def at_each[Value](self, nodes: Iterable[int], attempt: Callable[[int], Value]) -> dict[int, Value]:
        """Run an attempt at each of these nodes, with retries, and return the results by node. Raises PartialFailure."""
        return self.scatter(nodes, lambda _, keys: {keys[0]: attempt(keys[0])}, lambda keys: {node: node for node in keys})

    def at_coordinator[Value](self, key: str, attempt: Callable[[Node], Value], kind: int = GROUP) -> Value:
        """Run an attempt at the coordinator of one group or transactional id, with retries, and return its result.

        Raises PartialFailure.
        """
        results: dict[str, Value] = self.scatter(
            [key], lambda node, _: {key: attempt(node)}, partial(self.coordinators, kind=kind)
        )
        return results[key]

    def try_each[Value](self, nodes: Iterable[int], attempt: Callable[[int], Value]) -> dict[int, Value]:
        """Run an attempt once at each node, and return the results by node.

        Nodes that fail are left out. Only a missing permission is raised.
        """

        def once(node: int) -> dict[int, Value]:
            try:
                return {node: attempt(node)}
            except AdminError as error:
                if error.is_not_permitted:
                    raise
                return {}

        return {node: value for results in in_parallel(once, list(nodes)) for node, value in results.items()}

    def coordinators(self, keys: Sequence[str], kind: int = GROUP) -> dict[str, Node | AdminError]:
        """Look up the coordinator of each group or transactional id. Usable as `locate` for `scatter`."""
        if (self.version_of(ApiKey.FIND_COORDINATOR) or 0) >= 4:
            entries = self.send(ApiKey.FIND_COORDINATOR, {"key_type": kind, "coordinator_keys": keys}).coordinators
            by_key = {entry.key: entry for entry in entries}
        else:
            by_key = {key: self.send(ApiKey.FIND_COORDINATOR, {"key_type": kind, "key": key}) for key in keys}
        self.learn(entry for entry in by_key.values() if not entry.error_code)
        name = "group" if kind == GROUP else "transactional id"
        return {key: error_in(entry, f"{name} {key!r}") or entry.node_id for key, entry in by_key.items()}

    # --- addresses and connections

    def check_addresses(self, notify: Callable[[str], None]) -> None:
        """Check the advertised addresses at the first request, and pass each line of a diagnosis to `notify`.

        If none of them works, requests for particular nodes then fail within seconds. A node whose Kafka port is closed is
        asked for its reason.
        """
        self._address_check = AddressCheck(
            read_brokers=self._read_brokers,
            connect=self._connect,
            notify=notify,
        )

    def require_advertised(self) -> None:
        """Raise Unavailable if there is no contact, or if `check_addresses` finds no address that works.

        Call it before a client of librdkafka is used, which would retry for minutes.
        """
        if not self._had_contact:
            self._healthy_contact()
        if self._address_check is not None:
            self.persist(self._address_check.require_any)

    def contact(self) -> Contact:
        """Return the node that gets the requests which any node can answer. Another one is chosen when it fails."""
        contact = self._contact
        if contact is None:
            contact = self._choose_contact()
        return contact

    def known_servers(self) -> Servers:
        """Return servers whose `addresses` are the given ones and those of the known nodes, such as for another program."""
        return self.servers.at(self.servers.present_addresses())

    def known_nodes(self) -> Collection[int]:
        """Return the ids of the nodes whose addresses are known. A failed node is forgotten until a response names it again."""
        return self._addresses.keys()

    def renew_contact(self) -> Contact:
        """Choose the contact node again and return it, because a node may have lost or found the quorum since."""
        self._contact = None
        return self.contact()

    def prefer_another_contact(self) -> None:
        """Choose the contact node again, and try the current one last.

        This is for a caller that gets only errors from the current one. A user who may not describe the quorum sees no other sign
        of a lost quorum.
        """
        self._choose_contact(last=self.contact().address)

    def learn_addresses(self, addresses: Mapping[int, str]) -> None:
        """Keep the addresses of brokers, by id."""
        self._addresses.update(addresses)

    def pin_addresses(self, addresses: Mapping[int, str]) -> None:
        """Reach these brokers at these addresses, by id, whichever they advertise."""
        self._pinned_addresses.update(addresses)

    def learn(self, brokers: Iterable[Struct]) -> None:
        """Keep the addresses of the brokers that a response names."""
        self.learn_addresses({broker.node_id: join_address(broker.host, broker.port) for broker in brokers})

    def learn_cluster(self, metadata: Struct) -> None:
        """Keep the brokers of a response to Metadata, also for later clients. It must come from the contact, which is checked."""
        addresses = {broker.node_id: join_address(broker.host, broker.port) for broker in metadata.brokers}
        self.learn_addresses(addresses)
        self.servers.nodes.replace(getattr(metadata, "cluster_id", None), addresses, time.monotonic())

    def responds(self, address: str, timeout_s: float) -> bool:
        """Return whether a node accepts this client at the address now."""
        try:
            Connection(address, self.servers.security, self._client_id, timeout_s).close()
        except AdminError:
            return False
        return True

    def unready_reason(self, address: str) -> str:
        """Return why the node at an address runs without serving clients, or "". Nodes are asked only after `check_addresses`."""
        return "" if self._address_check is None else unready_reason_at(address)

    def _healthy_contact(self) -> Contact:
        """Return the contact node. Raises Unavailable if this client needs a quorum and the cluster has none."""
        contact = self.contact()
        if contact.complaint is not None and self._needs_quorum:
            self._contact = None
            raise Unavailable(contact.complaint)
        is_first = not self._had_contact
        self._had_contact = True
        if is_first and contact.complaint is None:
            if self._address_check is not None:
                self._address_check.start(contact.address)
            if not self.servers.nodes.all():  # the given node may be dead at the first request that names others
                with suppress(AdminError):  # the caller's own request reports it
                    self._read_brokers()
        return contact

    def _choose_contact(self, last: str | None = None) -> Contact:
        """Make contact at one of the known addresses, beginning after `last`."""
        known = self.servers.known_addresses()
        addresses = list(known)
        first = addresses.index(last) + 1 if last in known else 0
        chosen = make_contact(addresses[first:] + addresses[:first], lambda address: self._examine(address, known[address]))
        contact = self._contact = replace(chosen, expected=known[chosen.address])
        return contact

    def _read_brokers(self) -> Struct:
        """Request the list of brokers from the contact, keep their addresses, and return the response."""
        response = self.send(BROKERS.api, BROKERS.body, versions=BROKERS.versions)
        self.learn_cluster(response)
        return response

    def _examine(self, address: str, expected: KnownNode | None) -> Contact:
        try:
            with self._connection(address, expected) as connection:
                try:
                    return examine(connection)
                except NodeUnavailable as error:
                    if error.finding is not ConnectionProblem.REFUSING and not isinstance(error.__cause__, ConnectionError):
                        raise
            # A node without a quorum closes all its connections now and then. One that wants a login closes the next one, too.
            with closing(self._connect(address, expected)) as connection:
                return examine(connection)
        except NodeUnavailable as error:
            if error.is_port_closed and (reason := self.unready_reason(address)):
                raise NodeUnavailable(address, ConnectionProblem.UNREADY, reason) from error
            raise

    def _controller(self) -> Node:
        """Return the controller of a cluster without a metadata quorum (ZooKeeper), or None while it has none."""
        response = self._read_brokers()
        return next((broker.node_id for broker in response.brokers if broker.node_id == response.controller_id), None)

    def _address_of(self, node: int) -> str:
        address = self._pinned_addresses.get(node) or self._addresses.get(node)
        if address is not None:
            return address
        brokers = self._read_brokers().brokers
        for broker in brokers:
            if broker.node_id == node:
                return join_address(broker.host, broker.port)
        in_service = ", ".join(map(str, sorted(broker.node_id for broker in brokers)))
        raise NotFound(f"broker {node} is not in service; in service are {in_service}")

    @contextmanager
    def _connection_to(self, node: Node) -> Iterator[Connection]:
        """Lend a connection to a node, or to the contact. If the node is unavailable, forget its address."""
        if node is not None and self._address_check is not None:
            self._address_check.require_any()
        if node is None:
            contact = self._healthy_contact()
            address, expected = contact.address, contact.expected
        else:
            address, expected = self._address_of(node), None
        try:
            with self._connection(address, expected) as connection:
                yield connection
        except NodeUnavailable as error:
            is_unproven = address not in self._reached and address not in self.servers.addresses.split(",")
            if is_unproven and error.finding in (ConnectionProblem.SILENT, ConnectionProblem.CLOSING, ConnectionProblem.FOREIGN):
                error.args = (f"{error}; node {node} advertises this address: if it is running, {REMEDY}",)
            if self._contact is not None and self._contact.address == address:
                self._contact = None
            if node is not None:
                self._addresses.pop(node, None)  # it may have another one now
            raise

    @contextmanager
    def _connection(self, address: str, expected: KnownNode | None) -> Iterator[Connection]:
        """Lend an idle or a new connection to an address, and return it to the pool afterwards if it is still usable."""
        connection = self._take(address) or self._connect(address, expected)
        self._reached.add(address)
        try:
            yield connection
        finally:
            with self._lock:
                if connection.is_usable and not self._is_closed and len(self._idle[address]) < IDLE_CONNECTIONS_MAX:
                    self._idle[address].append(connection)
                else:
                    connection.close()

    def _connect(self, address: str, expected: KnownNode | None = None) -> Connection:
        return Connection(address, self.servers.security, self._client_id, CONNECT_TIMEOUT_S, expected)

    def _take(self, address: str) -> Connection | None:
        """Take a usable idle connection from the pool, or return None."""
        with self._lock:
            idle = self._idle[address]
            while idle and not idle[-1].is_usable:
                idle.pop().close()
            return idle.pop() if idle else None


def _outcomes[Key, Value](
    keys: list[Key],
    send: Callable[[Node, list[Key]], Mapping[Key, Value | AdminError]],
    locate: Callable[[list[Key]], Mapping[Key, Node | AdminError]],
) -> dict[Key, Value | AdminError]:
    """Locate the keys, send one request to each of their nodes, and return a result or an error for every key."""
    outcomes: dict[Key, Value | AdminError] = {}
    by_node: defaultdict[Node, list[Key]] = defaultdict(list)
    for key, node in locate(keys).items() if keys else ():
        if isinstance(node, AdminError):
            outcomes[key] = node
        else:
            by_node[node].append(key)

    def send_to(node: Node) -> Mapping[Key, Value | AdminError]:
        try:
            return send(node, by_node[node])
        except AdminError as error:
            return dict.fromkeys(by_node[node], error)

    for node_outcomes in in_parallel(send_to, list(by_node)):
        outcomes |= node_outcomes
    return {key: outcomes[key] if key in outcomes else AdminError(f"the response lacks {key}") for key in keys}


def in_parallel[Key, Value](work: Callable[[Key], Value], items: Sequence[Key]) -> list[Value]:
    """Call `work` for each item in threads, and return the results in the order of the items."""
    if len(items) <= 1:
        return [work(item) for item in items]
    from concurrent.futures import ThreadPoolExecutor  # it imports logging, which most commands do not need

    pool = ThreadPoolExecutor(min(len(items), NODES_AT_ONCE_MAX), "admin")
    try:
        return [future.result() for future in [pool.submit(copy_context().run, work, item) for item in items]]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
