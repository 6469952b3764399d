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
from .led import MISSING_RECORDS_GRACE_S
from .offsets import ConsumerOffsets, SharePositions
from .omissions import OmissionFinder
from .pinning import SourcePin
from .quotas import copy_quotas
from .resources import copy_group_settings, copy_subscriptions, copy_tenants
from .round import CopiedEnds, Round
from .source import Dialer, SourceCluster, SourceUnrecognized
from .topics import copy_topics
from .users import compare_users

logger = logging.getLogger(__name__)

DIFFERENCES_MAX = 1_000


class SyncStep(NamedTuple):
    """One step of a mirror's sync, which copies one kind of state, such as topics or ACLs."""

    subject: str  # names the state in messages about problems
    is_selected: bool  # the mirror's settings include this state
    copy: Callable[[Round], Awaitable[None]]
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
        self.problems: list[str] = []  # of the last round
        self.source_change: str | None = None  # why the last round took the source for another cluster
        self._changed_at: float | None = None  # since when each round has done so
        # From the last round without a problem; other rounds may have missed parts of the source.
        self.differences: list[str] = []
        self.omissions: list[str] = []
        self.kept_settings: list[str] = []
        self.metadata_differences = 0
        self.synced_at: float | None = None  # when that round began
        self.positions_at: float | None = None  # when the group positions were read that were copied by the end of that round

    async def run(self) -> None:
        """Run rounds of the sync, with a pause of the configured interval between them, until cancelled."""
        with closing(self._source):
            while True:
                self._conclude(await self._round())
                await sleep(self._config.sync_interval_ms / 1000)

    async def _round(self) -> Round:
        """Run each selected step that is this node's job once, and return the round with its problems and differences."""
        sync_round = Round(self._name, self._config, self._parts, self._source, self._ends)
        is_controller = self._parts.is_controller()
        steps = [
            SyncStep("the source", True, self._refresh_pin),
            *(self.steps[state_kind] for state_kind in state_kinds(CopyMethod.MIRROR, CopyOutcome.CARRIED)),
            SyncStep("the users", self._config.standby, compare_users),
            SyncStep("what is not copied", True, self._omission_finder.find),
        ]
        for step in (step for step in steps if step.is_selected and (step.is_on_each_node or is_controller)):
            known_differences = len(sync_round.differences)
            with sync_round.recording_problems(step.subject):
                await step.copy(sync_round)
            if not step.is_on_each_node:
                sync_round.metadata_differences += len(sync_round.differences) - known_differences
            if sync_round.source_change:
                self._source.close()
            if sync_round.problems and not self._source.is_connected:  # each further step would wait for its timeout
                break
        return sync_round

    async def _refresh_pin(self, _sync_round: Round) -> None:
        await self._source.topics(())  # finds a broker that responds
        await self._pin.refresh(self._source.send_to_contact)

    def _note_source_change(self, last_round: Round) -> None:
        """Publish that the source is another cluster, unless its broker may only be starting."""
        error = last_round.source_change
        if error is None:
            self.source_change = self._changed_at = None
            return
        if self._changed_at is None:
            self._changed_at = last_round.began_at
        if not isinstance(error, SourceUnrecognized) or last_round.began_at - self._changed_at >= MISSING_RECORDS_GRACE_S:
            self.source_change = str(error)

    def _conclude(self, last_round: Round) -> None:
        """Publish a finished round's results, and log its new problems. After a problem, switch to another source broker."""
        for problem in sorted(set(last_round.problems) - set(self.problems)):
            logger.warning("mirror %s: %s", self._name, problem)
        self.problems = last_round.problems
        self._note_source_change(last_round)
        if self.problems:
            self._source.distrust_contact()
            return
        self.synced_at = last_round.began_at
        self.differences = self._limited(last_round.differences)
        self.omissions = self._limited(last_round.omissions)
        self.kept_settings = self._limited(last_round.kept_settings)
        self.metadata_differences = last_round.metadata_differences
        times = [copier.read_at for copier in self._positions] if self._config.groups_pattern else [last_round.began_at]
        self.positions_at = None if None in times else min(read_at for read_at in times if read_at is not None)

    def _limited(self, findings: list[str]) -> list[str]:
        """Return the first DIFFERENCES_MAX findings, and a sentence that counts the others."""
        if (excess := len(findings) - DIFFERENCES_MAX) <= 0:
            return findings
        return [*findings[:DIFFERENCES_MAX], f"node {self._parts.config.node_id} has found {excess} more"]
