"""Copies a mirror's state other than records at intervals, with one step for each kind of state that is declared as carried.

The controller's node copies what is in the metadata. Each node copies the positions of the groups that it coordinates.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from functools import partial
from typing import NamedTuple

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import MirrorConfig
from quorumlog.metadata.features import core, shares, tenants
from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome, StateKind

from ..feature import NodeParts
from .acls import copy_acls
from .cut_follower import CutFollower
from .cycle import CopiedEnds, SyncCycle
from .led import MISSING_RECORDS_GRACE_S
from .offsets import ConsumerOffsets, SharePositions
from .omissions import OmissionFinder
from .pinning import SourcePin
from .quotas import copy_quotas
from .resources import copy_group_settings, copy_subscriptions, copy_tenants
from .source import Dialer, SourceCluster, SourceUnrecognized
from .topics import copy_topics
from .users import compare_users

logger = logging.getLogger(__name__)

DIFFERENCES_MAX = 1_000


class SyncStep(NamedTuple):
    """One step of a mirror's sync, which copies one kind of state, such as topics or ACLs."""

    subject: str  # names the state in messages about problems
    is_selected: bool  # the mirror's settings include this state
    copy: Callable[[SyncCycle], Awaitable[None]]
    is_on_each_node: bool = False  # otherwise it runs only on the controller's node


class Sync:
    """The loop that periodically copies a mirror's topics, settings, ACLs and group offsets from the source.

    It lives as long as the mirror runs with the same settings.
    """

    def __init__(
        self,
        name: str,
        config: MirrorConfig,
        parts: NodeParts,
        dialer: Dialer,
        ends: Callable[[str], Awaitable[CopiedEnds]],
        cuts: CutFollower,
    ) -> None:
        self._name = name
        self._config = config
        self._parts = parts
        self._ends = partial(ends, name)
        self._source = SourceCluster(config, dialer)
        self._pin = SourcePin(name, parts)
        self._omission_finder = OmissionFinder()
        self._positions = offsets, positions = ConsumerOffsets(cuts), SharePositions()
        has_groups = bool(config.groups_pattern)
        self.steps: Mapping[StateKind, SyncStep] = {
            core.TOPICS: SyncStep("the topics", True, copy_topics),
            core.ACLS: SyncStep("the ACLs", config.acls or config.rules, copy_acls),
            core.QUOTAS: SyncStep("the quotas", config.rules, copy_quotas),
            core.GROUP_SETTINGS: SyncStep("the settings of groups", has_groups, copy_group_settings),
            core.GROUP_OFFSETS: SyncStep("the groups", has_groups, offsets.copy, is_on_each_node=True),
            shares.SHARE_POSITIONS: SyncStep("the share groups", has_groups, positions.copy, is_on_each_node=True),
            shares.SUBSCRIPTION_STATE: SyncStep("the subscriptions", has_groups, copy_subscriptions),
            tenants.TENANT_STATE: SyncStep("the tenants", config.rules, copy_tenants),
        }
        self.problems: list[str] = []  # of the last cycle
        self.source_change: str | None = None  # why the last cycle took the source for another cluster
        self._changed_at: float | None = None  # since when each cycle has done so
        # From the last cycle without a problem; other cycles may have missed parts of the source.
        self.differences: list[str] = []
        self.omissions: list[str] = []
        self.kept_settings: list[str] = []
        self.metadata_differences = 0
        self.synced_at: float | None = None  # when that cycle began
        self.positions_at: float | None = None  # when the group positions were read that were copied by the end of that cycle

    async def run(self) -> None:
        """Run cycles of the sync, with a pause of the configured interval between them, until cancelled."""
        with closing(self._source):
            while True:
                self._conclude(await self._run_cycle())
                await sleep(self._config.sync_interval_ms / 1000)

    async def _run_cycle(self) -> SyncCycle:
        """Run each selected step that is this node's job once, and return the cycle with its problems and differences."""
        cycle = SyncCycle(self._name, self._config, self._parts, self._source, self._ends)
        is_controller = self._parts.is_controller()
        steps = [
            SyncStep("the source", True, self._refresh_pin),
            *(self.steps[state_kind] for state_kind in state_kinds(CopyMethod.MIRROR, CopyOutcome.CARRIED)),
            SyncStep("the users", self._config.standby, compare_users),
            SyncStep("what is not copied", True, self._omission_finder.find),
        ]
        for step in (step for step in steps if step.is_selected and (step.is_on_each_node or is_controller)):
            known_differences = len(cycle.differences)
            with cycle.recording_problems(step.subject):
                await step.copy(cycle)
            if not step.is_on_each_node:
                cycle.metadata_differences += len(cycle.differences) - known_differences
            if cycle.source_change:
                self._source.close()
            if cycle.problems and not self._source.is_connected:  # each further step would wait for its timeout
                break
        return cycle

    async def _refresh_pin(self, _cycle: SyncCycle) -> None:
        await self._source.topics(())  # finds a broker that responds
        await self._pin.refresh(self._source.send_to_contact)

    def _note_source_change(self, last_cycle: SyncCycle) -> None:
        """Publish that the source is another cluster, unless its broker may only be starting."""
        error = last_cycle.source_change
        if error is None:
            self.source_change = self._changed_at = None
            return
        if self._changed_at is None:
            self._changed_at = last_cycle.began_at
        if not isinstance(error, SourceUnrecognized) or last_cycle.began_at - self._changed_at >= MISSING_RECORDS_GRACE_S:
            self.source_change = str(error)

    def _conclude(self, last_cycle: SyncCycle) -> None:
        """Publish a finished cycle's results, and log its new problems. After a problem, switch to another source broker."""
        for problem in sorted(set(last_cycle.problems) - set(self.problems)):
            logger.warning("mirror %s: %s", self._name, problem)
        self.problems = last_cycle.problems
        self._note_source_change(last_cycle)
        if self.problems:
            self._source.distrust_contact()
            return
        self.synced_at = last_cycle.began_at
        self.differences = self._limited(last_cycle.differences)
        self.omissions = self._limited(last_cycle.omissions)
        self.kept_settings = self._limited(last_cycle.kept_settings)
        self.metadata_differences = last_cycle.metadata_differences
        times = [copier.read_at for copier in self._positions] if self._config.groups_pattern else [last_cycle.began_at]
        self.positions_at = None if None in times else min(read_at for read_at in times if read_at is not None)

    def _limited(self, findings: list[str]) -> list[str]:
        """Return the first DIFFERENCES_MAX findings, and a sentence that counts the others."""
        if (excess := len(findings) - DIFFERENCES_MAX) <= 0:
            return findings
        return [*findings[:DIFFERENCES_MAX], f"node {self._parts.config.node_id} has found {excess} more"]
