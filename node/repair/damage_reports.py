"""Reports damaged replicas to the controller, and runs the timers of their health (`partitions/repair/health.py`)."""

import asyncio
import logging
from collections.abc import Iterator
from dataclasses import dataclass

from quorumlog.host.sleep import sleep
from quorumlog.metadata.requests import ReportDamage, ReportDamageReply
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.repair.health import WAITS_S, DamageKind, Event, Health
from quorumlog.partitions.results import Damage
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding
from quorumlog.wire.wording import counted

from ..controller.broker_session import BrokerSession
from ..controller.client import ControllerClient
from ..replication.effects import Effects, PartitionListener

logger = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 3.0
RETRY_PAUSE_S = 0.1


@dataclass(slots=True)
class _Seen:
    """The health of a damaged replica when it was last looked at, and the timer of that state."""

    health: Health
    timer: asyncio.TimerHandle | None = None
    logged: Damage | None = None


class DamageReports(PartitionListener):
    """The damaged replicas of this node, and the task that reports them. The node owns it, and runs it."""

    def __init__(self, effects: Effects) -> None:
        self._effects = effects
        self._damaged: dict[Partition, _Seen] = {}
        self._has_unreported = asyncio.Event()
        effects.subscribe(self)

    @property
    def is_pending(self) -> bool:
        """Whether the controller has yet to learn of a damaged replica, and could therefore elect it."""
        return any(partition.status.health in (Health.PATCHING, Health.UNREPORTED) for partition in self._damaged)

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding if this node leads damaged partitions, which it does if no other replica is complete."""
        count = sum(partition.damage is not None and partition.role is ReplicaRole.LEADER for partition in self._damaged)
        if count:
            yield Check.DAMAGED_LEADER.finding(
                f"{THIS_NODE} leads {counted(count, 'damaged partition')}, without a complete replica; its log has the names"
            )

    def on_damaged(self, partition: Partition) -> None:
        status = partition.status
        if status.is_retired:
            return
        if status.may_miss_comparison:
            partition.follower.note_missed_comparison(partition.leader_epoch)
        seen = self._damaged.setdefault(partition, _Seen(Health.HEALTHY))
        if seen.health is not status.health:
            seen.health = status.health
            self._restart_timer(partition, seen)
        if seen.logged != status.damage:
            seen.logged = status.damage
            _log_damage(partition)
        if status.health is Health.UNREPORTED:
            self._has_unreported.set()

    def on_role_changed(self, partition: Partition) -> None:
        if partition.status.is_retired or partition.damage is None:
            self._forget(partition)

    def follow_again(self, partition: Partition) -> None:
        if partition.damage is None:
            self._forget(partition)

    async def run(self, controller: ControllerClient, session: BrokerSession) -> None:
        """Report each replica whose health asks for it, until cancelled."""
        while True:
            await self._has_unreported.wait()
            self._has_unreported.clear()
            try:
                for partition in list(self._damaged):
                    await self._report(partition, controller, session)
            except ClusterError as error:
                logger.info("damage is not reported now: %s", error)
                self._has_unreported.set()
                await sleep(RETRY_PAUSE_S)

    def close(self) -> None:
        for partition in list(self._damaged):
            self._forget(partition)

    async def _report(self, partition: Partition, controller: ControllerClient, session: BrokerSession) -> None:
        """Report the replica's damage if that is due. Raises ClusterError."""
        status = partition.status
        damage = status.damage
        if damage is None or status.health is not Health.UNREPORTED or status.is_retired:
            return
        torn_tail = status.torn_tail(partition.log.epochs.latest)
        report = ReportDamage(partition.node_id, session.broker_epoch, partition.topic_id, partition.tp.partition, torn_tail)
        reply = await controller.request(report, timeout_s=REQUEST_TIMEOUT_S)
        assert isinstance(reply, ReportDamageReply)
        if status.is_retired or status.damage != damage:
            return
        if not reply.excluded and damage.is_certain:
            logger.error("%s: damaged, and no other replica has what is committed; it is not repaired yet", partition.tp)
        self._on_event(partition, Event.REPORT_ANSWERED)

    def _on_event(self, partition: Partition, event: Event) -> None:
        partition.status.on_event(event)
        self._effects.perform(partition)

    def _restart_timer(self, partition: Partition, seen: _Seen) -> None:
        if seen.timer is not None:
            seen.timer.cancel()
        if seen.health in WAITS_S:
            seen.timer = asyncio.get_running_loop().call_later(WAITS_S[seen.health], self._on_event, partition, Event.WAIT_OVER)

    def _forget(self, partition: Partition) -> None:
        seen = self._damaged.pop(partition, None)
        if seen is not None and seen.timer is not None:
            seen.timer.cancel()


def _log_damage(partition: Partition) -> None:
    """Log new damage. A torn tail outside the ISR and the ELR is usual after a power cut; only its truncation is logged."""
    damage = partition.damage
    assert damage is not None, partition.tp
    if damage.kind is DamageKind.OUTDATED:
        logger.warning("%s is copied again: %s", partition.tp, damage.reason)
    elif partition.status.health not in (Health.EXCLUDED, Health.CLEARED):
        problem = "is damaged at" if damage.is_certain else "may have lost records from"
        logger.error("%s %s offset %s: %s", partition.tp, problem, damage.offset, damage.reason)
