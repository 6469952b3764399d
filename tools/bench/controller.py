"""The CPU time of the controller's decisions and of their replay, without processes, disks or sockets.

    python -P tools/bench/controller.py                      three nodes
    python -P tools/bench/controller.py 1000 10000 99000     48 nodes on three hosts, with so many partitions

It imports only the package, so the Python of another version can run it, too. Each figure is the least of several rounds.
For 48 nodes, a row has the CPU time of the whole job, and its longest *hold*: the CPU time in which the event loop runs no timer.
"""

import argparse
import asyncio
import gc
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, cycle, product
from typing import Any
from unittest.mock import AsyncMock, Mock
from uuid import UUID

from quorumlog.metadata.codec import decode_batch, encode_records
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.image import Endpoint, Image, PartitionState
from quorumlog.metadata.machine import MetadataMachine, dump_image, load_image
from quorumlog.metadata.records import BrokerRecord, PartitionRecord, Record, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.replicas.requests import DescribeBalance, ReportLoads, TopicLoads
from quorumlog.metadata.requests import (
    AlterConfigs,
    AlterIsr,
    BrokerHeartbeat,
    ConfigChange,
    ConfigOperation,
    CreateTopics,
    DeleteTopics,
    IsrProposal,
    NewTopic,
    RegisterBroker,
    Request,
    ResourceChanges,
    TopicReference,
)
from quorumlog.node.controller.active_controller import ActiveController
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.metadata_stream import MetadataObserver, MetadataPublisher
from quorumlog.proto.peers_pb2 import MetadataUpdate
from quorumlog.wire.levels import SUPPORTED

ROUNDS = 3
HEARTBEATS = 2000
SHAPES = ((1000, 3), (2, 3000))  # topics, and partitions of each

NODES = tuple(100 * host + number for host in (1, 2, 3) for number in range(1, 17))
LAST_HOST = NODES[-16:]
PER_TOPIC = 50  # partitions
MOVES = 100  # that are timed, of a decommission or a balance
TICK_PAUSE_S = 0.01  # the least between two ticks of a node
PLACE = Endpoint("node", 9092)
CONFIG = ControllerConfig(session_timeout_s=1e9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("partitions", type=int, nargs="*")
    parser.add_argument("--placed", type=int, default=2400, help="partitions that the controller places; the others repeat them")
    parser.add_argument("--only", default="", help="only the rows whose names contain this")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    arguments = parser.parse_args()
    if not arguments.partitions:
        _measure_three_nodes()
    for partitions in arguments.partitions:
        _measure_large(_large_image(partitions, arguments.placed), arguments.only, arguments.rounds)


# --- three nodes


def _measure_three_nodes() -> None:
    for topics, partitions in SHAPES:
        print(f"{topics:,} topics of {partitions:,} partitions")
        rounds = [_Round().run(topics, partitions) for _ in range(ROUNDS)]
        for step in rounds[0]:
            print(f"  {step:24}{min(one[step] for one in rounds) * 1000:8.1f} CPU ms")


class _Round:
    """The life of one cluster of three nodes."""

    def __init__(self) -> None:
        ids, place = count(1), Endpoint("node", 9092)
        brokers = [
            BrokerRecord(node, node, UUID(int=node), UUID(int=node), place, place, None, False, False) for node in (1, 2, 3)
        ]
        self._first = replay_all(Image(cluster_id="bench", level=SUPPORTED.least), brokers, 1)
        self._controller = Controller(self._first, now=0.0, config=ControllerConfig(), new_uuid=lambda: UUID(int=next(ids)))
        self._log: list[tuple[Record, ...]] = []
        self._seconds: dict[str, float] = {}

    def run(self, topics: int, partitions: int) -> dict[str, float]:
        controller, names = self._controller, [f"topic-{number}" for number in range(topics)]
        with self._step("create"):
            for name in names:
                self._decide(CreateTopics((NewTopic(name, partitions, 3),)))
        assert len(controller.image.topics) == topics
        with self._step(f"{HEARTBEATS:,} heartbeats"):
            for _ in range(HEARTBEATS):
                self._decide(BrokerHeartbeat(1, 1, caught_up=True))
        with self._step("failover"):
            self._log.append(controller.on_process_gone(3, 0.0).records)
            while records := controller.continue_sweep().records:
                self._log.append(records)
        with self._step("snapshot, and its load"):
            load_image(dump_image(controller.image))
        with self._step("delete"):
            for name in names:
                self._decide(DeleteTopics((TopicReference(name),)))
        assert not controller.image.topics
        with self._step("replay of all"):
            image = self._first
            for index, records in enumerate(filter(None, self._log), start=2):
                image = replay_all(image, records, index)
        return self._seconds

    def _decide(self, request: Request) -> None:
        self._log.append(self._controller.decide(request, 0.0).records)

    @contextmanager
    def _step(self, name: str) -> Iterator[None]:
        gc.collect()
        began = time.process_time()
        yield
        self._seconds[name] = time.process_time() - began


# --- 48 nodes


@dataclass
class _Cost:
    """The CPU time of one job."""

    total_s: float = 0.0
    hold_s: float = 0.0
    note: str = ""

    def step[T](self, call: Callable[..., T], *arguments: Any) -> T:
        """Time a call that a node makes on its event loop, and return its result."""
        began = time.process_time()
        result = call(*arguments)
        self.add(time.process_time() - began)
        return result

    def add(self, hold_s: float) -> None:
        self.total_s += hold_s
        self.hold_s = max(self.hold_s, hold_s)


def _measure_large(image: Image, only: str, rounds: int) -> None:
    rows: dict[str, Callable[[Image], _Cost]] = {
        "balance plan": partial(_plan, busy=0),
        "the same, six busy partitions": partial(_plan, busy=6),
        "decommission of a node": _decommission,
        "balance onto a new node": _balance,
        "create one partition": _create,
        "drain of a host": _drain,
        "a host dies: decisions": partial(_host_dies, waits=False),
        "the same, one node after the other dies": partial(_host_dies, waits=True),
        "their replay, on every node": _replay,
        "the host registers again": _register,
        "snapshot: dump for an observer": _dump,
        "snapshot: load by an observer": _load,
        "snapshot: dump on a voter's thread": lambda image: _on_loop(asyncio.to_thread(dump_image, image)),
        "snapshot: load on a voter's thread": lambda image: _on_loop(asyncio.to_thread(load_image, dump_image(image))),
        "a new controller's first search": _first_search,
    }
    print(f"{f'{len(_states(image)):,} partitions':44}{'CPU ms':>8}{'hold':>8}")
    for name, row in rows.items():
        if only in name:
            costs = [row(image) for _ in range(rounds)]
            total_ms = min(cost.total_s for cost in costs) * 1000
            hold_ms = min(cost.hold_s for cost in costs) * 1000
            print(f"  {name:42}{total_ms:8.0f}{hold_ms:8.0f}  {costs[0].note}", flush=True)


def _broker(node: int) -> BrokerRecord:
    return BrokerRecord(node, node, UUID(int=node), UUID(int=node), PLACE, PLACE, None, False, False, host=f"host{node // 100}")


def _large_image(partitions: int, placed: int) -> Image:
    """Build a cluster. Only the first topics are placed by the controller, because that takes long; the others are copies."""
    ids = count(1)
    empty = replay_all(Image(cluster_id="bench", level=SUPPORTED.most), map(_broker, NODES), 1)
    controller = Controller(empty, now=0.0, config=CONFIG, new_uuid=lambda: UUID(int=next(ids)))
    names = [f"topic-{number}" for number in range(partitions // PER_TOPIC)]
    models = names[: placed // PER_TOPIC]
    for first in range(0, len(models), 100):
        controller.decide(CreateTopics(tuple(NewTopic(name, PER_TOPIC, 3) for name in models[first : first + 100])), 0.0)
    copies: list[Record] = []
    for name, model in zip(names[len(models) :], cycle(models)):
        topic_id = UUID(int=next(ids))
        states = controller.image.topics[model].partitions.values()
        copies += [TopicRecord(name, topic_id), *(PartitionRecord(replace(state, topic_id=topic_id)) for state in states)]
    return replay_all(controller.image, copies, 2)


def _states(image: Image) -> list[PartitionState]:
    return [state for topic in image.topics.values() for state in topic.partitions.values()]


def _settled(image: Image, cost: _Cost | None = None) -> Controller:
    """Return a new controller that has finished its first search."""
    ids = count(1 << 64)
    cost = cost or _Cost()
    controller = cost.step(partial(Controller, image, now=0.0, config=CONFIG, new_uuid=lambda: UUID(int=next(ids))))
    while controller.next_deadline() <= 0.0:
        cost.step(controller.tick, 0.0)
    gc.collect()
    return controller


def _first_search(image: Image) -> _Cost:
    cost = _Cost()
    _settled(image, cost)
    return cost


def _create(image: Image) -> _Cost:
    cost = _Cost()
    cost.step(_settled(image).decide, CreateTopics((NewTopic("new", 1, 3),)), 0.0)
    return cost


def _remaining_parts(controller: Controller, cost: _Cost) -> list[tuple[Record, ...]]:
    return list(iter(lambda: cost.step(controller.continue_sweep).records, ()))


def _fence_host(controller: Controller, cost: _Cost, *, waits: bool) -> list[tuple[Record, ...]]:
    """Report the death of each node of a host, and return the decisions. With `waits`, each failover ends before the next."""
    log = []
    for node in LAST_HOST:
        log.append(cost.step(controller.on_process_gone, node, 0.0).records)
        if waits or node == LAST_HOST[-1]:
            log += _remaining_parts(controller, cost)
    return log


def _host_dies(image: Image, *, waits: bool) -> _Cost:
    cost = _Cost()
    controller = _settled(image)
    log = _fence_host(controller, cost, waits=waits)
    assert all(len(state.isr) == 2 and state.leader not in LAST_HOST for state in _states(controller.image))
    cost.note = f"{sum(map(len, log)):,} records in {len(log)} decisions"
    return cost


def _replay(image: Image) -> _Cost:
    def apply(old: Image, command: bytes) -> Image:
        return replay_all(old, decode_batch(command)[0], old.index + 1)

    cost = _Cost()
    for command in [encode_records(records) for records in _fence_host(_settled(image), _Cost(), waits=False)]:
        image = cost.step(apply, image, command)
    return cost


def _register(image: Image) -> _Cost:
    cost = _Cost()
    controller = _settled(image)
    _fence_host(controller, _Cost(), waits=False)
    for node in LAST_HOST:
        registration = RegisterBroker(node, UUID(int=1000 + node), UUID(int=node), PLACE, PLACE, levels=SUPPORTED)
        cost.step(controller.decide, registration, 0.0)
        epoch = controller.image.brokers[node].broker_epoch
        cost.step(controller.decide, BrokerHeartbeat(node, epoch, caught_up=True, levels=SUPPORTED), 0.0)
        assert controller.image.is_live(node)
    return cost


def _setting(key: str, value: str) -> AlterConfigs:
    return AlterConfigs((ResourceChanges(ResourceKind.BROKER, "", (ConfigChange(key, ConfigOperation.SET, value),)),))


def _drain(image: Image) -> _Cost:
    cost = _Cost()
    controller = _settled(image)
    cost.step(controller.decide, _setting("quorumlog.drained.nodes", ",".join(map(str, LAST_HOST))), 0.0)
    _remaining_parts(controller, cost)
    assert not any(state.leader in LAST_HOST for state in _states(controller.image))
    return cost


def _decommission(image: Image) -> _Cost:
    return _moves(_settled(image), _setting("quorumlog.decommissioned.nodes", str(NODES[-1])))


def _balance(image: Image) -> _Cost:
    controller = _settled(replay_all(image, [_broker(NODES[-1] + 1)], image.index + 1))
    for report in _reports(controller.image, busy=0):
        controller.decide(report, 0.0)
    return _moves(controller, _setting("quorumlog.balance.run", "true"))


def _moves(controller: Controller, request: Request) -> _Cost:
    """Time the first moves that a request causes, on a clock of its own. Each move ends at once, as an empty replica's does."""
    cost = _Cost()
    cost.step(controller.decide, request, 0.0)
    now = 0.0
    begun_at: list[float] = []
    while len(begun_at) < MOVES and controller.next_deadline() < CONFIG.leader_rebalance_interval_s:
        now = max(now + TICK_PAUSE_S, controller.next_deadline())
        for record in cost.step(controller.tick, now).records:
            if getattr(record, "adding", None):
                change: Any = record
                state = controller.image.topics[controller.image.topic_names[change.topic_id]].partitions[change.partition]
                proposal = IsrProposal(state.topic_id, state.partition, state.leader_epoch, state.partition_epoch, state.replicas)
                cost.step(controller.decide, AlterIsr(state.leader, state.leader, (proposal,)), now)
                begun_at.append(now)
    later = sum(at > begun_at[0] for at in begun_at)
    if later:
        cost.note = (
            f"{len(begun_at)} moves, the first after {begun_at[0]:.2f} s, then {later / (begun_at[-1] - begun_at[0]):.1f}/s"
        )
    return cost


def _reports(image: Image, *, busy: int) -> list[ReportLoads]:
    """Return a report of each node. All partitions have the same size, and `busy` of them 10,000 times the traffic."""
    led: dict[int, list[TopicLoads]] = {node: [] for node in image.brokers}
    busy_keys = set(product([UUID(int=1)], range(busy)))
    for state in _states(image):
        rate = 10**7 if (state.topic_id, state.partition) in busy_keys else 1000
        led[state.leader].append(TopicLoads(state.topic_id, (state.partition,), (10**9,), (rate,)))
    return [ReportLoads(node, node, tuple(loads)) for node, loads in led.items()]


# --- 48 nodes: the shells, on an event loop


def _on_loop(job: Awaitable[object]) -> _Cost:
    """Run a job, and measure the CPU time of all threads between the runs of a timer."""
    cost = _Cost()

    async def watch() -> None:
        running = asyncio.ensure_future(job)
        while not running.done():
            began = time.process_time()
            await asyncio.wait([running], timeout=0.001)
            cost.add(time.process_time() - began)
        running.result()

    gc.collect()
    asyncio.run(watch())
    return cost


def _view_of(image: Image) -> ClusterView:
    cluster = ClusterView(image.cluster_id)
    cluster.publish(image, None)
    return cluster


def _plan(image: Image, *, busy: int) -> _Cost:
    quorum = Mock(read_barrier=lambda done, is_urgent: done(True))
    shell = ActiveController(_view_of(image), quorum, Mock(now=lambda: 0.0), CONFIG, new_uuid=Mock())
    shell._controller = controller = _settled(image)
    for report in _reports(image, busy=busy):
        controller.decide(report, 0.0)
    replies: list[Any] = []

    async def describe() -> None:
        replies.append((await shell.submit(DescribeBalance())).reply)

    cost = _on_loop(describe())
    cost.note = f"{len(replies[0].moves)} moves{'' if replies[0].is_complete else ', and more'}"
    return cost


class _StreamEndedError(Exception):
    pass


def _dump(image: Image) -> _Cost:
    publisher = MetadataPublisher(_view_of(image), Mock(), Mock(logged=None))

    async def send_snapshot() -> None:
        with suppress(_StreamEndedError):
            await publisher._serve(Mock(send=AsyncMock(side_effect=_StreamEndedError)))

    return _on_loop(send_snapshot())


def _load(image: Image) -> _Cost:
    message = MetadataUpdate(index=image.index, snapshot=dump_image(image)).SerializeToString()
    machine = MetadataMachine(image.cluster_id, lambda _image, _records: None)
    observer = MetadataObserver(machine, Mock(), Mock(), Mock())

    async def receive_snapshot() -> None:
        with suppress(_StreamEndedError):
            await observer._follow(AsyncMock(receive=AsyncMock(side_effect=[message, _StreamEndedError])), resumes=False)

    cost = _on_loop(receive_snapshot())
    assert machine.image == image
    cost.note = f"{len(message) / 1e6:.1f} MB"
    return cost


if __name__ == "__main__":
    gc.set_threshold(20_000, 5, 200)  # as in a node
    main()
