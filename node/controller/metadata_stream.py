"""Streams the metadata log from a voter to a broker that is not a voter: first a snapshot, then each committed change.

A voter sends only what it has applied, and that is committed. An observer keeps the image in memory. After a restart it begins
with a snapshot again. If it only changes to another voter, it gets the changes that it has missed.

Both sides handle a snapshot in parts, so that their event loops go on. The changes that are committed meanwhile wait behind it.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import islice

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import PeerGone, Peers, PeerStream
from quorumlog.metadata.codec import encode_records
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import RECORDS_AT_ONCE_MAX, MetadataMachine, pieces_of
from quorumlog.metadata.records import Record
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.ids import NodeId

from ..peers.last_release import OLD_METADATA_STREAM, old_metadata_update
from ..peers.parsing import parsed
from ..retry import retry_while_peer_gone
from ..slices import SlicedWork
from ..tasks import Tasks, cancel_and_wait, wait_at_most
from .cluster_view import ClusterView
from .voter_addresses import VoterAddresses, addresses_message, read_addresses, voter_after

logger = logging.getLogger(__name__)

SERVICE, RESUME = "ObserveMetadata", "ResumeMetadata"
RECENT_RECORDS_MAX = 10_000  # the failover of a node with so many replicas
QUEUED_CHANGES_MAX = 10_000
CONNECT_TIMEOUT_S = 1.0
RETRY_PAUSE_S = 0.1
SILENCE_S = 3.0
FIRST_MESSAGE_S = 600.0  # it can be a large snapshot on a slow link; the connection ends by itself if nothing arrives
PING_S = 1.0
NO_IMAGE = -1  # below the index of an empty image


@dataclass
class _Change:
    """One committed entry of the metadata log, which turns the image at `after_index` into the image at `index`."""

    after_index: int
    index: int
    time_ms: int
    records: tuple[Record, ...]

    @cached_property
    def message(self) -> bytes:
        return pb.MetadataUpdate(index=self.index, records=encode_records(self.records, time_ms=self.time_ms)).SerializeToString()


class _Snapshot(SlicedWork[bytes]):
    """The message with the snapshot of one image. It is serialized when the first observer needs it."""

    def __init__(self, image: Image, records_at_once_max: int) -> None:
        super().__init__(_serializing(image, records_at_once_max))
        self.index = image.index


def _serializing(image: Image, records_at_once_max: int) -> Pausable[bytes]:
    pieces = pieces_of(image)
    parts = [b"".join(islice(pieces, records_at_once_max))]
    for first in pieces:
        yield
        parts.append(b"".join((first, *islice(pieces, records_at_once_max - 1))))
    return pb.MetadataUpdate(index=image.index, snapshot=b"".join(parts)).SerializeToString()


Update = bytes | _Snapshot


class MetadataPublisher:
    """The server, on every voter, that streams committed metadata to observers."""

    def __init__(
        self, cluster: ClusterView, peers: Peers, addresses: VoterAddresses, *, part_size: int = RECORDS_AT_ONCE_MAX
    ) -> None:
        self._part_size = part_size
        self._cluster = cluster
        self._peers = peers
        self._addresses = addresses
        self._queues: dict[int, tuple[deque[Update], asyncio.Event]] = {}
        self._recent: deque[_Change] = deque()  # the newest changes without a gap, for observers that resume
        self._recent_records = 0
        self._snapshot: _Snapshot | None = None  # of the present image, or still unfinished; for observers that start together

    def start(self) -> None:
        self._cluster.subscribe(self._on_image)
        self._addresses.on_logged = self._on_voters
        self._peers.serve_stream(SERVICE, self._serve)
        self._peers.serve_stream(RESUME, self._resume)
        self._peers.serve_stream(OLD_METADATA_STREAM, partial(self._serve, convert=old_metadata_update))

    def _on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        is_awaited = self._snapshot is not None and not self._snapshot.is_done and bool(self._queues)
        if not is_awaited:
            self._snapshot = None
        if records is None:
            self._recent = deque()
            self._recent_records = 0
        else:
            self._recent.append(_Change(old.index, image.index, image.time_ms, records))
            self._recent_records += len(records)
        if self._queues:
            self._send_all(self._new_snapshot() if records is None else self._recent[-1].message)
        while self._recent_records > RECENT_RECORDS_MAX:
            self._recent_records -= len(self._recent.popleft().records)

    def _on_voters(self) -> None:
        self._send_all(_voters(self._addresses))

    def _send_all(self, message: Update) -> None:
        """Queue a message for each observer. Drop an observer whose queue is full, even if a send to it is still blocked."""
        for queue, wake in list(self._queues.values()):
            queue.append(message)
            wake.set()
            if len(queue) >= QUEUED_CHANGES_MAX:
                del self._queues[id(queue)]
                queue.clear()

    def _updates_after(self, index: int) -> list[Update]:
        """Return the messages that update an observer from `index`: the missed changes if they are kept, else a snapshot."""
        image = self._cluster.image
        if index >= image.index:
            return [pb.MetadataUpdate(index=image.index, snapshot=b"").SerializeToString()]
        if (missed := self._changes_after(index)) is not None:
            return missed
        snapshot = self._snapshot
        if snapshot is not None and snapshot.index == image.index:
            return [snapshot]
        # Each node that starts changes the image, so those of one machine can only share a snapshot that is a little older.
        if snapshot is not None and not snapshot.is_done and (missed := self._changes_after(snapshot.index)) is not None:
            return [snapshot, *missed]
        return [self._new_snapshot()]

    def _changes_after(self, index: int) -> list[Update] | None:
        """Return the messages of the changes after `index`, or None if there are none, too many, or not all are kept."""
        missed = [change for change in self._recent if change.index > index]
        if 0 < len(missed) < QUEUED_CHANGES_MAX // 2 and missed[0].after_index <= index:
            return [change.message for change in missed]
        return None

    def _new_snapshot(self) -> _Snapshot:
        self._snapshot = _Snapshot(self._cluster.image, self._part_size)
        return self._snapshot

    async def _resume(self, stream: PeerStream) -> None:
        with suppress(PeerGone):
            await self._serve(stream, parsed(pb.MetadataIndex, await stream.receive()).index)

    async def _serve(self, stream: PeerStream, observer_index: int = NO_IMAGE, convert: Callable[[bytes], bytes] = bytes) -> None:
        """Send metadata updates to one observer until it disconnects or is too far behind. The observer then connects again."""
        queue = deque(self._updates_after(observer_index))
        if self._addresses.logged:
            queue.append(_voters(self._addresses))
        wake = asyncio.Event()
        self._queues[id(queue)] = (queue, wake)
        try:
            while id(queue) in self._queues:
                if queue:
                    update = queue.popleft()
                    message = update if isinstance(update, bytes) else await update.result()
                    await stream.send([convert(message)])
                    continue
                wake.clear()
                await wait_at_most(wake, PING_S)
                if not queue:  # a sign of life, without content
                    queue.append(
                        pb.MetadataUpdate(index=self._cluster.image.index, records=encode_records(())).SerializeToString()
                    )
            logger.warning("observer %d is %d changes behind; it has to begin again", stream.node_id, QUEUED_CHANGES_MAX)
        except PeerGone:
            pass
        finally:
            self._queues.pop(id(queue), None)


class MetadataObserver:
    """The task that keeps the image of a broker that is not a voter up to date, from the stream of a voter."""

    def __init__(
        self,
        machine: MetadataMachine,
        addresses: VoterAddresses,
        peers: Peers,
        tasks: Tasks,
        *,
        part_size: int = RECORDS_AT_ONCE_MAX,
    ) -> None:
        self._part_size = part_size
        self._tasks = tasks
        self._attempt = self._answered_attempt = -1  # numbers of the last connection attempt, and of the last with a message
        self._machine = machine
        self._addresses = addresses
        self._peers = peers
        self._task: asyncio.Task[None] | None = None
        self._stream: PeerStream | None = None
        self._voter: NodeId = -1  # of the last attempt
        self._preferred: NodeId | None = None  # for the next one

    def start(self) -> None:
        self._task = self._tasks.spawn(self._run(), "metadata observer")

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    async def avoid(self, node_id: NodeId) -> None:
        """Change to another voter if the metadata comes from the slow node `node_id`. Otherwise all changes would arrive late."""
        if self._stream is not None and self._stream.node_id == node_id and len(self._addresses.voters) > 1:
            await self._stream.close()

    async def change_to(self, voter: NodeId) -> None:
        """Change the source of metadata to `voter`, which has changes that the present source has not sent.

        That source may be dead, or disconnected from the quorum. Nothing happens before the first snapshot has arrived.
        """
        is_first_snapshot_due = self._answered_attempt < 0  # it can be large
        if self._stream is not None and self._stream.node_id != voter and not is_first_snapshot_due:
            self._preferred = voter
            await self._stream.close()

    async def _run(self) -> None:
        retry = retry_while_peer_gone(first_pause_s=RETRY_PAUSE_S, longest_pause_s=1.0)
        while True:
            await self._follow(*await retry(self._connect_to_next))

    async def _connect_to_next(self) -> tuple[PeerStream, bool]:
        """Connect to another voter at each attempt. Returns the stream, and whether it resumes. Raises PeerGone."""
        self._attempt += 1
        voters = self._addresses.voters
        resumes = self._machine.image.index > 0
        self._voter = voter_after(self._voter, voters) if self._preferred is None else self._preferred
        self._preferred = None
        return await self._peers.connect(self._voter, RESUME if resumes else SERVICE, CONNECT_TIMEOUT_S), resumes

    async def _follow(self, stream: PeerStream, resumes: bool) -> None:
        self._stream = stream
        try:
            if resumes:
                await stream.send([pb.MetadataIndex(index=self._machine.image.index).SerializeToString()])
            while True:
                async with asyncio.timeout(SILENCE_S if self._answered_attempt == self._attempt else FIRST_MESSAGE_S):
                    message = await stream.receive()
                self._answered_attempt = self._attempt
                was_slow = self._machine.image.is_on_probation(stream.node_id)
                await self._apply(message)
                if self._machine.image.is_on_probation(stream.node_id) and not was_slow:
                    await self.avoid(stream.node_id)
        except (PeerGone, TimeoutError) as error:
            logger.info("metadata stream from voter %d ended: %s", stream.node_id, error)
        finally:
            self._stream = None
            await stream.close()

    async def _apply(self, message: bytes) -> None:
        update = parsed(pb.MetadataUpdate, message)
        own_index = self._machine.image.index
        match update.WhichOneof("content"):
            case "snapshot" if update.index > own_index:
                await SlicedWork(self._machine.restore_in_steps(update.index, update.snapshot, self._part_size)).result()
            case "snapshot" if update.index < own_index:  # a voter that is behind must not set this node back
                raise PeerGone(f"the voter is at {update.index}, behind our {own_index}")
            case "records" if update.index > own_index:
                self._machine.apply(update.index, 0, update.records)
            case "voters":
                self._apply_voters(update.voters)
            case None:
                raise PeerGone("received metadata of a kind that this version does not know")

    def _apply_voters(self, message: pb.VoterAddresses) -> None:
        try:
            addresses = {node: str(address) for node, address in read_addresses(message).items()}
            if not addresses:
                raise ValueError("there are no voters")
            self._addresses.on_voters(tuple(addresses), addresses)
        except ValueError as error:
            raise PeerGone(f"the addresses of the voters are invalid: {error}") from error


def _voters(addresses: VoterAddresses) -> bytes:
    voter_addresses = {voter: address for voter in addresses.voters if (address := addresses.of(voter)) is not None}
    return pb.MetadataUpdate(voters=addresses_message(voter_addresses)).SerializeToString()
