"""The environment of the nodes and the controller: the network, a producer, crashes, and disks that fail."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import product
from operator import attrgetter
from typing import NamedTuple

from quorumlog.metadata.requests import RegisterBroker
from quorumlog.node.replication.messages import decode_leader_message
from quorumlog.wire.ids import NodeId

from . import following, leading
from .controller import Controller
from .messages import CONTROLLER, NODES, Message, Silence, StreamEnd, ToFollower, Update
from .node import Node, NodeFacts
from .properties import History, Violation
from .scopes import Budget, Delay, Failure, Scope
from .snapshots import Action, Snapshot, Snapshots, action


@dataclass(frozen=True, slots=True, eq=False)
class Envelope:
    """A message on its way. Equal ones are the same object."""

    sender: int
    receiver: int
    message: Message
    delivery: Action
    is_delayed: bool
    channel: int  # the messages of one channel arrive in order


class World(NamedTuple):
    """One state of the whole model."""

    processes: tuple[Snapshot, ...]  # by address
    in_flight: tuple[Envelope, ...]  # sorted by channel
    write_count: int
    budget: Budget
    history: History


class Step(NamedTuple):
    """One choice of the search: actions that happen together, each at the process with that address."""

    actions: tuple[tuple[int, Action], ...]
    cost: str | None = None  # a field of `Budget`, or WRITE or START; None if the cluster takes the step by itself
    delivered: Envelope | None = None
    silent: tuple[NodeId, ...] = ()  # the nodes that the controller will fence for it
    text: str = ""

    def __str__(self) -> str:
        if self.text:
            return self.text
        address, chosen = self.actions[0]
        return f"{name_of(address)} {chosen.text}"


WRITE = "write"
START = "start"
ACTIONS_MAX = 200  # in one step


def name_of(address: int) -> str:
    return "the controller" if address == CONTROLLER else f"node {address}"


class Environment:
    """The steps between the worlds of one scope."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._envelopes: dict[tuple[int, int, Message], Envelope] = {}
        self._channels: dict[object, int] = {}
        self._snapshots = Snapshots(self._envelope)

    def first_world(self) -> World:
        """Return the world in which node 1 leads, and the others follow it with the same log."""
        nodes = (Node(node, self._scope) for node in NODES)
        world = World(tuple(map(self._snapshots.of, (Controller(), *nodes))), (), 0, self._scope.budget, History())
        while True:
            cost = WRITE if world.write_count < self._scope.committed_count else None
            step = next((step for step in self.steps(world) if step.cost in (None, cost)), None)
            if step is None:
                return world
            world = self.take(world, step)

    def steps(self, world: World) -> Iterator[Step]:
        """Yield each step that is possible in this world."""
        budget = world.budget
        channel = None
        for envelope in world.in_flight:
            if envelope.channel != channel:
                channel = envelope.channel
                yield Step(((envelope.receiver, envelope.delivery),), delivered=envelope)
                if budget.rejections:
                    for rejection in _rejections(envelope.sender, envelope.message):
                        yield Step(((envelope.receiver, rejection),), "rejections", delivered=envelope)
        for address, snapshot in enumerate(world.processes):
            for chosen in snapshot.actions:
                if chosen.cost is None or getattr(budget, chosen.cost):
                    yield _step(address, chosen, chosen.cost)
        nodes = {node: world.processes[node].facts for node in NODES}
        for node, facts in nodes.items():
            if facts.accepts_writes and world.write_count < len(self._scope.writes):
                yield _write(node, *self._scope.writes[world.write_count])
            if not facts.is_up:
                yield from _starts(node, facts, budget)
            elif budget.pauses and node in world.processes[CONTROLLER].facts.live:
                yield Step((), "pauses", silent=(node,), text=f"node {node} misses its heartbeats")
        if budget.failures or budget.outages:
            yield from _failures(nodes, budget, self._scope.failure)

    def take(self, world: World, step: Step) -> World:
        """Return the world after a step, and after the messages that this scope does not delay. Raises Violation."""
        processes = list(world.processes)
        in_flight = list(world.in_flight)
        history = world.history
        if step.delivered is not None:
            in_flight.remove(step.delivered)
        due = list(step.actions)
        if step.silent:
            silence = Silence(tuple((node, processes[node].facts.broker_epoch) for node in step.silent))
            self._post(self._envelope(CONTROLLER, CONTROLLER, silence), in_flight, due)
        for address, chosen in due:  # grows meanwhile
            if len(due) > ACTIONS_MAX:
                raise Violation("makes-progress", "the nodes exchange messages without end")
            before = processes[address]
            if chosen.method is Node.receive and not before.facts.is_up:
                continue
            after, sent = before.transitions.get(chosen) or self._snapshots.run(address, before, chosen)
            processes[address] = after
            if address != CONTROLLER:
                history = history.after_change(address, chosen, before.facts, processes)
            if chosen.method is following.disconnect:
                in_flight = [envelope for envelope in in_flight if not _is_in_stream(envelope, address, before.facts.leader)]
            for envelope in sent:
                self._post(envelope, in_flight, due)
        if in_flight:
            in_flight = [envelope for envelope in in_flight if _is_reachable(envelope.receiver, processes)]
            in_flight.sort(key=attrgetter("channel"))
        write_count = world.write_count + (step.cost == WRITE)
        return World(tuple(processes), tuple(in_flight), write_count, _spent(world.budget, step.cost), history)

    def _post(self, envelope: Envelope, in_flight: list[Envelope], due: list[tuple[int, Action]]) -> None:
        if envelope.is_delayed:
            in_flight.append(envelope)
        else:
            due.append((envelope.receiver, envelope.delivery))

    def _envelope(self, sender: int, receiver: int, message: Message) -> Envelope:
        key = sender, receiver, message
        if key not in self._envelopes:
            if receiver == CONTROLLER:
                delay = Delay.NOTHING if isinstance(message, RegisterBroker) else Delay.REQUESTS
                channel, method = key, Controller.receive
            else:
                delay = Delay.METADATA if isinstance(message, Update) else Delay.STREAMS
                channel, method = (sender, receiver), Node.receive
            content = type(message).__name__ if receiver == CONTROLLER != sender else message
            source = "" if sender == CONTROLLER else f" from node {sender}"
            delivery = Action(f"gets {content}{source}", method, (sender, message))
            number = self._channels.setdefault(channel, len(self._channels))
            self._envelopes[key] = Envelope(*key, delivery, bool(delay & self._scope.delays), number)
        return self._envelopes[key]


@cache
def _step(address: int, chosen: Action, cost: str | None) -> Step:
    return Step(((address, chosen),), cost)


@cache
def _write(node: NodeId, key: bytes, value: bytes | None) -> Step:
    text = f"appends a tombstone of {key.decode()}" if value is None else f"appends {key.decode()}={value.decode()}"
    return _step(node, action(text, leading.append, key, value), WRITE)


@cache
def _rejections(sender: int, message: Message) -> list[Action]:
    """Return a delivery for each batch in a leader's message, in which the follower cannot take that batch."""
    if not isinstance(message, ToFollower) or message.data is None:
        return []
    return [
        action(f"gets {message} from node {sender}, and REJECTS batch {index + 1}", following.on_message, sender, message, index)
        for index, records in enumerate(decode_leader_message(message.data).records)
        if records
    ]


def _failures(nodes: dict[NodeId, NodeFacts], budget: Budget, kinds: Failure) -> Iterator[Step]:
    """Yield the failures of each running node, and of all together."""
    running = tuple(node for node, facts in nodes.items() if facts.is_up)
    groups = [((node,), "failures") for node in running if budget.failures]
    if budget.outages and running:
        groups.append((running, "outages"))
    for (group, cost), kind in product(groups, kinds):
        lengths = [(len(nodes[node].synced), len(nodes[node].records)) for node in group]
        for ends in product(*(range(synced if kind is Failure.POWER_CUT else end, end + 1) for synced, end in lengths)):
            yield _failure(group, ends, kind, cost)


@cache
def _failure(group: tuple[NodeId, ...], ends: tuple[int, ...], kind: Failure, cost: str) -> Step:
    actions = tuple((node, action("fails", Node.crash, kind, end)) for node, end in zip(group, ends, strict=True))
    names = f"node {group[0]}" if len(group) == 1 else f"nodes {list(group)}"
    return Step(actions, cost, silent=group, text=f"{kind.name.replace('_', ' ')} of {names}")


@cache
def _starts(node: NodeId, facts: NodeFacts, budget: Budget) -> list[Step]:
    """Return the starts of a node that is down, with its disk as it is, and with each fault of that disk."""
    starts = [(action("starts", Node.start), START)]
    end = len(facts.records)
    if budget.empty_disks:
        starts.append((action("starts with an EMPTY DISK", Node.start_with_empty_disk), "empty_disks"))
    if budget.torn_tails:
        for kept in range(max(0, end - 1), end + 1):
            starts.append((action(f"starts with a TORN TAIL at offset {kept}", Node.start_with_torn_tail, kept), "torn_tails"))
    if budget.old_disks:
        earlier = {log[:kept] for log in (facts.records, facts.truncated) for kept in range(len(log) + 1)}
        for records in sorted(earlier - {facts.records}):
            committed_count = sum(record in facts.committed for record in records)
            for high_watermark in sorted({0, committed_count}):
                chosen = action("starts from an OLD DISK", Node.start_from_old_disk, records, high_watermark)
                starts.append((chosen, "old_disks"))
    return [_step(node, chosen, cost) for chosen, cost in starts]


@cache
def _spent(budget: Budget, cost: str | None) -> Budget:
    return budget._replace(**{cost: getattr(budget, cost) - 1}) if cost in Budget._fields else budget


def _is_in_stream(envelope: Envelope, follower: NodeId, leader: NodeId) -> bool:
    return {envelope.sender, envelope.receiver} == {follower, leader} and not isinstance(envelope.message, StreamEnd)


def _is_reachable(address: int, processes: list[Snapshot]) -> bool:
    return address == CONTROLLER or processes[address].facts.is_up
