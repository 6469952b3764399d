"""Lists the groups that have been idle for a given time, and deletes those that are still idle.

    list-idle-groups      each shard of this node -> its idle groups, each with the time since which it is idle
    delete-idle-groups    such groups -> their shards, which delete a group only if that time has not moved

The shard checks and deletes in one operation, so a group that a member has joined or that has committed is never deleted.
"""

from collections import defaultdict
from functools import partial

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.host.sleep import sleep
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.actions import DELETE_IDLE_GROUPS, IDLE_MS_MIN, LIST_IDLE_GROUPS, IdleGroup, IdleGroups
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..leading.actions import Caller, Performer
from ..leading.leading import Leading
from .groups import GroupCoordinator
from .replies import Answer

GROUPS_AT_ONCE_MAX = 50  # are deleted in one operation of a shard; other requests are served in between


class IdleGroupActions:
    """The actions behind `quorumlog groups delete --idle`. They need permissions on groups, and none on the cluster."""

    def __init__(self, groups: GroupCoordinator, leading: Leading) -> None:
        self._groups = groups
        self._leading = leading

    def performers(self) -> list[Performer]:
        return [Performer(LIST_IDLE_GROUPS, None, self._list), Performer(DELETE_IDLE_GROUPS, None, self._delete)]

    async def _list(self, caller: Caller, idle_ms: int) -> IdleGroups:
        """List this node's groups that the caller may delete and that have been idle for `idle_ms`. Raises ClusterError."""
        if idle_ms < IDLE_MS_MIN:
            raise ClusterError(ErrorCode.invalid_request, f"the idle time is {idle_ms} ms, and must be at least {IDLE_MS_MIN}")
        wall_ms, is_confirmed = self._leading.agreed_clock.read()
        if not is_confirmed:
            raise ClusterError(ErrorCode.coordinator_not_available, "the other nodes do not confirm the clock of this node")
        shards = []
        groups = []
        for led in self._groups.led_shards():
            groups += [
                group
                for group in led.require_loaded().idle_groups()
                if group.idle_since_ms <= wall_ms - idle_ms
                and caller.authorizer.allows(caller.client, Operation.DELETE, ResourceType.GROUP, group.group)
            ]
            shards.append(led.partition.tp.partition)
            await sleep(0)
        topic = self._leading.cluster.image.topics.get(OFFSETS_TOPIC)
        return IdleGroups(0 if topic is None else len(topic.partitions), shards, groups)

    async def _delete(self, caller: Caller, groups: list[IdleGroup]) -> dict[str, int]:
        """Delete the groups that are still idle, and return an error code for each group."""
        codes: dict[str, int] = {}
        by_shard = defaultdict[int | None, list[IdleGroup]](list)
        for group in groups:
            if caller.authorizer.refuses(caller.client, Operation.DELETE, ResourceType.GROUP, group.group):
                codes[group.group] = ErrorCode.group_authorization_failed
            else:
                by_shard[self._groups.partition_of(group.group)].append(group)
        answers: list[tuple[list[IdleGroup], Answer]] = []
        for of_shard in by_shard.values():
            for start in range(0, len(of_shard), GROUPS_AT_ONCE_MAX):
                some = of_shard[start : start + GROUPS_AT_ONCE_MAX]
                answers.append((some, self._groups.submit(some[0].group, partial(_delete_idle, some))))
                await sleep(0)
        for some, answer in answers:
            outcome = await answer
            codes |= {group.group: outcome.code for group in some} if isinstance(outcome, ClusterError) else outcome["codes"]
        return codes


def _delete_idle(groups: list[IdleGroup], shard: GroupShard, waiter: Waiter) -> ShardResult:
    return shard.delete_idle_groups(groups, waiter)
