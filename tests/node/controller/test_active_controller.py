"""Tests that `ActiveController` pipelines decisions, replies after their commit, and resets if a commit fails."""

import asyncio
from collections.abc import Callable
from typing import Any
from uuid import UUID

import pytest

from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES
from quorumlog.metadata.controller import ControllerConfig, ControllerResult
from quorumlog.metadata.image import Image
from quorumlog.metadata.replicas.requests import DescribeBalance
from quorumlog.metadata.requests import AllocateProducerIds, BrokerHeartbeat, CreateTopics, CreateTopicsReply, NewTopic, Request
from quorumlog.node.controller import active_controller
from quorumlog.node.controller.active_controller import ActiveController
from quorumlog.node.controller.answers import CommittedReply
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.raft.ports import ProposeOutcome
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import LoopClock, run, turns
from tests.metadata.given import image_of, wide
from tests.metadata.large import cluster, isr_change, moving_states, setting
from tests.node.controller.fake_quorum import FakeQuorum

SESSION_TIMEOUT_S = 2.0


class ControllerHarness:
    """A harness with an `ActiveController` in term 4, a fake quorum, and by default three live brokers."""

    def __init__(self, image: Image | None = None) -> None:
        self.cluster = ClusterView("test")
        self.cluster.publish(image or image_of(), None)
        self.quorum = FakeQuorum(self.cluster)
        ids = iter(range(1000, 2000))
        config = ControllerConfig(session_timeout_s=SESSION_TIMEOUT_S, leader_rebalance_interval_s=0, changes_at_once_max=3)
        quorum: Any = self.quorum
        self.controller = ActiveController(
            self.cluster,
            quorum,
            LoopClock(),
            config,
            new_uuid=lambda: UUID(int=next(ids)),
            quorum_heartbeat_s=0.1,
        )
        self.controller.activate(4)

    def submit(self, *names: str) -> asyncio.Task[CommittedReply]:
        request = CreateTopics(tuple(NewTopic(name, 1, 1) for name in names))
        return asyncio.get_running_loop().create_task(self.controller.submit(request))


def codes(task: asyncio.Task[CommittedReply]) -> list[ErrorCode]:
    reply = task.result().reply
    assert isinstance(reply, CreateTopicsReply)
    return [topic.error_code for topic in reply.topics]


def run_scenario(play: Callable[[ControllerHarness], Any], image: Image | None = None) -> None:
    async def main() -> None:
        harness = ControllerHarness(image)
        await play(harness)
        harness.controller.deactivate()
        await turns()

    run(main())


def test_an_answer_waits_for_its_commit() -> None:
    """The controller replies only after the decision is committed, and includes its metadata log index."""

    async def play(stage: ControllerHarness) -> None:
        task = stage.submit("a")
        await turns()
        assert not task.done()
        assert [term for _, _, term in stage.quorum.proposed] == [4]
        assert "a" not in stage.cluster.image.topics
        index = stage.quorum.commit()
        assert (await task).index == index
        assert codes(task) == [ErrorCode.none]
        assert "a" in stage.cluster.image.topics

    run_scenario(play)


def test_decisions_do_not_wait_for_each_other() -> None:
    """Two decisions are proposed without waiting, the second builds on the first, and replies follow commit order."""

    async def play(stage: ControllerHarness) -> None:
        first, second = stage.submit("a", "b"), stage.submit("b", "c")
        await turns()
        assert len(stage.quorum.proposed) == 2
        stage.quorum.commit()
        await turns()
        assert (first.done(), second.done()) == (True, False)
        stage.quorum.commit()
        await turns()
        assert codes(second) == [ErrorCode.topic_already_exists, ErrorCode.none]

    run_scenario(play)


def test_a_change_that_does_not_fit_into_the_log_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A decision larger than a log entry is refused, and has no effect on later decisions."""
    monkeypatch.setattr(active_controller, "COMMAND_BYTES_MAX", 100)

    async def play(stage: ControllerHarness) -> None:
        refused = stage.submit("a" * 200)
        await turns()
        with pytest.raises(ClusterError, match="at most 100 are allowed") as error:
            await refused
        assert error.value.code is ErrorCode.policy_violation
        task = stage.submit("b")
        await turns()
        stage.quorum.commit()
        await task
        assert list(stage.cluster.image.topics) == ["b"]

    run_scenario(play)


def test_a_refusal_waits_until_the_state_it_depends_on_is_committed() -> None:
    """TOPIC_ALREADY_EXISTS is returned only after the earlier creation of the topic is committed."""

    async def play(stage: ControllerHarness) -> None:
        first, second = stage.submit("a"), stage.submit("a")
        await turns()
        assert len(stage.quorum.proposed) == 1
        assert not second.done()
        stage.quorum.commit()
        await turns()
        assert codes(first) == [ErrorCode.none]
        assert codes(second) == [ErrorCode.topic_already_exists]

    run_scenario(play)


def test_a_request_that_is_refused_as_a_whole_changes_nothing() -> None:
    """A request with a stale broker epoch is refused immediately, and proposes nothing."""

    async def play(stage: ControllerHarness) -> None:
        with pytest.raises(ClusterError) as refused:
            await stage.controller.submit(AllocateProducerIds(node_id=1, broker_epoch=99))
        assert refused.value.code is ErrorCode.stale_broker_epoch
        assert stage.quorum.proposed == []

    run_scenario(play)


@pytest.mark.parametrize("outcome", [one for one in ProposeOutcome if one is not ProposeOutcome.COMMITTED])
def test_a_failed_proposal_fails_all_pending_requests(outcome: ProposeOutcome) -> None:
    """If a proposal fails, all pending requests get NOT_CONTROLLER, and the controller resets to committed state."""

    async def play(stage: ControllerHarness) -> None:
        tasks = [stage.submit("a"), stage.submit("b"), stage.submit("a")]
        await turns()
        stage.quorum.fail(outcome)
        await turns()
        for task in tasks:
            with pytest.raises(ClusterError) as refused:
                task.result()
            assert refused.value.code is ErrorCode.not_controller
        assert not stage.controller.is_active
        with pytest.raises(ClusterError):
            await stage.controller.submit(CreateTopics(()))
        stage.quorum.fail(outcome)
        await turns()
        assert stage.controller.is_active
        again = stage.submit("a", "b")
        await turns()
        stage.quorum.commit()
        await turns()
        assert codes(again) == [ErrorCode.none, ErrorCode.none]

    run_scenario(play)


def test_the_rebuilt_controller_includes_late_commits() -> None:
    """If one proposal fails and a later one commits, the rebuilt controller includes the committed change."""

    async def play(stage: ControllerHarness) -> None:
        tasks = [stage.submit("a"), stage.submit("b")]
        await turns()
        stage.quorum.fail()
        stage.quorum.commit()
        await turns()
        assert all(task.exception() is not None for task in tasks)
        again = stage.submit("a", "b")
        await turns()
        stage.quorum.commit()
        await turns()
        assert codes(again) == [ErrorCode.none, ErrorCode.topic_already_exists]

    run_scenario(play)


def test_a_deposed_controller_fails_its_pending_requests() -> None:
    """A deposed controller fails pending requests with NOT_CONTROLLER, and ignores late results of its proposals."""

    async def play(stage: ControllerHarness) -> None:
        task = stage.submit("a")
        await turns()
        stage.controller.deactivate()
        await turns()
        with pytest.raises(ClusterError) as refused:
            task.result()
        assert refused.value.code is ErrorCode.not_controller
        stage.quorum.fail()
        assert not stage.controller.is_active
        with pytest.raises(ClusterError):
            await stage.controller.submit(CreateTopics(()))
        stage.controller.activate(9)
        stage.submit("b")
        await turns()
        assert [term for _, _, term in stage.quorum.proposed] == [9]

    run_scenario(play)


def test_the_number_of_uncommitted_decisions_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """At the limit of uncommitted decisions, a request is throttled until an earlier decision commits."""
    monkeypatch.setattr(active_controller, "IN_FLIGHT_MAX", 3)

    async def play(stage: ControllerHarness) -> None:
        tasks = [stage.submit(name) for name in "abcd"]
        await turns()
        with pytest.raises(ClusterError) as refused:
            tasks[3].result()
        assert refused.value.code is ErrorCode.throttling_quota_exceeded
        stage.quorum.commit()
        await turns()
        again = stage.submit("d")
        await turns()
        assert len(stage.quorum.proposed) == 3
        for _ in range(3):
            stage.quorum.commit()
        await turns()
        assert codes(again) == [ErrorCode.none]

    run_scenario(play)


def test_the_timer_fences_silent_brokers() -> None:
    """The controller's timer fences silent brokers after the session timeout, without any request."""

    async def play(stage: ControllerHarness) -> None:
        await asyncio.sleep(SESSION_TIMEOUT_S - 0.1)
        while stage.quorum.proposed:
            stage.quorum.commit()
        assert fenced(stage.cluster.image) == []
        await asyncio.sleep(1.2)
        while stage.quorum.proposed:
            stage.quorum.commit()
        assert fenced(stage.cluster.image) == [1, 2, 3]

    run_scenario(play)


def test_a_timer_decision_is_proposed_before_leadership_can_be_lost() -> None:
    """A timer's decision is proposed in its own term, even if the controller is deposed right afterwards."""

    async def play(stage: ControllerHarness) -> None:
        controller: Any = stage.controller._controller
        decide = controller.tick

        def decide_and_be_deposed(*arguments: Any) -> ControllerResult:
            decision: ControllerResult = decide(*arguments)
            if decision.records:
                asyncio.get_running_loop().call_soon(stage.controller.deactivate)
            return decision

        controller.tick = decide_and_be_deposed
        await asyncio.sleep(SESSION_TIMEOUT_S + 1.2)
        assert [term for _, _, term in stage.quorum.proposed] == [4]
        assert not stage.controller.is_active

    run_scenario(play)


def test_a_process_that_is_gone_is_fenced_without_waiting() -> None:
    """The report of a dead process fences that broker at once, but only while the controller is active."""

    async def play(stage: ControllerHarness) -> None:
        gone = asyncio.create_task(stage.controller.on_process_gone(2))
        await turns()
        stage.quorum.commit()
        await gone
        assert fenced(stage.cluster.image) == [2]
        stage.controller.deactivate()
        await stage.controller.on_process_gone(1)
        assert stage.quorum.proposed == []

    run_scenario(play)


def fenced(image: Image) -> list[int]:
    return sorted(node for node, broker in image.brokers.items() if broker.fenced)


@pytest.mark.parametrize("loses_a_part", [False, True])
def test_the_parts_of_a_fail_over_are_proposed_one_at_a_time(loses_a_part: bool) -> None:
    """A large failover is proposed part by part, with other requests in between, and a failed part is redone."""

    async def play(stage: ControllerHarness) -> None:
        gone = asyncio.create_task(stage.controller.on_process_gone(1))
        created = stage.submit("a")
        await turns()
        stage.quorum.commit()
        stage.quorum.commit()
        await created
        assert codes(created) == [ErrorCode.none]
        if loses_a_part:
            stage.quorum.fail()
            await asyncio.sleep(0.1)
        for _ in range(3):
            assert len(stage.quorum.proposed) == 1
            stage.quorum.commit()
        assert not stage.quorum.proposed
        assert {one.isr for one in stage.cluster.image.topics["events"].partitions.values()} == {(2, 3)}
        await gone

    run_scenario(play, wide())


def test_only_late_or_first_heartbeats_get_an_urgent_read_barrier() -> None:
    """A late or first heartbeat gets an urgent read barrier, since its broker may refuse clients until the reply."""

    async def play(stage: ControllerHarness) -> None:
        heartbeat = BrokerHeartbeat(node_id=1, broker_epoch=1, caught_up=True, want_shutdown=False)
        for pause_s in (0.0, 0.3, 0.6, 0.3):
            await asyncio.sleep(pause_s)
            await stage.controller.submit(heartbeat)
        stage.controller.deactivate()
        stage.controller.activate(5)
        await stage.controller.submit(heartbeat)
        assert stage.quorum.urgent == [True, False, True, False, True]

    run_scenario(play)


def test_heartbeats_that_arrived_during_a_short_stall_are_read_before_sessions_end(monkeypatch) -> None:
    async def play(stage: ControllerHarness) -> None:
        await asyncio.sleep(0.9 * SESSION_TIMEOUT_S)
        now = LoopClock.now
        monkeypatch.setattr(LoopClock, "now", lambda clock: now(clock) + 0.3)
        await asyncio.sleep(0.1 * SESSION_TIMEOUT_S + 0.001)
        assert stage.quorum.proposed == []
        for node_id in (1, 2):
            epoch = stage.cluster.image.brokers[node_id].broker_epoch
            await stage.controller.submit(BrokerHeartbeat(node_id, epoch, caught_up=True, want_shutdown=False))
        await asyncio.sleep(0.02)
        stage.quorum.commit()
        assert [stage.cluster.image.is_live(one) for one in (1, 2, 3)] == [True, True, False]

    run_scenario(play)


def test_a_description_of_the_balance_lets_other_requests_pass_and_is_shared() -> None:
    async def play(stage: ControllerHarness) -> None:
        first = asyncio.create_task(stage.controller.submit(DescribeBalance()))
        await turns()
        creation = stage.submit("a")
        await turns()
        stage.quorum.commit()
        later = [asyncio.create_task(stage.controller.submit(DescribeBalance())) for _ in range(2)]
        await turns()
        assert creation.done() and not first.done()
        replies = [answer.reply for answer in await asyncio.gather(first, *later)]
        assert [sum(load.replicas for load in reply.before) for reply in replies] == [3000, 3001, 3001]
        assert replies[1] is replies[2]

    run_scenario(play, cluster(3, (1000, (1, 2, 3))))


def test_a_description_fails_if_the_controller_is_dropped_meanwhile() -> None:
    async def play(stage: ControllerHarness) -> None:
        description = asyncio.create_task(stage.controller.submit(DescribeBalance()))
        await turns()
        stage.controller.deactivate()
        stage.controller.activate(5)
        with pytest.raises(ClusterError) as refused:
            await description
        assert refused.value.code is ErrorCode.not_controller

    run_scenario(play, cluster(3, (1000, (1, 2, 3))))


def test_the_end_of_a_move_advances_the_timer() -> None:
    async def play(stage: ControllerHarness) -> None:
        async def commit(request: Request) -> None:
            task = asyncio.create_task(stage.controller.submit(request))
            await turns()
            await asyncio.sleep(2 * active_controller.TICK_PAUSE_S)
            while stage.quorum.proposed:
                stage.quorum.commit()
            await task

        await asyncio.sleep(0.1)
        await commit(setting(DECOMMISSIONED_NODES, "1"))
        first, *_ = begun = moving_states(stage.cluster.image)
        await commit(isr_change(stage.cluster.image, first, first.replicas))
        assert len(begun) == len(moving_states(stage.cluster.image)) == 10
        assert first not in moving_states(stage.cluster.image)

    run_scenario(play, cluster(4, (20, (1, 2, 3))))
