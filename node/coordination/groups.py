"""The coordinator of groups on this node: one shard for each partition of `__consumer_offsets` that it leads."""

import asyncio
from collections.abc import Callable, Iterator
from functools import partial
from uuid import UUID

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.groups.share.group import LoadPositions
from quorumlog.coordinators.results import ShardResult, TransactionalWriter, Waiter
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.group import GroupConfig, effective_group_config
from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.features.tenants import GROUPS_MAX
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.metadata.read_only import cluster_read_only_reason
from quorumlog.metadata.requests import NewTopic
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..leading.leading import Leading
from .coordinator import Coordinator, completed_future, internal_topic
from .led_groups import LedGroups, Operation
from .led_shard import ShardState
from .memory_limit import MemoryLimit
from .replies import Answer, Outcome
from .snapshots import ShardSnapshots
from .tenant_limit import TenantLimit

READ_WAIT_MAX_S = 5.0
READ_PAUSE_S = 0.02


class GroupCoordinator(Coordinator[LedGroups]):
    """The node's coordinator of groups, which passes each operation to the shard of its group. It lives as long as the node."""

    def __init__(
        self,
        config: NodeConfig,
        leading: Leading,
        controller: ControllerClient,
        *,
        new_uuid: Callable[[], UUID],
        is_fresh: Callable[[], bool],
        snapshots: ShardSnapshots | None = None,
    ) -> None:
        super().__init__(new_offsets_topic(config), config, leading, controller)
        self._new_uuid = new_uuid
        self._is_fresh = is_fresh
        self._snapshots = snapshots
        self.load_positions: Callable[[LoadPositions], None] = lambda _: None  # `Inspections` sets it
        self._limit = TenantLimit(GROUPS_MAX, lambda name: tenants_of(self._cluster.image).owner(name), self._names, self._clock)
        remedy = "`quorumlog groups delete --idle 90d` deletes unused groups"
        self.memory = MemoryLimit(
            "group_bytes_total_max", config.group_bytes_total_max, self.held_bytes, self._clock, remedy=remedy
        )

    def _names(self) -> Iterator[str]:
        """Iterate over the ids of all groups in the loaded shards."""
        return (name for led in self._led if led.state is ShardState.SERVING for name in led.require_loaded().names)

    def make_led(self, partition: Partition) -> LedGroups:
        led: LedGroups = LedGroups(
            partition,
            self._leading,
            make_shard=lambda image: GroupShard(
                image, config_of=self._config_of, new_uuid=self._new_uuid, may_grow=lambda: self.memory.may_grow
            ),
            commit_timeout_s=self._config_of("").offsets_commit_timeout_ms / 1000,
            load_later=lambda _: self.load_later(led),
            perform=lambda _, effect: self.load_positions(effect),
            snapshots=self._snapshots,
        )
        return led

    def _config_of(self, group_id: str) -> GroupConfig:
        return effective_group_config(self._cluster.image, group_id, self._config.broker_defaults)

    # --- operations

    def submit(self, group_id: str, operation: Operation, *, logs: bool = True, keeps_floor: bool = False) -> Answer:
        """Let the group's shard decide now. The answer arrives when the decision is committed.

        The outcome is a ClusterError if the operation is refused, or if this node is not the group's coordinator. `logs` is False
        for an operation that changes nothing. `keeps_floor` is True for one that commits offsets.
        """
        try:
            return self.require_led_shard(group_id).submit(operation, logs=logs, keeps_floor=keeps_floor)
        except ClusterError as error:
            return completed_future(error)

    def submit_creating(self, group_id: str, operation: Operation) -> Answer:
        """Submit an operation that may create the group, unless a new group would exceed a limit. See `submit`."""
        return self.submit(group_id, partial(self._within_limit, group_id, operation))

    def submit_commit(self, group_id: str, operation: Operation) -> Answer:
        """Submit a commit of offsets, which may create the group. See `submit`.

        During a rebalance it may use the disk's floor. Java's consumer would repeat it for minutes before it joins again.
        """
        try:
            led = self.require_led_shard(group_id)
            may_use_floor = not self._leading.writes.is_above_floor() and led.require_loaded().is_rebalancing(group_id)
            return led.submit(partial(self._within_limit, group_id, operation), keeps_floor=not may_use_floor)
        except ClusterError as error:
            return completed_future(error)

    def submit_copy(self, group_id: str, operation: Operation) -> Answer:
        """Submit an operation of a mirror that may create the group. Only the node's memory limits that. See `submit`."""
        return self.submit(group_id, partial(self._within_memory, group_id, operation), keeps_floor=True)

    def check_not_read_only(self) -> None:
        """Raise POLICY_VIOLATION if this cluster is read-only, because its standby would not get the committed offset."""
        if (reason := cluster_read_only_reason(self._cluster.image)) is not None:
            raise ClusterError(ErrorCode.policy_violation, reason)

    def _within_limit(self, group_id: str, operation: Operation, shard: GroupShard, waiter: Waiter) -> ShardResult:
        """Run the operation, after checking the tenant's limit on groups and the node's memory if the group is new."""
        if group_id not in shard.names:
            self._limit.check_new(group_id)
        return self._within_memory(group_id, operation, shard, waiter)

    def _within_memory(self, group_id: str, operation: Operation, shard: GroupShard, waiter: Waiter) -> ShardResult:
        if group_id not in shard.names:
            self.memory.check_new(group_id)
        return operation(shard, waiter)

    def heartbeat(self, group_id: str, operation: Operation) -> Answer:
        """Submit the heartbeat of a member of the classic protocol.

        It can log records only in a group of KIP-848. See `submit`.
        """
        try:
            led = self.require_led_shard(group_id)
            return led.submit(operation, logs=led.require_loaded().is_consumer_group(group_id))
        except ClusterError as error:
            return completed_future(error)

    def submit_in_transaction(self, group_id: str, writer: TransactionalWriter, operation: Operation) -> Answer:
        """Submit an operation whose records belong to a transaction, after checking that its producer may write them."""

        def checked(shard: GroupShard, waiter: Waiter) -> ShardResult:
            led.partition.appender.check_writer(writer.producer_id, writer.producer_epoch, writer.guard)
            return self._within_limit(group_id, operation, shard, waiter)

        try:
            led = self.require_led_shard(group_id)
            return led.submit(checked, keeps_floor=True)
        except ClusterError as error:
            return completed_future(error)

    def read_offsets(self, group_id: str, operation: Operation) -> Answer:
        """Submit a read of a group's offsets, but only while this node is sure that it is still the coordinator.

        A read commits nothing, so nothing else would stop a deposed leader. If this node may have been deposed, or the shard is
        being loaded, the request waits for up to READ_WAIT_MAX_S. librdkafka tries only once, and after a refusal it reads
        nothing at all (its issue 5586).
        """
        if self._may_read(group_id):
            return self.submit(group_id, operation, logs=False)
        return asyncio.get_running_loop().create_task(self._read_later(group_id, operation), name=f"offsets of {group_id}")

    async def _read_later(self, group_id: str, operation: Operation) -> Outcome:
        deadline = self._clock.now() + READ_WAIT_MAX_S
        while not self._may_read(group_id) and self._clock.now() < deadline:
            await sleep(READ_PAUSE_S)
        if self._may_read(group_id) or self._is_fresh():
            return await self.submit(group_id, operation, logs=False)
        return ClusterError(ErrorCode.not_coordinator, f"node {self._config.node_id} has lost touch with the controller")

    def _may_read(self, group_id: str) -> bool:
        """Return whether a read of the group's offsets can be answered or refused now, without waiting."""
        try:
            led = self.require_led_shard(group_id)
        except ClusterError:
            return True  # `submit` returns the reason
        return self._is_fresh() and led.state is not ShardState.LOADING

    def submit_to_all(self, operation: Operation) -> list[Answer]:
        """Submit a read-only operation to each shard of this node.

        Raises COORDINATOR_LOAD_IN_PROGRESS if one is not loaded yet.
        """
        return [led.submit(operation, logs=False) for led in self.led_shards()]

    # --- transactions

    def end_transaction(
        self, partition: Partition, append: Callable[[Partition], bool], producer_id: int, *, is_commit: bool
    ) -> None:
        """Append a transaction marker to a partition of the offsets topic with `append`, and notify its groups.

        Raises NOT_LEADER_OR_FOLLOWER if the shard is not loaded here, and what `append` raises.
        """
        led = self._led.get(partition)
        if led is None or led.state is not ShardState.SERVING:
            raise ClusterError(ErrorCode.not_leader_or_follower, f"{partition.tp} is not served by its coordinator")
        led.end_transaction(append, producer_id, is_commit=is_commit)


def new_offsets_topic(config: NodeConfig) -> NewTopic:
    return internal_topic(
        OFFSETS_TOPIC,
        partitions=config.offsets_topic_num_partitions,
        replication_factor=config.offsets_topic_replication_factor,
        configs={
            "cleanup.policy": "compact",
            "compression.type": "producer",
            "segment.bytes": str(config.offsets_topic_segment_bytes),
        },
    )
