"""Keeps in touch with a mirror's source, also after the mirror has ended: to fence it, and to name its remaining clients."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import replace

from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import ENDED, MirrorConfig
from quorumlog.metadata.pairs import is_superseded
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.pairs import FormerSource, Pairing, SourceWatchReport

from ..feature import NodeParts
from .cycle import CopiedEnds, SyncCycle
from .pairing import exchange_roles
from .source import Dialer, SourceCluster, SourceError, SourceReplaced
from .stragglers import find_members, find_surplus, promoted_topics

logger = logging.getLogger(__name__)


ROLES_INTERVAL_S = 1.0  # an old primary that returns accepts records for about so long
STRAGGLERS_INTERVAL_S = 5.0
CYCLE_TIMEOUT_S = 15.0
QUESTION_TIMEOUT_S = 8.0
GROUPS_MAX = 100  # in a report
FAILURES = (SourceError, ClusterError, PeerGone, TimeoutError)


class SourceWatch:
    """The loops in which the controller's node exchanges roles with a mirror's source, and looks for stragglers there.

    Each node has one for each mirror, as long as none of its settings changes.
    """

    def __init__(
        self, name: str, config: MirrorConfig, parts: NodeParts, dialer: Dialer, ends: Callable[[], Awaitable[CopiedEnds]]
    ) -> None:
        self._name = name
        self._config = config
        self._parts = parts
        self._dialer = dialer
        self._ends = ends
        self._report = SourceWatchReport()

    @property
    def report(self) -> SourceWatchReport | None:
        """The last findings, or None if another node is the controller."""
        return self._report if self._parts.is_controller() else None

    async def ask[T](self, question: Callable[[SyncCycle], Awaitable[T]]) -> T:
        """Answer an operator's question about the source over new connections. Raises ClusterError if the source fails."""
        with closing(SourceCluster(self._config, self._dialer)) as source:
            try:
                async with asyncio.timeout(QUESTION_TIMEOUT_S):
                    return await question(self._new_cycle(source))
            except FAILURES as error:
                reason = f"the source of mirror {self._name}: {str(error) or 'no response in time'}"
                raise ClusterError(ErrorCode.broker_not_available, reason) from error

    async def exchange_roles(self) -> None:
        """Exchange roles with a standby's primary at intervals, until cancelled."""
        is_first = True

        async def exchange(cycle: SyncCycle) -> None:
            nonlocal is_first
            if is_superseded(cycle.image, self._name):
                self._report = replace(self._report, pairing=None)
                return
            former = self._report.former_source
            self._note_pairing(await exchange_roles(cycle, former.surplus if former else None, is_first=is_first))
            is_first = False

        def on_failure(error: Exception) -> None:
            last = self._report.pairing or Pairing(works=False)  # a failover needs to know if its fence is bound to fail
            is_replaced = isinstance(error, SourceReplaced)
            self._note_pairing(
                Pairing(False, why_no_fence=last.why_no_fence, could_pair=last.could_pair, is_replaced=is_replaced)
            )

        if self._config.standby:
            await self._repeat(exchange, ROLES_INTERVAL_S, on_failure)

    async def look_for_stragglers(self) -> None:
        """Look at intervals for clients that use promoted topics at the source, until cancelled.

        A source that does not respond keeps its last surplus, because those records are still missing here.
        """

        async def look(cycle: SyncCycle) -> None:
            promoted = await promoted_topics(cycle)
            former = replace(
                self._report.former_source or FormerSource(),
                surplus=await find_surplus(cycle, promoted.forks),
                has_taken_back=promoted.are_taken_back,
            )
            self._report = replace(self._report, former_source=former)
            groups = sorted(await find_members(cycle, promoted.forks))[:GROUPS_MAX]
            self._report = replace(self._report, former_source=replace(former, groups=groups))

        def on_failure(error: Exception) -> None:
            former = None if isinstance(error, SourceReplaced) else self._report.former_source
            self._report = replace(self._report, former_source=None if former is None else replace(former, groups=()))

        if self._config.state == ENDED or self._config.topics_ended:
            await self._repeat(look, STRAGGLERS_INTERVAL_S, on_failure)

    async def _repeat(
        self, step: Callable[[SyncCycle], Awaitable[None]], interval_s: float, on_failure: Callable[[Exception], None]
    ) -> None:
        """Run a step at intervals while this node is the controller."""
        with closing(SourceCluster(self._config, self._dialer)) as source:
            while True:
                try:
                    if self._parts.is_controller():
                        async with asyncio.timeout(CYCLE_TIMEOUT_S):
                            await step(self._new_cycle(source))
                    else:
                        source.close()
                        self._report = SourceWatchReport()
                except FAILURES as error:
                    logger.debug("mirror %s: its source cannot be watched: %s", self._name, error)
                    source.close()
                    source.distrust_contact()
                    on_failure(error)
                await sleep(interval_s)

    def _new_cycle(self, source: SourceCluster) -> SyncCycle:
        return SyncCycle(self._name, self._config, self._parts, source, self._ends)

    def _note_pairing(self, pairing: Pairing) -> None:
        old = self._report.pairing
        if pairing.state is not None and pairing.state.fences and (old is None or old.state is not pairing.state):
            logger.info("mirror %s: its source is fenced", self._name)
        self._report = replace(self._report, pairing=pairing)
