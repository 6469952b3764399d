"""Tests of how nodes discover the addresses of voters, and of the encoding of voter changes."""

import asyncio
import random
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.host.ports import CallHandler, PeerGone, WriteBatch
from quorumlog.node.config.address import Address
from quorumlog.node.controller.change_messages import (
    NotLeader,
    encode_change,
    encode_outcome,
    read_change,
    read_outcome,
)
from quorumlog.node.controller.voter_addresses import VoterAddresses
from quorumlog.node.tasks import Tasks
from quorumlog.raft.ports import AddVoter, ChangeOutcome, RemoveVoter, UpdateVoter, VoterChange
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import run


def image(**ports: int) -> Any:
    """Build a stub image with the brokers' peer ports: `n2=5` puts node 2 at port 5."""
    return SimpleNamespace(
        brokers={
            int(name[1:]): SimpleNamespace(peer=SimpleNamespace(host="h", port=port), fenced=True) for name, port in ports.items()
        }
    )


class FakeNetwork:
    """A fake network that holds the real port and the call handler of each node."""

    def __init__(self, **ports: int) -> None:
        self.ports = {int(name[1:]): port for name, port in ports.items()}
        self.handlers: dict[int, CallHandler] = {}


class FakePeers(dict[int, int]):
    """A fake `Peers` that maps each node id to the port at which this node tries to reach it."""

    def __init__(self, net: FakeNetwork, node_id: int) -> None:
        self._net, self._node_id = net, node_id

    def set_address(self, node_id: int, _host: str, port: int) -> None:
        self[node_id] = port

    def serve_call(self, _method: str, handler: CallHandler) -> None:
        self._net.handlers[self._node_id] = handler

    def reaches(self, node_id: int | None) -> bool:
        return node_id is not None and node_id in self and self[node_id] == self._net.ports.get(node_id)

    async def call(self, node_id: int, _method: str, request: bytes, _timeout_s: float) -> bytes:
        if not self.reaches(node_id):
            raise PeerGone("nothing listens there")
        answer: bytes = await self._net.handlers[node_id](self._node_id, request)
        return answer

    async def is_refused(self, node_id: int) -> bool:
        return self.get(node_id) not in self._net.ports.values()  # whichever node that is

    async def connect(self, node_id: int, _service: str, _timeout_s: float) -> Any:
        if not self.reaches(node_id):
            raise PeerGone("nothing listens there")
        await asyncio.sleep(0.1)
        return SimpleNamespace(close=lambda: asyncio.sleep(0))


class SearchingNode:
    """A harness with one node's `VoterAddresses`, configured with the given ports of the voters."""

    def __init__(self, net: FakeNetwork, node_id: int, **configured: int) -> None:
        self.looks = FakePeers(net, node_id)
        self.found: list[tuple[int, ...]] = []
        self.registered: list[str] = []
        addresses = {int(name[1:]): Address("h", port) for name, port in configured.items()}
        store = SimStore(random.Random(1))
        self.addresses = VoterAddresses(node_id, Address("h", net.ports[node_id]), addresses, self.looks, store)  # type: ignore[arg-type]
        self.addresses.start()
        self.leader: int | None = None
        self.is_log_current = True
        self.refusals = 0

    def search(self, tasks: Tasks) -> None:
        async def register(address: Address) -> None:
            if self.refusals:
                self.refusals -= 1
                raise ClusterError(ErrorCode.invalid_request, "it does not respond there")
            self.registered.append(str(address))

        self.addresses.notify_of_voters(self.found.append)
        self.addresses.find_voters(tasks, self.looks.reaches, lambda: self.leader, register, lambda: self.is_log_current)


def run_search(seconds: float, *places: SearchingNode) -> None:
    """Run the nodes' search for voters for some virtual seconds, and check that no fatal error occurs."""
    fatal: list[BaseException] = []

    async def main() -> None:
        tasks = Tasks(fatal.append)
        for place in places:
            place.search(tasks)
        await asyncio.sleep(seconds)
        await tasks.close()

    run(main())
    assert not fatal


def test_the_log_says_where_a_voter_is_and_the_image_where_others_are() -> None:
    """A voter's address comes from the Raft log, since the image may be older. Other addresses come from the image."""
    place = SearchingNode(FakeNetwork(n1=1), 1, n1=1, n2=2)
    place.addresses.on_image(image(), image(n1=1, n2=8, n3=3), None)
    assert place.looks == {1: 1, 2: 2, 3: 3}
    place.addresses.on_voters((1, 2, 3), {2: "h:9", 3: "h:4"})
    place.addresses.on_image(image(), image(n1=1, n2=8, n3=5), None)
    assert place.looks == {1: 1, 2: 9, 3: 4}
    place.addresses.on_voters((1,), {})
    assert place.looks == {1: 1, 2: 8, 3: 5}, "they are no voters any more"


def test_a_moved_voter_is_found_by_its_registration_while_there_is_a_leader() -> None:
    """While there is a leader, a node tries an unreachable voter at the address of its broker registration.

    The log may lack the voter's first move. Without a leader, the image may be older than the configuration.
    """
    place = SearchingNode(FakeNetwork(n1=1, n2=9, n3=3), 1, n1=1, n2=2, n3=3)
    place.addresses.on_image(image(), image(n1=1, n2=9, n3=3), None)
    assert place.looks == {1: 1, 2: 2, 3: 3}
    place.leader = 3
    run_search(1.0, place)
    assert place.looks == {1: 1, 2: 9, 3: 3}


def test_a_node_requests_the_voters_from_one_that_has_sent_its_address() -> None:
    """A node whose only configured voter has moved learns all voters from an unknown leader that contacts it."""
    net = FakeNetwork(n1=9, n2=2, n3=3)
    moved, leader, lost = SearchingNode(net, 1, n1=1), SearchingNode(net, 2, n1=9), SearchingNode(net, 3, n1=1)
    for place in (moved, leader):
        place.addresses.on_voters((1, 2), {1: "h:9", 2: "h:2"})
    leader.leader = 2
    leader.addresses.on_image(image(), image(n3=3), None)
    run_search(2.0, leader, lost)
    assert lost.looks == {1: 9, 2: 2}
    assert lost.found[-1] == (1, 2)


def test_the_address_at_which_a_node_responds_stays() -> None:
    """A successful connection keeps its address, even if the search has moved to another address meanwhile."""

    async def main() -> None:
        place = SearchingNode(FakeNetwork(n1=1, n2=9), 1, n1=1, n2=2)
        place.addresses.on_image(image(), image(n2=9), None)
        place.addresses._use_another(2, is_lost=True)
        assert place.looks[2] == 9
        connecting = asyncio.create_task(place.addresses.connect(2, "raft", 1.0))
        await asyncio.sleep(0)
        place.addresses._use_another(2, is_lost=True)
        await connecting
        assert place.looks[2] == 9

    run(main())


def test_a_learner_finds_the_voters_through_one_that_is_configured() -> None:
    """A learner discovers voters that were added later through any configured voter that responds."""
    net = FakeNetwork(n1=1, n2=5, n4=4)
    present, learner = SearchingNode(net, 1, n1=1), SearchingNode(net, 4, n1=1, n9=9)
    present.addresses.on_voters((1, 2), {2: "h:5"})
    run_search(1, learner)
    learner.leader = 2
    run_search(1, learner)
    assert learner.found == [(1, 9), (1, 2, 9), (1, 9)], "it adds those that it finds, until there is a leader"
    assert learner.looks[2] == 5


def test_a_voter_that_has_moved_is_found_and_registers_its_address() -> None:
    """A voter with a new address announces it to the other voters, and registers it in the log once."""
    net = FakeNetwork(n1=1, n2=2, n3=33)
    others = [SearchingNode(net, node, n1=1, n2=2, n3=3) for node in (1, 2)]
    moved = SearchingNode(net, 3, n1=1, n2=2, n3=3)
    run_search(3, moved)
    assert [other.looks[3] for other in others] == [33, 33]
    moved.leader = 1
    run_search(3, moved)
    assert moved.registered == ["h:33"]


@pytest.mark.parametrize(
    ("earlier_port", "configured_port", "expected"),
    [(3, 3, ["h:33"]), (3, 33, []), (33, 3, [])],
    ids=["moved", "moved with the setting voters", "known by two addresses"],
)
def test_a_moved_voter_that_reaches_a_leader_at_once_registers_its_address(earlier_port, configured_port, expected):
    voter = SearchingNode(FakeNetwork(n1=1, n3=33), 3, n1=1, n3=configured_port)
    voter.leader = 1
    for port in (earlier_port, 33):  # it replays its earlier registration as a broker, and then registers again
        voter.addresses.on_image(image(), image(n1=1, n3=port), None)
    run_search(3, voter)
    assert voter.registered == expected


def test_a_voter_registers_its_address_again_after_a_refusal() -> None:
    voter = SearchingNode(FakeNetwork(n1=1, n2=2), 2, n1=1, n2=2)
    voter.addresses.on_voters((1, 2), {2: "other:2"})
    voter.leader, voter.refusals = 1, 2
    run_search(5, voter)
    assert (voter.registered, voter.addresses.problem) == (["h:2"], "")


def test_a_voter_reports_an_address_that_stays_refused_and_logs_it_once(caplog) -> None:
    voter = SearchingNode(FakeNetwork(n1=1, n2=2), 2, n1=1, n2=2)
    voter.addresses.on_voters((1, 2), {2: "other:2"})
    voter.leader, voter.refusals = 1, 1000
    run_search(60, voter)
    assert voter.addresses.problem == "the quorum has refused its peer_advertised, h:2: it does not respond there"
    assert [record.levelname for record in caplog.records].count("WARNING") == 1


def test_a_voter_corrects_an_address_that_was_logged_while_it_was_down() -> None:
    voter = SearchingNode(FakeNetwork(n1=1, n2=2), 2, n1=1, n2=2)
    voter.leader, voter.is_log_current = 1, False
    run_search(2, voter)
    voter.addresses.on_voters((1, 2), {2: "other:2"})
    voter.is_log_current = True
    run_search(2, voter)
    assert voter.registered == ["h:2"]


def test_a_leader_that_has_moved_is_found() -> None:
    """A sole voter with a new address announces it to the observers, which could not find it otherwise."""
    net = FakeNetwork(n1=11, n2=2)
    moved, observer = SearchingNode(net, 1, n1=1), SearchingNode(net, 2, n1=1)
    moved.addresses.on_image(image(), image(n1=11, n2=2), None)  # only the observer still has the old address
    moved.looks[1], moved.leader = 11, 1
    run_search(2, moved)
    assert (observer.looks[1], moved.registered) == (11, ["h:11"])


def test_a_voter_without_an_address_in_the_log_registers_its_own() -> None:
    """A voter whose address is not in the log registers it."""
    net = FakeNetwork(n1=1, n2=2)
    _present, added = SearchingNode(net, 1, n1=1), SearchingNode(net, 2, n1=1)
    added.addresses.on_voters((1, 2), {})
    added.leader = 1
    run_search(5, added)
    assert added.registered == ["h:2"]


def test_addresses_that_version_0_1_has_kept_are_used() -> None:
    """Voter addresses that version 0.1 saved in the store are used until the log has them.

    After a power failure, no other node may be able to provide them.
    """
    store = SimStore(random.Random(1))
    batch = WriteBatch()
    batch.put(b"node/voter-addresses", b'{"3": ["h", 3]}')
    store.write(batch)
    looks = FakePeers(FakeNetwork(n2=2, n3=3), 2)
    VoterAddresses(2, Address("h", 2), {1: Address("h", 1)}, looks, store).start()  # type: ignore[arg-type]
    assert looks == {1: 1, 3: 3}


@pytest.mark.parametrize("answer", [b"", b"[]", b"7", b'{"2": 7}', b'{"2": [7]}', b'{"2": [null, "x"]}', b'{"x": ["h", 2]}'])
def test_a_malformed_address_response_is_ignored(answer: bytes) -> None:
    """A malformed response to a request for voter addresses is ignored."""
    net = FakeNetwork(n1=1, n2=2, n3=3)
    place = SearchingNode(net, 3, n1=1, n2=22)
    SearchingNode(net, 2, n2=2)

    async def babble(_source: int, _request: bytes) -> bytes:
        return answer

    net.handlers[1] = babble
    run_search(1, place)
    assert place.looks == {1: 1, 2: 22}


def test_all_nodes_can_move_at_once_by_their_configurations() -> None:
    """If all addresses in the log are outdated, the voters find each other at their configured addresses."""
    net = FakeNetwork(n1=11, n2=22, n3=33)
    places = [SearchingNode(net, node, n1=11, n2=22, n3=33) for node in net.ports]
    for place in places:
        place.addresses.on_voters((1, 2, 3), {1: "h:1", 2: "h:2", 3: "h:3"})
    run_search(5, *places)
    assert all(place.looks.reaches(node) for place in places for node in net.ports if node != place.addresses._node_id)


def test_an_address_where_the_voter_does_not_respond_is_not_taken() -> None:
    """A voter's new address is refused unless the voter responds there, since a typo would cut it off."""
    place = SearchingNode(FakeNetwork(n1=1, n2=22), 1, n1=1, n2=2)
    assert "nothing listens there" in str(asyncio.run(place.addresses.probe(2, "h:3")))
    assert "expected host:port" in str(asyncio.run(place.addresses.probe(2, "h")))
    assert place.looks[2] == 2
    assert asyncio.run(place.addresses.probe(2, "h:22")) is None
    assert "nothing listens" in str(asyncio.run(place.addresses.probe(1, "h:3")))
    assert asyncio.run(place.addresses.probe(1, "h:1")) is None
    assert "node 2 listens at h:22" in str(asyncio.run(place.addresses.probe(1, "h:22")))
    assert "label" in str(asyncio.run(place.addresses.probe(1, "h" * 64 + ":1"))), "no name that DNS can have"


def test_a_voter_keeps_its_address_if_the_probe_of_another_is_cancelled() -> None:
    """Cancelling the probe of a new address, as when the client disconnects, leaves the old address in use."""
    place = SearchingNode(FakeNetwork(n1=1, n2=2), 1, n1=1, n2=2)

    async def hang(*_: object) -> None:
        await asyncio.sleep(60)

    place.looks.connect = hang  # type: ignore[assignment]

    async def main() -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(place.addresses.probe(2, "h:3"), 1)

    run(main())
    assert place.looks[2] == 2


@pytest.mark.parametrize("change", [AddVoter(4, "s"), RemoveVoter(3), UpdateVoter(3, "s", "h:1"), UpdateVoter(3, "", "h:1")])
def test_a_voter_change_round_trips(change: VoterChange) -> None:
    assert read_change(encode_change(change, 1.5, 7)) == (change, 1.5)
    with pytest.raises(PeerGone):
        read_change(b"\x07" + bytes(8))


def test_an_outcome_arrives_with_its_reason() -> None:
    assert read_outcome(encode_outcome(ChangeOutcome.REFUSED, "no")) == (ChangeOutcome.REFUSED, "no")
    with pytest.raises(NotLeader):
        read_outcome(encode_outcome(ChangeOutcome.NOT_LEADER, ""))
    with pytest.raises(PeerGone):
        read_outcome(b"\xff")


def test_a_voter_that_moved_and_was_removed_is_found_by_one_that_still_counts_it() -> None:
    """A removed voter with a new address is found by a voter whose log lacks the removal.

    Node 2 lacks the removal, and cannot be elected alone. Node 1 has it, so its answers do not name node 3.
    """
    net = FakeNetwork(n1=1, n2=2, n3=33)
    one, two, three = (SearchingNode(net, node_id, n1=1, n2=2, n3=3) for node_id in (1, 2, 3))
    for place, voters in ((one, [2]), (two, [2, 3]), (three, [2])):
        place.addresses.on_voters(voters, {})
    run_search(5, one, two, three)
    assert two.looks[3] == 33


def test_a_learner_that_became_a_voter_while_it_moved_announces_its_address_to_all():
    """A moved learner that does not know of its promotion announces its address to all voters, not just the first."""
    net = FakeNetwork(n1=1, n2=22, n3=3)
    one, two, three = (SearchingNode(net, node_id, n1=1, n3=3) for node_id in (1, 2, 3))
    for place in (one, three):
        place.addresses.on_voters([1, 2, 3], {2: "h:2"})
    run_search(3, two)
    assert three.looks[2] == 22
