"""Tests of the ISR proposals and damage reports that a node sends to the controller."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest
from msgspec import structs

from quorumlog.metadata.image import Evidence, Symptom
from quorumlog.metadata.records import PartitionChange
from quorumlog.metadata.requests import AlterIsr, AlterIsrReply, IsrResult, ReportDamage, ReportDamageReply
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.replication.isr_updates import IsrUpdates
from quorumlog.node.replication.schedule import ChangedPartitions
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import LoopClock, run
from tests.metadata.given import broker_record, image_of, state

INTERVAL_S = 0.1
TOPIC_ID = UUID(int=0x70)


@dataclass(eq=False)
class FakePartition:
    """A fake partition that requests the ISR in `wanted` until that ISR has been proposed."""

    index: int
    role: ReplicaRole = ReplicaRole.LEADER
    isr: tuple[int, ...] = (1, 2)
    replicas: tuple[int, ...] = (1, 2, 3)
    wanted: tuple[int, ...] | None = None
    proposed: list[tuple[int, ...]] = field(default_factory=list)
    refused: int = 0
    is_retired: bool = False
    leader_epoch: int = 4
    partition_epoch: int = 8
    topic_id: UUID = TOPIC_ID
    damage: Damage | None = None
    min_insync_replicas: int = 2
    log_end_offset: int = 0
    complete: tuple[int, ...] = ()
    checks: int = 0
    awaits_proposed_member: bool = False

    @property
    def tp(self) -> TopicPartition:
        return TopicPartition("events", self.index)

    @property
    def leader(self) -> FakePartition:
        return self

    status = replica = leader

    def replicas_with(self, _offset: int) -> tuple[int, ...]:
        self.checks += 1
        return self.complete

    def isr_wanted(self, _now: float) -> tuple[int, ...] | None:
        return self.wanted

    def isr_proposed(self, isr: tuple[int, ...], _now: float) -> None:
        self.proposed.append(isr)
        self.wanted = None

    def nearly_caught_up_followers(self, _now: float) -> list[int]:
        return []

    def isr_refused(self) -> None:
        self.refused += 1


class FakeController:
    """A fake controller that records requests, and accepts each ISR unless an error is configured."""

    def __init__(self) -> None:
        self.requests: list[Any] = []
        self.unreachable = False
        self.code = ErrorCode.none
        self.excluded = True

    async def request(self, request: Any, *, timeout_s: float) -> Any:
        self.requests.append(request)
        await asyncio.sleep(0.01)
        if self.unreachable:
            raise ClusterError(ErrorCode.request_timed_out, f"nobody within {timeout_s}")
        if isinstance(request, ReportDamage):
            return ReportDamageReply(self.excluded, state((1, 2, 3)))
        assert isinstance(request, AlterIsr)
        return AlterIsrReply(tuple(self._result(one) for one in request.partitions))

    def _result(self, one: Any) -> IsrResult:
        accepted = self.code is ErrorCode.none
        return IsrResult(one.topic_id, one.partition, self.code, "so", state((1, 2, 3), isr=one.new_isr) if accepted else None)


class IsrHarness:
    """The `IsrUpdates` of node 1 in broker epoch 7, with three fake partitions and a fake controller."""

    def __init__(self) -> None:
        self.partitions = [FakePartition(index) for index in range(3)]
        self.controller = FakeController()
        self.cluster = ClusterView("test")
        self.cluster.publish(image_of(), None)
        self.session = SimpleNamespace(broker_epoch=7)
        self.fatal: list[BaseException] = []
        self.told_again: list[Any] = []
        by_id = {(TOPIC_ID, one.index): one for one in self.partitions}
        replicas: Any = SimpleNamespace(
            node_id=1, by_id=by_id, repairs=SimpleNamespace(unreported={}, postponed=set(), on_refused=self.told_again.append)
        )
        self.performed: list[FakePartition] = []
        replicas.effects = SimpleNamespace(perform=self.performed.append, subscribe=lambda _listener: None)
        self.changes = ChangedPartitions(replicas, LoopClock(), part_size=1_000)
        leaders: Any = SimpleNamespace(broker_epoch_of=lambda _partition, node: 100 + node)
        controller: Any = self.controller
        session: Any = self.session
        self.replicas = replicas
        tasks = Tasks(self.fatal.append)
        self.updates = IsrUpdates(
            replicas, self.changes, leaders, self.cluster, controller, session, LoopClock(), tasks, interval_s=INTERVAL_S
        )
        self.updates.start()

    @property
    def proposals(self) -> list[list[tuple[int, tuple[int, ...]]]]:
        """The proposed (partition, ISR) pairs, as one list per AlterIsr request."""
        asked = [one for one in self.controller.requests if isinstance(one, AlterIsr)]
        return [[(one.partition, one.new_isr) for one in request.partitions] for request in asked]


def run_scenario(script: Callable[[IsrHarness], Awaitable[None]]) -> None:
    async def main() -> None:
        harness = IsrHarness()
        await script(harness)
        await harness.updates.close()
        assert not harness.fatal

    run(main())


def test_all_isr_proposals_are_sent_in_one_request() -> None:
    """One request carries all ISR proposals with their epochs, and omits the partitions that the node follows."""

    async def script(stage: IsrHarness) -> None:
        stage.partitions[0].wanted = (1, 2, 3)
        stage.partitions[1].wanted = (1, 3)
        stage.partitions[1].status.role = ReplicaRole.FOLLOWER
        stage.partitions[2].wanted = (1,)
        await asyncio.sleep(1)
        assert stage.proposals == [[(0, (1, 2, 3)), (2, (1,))]]
        (request,) = stage.controller.requests
        assert (request.node_id, request.broker_epoch) == (1, 7)
        first = request.partitions[0]
        assert (first.leader_epoch, first.partition_epoch, first.broker_epochs) == (4, 8, (7, 102, 103))
        assert stage.partitions[0].proposed == [(1, 2, 3)]
        assert stage.partitions[1].proposed == []

    run_scenario(script)


def test_an_ineligible_broker_is_not_proposed_for_the_isr() -> None:
    """A fenced or unknown broker is not proposed for the ISR until it is live."""

    async def script(stage: IsrHarness) -> None:
        stage.cluster.publish(image_of([1, 2, broker_record(3, 3, fenced=True)]), None)
        stage.partitions[0].wanted = (1, 2, 3)
        stage.partitions[1].wanted = (1, 2, 9)
        stage.partitions[2].wanted = (1,)
        await asyncio.sleep(0.5)
        assert stage.proposals == [[(2, (1,))]]
        stage.cluster.publish(image_of(), None)
        await asyncio.sleep(0.5)
        assert stage.proposals[1:] == [[(0, (1, 2, 3))]]

    run_scenario(script)


def test_no_isr_is_proposed_before_the_node_is_registered() -> None:
    """An unregistered node sends no ISR proposal, because the controller would reject it."""

    async def script(stage: IsrHarness) -> None:
        stage.session.broker_epoch = -1
        stage.partitions[0].wanted = (1,)
        await asyncio.sleep(1)
        assert stage.controller.requests == []
        stage.session.broker_epoch = 8
        await asyncio.sleep(0.5)
        assert stage.controller.requests[0].broker_epoch == 8

    run_scenario(script)


@pytest.mark.parametrize(
    ("code", "refused"),
    [
        (ErrorCode.ineligible_replica, 1),
        (ErrorCode.invalid_request, 1),
        (ErrorCode.fenced_leader_epoch, 0),
        (ErrorCode.invalid_update_version, 0),
    ],
)
def test_only_a_final_rejection_withdraws_an_isr_proposal(code: ErrorCode, refused: int) -> None:
    """A stale-epoch error leaves an ISR proposal pending, because an earlier attempt may have been committed."""

    async def script(stage: IsrHarness) -> None:
        stage.controller.code = code
        stage.partitions[0].wanted = (1, 2, 3)
        await asyncio.sleep(0.5)
        assert stage.partitions[0].refused == len(stage.performed) == refused

    run_scenario(script)


def test_a_timeout_does_not_count_as_a_rejection() -> None:
    """An ISR proposal that times out may still be committed, so it stays pending until the partition repeats it."""

    async def script(stage: IsrHarness) -> None:
        stage.controller.unreachable = True
        stage.partitions[0].wanted = (1, 2, 3)
        await asyncio.sleep(0.5)
        assert (stage.partitions[0].refused, len(stage.proposals)) == (0, 1)
        stage.controller.unreachable = False
        stage.partitions[0].wanted = (1, 2, 3)
        await asyncio.sleep(0.5)
        assert len(stage.proposals) == 2

    run_scenario(script)


def test_the_current_isr_is_proposed_to_withdraw_a_proposal_of_a_fenced_node() -> None:
    async def script(stage: IsrHarness) -> None:
        stage.cluster.publish(image_of([1, 2, broker_record(3, 3, fenced=True)]), None)
        partition = stage.partitions[0]
        partition.wanted = partition.complete = (1, 2)
        partition.awaits_proposed_member = True
        await asyncio.sleep(0.5)
        assert stage.proposals == [[(0, (1, 2))]]

    run_scenario(script)


def test_the_number_of_proposals_per_request_is_limited() -> None:
    """ISR proposals beyond the limit of one request are sent in the next request."""

    async def script(stage: IsrHarness) -> None:
        stage.changes.part_size = 2
        for partition in stage.partitions:
            partition.wanted = (1,)
        await asyncio.sleep(1)
        assert [len(request) for request in stage.proposals] == [2, 1]

    run_scenario(script)


@pytest.mark.parametrize(("partitions", "rounds"), [(499, 1), (1_000, 3), (20_000, 10)])
def test_many_partitions_are_searched_less_often(partitions: int, rounds: int) -> None:
    """With more partitions, scans for ISR changes skip more rounds, except after a scan that found a change."""

    async def script(stage: IsrHarness) -> None:
        stage.replicas.by_id.update({(TOPIC_ID, index): FakePartition(index) for index in range(3, partitions)})
        stage.changes.note_all()
        await asyncio.sleep(1.5 * INTERVAL_S)
        stage.partitions[0].wanted = (1,)
        await asyncio.sleep((rounds - 1) * INTERVAL_S)
        assert stage.proposals == []
        await asyncio.sleep(INTERVAL_S)
        stage.partitions[1].wanted = (1,)
        await asyncio.sleep(INTERVAL_S)
        assert stage.proposals == [[(0, (1,))], [(1, (1,))]]

    run_scenario(script)


def test_no_round_is_skipped_after_the_state_of_a_broker_has_changed() -> None:
    """A broker that returns is proposed for the ISR in the next round, instead of up to ten rounds later."""

    async def script(stage: IsrHarness) -> None:
        stage.replicas.by_id.update({(TOPIC_ID, index): FakePartition(index) for index in range(3, 5_000)})
        stage.changes.note_all()
        stage.cluster.publish(image_of([1, 2, broker_record(3, 3, fenced=True)]), None)
        stage.partitions[0].wanted = (1, 2, 3)
        await asyncio.sleep(2.5 * INTERVAL_S)
        assert stage.proposals == []
        stage.cluster.publish(image_of(), None)
        await asyncio.sleep(INTERVAL_S)
        assert stage.proposals == [[(0, (1, 2, 3))]]

    run_scenario(script)


def test_a_node_on_probation_joins_only_an_isr_that_needs_it() -> None:
    async def script(stage: IsrHarness) -> None:
        slow = structs.replace(broker_record(3, 3), probation=Evidence(1, Symptom.ACKNOWLEDGMENTS, 250, 50))
        stage.cluster.publish(image_of((1, 2, slow), [state((1, 2, 3), partition=index) for index in range(3)]), None)
        whole, shrunk, shrinking = stage.partitions
        shrunk.isr = (1,)
        whole.wanted, shrunk.wanted, shrinking.wanted = (1, 2, 3), (1, 3), (1, 3)
        await asyncio.sleep(5 * INTERVAL_S)
        assert stage.proposals == [[(1, (1, 3)), (2, (1, 3))]]
        stage.updates.on_full(whole)
        await asyncio.sleep(2 * INTERVAL_S)
        assert stage.proposals[1:] == [[(0, (1, 2, 3))]]

    run_scenario(script)


@pytest.mark.parametrize("cause", ["a batch", "another set", "a node returns"])
def test_a_settled_partition_is_checked_only_after_a_change(cause: str) -> None:
    """An idle partition's ISR is checked again only after a change, even while one of its replicas is down.

    The check comes no later than if the rounds had continued.
    """

    async def script(stage: IsrHarness) -> None:
        stage.cluster.publish(image_of([1, 2, broker_record(3, 3, fenced=True)], [state((1, 2, 3))]), None)
        for partition in stage.partitions:
            partition.complete = (1, 2)
        await asyncio.sleep(100.8 * INTERVAL_S)
        first = stage.partitions[0]
        assert first.checks == 1
        if cause == "a batch":
            stage.changes.note(first)
        elif cause == "another set":
            stage.cluster.publish(stage.cluster.image, (PartitionChange(TOPIC_ID, 0, partition_epoch=9, isr=(1,)),))
        else:
            stage.cluster.publish(image_of(), ())
        await asyncio.sleep(0.3 * INTERVAL_S)
        assert first.checks == 2

    run_scenario(script)
