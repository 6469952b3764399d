"""Runs in which the controller is isolated while administrative requests are pending."""

import asyncio
import random
from collections import Counter
from dataclasses import replace
from itertools import count

from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import CreateTopics, DeleteTopics, NewTopic, TopicReference
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.node.controller.changes import setting
from tests.sim.invariants.requests import GROUP, GROUP_KEY, TOPIC, TOPIC_KEY, RequestsApplyOnce
from tests.sim.invariants.sight import Violation
from tests.sim.plan import FAULTS_BEGIN_S, Fault
from tests.sim.run import draw_plan
from tests.sim.world import SimulatedCluster

PAUSE_S = (0.0, 0.3)
TIMEOUT_S = 20.0
ISOLATED_S = 4.5
FIRST_VALUE = 45_000  # the lowest session timeout that a group may have


class AdministeredWorld(SimulatedCluster):
    """A simulation in which each node sends admin requests to the controller until the faults end."""

    def __init__(self, plan):
        super().__init__(plan)
        self.answers = Counter()
        self._once = RequestsApplyOnce(lambda: self.loop.now)
        self.watch.invariants.append(self._once)
        self._numbers = count(FIRST_VALUE)
        self._administrators = []

    def _make_workload(self):
        for node_id in self.machines:
            for step in (self._change_topic, self._change_group, self._use_own_topic):
                self._administrators.append(self.loop.create_task(self._administer(node_id, step)))
        return super()._make_workload()

    async def _finish(self, workload, running, clients):
        await asyncio.gather(*self._administrators)
        await super()._finish(workload, running, clients)

    async def _administer(self, node_id, step):
        rng = random.Random(f"{self.plan.seed} {step.__name__} {node_id}")
        until = self.loop.now + self.plan.heal_at_s
        while self.loop.now < until:
            await step(node_id, rng)
            await asyncio.sleep(rng.uniform(*PAUSE_S))

    async def _change_topic(self, node_id, rng):
        if rng.random() < 0.3:
            await self._ask(node_id, DeleteTopics((TopicReference(TOPIC),)))
            await self._ask(node_id, self._creation(TOPIC))
        else:
            value = str(next(self._numbers))
            await self._ask(node_id, setting(ResourceKind.TOPIC, TOPIC, TOPIC_KEY, value), value)

    async def _change_group(self, node_id, _rng):
        reply = await self._ask(node_id, setting(ResourceKind.GROUP, GROUP, GROUP_KEY, str(next(self._numbers))))
        assert reply is None or reply.resources[0].error_code is ErrorCode.none, reply

    async def _use_own_topic(self, node_id, _rng):
        """Create and delete a uniquely named topic. Raise Violation if the creation reports that it already exists."""
        name = f"own-{next(self._numbers)}"
        reply = await self._ask(node_id, self._creation(name))
        if reply is not None and reply.topics[0].error_code is ErrorCode.topic_already_exists:
            raise Violation(RequestsApplyOnce.name, f"the creation of {name} was decided twice")
        await self._ask(node_id, DeleteTopics((TopicReference(name),)))

    def _creation(self, name):
        return CreateTopics((NewTopic(name, 1, min(2, len(self.machines))),))

    async def _ask(self, node_id, request, value=None):
        """Send a request from the node to the controller. Return the reply, or None if it fails or the node crashes."""
        machine = self.machines[node_id]
        node, process = machine.node, machine.process
        if node is None or process.is_dead or not node.cluster.image.is_live(node_id):
            return None

        async def send():
            if value is not None:
                self._once.sent_at[value] = self.loop.now
            try:
                reply = await node.controller_client.request(request, timeout_s=TIMEOUT_S)
            except ClusterError as error:
                self.answers[type(error).__name__] += 1
                return None
            self.answers["replies"] += 1
            return reply

        sending = self.loop.create_task(send(), context=process.main.context.copy())
        while not sending.done() and not process.is_dead:
            await asyncio.wait({sending}, timeout=0.5)
        return sending.result() if sending.done() and not sending.cancelled() else None


def world_of(seed: int) -> AdministeredWorld:
    """Return a simulation with the seed's faults, and a long isolation of the controller with requests pending."""
    plan = draw_plan(seed)
    isolation = Fault(FAULTS_BEGIN_S, "isolate", "controller", min(ISOLATED_S, plan.heal_at_s - FAULTS_BEGIN_S), 0.5)
    return AdministeredWorld(replace(plan, faults=(isolation, *plan.faults)))
