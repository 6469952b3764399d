"""Runs in which clients register and delete schemas during faults."""

import asyncio
import json
import random
from collections import Counter

from quorumlog.host.ports import StorageError
from quorumlog.registry.exchange import RegistryRequest, RegistryResponse
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.records.record import keys_and_values
from tests.fakes.loop import Process
from tests.sim.clients.client import Client
from tests.sim.clients.schema_producer import FOREIGN, INVALID, OWN, TOPIC, SchemaProducer
from tests.sim.clients.workload import Workload
from tests.sim.invariants.sight import Violation
from tests.sim.machine import Machine
from tests.sim.plan import Plan
from tests.sim.world import SimulatedCluster

PAUSE_S = (0.0, 0.3)
ANSWER_WITHIN_S = 25.0  # a node tries for 15 s
SCHEMAS = 60
KEPT, DELETED = "kept", "deleted"  # subjects; the second one is deleted again and again


class RegistryWorld(SimulatedCluster):
    """A simulation whose clients register and delete schemas. At the end, each node must serve the remaining ones."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.answers: Counter[str] = Counter()
        self._texts: dict[int, str] = {}  # by id: what a client has heard once must stay true
        self._kept: dict[str, int] = {}  # schemas that were registered and never deleted
        self._clients_of_registry: list[asyncio.Task[None]] = []
        self._ids: dict[str, dict[int, int]] = {OWN: {}, FOREIGN: {}}

    def _make_workload(self) -> Workload:
        for node_id in self.machines:
            rng = random.Random(f"{self.plan.seed} registry {node_id}")
            self._clients_of_registry.append(self.loop.create_task(self._register(node_id, rng)))
            self._clients_of_registry.append(self.loop.create_task(self._produce(node_id)))
        return super()._make_workload()

    async def _produce(self, node_id: int) -> None:
        """Produce valid and invalid records until the faults end, registering their schemas at the node."""
        rng = random.Random(f"{self.plan.seed} schemas {node_id}")
        client = Client(f"schemas-{node_id}", self.wire, sorted(self.machines), rng)
        producer = SchemaProducer(client, rng, lambda request: self._ask(node_id, request), self._ids, self.answers)
        await producer.run(self.loop.now + self.plan.heal_at_s, min(3, len(self.machines)))

    async def _register(self, node_id: int, rng: random.Random) -> None:
        until = self.loop.now + self.plan.heal_at_s
        while self.loop.now < until:
            await asyncio.sleep(rng.uniform(*PAUSE_S))
            subject, text = rng.choice((KEPT, DELETED)), f'{{"type":"fixed","name":"F{rng.randrange(SCHEMAS)}","size":1}}'
            if subject == DELETED and rng.random() < 0.3:
                await self._ask(node_id, RegistryRequest("DELETE", f"/subjects/{subject}", rng.choice(("", "permanent=true"))))
                continue
            body = json.dumps({"schema": text}).encode()
            answer = await self._ask(node_id, RegistryRequest("POST", f"/subjects/{subject}/versions", "force=true", body=body))
            if answer is not None and answer.status == 200:
                self._learn(json.loads(answer.body)["id"], text)
                if subject == KEPT:
                    self._kept[text] = json.loads(answer.body)["id"]

    def _learn(self, schema_id: int, text: str) -> None:
        if self._texts.setdefault(schema_id, text) != text:
            raise Violation("one-schema-per-id", f"{schema_id} is the id of {self._texts[schema_id]} and of {text}")

    async def _ask(self, node_id: int, request: RegistryRequest) -> RegistryResponse | None:
        """Pass a request to the node's registry, and return the response, or None after a crash, disk error or timeout."""
        machine = self.machines[node_id]
        node, process = machine.node, machine.process
        if node is None or process is None or process.is_dead:
            return None
        task = self.loop.create_task(node.features.schema_registry.serve(request), context=process.main.context.copy())
        answer = await self._answer(task, process)
        self.answers["none" if answer is None else str(answer.status)] += 1
        return answer

    async def _answer(self, task: asyncio.Task[RegistryResponse], process: Process) -> RegistryResponse | None:
        deadline = self.loop.now + ANSWER_WITHIN_S
        while not process.is_dead and self.loop.now < deadline:
            await asyncio.wait({task}, timeout=0.5)
            if task.done():
                return None if isinstance(task.exception(), StorageError) else task.result()
        return None

    async def _finish(self, workload: Workload, running: asyncio.Task[None], clients: Process) -> None:
        await super()._finish(workload, self._all(running, self.loop.create_task(self._compare())), clients)

    async def _compare(self) -> None:
        """Check that each node serves all registered schemas, and has stored no invalid record."""
        await asyncio.gather(*self._clients_of_registry)
        for node_id in self.machines:
            for text, schema_id in self._kept.items():
                answer = await self._ask(node_id, RegistryRequest("GET", f"/schemas/ids/{schema_id}/schema"))
                if answer is None or answer.body.decode() != text:
                    raise Violation("schemas-survive", f"node {node_id} says {answer} about {schema_id}, which was {text}")
        self.note(f"all nodes know {len(self._kept)} schemas")
        for machine in self.machines.values():
            self._check_log(machine)

    def _check_log(self, machine: Machine) -> None:
        """Raise Violation if the machine has stored a record that schema validation should have refused."""
        machine.write_out_logs()
        partitions = [] if machine.node is None else machine.node.replicas.by_id.values()
        for segment in [segment for one in partitions if one.tp.topic == TOPIC for segment in one.log.segments]:
            data = memoryview(machine.disk.read_file(segment.path))[: segment.size]
            for position, header in iterate_headers(data):
                for key, _ in keys_and_values(data[position:], header, decompressed_bytes_max=1 << 20):
                    if key == INVALID:
                        raise Violation("refused-by-schema", f"{segment.path} of node {machine.node_id} has an invalid record")
