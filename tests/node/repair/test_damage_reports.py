"""Tests when and how a node reports its damaged replicas to the controller."""

import asyncio
from types import SimpleNamespace

from quorumlog.metadata.image import Image, TornTail
from quorumlog.metadata.requests import ReportDamage, ReportDamageReply
from quorumlog.node.repair.damage_reports import DamageReports
from quorumlog.partitions.repair.health import WAITS_S, DamageKind, Health
from quorumlog.partitions.results import CommittedRecord, Damage
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run
from tests.node.replication.single_node import NOW, TP, image_of, make_replicas


class Stage:
    """One replica on node 1, and a controller that notes its reports and leaves it in the ELR."""

    def __init__(self):
        self.replicas = make_replicas()
        self.reports = DamageReports(self.replicas.effects)
        self.requests = []
        self.is_reachable = True
        self.delay_s = 0
        self.show(leader=-1, leader_epoch=6, isr=(), elr=(1, 2))
        self.partition = self.replicas.partitions[TP]

    def show(self, **state):
        self.replicas.on_image(Image("c"), image_of(NOW, **state), None)

    def find(self, damage):
        self.partition.status.note_damage(damage)
        self.replicas.effects.perform(self.partition)

    async def request(self, request, timeout_s):
        self.requests.append(request)
        await asyncio.sleep(self.delay_s)
        if not self.is_reachable:
            raise ClusterError(ErrorCode.request_timed_out, "no controller answers")
        return ReportDamageReply(excluded=False, state=self.partition.status.state)


def play(script):
    async def main():
        stage = Stage()
        task = asyncio.create_task(stage.reports.run(stage, SimpleNamespace(broker_epoch=7)))
        await script(stage)
        task.cancel()
        await stage.replicas.close()
        stage.reports.close()

    run(main())


def test_a_log_with_a_hole_competes_with_its_last_committed_record_until_it_leads():
    """A leader's report of a torn tail would start another election."""

    async def script(stage):
        stage.find(Damage(0, "zeros", DamageKind.JOURNAL_HOLE, CommittedRecord(leader_epoch=3, offset=99)))
        await asyncio.sleep(1)
        stage.show(leader=1, leader_epoch=7, isr=(1,))
        await asyncio.sleep(WAITS_S[Health.REPORTED])
        assert [request.torn_tail for request in stage.requests] == [TornTail(1, 3, 99), None]

    play(script)


def test_a_report_is_sent_until_it_is_answered_and_repeated_while_the_replica_counts_as_complete():
    async def script(stage):
        stage.is_reachable = False
        stage.find(Damage(0, "rotten"))
        await asyncio.sleep(0.5)
        assert len(stage.requests) > 1 and stage.reports.is_pending
        stage.is_reachable = True
        await asyncio.sleep(0.5)
        assert stage.requests[-1] == ReportDamage(1, 7, stage.partition.topic_id, 0) and not stage.reports.is_pending
        stage.requests.clear()
        await asyncio.sleep(WAITS_S[Health.REPORTED] - 1)
        assert stage.requests == []
        await asyncio.sleep(2)
        assert len(stage.requests) == 1
        stage.show(leader=2, leader_epoch=7, isr=(2,))
        await asyncio.sleep(100)
        assert len(stage.requests) == 1

    play(script)


def test_the_damage_of_a_deleted_partition_is_not_reported():
    async def script(stage):
        stage.find(Damage(0, "rotten"))
        stage.replicas.on_image(Image("c"), Image("c"), None)
        await asyncio.sleep(100)
        assert (stage.requests, stage.reports.is_pending) == ([], False)

    play(script)


def test_damage_that_is_found_during_a_report_gets_its_own():
    async def script(stage):
        stage.delay_s = 1
        stage.find(Damage(5, "zeros", DamageKind.TORN_TAIL))
        await asyncio.sleep(0.5)
        stage.find(Damage(0, "rotten"))
        await asyncio.sleep(2)
        assert [request.torn_tail is None for request in stage.requests] == [False, True]

    play(script)


def test_the_answer_for_a_deleted_partition_is_ignored():
    async def script(stage):
        stage.delay_s = 1
        stage.find(Damage(0, "rotten"))
        await asyncio.sleep(0.5)
        stage.replicas.on_image(Image("c"), Image("c"), None)
        await asyncio.sleep(2)
        assert stage.partition.status.health is Health.UNREPORTED

    play(script)
