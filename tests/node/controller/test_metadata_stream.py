"""Tests of how an observer, a broker that is not a voter, follows the metadata log."""

import asyncio
import random
from collections.abc import Awaitable, Callable

import pytest

from quorumlog.host.ports import PeerGone, PeerStream
from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.machine import MetadataMachine, pieces_of
from quorumlog.metadata.records import ProducerIds, Record
from quorumlog.node.config.address import Address
from quorumlog.node.controller import metadata_stream
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.metadata_stream import SERVICE, MetadataObserver, MetadataPublisher
from quorumlog.node.controller.voter_addresses import VoterAddresses
from quorumlog.node.tasks import Tasks
from quorumlog.proto.peers_pb2 import MetadataUpdate
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import run, turns
from tests.metadata.given import broker_record
from tests.sim.peers import SimNetwork

VOTERS = {1: Address("h", 1), 2: Address("h", 2)}


class Voter:
    """A stub voter that applies metadata records and publishes them to its observers."""

    def __init__(self, network: SimNetwork, node_id: int, part_size: int = 1000) -> None:
        self.cluster = ClusterView("test")
        self.machine = MetadataMachine("test", self.cluster.publish)
        peers = network.peers(node_id)
        self.addresses = VoterAddresses(node_id, Address("h", 1), VOTERS, peers, SimStore(random.Random(1)))
        self.addresses.start()
        self._publisher = MetadataPublisher(self.cluster, peers, self.addresses, part_size=part_size)
        self._publisher.start()

    def apply(self, *records: Record) -> None:
        self.machine.apply(self.machine.image.index + 1, 1, encode_records(records))

    @property
    def observers(self) -> int:
        return len(self._publisher._queues)


class MetadataStreamHarness:
    """A harness with the voters 1 and 2, and node 9 as an observer of their metadata."""

    def __init__(self) -> None:
        self.network = SimNetwork()
        self.voters = {node_id: Voter(self.network, node_id) for node_id in (1, 2)}
        self.images: list[int] = []
        self.fatal: list[BaseException] = []
        self.machine = MetadataMachine("test", lambda image, _records: self.images.append(image.index))
        peers = self.network.peers(9)
        self.addresses = VoterAddresses(9, Address("h", 9), VOTERS, peers, SimStore(random.Random(1)))
        self.observer = MetadataObserver(self.machine, self.addresses, peers, Tasks(self.fatal.append))

    def apply(self, *records: Record) -> None:
        for voter in self.voters.values():
            voter.apply(*records)

    @property
    def is_same(self) -> bool:
        """Whether the observer's image equals the image of voter 2."""
        return self.machine.image == self.voters[2].machine.image


def run_scenario(script: Callable[[MetadataStreamHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = MetadataStreamHarness()
        await script(harness)
        await harness.observer.close()
        await harness.network.stop()

    run(main())


def test_an_observer_gets_a_snapshot_and_then_each_change() -> None:
    """A new observer gets a snapshot, and then each later change in order."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.apply(broker_record(1, 1))
        stage.apply(broker_record(2, 2))
        stage.observer.start()
        await turns()
        assert (stage.images, stage.is_same) == ([2], True)
        for number in range(3):
            stage.apply(ProducerIds(1000 * (number + 1), 1))
        await turns()
        assert (stage.images, stage.is_same) == ([2, 3, 4, 5], True)
        assert not stage.fatal

    run_scenario(script)


def test_observers_share_a_snapshot_that_is_made_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Changes are committed during the serializing and the loading, and the observer that came first leaves half way."""
    dumped = []
    monkeypatch.setattr(metadata_stream, "pieces_of", lambda image: dumped.append(image.index) or pieces_of(image))

    async def script(stage: MetadataStreamHarness) -> None:
        voter = Voter(stage.network, 3, part_size=1)
        voter.apply(*(broker_record(node, node) for node in range(1, 31)))
        machines, observers = [], []
        for node in (11, 12, 13):
            peers = stage.network.peers(node)
            addresses = VoterAddresses(node, Address("h", node), {3: Address("h", 3)}, peers, SimStore(random.Random(1)))
            machines.append(MetadataMachine("test", lambda _image, _records: None))
            observers.append(MetadataObserver(machines[-1], addresses, peers, Tasks(stage.fatal.append), part_size=1))
            observers[-1].start()
            await asyncio.sleep(0.005)
            voter.apply(broker_record(100 + node, 100 + node))
        await observers[0].close()
        await asyncio.sleep(0.03)
        voter.apply(ProducerIds(1000, 1))
        assert [machine.image.index for machine in machines] == [0, 0, 0]
        await asyncio.sleep(0.1)
        assert dumped == [1] and not stage.fatal
        assert machines[1].image == machines[2].image == voter.machine.image
        for observer in observers:
            await observer.close()

    run_scenario(script)


def test_a_voter_that_dies_is_left_for_another() -> None:
    """If its voter dies, an observer catches up from another voter, and applies no entry twice."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.observer.start()
        await turns()
        stage.apply(broker_record(1, 1))
        await turns()
        first = next(node_id for node_id, voter in stage.voters.items() if voter.observers)
        stage.network.kill(first)
        stage.apply(broker_record(2, 2))
        await asyncio.sleep(3)
        stage.apply(broker_record(3, 3))
        await turns()
        assert stage.is_same
        assert stage.images == sorted(set(stage.images))

    run_scenario(script)


def test_after_a_change_to_a_named_voter_the_next_one_is_another() -> None:
    async def script(stage: MetadataStreamHarness) -> None:
        stage.voters[3] = Voter(stage.network, 3)
        stage.addresses.on_voters((1, 2, 3), {3: "h:3"})
        stage.observer.start()
        await turns()
        for step, followed in ((stage.observer.change_to, 3), (stage.observer.avoid, 1)):
            await step(3)
            await asyncio.sleep(2.5)  # a voter notices the end of a stream at its next message
            assert [node for node, voter in stage.voters.items() if voter.observers] == [followed]

    run_scenario(script)


def test_a_silent_voter_is_given_up() -> None:
    """An observer switches to another voter after three seconds without a message or keepalive."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.observer.start()
        await asyncio.sleep(30)
        watched = next(node_id for node_id, voter in stage.voters.items() if voter.observers)
        assert stage.voters[watched].observers == 1
        stage.network.cut_both(9, watched)
        await asyncio.sleep(5)
        assert stage.voters[3 - watched].observers == 1

    run_scenario(script)


def test_a_voter_without_entries_is_followed() -> None:
    """An observer stays with a voter whose log is empty, although keepalives then have index 0, like address updates."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.observer.start()
        await asyncio.sleep(0.5)
        watched = next(node_id for node_id, voter in stage.voters.items() if voter.observers)
        for _ in range(50):
            await asyncio.sleep(0.1)
            assert stage.voters[watched].observers == 1

    run_scenario(script)


def test_a_lagging_voter_does_not_roll_back_the_observer() -> None:
    """An observer that reaches a lagging voter keeps its newer image, and switches to an up-to-date voter."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.apply(broker_record(1, 1))
        stage.observer.start()
        await turns()
        ahead = next(node_id for node_id, voter in stage.voters.items() if voter.observers)
        stage.voters[ahead].apply(broker_record(2, 2))
        await turns()
        assert stage.machine.image.index == 2
        stage.network.break_streams(9, ahead)
        await asyncio.sleep(2)
        assert stage.machine.image.index == 2
        assert stage.voters[ahead].observers == 1

    run_scenario(script)


def test_an_observer_that_does_not_keep_up_begins_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """If an observer's queue of changes overflows, its stream ends and it catches up from a snapshot."""
    monkeypatch.setattr(metadata_stream, "QUEUED_CHANGES_MAX", 5)

    async def script(stage: MetadataStreamHarness) -> None:
        stage.observer.start()
        await turns()
        for number in range(1, 20):
            stage.apply(ProducerIds(1000 * number, 1))
        await asyncio.sleep(2)
        assert stage.is_same
        assert len(stage.images) < 20

    run_scenario(script)


def test_changes_for_an_observer_that_reads_nothing_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """A voter drops an observer that stops reading. The observer later reads a gapless prefix of the changes."""
    monkeypatch.setattr(metadata_stream, "QUEUED_CHANGES_MAX", 5)

    async def script(stage: MetadataStreamHarness) -> None:
        stream = await stage.network.peers(8).connect(1, SERVICE, 1.0)
        for number in range(1, 20):
            await turns()
            stage.apply(ProducerIds(1000 * number, 1))
        assert stage.voters[1].observers == 0
        indexes = []
        with pytest.raises(PeerGone):
            for _ in range(20):
                indexes.append(MetadataUpdate.FromString(await stream.receive()).index)
        assert indexes == list(range(len(indexes)))

    run_scenario(script)


def update(**fields) -> bytes:
    return MetadataUpdate(**fields).SerializeToString()


@pytest.mark.parametrize(
    "message",
    [b"", b"\x00" * 8, update(index=100), update(voters={})],
    ids=["empty", "garbage", "no kind", "no voters"],
)
def test_a_malformed_update_makes_the_observer_switch_voters(message: bytes) -> None:
    """An observer that receives a malformed message keeps running, and switches to another voter."""

    async def script(stage: MetadataStreamHarness) -> None:
        async def babble(stream: PeerStream) -> None:
            await stream.send([message])
            await stream.receive()

        stage.apply(broker_record(1, 1))
        stage.network.find(1).serve_stream(SERVICE, babble)  # type: ignore[union-attr]
        stage.observer.start()
        await asyncio.sleep(3)
        assert stage.is_same
        assert not stage.fatal

    run_scenario(script)


@pytest.mark.parametrize("message", [update(index=5, records=b"\xff\xff"), update(index=5, snapshot=b"\xff\xff")])
def test_a_corrupt_log_stops_the_node(message: bytes) -> None:
    """Undecodable records or snapshots are fatal for an observer, since skipping them would make its image diverge."""

    async def script(stage: MetadataStreamHarness) -> None:
        async def babble(stream: PeerStream) -> None:
            await stream.send([message])
            await stream.receive()

        for node_id in (1, 2):
            stage.network.find(node_id).serve_stream(SERVICE, babble)  # type: ignore[union-attr]
        stage.observer.start()
        await asyncio.sleep(1)
        assert [type(error).__name__ for error in stage.fatal] == ["CorruptRecord"]

    run_scenario(script)


def test_observers_learn_where_the_voters_are() -> None:
    """An observer receives the voters' addresses when it connects and when they change, without an image change."""

    async def script(stage: MetadataStreamHarness) -> None:
        stage.apply(broker_record(1, 1))
        stage.voters[1].addresses.on_voters((1, 2, 3), {3: "h:3"})
        stage.voters[2].addresses.on_voters((1, 2, 3), {3: "h:3"})
        stage.observer.start()
        await turns()
        assert (stage.addresses.voters, stage.addresses.logged[3]) == ([1, 2, 3], Address("h", 3))
        for voter in stage.voters.values():
            voter.addresses.on_voters((1, 2), {2: "h:22"})
        await turns()
        assert (stage.addresses.voters, stage.addresses.of(2), stage.images) == ([1, 2], Address("h", 22), [1])

    run_scenario(script)


@pytest.mark.parametrize(("missed", "images"), [(0, [1, 2]), (3, [1, 2, 3, 4, 5]), (4, [1, 5, 6])])
def test_the_next_voter_sends_only_what_was_missed(monkeypatch: pytest.MonkeyPatch, missed: int, images: list[int]) -> None:
    """After an observer switches voters, the new voter sends only the missed changes.

    It sends a snapshot if it has not kept these changes.
    """
    monkeypatch.setattr(metadata_stream, "RECENT_RECORDS_MAX", 3)

    async def script(stage: MetadataStreamHarness) -> None:
        stage.apply(ProducerIds(1, 1))
        stage.observer.start()
        await turns()
        stage.network.kill(1)
        for number in range(1, missed + 1):
            stage.voters[2].apply(ProducerIds(1000 * number, 1))
        await asyncio.sleep(3)
        stage.voters[2].apply(broker_record(1, 1))
        await turns()
        assert (stage.images, stage.is_same, stage.fatal) == (images, True, [])

    run_scenario(script)
