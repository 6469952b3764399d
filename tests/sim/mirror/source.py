"""The simulated source cluster of a mirror, which shares the mirror's event loop."""

import asyncio
import random
from contextlib import suppress
from zlib import crc32

from tests.fakes.loop import Process
from tests.sim.clients.client import Client
from tests.sim.clients.connection import OFFSET_COMMIT
from tests.sim.clients.coordinator import Coordinator, Unanswered
from tests.sim.clients.member import commit_body
from tests.sim.clients.transactor import TransactionalIdUsers, TransactionFailed, Transactor
from tests.sim.clients.workload import Workload
from tests.sim.faults import End
from tests.sim.invariants.mirrors import TRANSACTION_KEY
from tests.sim.invariants.source_logs import SourceLogs
from tests.sim.mirror.drawing import KEYED, PLAIN, REWRITTEN, UNCLEAN_ELECTION
from tests.sim.plan import Fault, Plan
from tests.sim.world import FINISH_WITHIN_S, IN_SYNC_WITHIN_S, START_WITHIN_S, SimulatedCluster

GROUP = "readers"
WRITERS = 2
ALONE_S = (1.0, 1.8)  # from the follower's fall to the leader's; it commits alone for a part of this time


class KeyedTransactor(Transactor):
    def _key(self, value: str) -> bytes:
        return TRANSACTION_KEY + b"%d" % (crc32(value.encode()) % 3)


class SourceWorld(SimulatedCluster):
    """A mirror's simulated source cluster, with transactions and offset commits in addition to its workload.

    `serve` returns when the faults and the traffic have ended. The nodes keep running, and transactions may remain open.
    """

    cluster_id = "source"
    node_title = "source node"

    def __init__(self, plan: Plan, mirror: SimulatedCluster) -> None:
        super().__init__(plan, mirror.loop)
        self._mirror = mirror
        self._graveyard, self._digest, self.struck = mirror._graveyard, mirror._digest, mirror.struck
        self.logs = SourceLogs(self.watch.model)
        self.watch.invariants.append(self.logs)
        self.group_offsets: dict[tuple[str, int], int] = {}  # the last that were sent; they only rise
        self._beside: list[asyncio.Task[None]] = []

    async def serve(self) -> None:
        await self._run()

    def note(self, event: str) -> None:
        self._mirror.note(f"source: {event}")

    def _make_workload(self) -> Workload:
        until = self.loop.now + self.plan.heal_at_s
        work = [self._transact(f"x{number}", until) for number in range(WRITERS)]
        self._beside = [self.loop.create_task(one) for one in (*work, self._commit_offsets(until))]
        return super()._make_workload()

    def _client(self, name: str) -> Client:
        return Client(name, self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} {name}"))

    async def _transact(self, name: str, until: float) -> None:
        """Run random transactions until the time `until`. The last one may stay open."""
        client = self._client(name)
        rng = client.rng
        writer = KeyedTransactor(client, name, rng.choice((1, 2)), 600_000, TransactionalIdUsers())
        while self.loop.now < until:
            await asyncio.sleep(rng.uniform(0.0, 0.6))
            await writer.begin()
            try:
                for topic in rng.sample((PLAIN, KEYED), rng.randint(1, 2)):
                    await writer.write(topic, 0, tuple(f"{name}.{rng.getrandbits(32)}" for _ in range(rng.randint(1, 2))))
                    await asyncio.sleep(rng.uniform(0.0, 0.4))
            except TransactionFailed:
                writer.forget()
                continue
            if self.loop.now < until:
                await writer.end(commit=rng.random() < 0.6)
        await client.close()

    async def _commit_offsets(self, until: float) -> None:
        """Commit the log end offsets for a group repeatedly, until `until` has passed and a commit is acknowledged.

        The group is therefore often ahead of the mirror.
        """
        client = self._client("group")
        coordinator, is_stored = Coordinator(client, GROUP), False
        while self.loop.now < until or not is_stored:
            await asyncio.sleep(client.rng.uniform(0.1, 0.7))
            ends = {key: end for key, end in self._committed_ends().items() if key[0] in (PLAIN, KEYED) and end}
            self.group_offsets |= ends
            body = commit_body(GROUP, "", {key: (end, -1) for key, end in ends.items()})
            is_stored = False
            with suppress(Unanswered):
                answer = await coordinator.ask(
                    OFFSET_COMMIT,
                    body | {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None},
                    code_of=lambda got: max(
                        (partition.error_code for topic in got.topics for partition in topic.partitions), default=0
                    ),
                )
                is_stored = answer.code == 0
        await client.close()

    def _make_fault(self, fault: Fault) -> tuple[str, End]:
        return self._elect_uncleanly(fault) if fault.kind == UNCLEAN_ELECTION else super()._make_fault(fault)

    def _elect_uncleanly(self, fault: Fault) -> tuple[str, End]:
        """Force an unclean election: kill the only follower, let the leader commit alone, then swap which one is down."""
        image = self.image()
        state = None if image is None else image.partition(REWRITTEN, 0)
        if state is None or state.leader < 0:
            return "no unclean election", lambda: None
        leader, follower = (self.machines[one] for one in sorted(state.replicas, key=lambda one: one != state.leader))

        def swap() -> None:
            leader.kill()
            self.ensure_up(follower)

        def end() -> None:
            timer.cancel()
            self.ensure_up(leader)
            self.ensure_up(follower)

        follower.kill()
        timer = self.loop.call_later(ALONE_S[0] + (ALONE_S[1] - ALONE_S[0]) * fault.chance, swap)
        return f"node {leader.node_id} leads {REWRITTEN} without node {follower.node_id}", end

    async def _finish(self, workload: Workload, running: asyncio.Task[None], _clients: Process) -> None:
        await self._until(self._conditions.all_registered, START_WITHIN_S, "not all nodes of the source are back")
        async with asyncio.timeout(FINISH_WITHIN_S):
            await asyncio.gather(running, *self._beside)
            await self.loop.create_task(workload.flush(), context=self._clients.main.context.copy())
        await self.loop.create_task(workload.close(), context=self._clients.main.context.copy())
        await self._until(self._conditions.all_in_sync, IN_SYNC_WITHIN_S, "not all replicas of the source are in sync")
        self.note("the traffic has ended")
