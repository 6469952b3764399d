"""Runs in which a cluster with many nodes on three hosts loses a whole host, and clients must go on without it.

The nodes have their default timeouts, and each host has one voter. A failover takes many parts, and so does a snapshot.
"""

import random
from collections import defaultdict
from dataclasses import dataclass, replace
from itertools import pairwise

from quorumlog.checker.history import Outcome, Poll, Send
from tests.sim.clients.group_workload import PROCESSES_FROM
from tests.sim.clients.plan import ClientPlan, Op, TopicPlan
from tests.sim.clients.transaction_plan import INPUT, OUTPUT
from tests.sim.drawn import finish
from tests.sim.invariants.sight import Violation
from tests.sim.plan import Fault, Plan
from tests.sim.scenarios import broken_links
from tests.sim.scenarios.broken_links import PARTITIONS, PROGRESS_WITHIN_S, STEADY_GAP_S, STEP_S
from tests.sim.world import SimulatedCluster

HOSTS = 3
WIDE = "wide"  # a topic of which each node leads one partition
CHANGES_AT_ONCE = 4
# The session timeout, an election of the controller, and the time in which a new controller waits for its brokers.
FAILOVER_WITHIN_S = 6.0


@dataclass(frozen=True)
class Loss:
    """The size of a cluster, and how it loses a host."""

    nodes: int
    has_controller: bool  # the lost host has the active controller
    is_power: bool  # its nodes fall silent; otherwise they are killed, and their ports refuse connections

    def __str__(self) -> str:
        whose = "the controller's" if self.has_controller else "another"
        return f"{self.nodes} nodes, {whose} host {'loses power' if self.is_power else 'is killed'}"


def plan_of(seed: int, loss: Loss) -> Plan:
    """Return the steady clients of `broken_links`, and a producer that writes to a partition of each node."""
    plan = broken_links.plan_of(seed, broken_links.Damage(loss.nodes, HOSTS, ()))
    workload = plan.workload
    producer = len(workload.clients)
    times = [2 * STEP_S * step for step in range(1, int(plan.heal_at_s / STEP_S / 2))]
    sends = [Op(at, producer, "send", WIDE, number, value=f"w{at}-{number}") for at in times for number in range(loss.nodes)]
    options = replace(
        plan.options,
        hosts=tuple(f"host{number % HOSTS}" for number in range(loss.nodes)),
        settings=plan.options.settings | {"partitions_handled_at_once_max": CHANGES_AT_ONCE},
    )
    workload = replace(
        workload,
        topics=(*workload.topics, TopicPlan(WIDE, loss.nodes, HOSTS)),
        clients=(*workload.clients, ClientPlan("idempotent", delivery_timeout_s=30.0)),
        ops=tuple(sorted([*workload.ops, *sends], key=lambda op: op.at)),
    )
    fault = Fault(plan.faults[0].at_s, "lost host", "any", plan.heal_at_s, random.Random(f"{seed} host").random())
    return replace(plan, options=options, workload=workload, faults=(fault,))


class HostLosingCluster(SimulatedCluster):
    """A cluster that loses one host, and is checked for progress just before the host returns."""

    def __init__(self, seed: int, loss: Loss) -> None:
        super().__init__(plan_of(seed, loss))
        self._loss = loss
        self._lost: list[int] = []
        self._lost_at = 0.0
        self._progress: defaultdict[str, list[float]] = defaultdict(list)  # by client and partition

    def _make_fault(self, fault):
        hosts = self.plan.options.hosts
        of_controller = hosts[self.active_controller() - 1]
        others = sorted(set(hosts) - {of_controller})
        host = of_controller if self._loss.has_controller else others[int(fault.chance * len(others))]
        self._lost = [node_id for node_id in self.machines if hosts[node_id - 1] == host]
        self._lost_at = self.loop.now
        for node_id in self._lost:
            self.machines[node_id].kill(power=self._loss.is_power)
        self.loop.call_later(FAILOVER_WITHIN_S, self._check_failover)
        return f"{host} with nodes {self._lost} is lost", lambda: None  # `_heal` starts them

    def _check_failover(self) -> None:
        """Check that each node that is left knows all lost nodes as fenced, and each partition as in sync on the other hosts."""
        for node_id in self.machines.keys() - self._lost:
            image = self.machines[node_id].node.cluster.image
            if (fenced := sorted(self.machines.keys() - image.live_nodes())) != self._lost:
                raise Violation("host-fails-over", f"for node {node_id}, {fenced} are fenced")
            for topic in image.topics.values():
                for state in topic.partitions.values():
                    if len(state.isr) != HOSTS - 1 or state.leader not in set(state.isr).difference(self._lost):
                        raise Violation("host-fails-over", f"for node {node_id}, {topic.name} has {state}")

    def _record(self, operation) -> None:
        super()._record(operation)
        for step in operation.steps if operation.outcome is Outcome.OK else ():
            if isinstance(step, Send):
                client = "transactions" if operation.kind == "txn" else "the producer"
                self._progress[f"{client} in {step.key}"].append(self.loop.now)
            elif isinstance(step, Poll) and step.records:
                client = "members" if operation.process >= PROCESSES_FROM else "the reader"
                self._progress[f"{client} in {step.key}"].append(self.loop.now)

    def _heal(self) -> None:
        self._check_failover()
        names = [f"the producer in {WIDE}-{number}" for number in range(self._loss.nodes)]
        for number in range(PARTITIONS):
            names += [f"{client} in {INPUT}-{number}" for client in ("the producer", "the reader", "members")]
            names.append(f"transactions in {OUTPUT}-{number}")
        for name in names:
            for before, after in pairwise([0.0, *self._progress[name], self.loop.now]):
                if after > self._lost_at + PROGRESS_WITHIN_S and after - before > STEADY_GAP_S:
                    period = f"from {before - self._lost_at:.1f} to {after - self._lost_at:.1f} s after the fault"
                    raise Violation("progress-during-faults", f"{name}: no progress {period}")
        super()._heal()


def run(seed: int, loss: Loss) -> None:
    """Simulate the loss of a host and its return, and check the invariants and the progress."""
    finish(HostLosingCluster(seed, loss))
