"""The addresses of other nodes, and where to find the quorum after a change.

    a voter                 the metadata log, if it was added or moved (quorum_events.py); else the configuration
    another node            its registration as a broker

A node that reaches no leader may have been away while the voters changed or moved, or may have moved itself. It requests the
present voters from those that it knows, sends them its own address, and tries all known addresses of each voter in turn. A voter
that the others know at another address then has its own written into the metadata log (UpdateRaftVoter, KIP-853). A leader that
has moved sends it to the nodes that are out of service, since these may search for it at the old address.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence

from quorumlog.host.ports import KVStore, PeerGone, Peers, PeerStream, WriteBatch
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import Record
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding
from quorumlog.wire.ids import NodeId

from ..config.address import Address, ConfigError, parse_address
from ..peers.parsing import parsed
from ..tasks import Tasks
from .voter_streams import SERVICE

OnVoters = Callable[[tuple[NodeId, ...]], None]
Reaches = Callable[[NodeId | None], bool]
Register = Callable[[Address], Awaitable[None]]

logger = logging.getLogger(__name__)

METHOD = "ExchangeAddresses"
CALL_TIMEOUT_S = 1.0
SEARCH_EVERY_S = 0.5
REFUSALS_MAX = 20  # of this node's address; on a busy machine, the leader's check of it can time out
WILDCARD_HOSTS = ("0.0.0.0", "::", "")
KEPT_KEY = b"node/voter-addresses"
MOVED_KEY = b"node/has-moved"  # it exists if the node has changed its address


def _read_legacy_addresses(store: KVStore) -> dict[NodeId, Address]:
    """Read the addresses of added voters that version 0.1 has left in the store.

    The metadata log names none of them before level 2.
    """
    return {int(node): Address(*pair) for node, pair in json.loads(store.get(KEPT_KEY) or b"{}").items()}


class VoterAddresses:
    """This node's address book of the other nodes, which also searches for the voters when no leader is reachable.

    The node owns it, and listens at `own`.
    """

    def __init__(
        self,
        node_id: NodeId,
        own: Address,
        configured: Mapping[NodeId, Address],
        peers: Peers,
        store: KVStore,
    ) -> None:
        self._node_id = node_id
        self._own = own
        self._peers = peers
        self._store = store
        self._configured = dict(configured)
        self._voters: tuple[int, ...] = tuple(configured)
        self._contacts: tuple[NodeId, ...] = ()  # the nodes that may be voters; a search can add to those of the log
        self._on_contacts: tuple[OnVoters, ...] = ()
        self.logged: dict[int, Address] = {}  # from the metadata log: the most reliable source
        self.on_logged: Callable[[], None] = lambda: None
        self._registered: dict[int, Address] = {}  # from the brokers' registrations in the image
        self._announced: dict[int, Address] = {}  # sent by each node itself
        self._named_by_others: dict[int, Address] = _read_legacy_addresses(store)  # named by other nodes during a search
        self._used: dict[int, Address] = {}  # the address to which `Peers` connects now
        self._absent: tuple[NodeId, ...] = ()  # brokers that are fenced
        self._has_leader = False
        self._reaches: Reaches = lambda _: False
        self._is_known_elsewhere = False  # another node has an older address of this one
        self._has_moved = store.get(MOVED_KEY) is not None  # an image has shown this node's registration with another address
        self._refusal_count = 0
        self.problem = ""  # why the leader has refused this voter's address, until it accepts it
        self._is_settled = False  # since its start, this node has found its own address in the log, or has changed it

    def start(self) -> None:
        self._peers.serve_call(METHOD, self._on_call)
        self._use_best({*self._configured, *self._named_by_others})

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding if this voter's `peer_advertised` has not worked. The others may still reach it at its old one."""
        if self.problem:
            yield Check.REFUSED_ADDRESS.finding(f"{THIS_NODE}: {self.problem}")

    def of(self, node_id: NodeId) -> Address | None:
        """Return the address at which the node listens for other nodes, or None if it is unknown."""
        if node_id == self._node_id:
            configured = self._configured.get(node_id, self._own)
            return self.logged.get(node_id, self._own if self._has_address else configured)
        return self._used.get(node_id)

    @property
    def voters(self) -> list[NodeId]:
        """The sorted ids of the voters, from the metadata log, or from the configuration if there is no log yet."""
        return sorted(self._voters)

    # Changes.

    def on_image(self, old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if image.brokers is not old.brokers:
            self._absent = tuple(node for node, broker in image.brokers.items() if broker.fenced)
            peers = {node: broker.peer for node, broker in image.brokers.items() if broker.peer.host}  # none after a restore
            self._registered = {node: Address(peer.host, peer.port) for node, peer in peers.items()}
            if not self._has_moved and self._has_address and self._registered.get(self._node_id, self._own) != self._own:
                self._remember_move()
            # For voters the log decides. An image from a snapshot may predate a move, and no newer one arrives without them.
            self._use_best(node for node in image.brokers if node not in self._voters or node not in self._used)

    def _remember_move(self) -> None:
        """Store that this node has moved. Its new registration hides that, and may precede the address in the log."""
        self._has_moved = True
        batch = WriteBatch()
        batch.put(MOVED_KEY, b"1")
        self._store.write(batch)

    def on_voters(self, voters: Sequence[NodeId], addresses: Mapping[NodeId, str]) -> None:
        """Adopt the new voters and addresses that the metadata log names."""
        logger.info("the voters of the metadata quorum are %s", ", ".join(map(str, sorted(voters))))
        logged_before = self.logged
        self.logged = {node: parse_address("address", text) for node, text in addresses.items()}
        removed_voters = set(self._voters) - set(voters)
        self._voters = tuple(voters)
        self._use_best({*self.logged, *logged_before, *removed_voters})
        self._set_contacts(voters)
        if self.logged or logged_before:
            self.on_logged()

    def _use_best(self, nodes: Iterable[NodeId]) -> None:
        for node_id in nodes:
            if addresses := self._known_addresses(node_id):
                self._use(node_id, addresses[0])

    def _known_addresses(self, node_id: NodeId) -> list[Address]:
        """Return all known addresses of the node, the most reliable one first."""
        is_fresh = self._has_leader or node_id not in self._voters  # otherwise the image may be older than the configuration
        by_others = (self._registered, self._configured) if is_fresh else (self._configured, self._registered)
        sources = (self.logged, *by_others, self._announced, self._named_by_others)
        return list(dict.fromkeys(source[node_id] for source in sources if node_id in source))

    def _use(self, node_id: NodeId, address: Address) -> None:
        if self._used.get(node_id) != address:
            self._used[node_id] = address
            self._peers.set_address(node_id, address.host, address.port)

    async def connect(self, node_id: NodeId, service: str, timeout_s: float) -> PeerStream:
        """Open a stream as `Peers.connect` does, and keep the address at which the node has responded.

        That address is kept even if the search has tried another one meanwhile.
        """
        address = self._used.get(node_id)
        stream = await self._peers.connect(node_id, service, timeout_s)
        if address is not None:
            self._use(node_id, address)
        return stream

    # Search.

    def find_voters(
        self,
        tasks: Tasks,
        reaches: Reaches,
        leader: Callable[[], NodeId | None],
        register: Register,
        is_log_current: Callable[[], bool],
    ) -> None:
        """Start a task that fetches the present voters whenever this node reaches no leader.

        The voters may have changed while this node was down. `register` has the address of this node written into the log.
        `is_log_current` returns whether this node has the entries that were committed before its start.
        """
        self._reaches = reaches
        tasks.spawn(self._search(reaches, leader, register, is_log_current), "find voters")

    def notify_of_voters(self, *contact: OnVoters) -> None:
        """Register callbacks that receive the nodes that may be voters, now and whenever they change."""
        self._on_contacts = contact
        self._contacts = ()
        self._set_contacts(self._voters)

    def _set_contacts(self, voters: Iterable[NodeId]) -> None:
        """Pass the nodes that may be voters to the registered callbacks, if they have changed."""
        contacts = tuple(sorted(voters))
        if contacts != self._contacts:
            self._contacts = contacts
            for on_contacts in self._on_contacts:
                on_contacts(contacts)

    async def _search(
        self, reaches: Reaches, leader: Callable[[], NodeId | None], register: Register, is_log_current: Callable[[], bool]
    ) -> None:
        while True:
            tried = dict(self._used)
            await sleep(SEARCH_EVERY_S)
            self._has_leader = reaches(leader())
            if self._has_leader:
                self._set_contacts(self._voters)  # what the search has added may be old
                was_log_current = is_log_current()
                if self._is_misplaced:
                    await self._register(register)
                self._is_settled |= was_log_current and self._node_id in self._voters
                if leader() == self._node_id and (self.logged or self._configured.get(self._node_id, self._own) != self._own):
                    await asyncio.gather(*(self._exchange(node) for node in sorted(self._absent) if node != self._node_id))
            else:
                await self._fetch_voters()
            for node_id in self._contacts:
                # Each address gets a whole cycle. An announcement can arrive just before this line, cycle after cycle.
                if node_id != self._node_id and not reaches(node_id) and self._used.get(node_id) == tried.get(node_id):
                    self._use_another(node_id, is_lost=not self._has_leader)

    def _use_another(self, node_id: NodeId, *, is_lost: bool) -> None:
        """Switch to the node's next known address if `is_lost` (no leader is reachable), otherwise to its most reliable one."""
        addresses = self._known_addresses(node_id)
        used = self._used.get(node_id)
        if addresses:
            index = addresses.index(used) + 1 if is_lost and used in addresses else 0
            self._use(node_id, addresses[index % len(addresses)])

    async def _fetch_voters(self) -> None:
        """Request the voters and their addresses from the known nodes, one after the other.

        One answer that names this node as a voter is enough, unless this node has to announce its address.
        """
        voters = {*self._configured, *self._voters} - {self._node_id}
        # All known voters may have moved, and the leader may be one that was added since.
        others = {*self._registered, *self._announced, *self._named_by_others} - voters - {self._node_id}
        named: set[NodeId] = set()
        for node_id in (*sorted(voters), *sorted(others)):
            voter_addresses = await self._exchange(node_id)
            if voter_addresses is None:
                continue
            self._named_by_others |= voter_addresses
            named |= voter_addresses.keys()
            self._use_best(node for node in voter_addresses if node not in self._used)
            # Both, because the other node may know less than our own log: only a leader knows who the voters are.
            self._set_contacts({*self._voters, *named})
            # No answer names a node that was removed. A voter that lacks the removal still needs it for an election.
            # A node that was made a voter while it moved is known elsewhere before its own log says that it is one.
            if self._node_id in voter_addresses and not (self._is_misplaced or self._is_known_elsewhere):
                break

    async def _exchange(self, node_id: NodeId) -> dict[NodeId, Address] | None:
        """Send this node's address to the other one. Returns the voters that it knows; None if it does not answer."""
        try:
            own = pb.Address(host=self._own.host, port=self._own.port) if self._has_address else pb.Address()
            answer = await self._peers.call(node_id, METHOD, own.SerializeToString(), CALL_TIMEOUT_S)
            voter_addresses = read_addresses(parsed(pb.VoterAddresses, answer))
        except (PeerGone, ValueError) as error:
            logger.debug("node %d does not name the voters: %s", node_id, error)
            return None
        self._is_known_elsewhere |= voter_addresses.get(self._node_id, self._own) not in (
            self._own,
            self.logged.get(self._node_id),
        )
        return voter_addresses

    async def _on_call(self, source: NodeId, request: bytes) -> bytes:
        voter_addresses = {voter: address for voter in self._voters if (address := self.of(voter)) is not None}
        if self._node_id in voter_addresses and self._has_address:
            voter_addresses[self._node_id] = self._own  # the log may have an older one
        if request:
            self._announced[source] = _read_address(parsed(pb.Address, request))
            if not self._reaches(source):  # otherwise the caller may be a second node with that id
                self._use(source, self._announced[source])  # if it does not respond there, `_search` tries the others
        return addresses_message(voter_addresses).SerializeToString()

    # This node's own address.

    @property
    def _has_address(self) -> bool:
        """Whether this node's own address is one that others can use. Without `peer_advertised` it may be a wildcard."""
        return self._own.host not in WILDCARD_HOSTS and self._own.port > 0

    @property
    def _is_misplaced(self) -> bool:
        """Whether this node is a voter that other nodes know at a wrong address, or at none.

        A voter that was added before level 2 is neither in the log nor in all configurations. The log is compared only once after
        the start, because an operator may give the voter another address later.
        """
        configured = self._configured.get(self._node_id)
        if configured is not None and not self._has_moved:
            configured = self._own  # `voters` may have another name for the same address
        published_address = self.logged.get(self._node_id, configured)
        return self._node_id in self._voters and (
            self._is_known_elsewhere or (not self._is_settled and published_address != self._own)
        )

    async def _register(self, register: Register) -> None:
        self._is_known_elsewhere = False
        if not self._has_address:
            logger.warning("other nodes know this voter at another address: set peer_advertised, which is %s", self._own)
            return
        try:
            await register(self._own)
            self._is_settled = True
            self.problem = ""
        except ClusterError as error:
            if error.code is not ErrorCode.request_timed_out:
                self._refusal_count += 1
                self.problem = f"the quorum has refused its peer_advertised, {self._own}: {error.message}"
            self._is_known_elsewhere = self._refusal_count < REFUSALS_MAX  # the next cycle tries again
            logger.log(
                logging.DEBUG if self._refusal_count > 1 else logging.WARNING,
                "the address of this voter (peer_advertised), %s, is not in the metadata log: %s",
                self._own,
                error.message,
            )

    async def probe(self, node_id: NodeId, text: str) -> str | None:
        """Check that the node responds at the address `text`. Return None if it does, otherwise the reason.

        This node cannot connect to itself. It only finds out if its port is refused, or belongs to another node that it knows.
        """
        try:
            address = parse_address("address", text)
            address.host.encode("idna")  # this node does not resolve its own name
        except (ConfigError, UnicodeError) as error:
            return str(error)
        address_before = self._used.get(node_id)
        responds = False
        self._use(node_id, address)
        try:
            if node_id != self._node_id:
                await (await self._peers.connect(node_id, SERVICE, CALL_TIMEOUT_S)).close()
            elif await self._peers.is_refused(node_id):
                raise PeerGone(f"nothing listens at {address}")
            else:
                await self._refuse_taken(address)
            responds = True
        except PeerGone as error:
            return f"{error}. Start it there first"
        finally:
            if not responds and address_before is not None:
                self._use(node_id, address_before)
        return None

    async def _refuse_taken(self, address: Address) -> None:
        """Check that no other known node responds at `address`. Raises PeerGone if one does."""
        for other_node in [node for node, used in self._used.items() if used == address and node != self._node_id]:
            try:
                await (await self._peers.connect(other_node, SERVICE, CALL_TIMEOUT_S)).close()
            except PeerGone:
                continue  # it was there before
            raise PeerGone(f"node {other_node} listens at {address}, not node {self._node_id}")


def voter_after(node_id: NodeId, voters: Sequence[NodeId]) -> NodeId:
    """Return the voter that follows `node_id` in the sorted list, or the first one after the last."""
    return next((voter for voter in voters if voter > node_id), voters[0])


def addresses_message(known: Mapping[NodeId, Address]) -> pb.VoterAddresses:
    return pb.VoterAddresses(
        voters=[{"node_id": node, "address": {"host": address.host, "port": address.port}} for node, address in known.items()]
    )


def read_addresses(message: pb.VoterAddresses) -> dict[NodeId, Address]:
    """Decode a message into the address of each voter. Raises ValueError for an invalid address."""
    return {voter.node_id: _read_address(voter.address) for voter in message.voters}


def _read_address(message: pb.Address) -> Address:
    return parse_address("address", f"{message.host}:{message.port}")
