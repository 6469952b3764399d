"""Runs that end with a restart of each node and 400 days without clients, in which nothing may go that nobody has let go."""

import asyncio
from dataclasses import replace

from quorumlog.metadata.image import Image
from quorumlog.wire.ids import Offset, TopicPartition
from tests.sim.invariants.shards import served_by
from tests.sim.invariants.sight import Violation
from tests.sim.run import draw_groups_plan, draw_shares_plan
from tests.sim.world import IN_SYNC_WITHIN_S, STOP_WITHIN_S, SimulatedCluster

INVARIANT = "age-deletes-nothing"
ABSENCE_MS = 400 * 86_400_000
FREQUENT_CHECKS = {"retention_check_interval_ms": 500, "offsets_retention_check_interval_ms": 500}
CHECKED_WITHIN_S = 10.0  # the nodes have then compared their clocks, and searched for what has expired


class AgingWorld(SimulatedCluster):
    """A simulation that checks that age takes no record from a topic without a retention, and no offset from a group."""

    offset_count = 0  # that were checked

    async def read_from_each_leader(self) -> None:
        self._end_link_loss()
        await self._until_served()
        starts, offsets = self._log_starts(), self._group_offsets()
        for machine in self.machines.values():
            await machine.stop(STOP_WITHIN_S)
            self.ensure_up(machine)
            await self.until_whole()
        for machine in self.machines.values():
            machine.clock.wall_start_ms += ABSENCE_MS
        await asyncio.sleep(CHECKED_WITHIN_S)
        await self._until_served()

        for tp, start in self._log_starts().items():
            if start > starts.get(tp, 0):
                raise Violation(INVARIANT, f"{tp} has begun at offset {starts.get(tp, 0)}, and now begins at {start}")
        if lost := sorted(offsets - self._group_offsets()):
            raise Violation(INVARIANT, f"{len(lost)} offsets of groups are gone, such as {lost[0]}")
        self.offset_count = len(offsets)
        await super().read_from_each_leader()

    async def _until_served(self) -> None:
        def loading() -> str | None:
            for node_id, node in self._sight().nodes.items():
                if len(list(served_by(node))) < len(list(node.services.groups.led_shards())):
                    return f"node {node_id} loads a shard"
            return self._conditions.all_led()

        await self._until(loading, IN_SYNC_WITHIN_S, "not all groups are served")

    def _log_starts(self) -> dict[TopicPartition, Offset]:
        """Return the greatest log start offset among the replicas of each partition that has no chosen retention."""
        starts: dict[TopicPartition, Offset] = {}
        for node in self._sight().nodes.values():
            for tp, partition in node.replicas.partitions.items():
                if not _has_retention(node.cluster.image, tp.topic):
                    starts[tp] = max(starts.get(tp, 0), partition.log_start_offset)
        return starts

    def _group_offsets(self) -> set[tuple[str, str, int]]:
        """Return the group, topic and partition of each committed offset."""
        return {
            (group_id, stored.topic.name, stored.partition)
            for node in self._sight().nodes.values()
            for led in served_by(node)
            for group_id in led._shard._offsets.table.group_ids
            for stored in led._shard._offsets.table.of_group(group_id)
        }


def _has_retention(image: Image, topic: str) -> bool:
    return any("retention" in name for name in image.topic_configs.get(topic, {}))


def world_of(seed: int) -> AgingWorld:
    """Return a run of consumer groups for an odd seed, and of share groups for an even one."""
    plan = draw_groups_plan(seed) if seed % 2 else draw_shares_plan(seed)
    return AgingWorld(replace(plan, options=replace(plan.options, settings={**plan.options.settings, **FREQUENT_CHECKS})))
