"""Runs in which links stay broken, and all kinds of clients must make progress before they are restored.

The nodes have their default timeouts. A link is *cut* if it drops all packets of one direction, and *firewalled* if it only
ignores new connections.
"""

import asyncio
import random
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from itertools import combinations, pairwise, permutations
from unittest.mock import patch

from quorumlog.checker.history import Outcome, Poll, Send
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.node.links.isolation import SERVING_S
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.clients.client import Client
from tests.sim.clients.connection import METADATA
from tests.sim.clients.group_plan import CONSUMER, COOPERATIVE, GroupOp, GroupPlan, GroupsPlan
from tests.sim.clients.group_workload import PROCESSES_FROM, GroupWorkload
from tests.sim.clients.plan import ClientPlan, Op, TopicPlan, WorkloadPlan
from tests.sim.clients.transaction_plan import INPUT, OUTPUT, TransactionOp, TransactionsPlan, WriterPlan
from tests.sim.drawn import finish
from tests.sim.invariants.groups import GroupBook
from tests.sim.invariants.sight import Violation
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster

BREAKS_AT_S, PROGRESS_WITHIN_S, STEADY_S = 5.0, 15.0, 8.0
HEALS_AT_S = BREAKS_AT_S + PROGRESS_WITHIN_S + STEADY_S
STEP_S = 1.0  # between two operations of a client on one partition
STEADY_GAP_S = 3.5  # the longest time without progress once the cluster has adapted
PARTITIONS = 3
SETTINGS = {
    "leader_rebalance_interval_s": 1,  # it must not move leaders back
    "offsets_topic_num_partitions": 3,
    "transaction_state_log_num_partitions": 3,
    "group_initial_rebalance_delay_ms": 0,
}

Link = tuple[int, int]


@dataclass(frozen=True)
class Damage:
    """The broken links of one run. The ends are positions in the list of nodes, in which the controller comes first."""

    nodes: int
    voters: int
    links: tuple[Link, ...]
    is_firewall: bool = False
    replicas: int = 3

    def __str__(self) -> str:
        links = " ".join(f"{source}>{target}" for source, target in self.links)
        return f"{self.voters} of {self.nodes} vote, {'firewalled' if self.is_firewall else 'cut'} {links}"


EXAMPLES = {
    "between the two other nodes": Damage(3, 3, ((1, 2), (2, 1))),
    "from a node to the controller": Damage(3, 3, ((1, 0),)),
    "between a node and the controller": Damage(3, 3, ((0, 1), (1, 0))),
    "around one node": Damage(3, 3, ((0, 2), (1, 2), (2, 0), (2, 1))),
    "a firewall before a node that does not vote": Damage(4, 3, ((0, 3), (1, 3), (2, 3)), is_firewall=True),
    "a firewall before the controller": Damage(3, 3, ((1, 0), (2, 0)), is_firewall=True),
    "between the controller and three of four others": Damage(5, 3, ((0, 2), (0, 3), (0, 4))),
}


def among_three(*, is_firewall: bool) -> list[Damage]:
    """Return each way to break the six directed links among three nodes that leaves two of them connected."""
    directed = list(permutations(range(3), 2))
    subsets = (links for count in range(1, 5) for links in combinations(directed, count))
    return [Damage(3, 3, links, is_firewall) for links in subsets if len({frozenset(link) for link in links}) < 3]


def among_five(seed: int) -> Damage:
    rng = random.Random(f"{seed} broken links")
    links = rng.sample(list(permutations(range(5), 2)), rng.choice((1, 2, 2, 3, 4, 5)))
    return Damage(5, rng.choice((3, 5)), tuple(sorted(links)), is_firewall=rng.random() < 0.3)


def plan_of(seed: int, damage: Damage) -> Plan:
    """Return a plan with a producer, a reader, two groups and three transactional producers, which all work steadily."""
    times = [STEP_S * step for step in range(1, int(HEALS_AT_S / STEP_S))]
    partitions = tuple(range(PARTITIONS))
    sends = [Op(at, 0, "send", INPUT, partition, value=f"v{at}-{partition}") for at in times for partition in partitions]
    polls = [Op(at + part / 3, 1, "poll") for at in times for part in partitions]
    workload = WorkloadPlan(
        tuple(TopicPlan(name, PARTITIONS, damage.replicas) for name in (INPUT, OUTPUT)),
        (ClientPlan("idempotent", delivery_timeout_s=30.0), ClientPlan("reader", topics=(INPUT,))),
        tuple(sorted(sends + polls, key=lambda op: op.at)),
        reads_committed=True,
    )
    groups = [GroupPlan(name, name, (INPUT,), 1, 0, 45.0, 10.0, 1.0, commit_every_s=1.0) for name in (COOPERATIVE, CONSUMER)]
    joins = [GroupOp(1.0, number, 0, "join") for number in range(len(groups))]
    writers = [WriterPlan(f"x{number}", 1 + number % 2, 40_000, moves=False) for number in range(3)]
    transactions = [
        TransactionOp(at, writer, partitions, 1, "commit", usurps=False, value=f"x{writer}-{at}")
        for at in times[::2]
        for writer in range(len(writers))
    ]
    return Plan(
        seed,
        Options(nodes=damage.nodes, voters=damage.voters, settings=SETTINGS),
        (Fault(BREAKS_AT_S + random.Random(seed).random(), "broken links", "any", HEALS_AT_S, 0.0),),
        HEALS_AT_S,
        workload,
        groups=GroupsPlan(tuple(groups), tuple(joins)),
        transactions=TransactionsPlan(tuple(writers), PARTITIONS, PARTITIONS, tuple(transactions)),
    )


class BrokenCluster(SimulatedCluster):
    """A cluster whose links break once, and which is checked for progress just before they are restored."""

    def __init__(self, seed: int, damage: Damage) -> None:
        super().__init__(plan_of(seed, damage))
        self._damage = damage
        self._broken_at = 0.0
        self._links: list[Link] = []
        self._progress: defaultdict[str, list[float]] = defaultdict(list)  # by client and partition
        self._settled: Image | None = None
        self.is_promised = False  # all clients must make progress
        self.longest_pause_s = 0.0

    def _make_fault(self, fault):
        controller = self.active_controller()
        nodes = sorted(self.machines, key=lambda node: node != controller)
        self._links = [(nodes[source], nodes[target]) for source, target in self._damage.links]
        for link in self._links:
            (self.network.firewall if self._damage.is_firewall else self.network.cut)(*link)
            if self._damage.is_firewall and self.plan.seed % 2:  # as if the rule had been there from the start
                self.network.break_streams(*link)
        self._broken_at = self.loop.now
        self.is_promised = self._has_working_majority(self.image())
        self.loop.call_later(PROGRESS_WITHIN_S, self._note_leaders)
        context = self._clients.main.context
        askers = [self.loop.create_task(self._ask_for_leaders(node_id), context=context.copy()) for node_id in self.machines]
        return f"{self._damage}: {self._links}", lambda: [asker.cancel() for asker in askers]

    def _has_working_majority(self, image: Image) -> bool:
        """Return whether some nodes reach each other, and have a majority of the voters and two replicas of each partition."""
        assert {OFFSETS_TOPIC, TRANSACTIONS_TOPIC} <= image.topics.keys()
        groups = [
            group
            for size in range(2, len(self.machines) + 1)
            for group in map(set, combinations(self.machines, size))
            if 2 * len(group.intersection(self.voters)) > len(self.voters)
            if not any(group.issuperset(link) for link in self._links)
        ]
        states = [state for topic in image.topics.values() for state in topic.partitions.values()]
        return any(all(len(group.intersection(state.isr)) >= 2 for state in states) for group in groups)

    def _partitions_with_a_pair(self) -> list[str]:
        """Return the input partitions that have two replicas which reach each other and the controller."""
        controller = self.active_controller()
        return [
            f"{INPUT}-{number}"
            for number, state in sorted(self.image().topics[INPUT].partitions.items())
            if controller is not None
            if any(
                not any({controller, *pair}.issuperset(link) for link in self._links) for pair in combinations(state.replicas, 2)
            )
        ]

    def _note_leaders(self) -> None:
        self._settled = self.image()

    def _record(self, operation) -> None:
        super()._record(operation)
        if operation.outcome is not Outcome.OK:
            return
        for step in operation.steps:
            if isinstance(step, Send):
                client = f"transactions of {step.value.partition('-')[0]}" if operation.kind == "txn" else "the producer"
                self._progress[f"{client} in {step.key}"].append(self.loop.now)
            elif isinstance(step, Poll) and step.records:
                client = "members" if operation.process >= PROCESSES_FROM else "the reader"
                self._progress[f"{client} in {step.key}"].append(self.loop.now)

    def _make_groups(self):
        world = self

        class NotingBook(GroupBook):
            def on_committed(self, *arguments, **keywords) -> None:
                super().on_committed(*arguments, **keywords)
                world._progress[f"commits of {self.name}"].append(world.loop.now)

        with patch.object(GroupWorkload, "book_type", NotingBook):
            return super()._make_groups()

    async def _ask_for_leaders(self, node_id: int) -> None:
        """Note each time that a node does not wrongly name itself as a leader, to a client that knows no other node."""
        client = Client(f"client of node {node_id}", self.wire, [node_id], random.Random(node_id))
        try:
            while True:
                if not await self._names_itself_wrongly(client, node_id):
                    self._progress[f"the way from node {node_id} to the new leaders"].append(self.loop.now)
                await asyncio.sleep(STEP_S)
        finally:
            await client.close()

    async def _names_itself_wrongly(self, client: Client, node_id: int) -> bool:
        try:
            body = {"topics": [{"name": INPUT}, {"name": OUTPUT}], "allow_auto_topic_creation": False}
            answer = await (await client.reach(node_id)).ask(METADATA, body)
        except ConnectionError:
            return False
        return any(
            partition.leader_id == node_id != self.image().partition(topic.name, partition.partition_index).leader
            for topic in answer.topics
            for partition in topic.partitions
        )

    async def until_whole(self) -> None:
        await super().until_whole()
        await self._until(lambda: self.image().links.broken or None, PROGRESS_WITHIN_S, "repaired links count as broken")

    def _heal(self) -> None:
        for node_id in self.machines:
            self._check_steady(f"the way from node {node_id} to the new leaders", gap_s=SERVING_S + 2 * STEP_S)
        for partition in [f"{INPUT}-{n}" for n in range(PARTITIONS)] if self.is_promised else self._partitions_with_a_pair():
            for client in ("the producer", "the reader"):
                self._check_steady(f"{client} in {partition}")
        if self.is_promised:
            self._check_groups_and_transactions()
        self._check_leaders_stay()
        self._check_links_are_named()
        super()._heal()

    def _check_groups_and_transactions(self) -> None:
        for group in self.plan.groups.groups:
            self._check_steady(f"commits of {group.name}")
        for partition in range(PARTITIONS):
            self._check_steady(f"members in {INPUT}-{partition}")
            for writer in self.plan.transactions.writers:
                self._check_steady(f"transactions of {writer.name} in {OUTPUT}-{partition}")

    def _check_steady(self, name: str, *, gap_s: float = STEADY_GAP_S) -> None:
        """Check that a client has made progress in time, and steadily since then."""
        for before, after in pairwise([0.0, *self._progress[name], self.loop.now]):
            self.longest_pause_s = max(self.longest_pause_s, after - max(before, self._broken_at))
            if after > self._broken_at + PROGRESS_WITHIN_S and after - before > gap_s:
                period = f"from {before - self._broken_at:.1f} to {after - self._broken_at:.1f} s after the fault"
                raise Violation("progress-during-faults", f"{name}: no progress {period}")

    def _check_leaders_stay(self) -> None:
        for topic in self.image().topics.values():
            for number, state in topic.partitions.items():
                before = self._settled.partition(topic.name, number)
                has_changed = state != before if self.is_promised else state.leader_epoch != before.leader_epoch
                if has_changed and not self._is_found_late():
                    raise Violation("leaders-stay", f"{topic.name}-{number}: {before} has become {state}")

    def _is_found_late(self) -> bool:
        """Return whether a link that no client needed was only found by a routine probe."""
        ends = [{(link.source, link.target) for link in image.links.broken} for image in (self._settled, self.image())]
        return ends[0] < ends[1]

    def _check_links_are_named(self) -> None:
        if wrong := [
            str(link)
            for link in self.image().links.broken
            if (link.source, link.target) not in self._links
            if self._damage.is_firewall or (link.target, link.source) not in self._links
        ]:
            raise Violation("broken-links-are-named", f"these links work: {wrong}")


class ReconnectingCluster(BrokenCluster):
    """A cluster with a node that is cut off from the others, and a producer that writes to it again as soon as it is sent away.

    Java's producer does that before its metadata arrives. While that batch waits, it sends nothing to the new leader.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, EXAMPLES["around one node"])
        self.error_code: int | None = None  # of that batch; None without a response

    def _make_fault(self, fault):
        description, stop_askers = super()._make_fault(fault)
        node_id = self._links[0][1]
        partition = next(number for number, state in self.image().topics[INPUT].partitions.items() if state.leader == node_id)
        writer = self.loop.create_task(self._write_again(node_id, partition), context=self._clients.main.context.copy())
        return description, lambda: (stop_askers(), writer.cancel())

    async def _write_again(self, node_id: int, partition: int) -> None:
        client = Client("reconnecting producer", self.wire, [node_id], random.Random(node_id))
        partition_data = [{"index": partition, "records": build_batch([Record(value=b"late")])}]
        body = {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": INPUT, "partition_data": partition_data}]}
        try:
            await client.reach(node_id)
            is_sent_away = asyncio.Event()
            client.on_change = is_sent_away.set
            await is_sent_away.wait()
            with suppress(ConnectionError):
                answer = await (await client.reach(node_id)).ask(PRODUCE, body)
                self.error_code = answer.responses[0].partition_responses[0].error_code
        finally:
            await client.close()


def run(seed: int, damage: Damage) -> BrokenCluster:
    """Simulate the damage, and check the invariants and the progress."""
    world = BrokenCluster(seed, damage)
    finish(world)
    return world
