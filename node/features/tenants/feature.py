"""Limits the bytes that each tenant stores in the whole cluster.

    each second: measure the replicas here -> exchange the figures through one node -> the room that is left
    each batch:  take its bytes, times its replicas, from that room

A cycle is skipped if nothing has changed.
Nodes do not wait for each other, so a tenant can exceed its limit by what it sends to the others within about two cycles.
"""

import asyncio
from collections import Counter
from dataclasses import replace

from quorumlog.host.ports import PeerGone
from quorumlog.metadata.configs.tenant import (
    DEFAULT_PARTITIONS,
    DEFAULT_REPLICAS,
    STORED_MAX,
    TenantConfig,
    TenantIndex,
    tenants_of,
)
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.reports import TENANT_NAMES, USAGE, Usage

from ...leading.reports import Reporter, ReportRequest
from ...leading.write import WriteStep
from ...measures.metrics import BYTES, Observation, Observe, by_label, counter, gauge
from ...peers.parsing import parsed
from ...replication.schedule import PartitionSchedule
from ...tasks import wait_at_most
from ..feature import NodeFeature, NodeParts
from .other_nodes import OtherNodes, Sizes

METHOD = "ExchangeStoredBytes"
CYCLE_S = 1.0
CALL_TIMEOUT_S = 0.5
IDLE_S = 3600.0
# Up to this multiple of the limit, a cancellation is accepted even if it finds no record, or has a replacement.
CANCELLING_FACTOR = 2


class TenantStorage(NodeFeature, WriteStep):
    """The feature that measures the bytes that each tenant stores in the cluster, and refuses batches at its limit."""

    TITLE = "Tenants"
    METRICS = (
        gauge("tenant.partitions", "Partitions of a tenant in the cluster", labels=("tenant",)),
        gauge("tenant.stored", "Bytes that a tenant stores in the cluster, as last seen by this node", BYTES, labels=("tenant",)),
        gauge("tenant.limit", "The limits of a tenant, by the names of their settings", labels=("tenant", "limit")),
        counter("tenant.refused.batches", "Batches that were refused because of stored.bytes.max", labels=("tenant",)),
    )

    def __init__(self, parts: NodeParts) -> None:
        self.usage: dict[str, Usage] = {}  # by tenant, from the last cycle
        self.refused = Counter[str]()  # by tenant: batches refused at the limit
        self._taken = Counter[str]()  # by tenant: accepted here, times the replicas, and not in `usage` yet
        self._on_disk: Sizes = {}  # of this node, as last measured
        self._own_usage: dict[str, Usage] = {}  # `usage` without the disks of other nodes
        self._others = OtherNodes(parts.config.node_id)
        self._tenants = TenantIndex(())
        self._changed = asyncio.Event()
        self._schedule = PartitionSchedule(parts.changes)
        self._is_outdated = True
        self._peers = parts.peers
        self._leading = parts.leading
        self._cluster = parts.leading.cluster
        self._cluster.subscribe(self._on_image)
        self._leading.writes.add_step(lambda partition: None if self._limited_owner(partition) is None else self)
        self._peers.serve_call(METHOD, self._on_call)

    def start(self) -> None:
        self._leading.tasks.spawn(self._run(), "storage of tenants")

    def _on_image(self, old: Image, image: Image, _records: object) -> None:
        self._is_outdated = True
        if image.access.tenants is not old.access.tenants:
            self._tenants = tenants_of(image)
            self._leading.writes.choose_again()
            self._changed.set()

    # --- the step of a batch

    def admit(self, partition: Partition, batch: InspectedBatch) -> InspectedBatch:
        """Return the batch, with a refusal if its tenant has reached its limit of stored bytes or is not measured yet."""
        tenant = self._limited_owner(partition)
        if tenant is None or batch.refusal is not None:
            return batch
        limit = tenant.numbers[STORED_MAX]
        if (usage := self.usage.get(tenant.name)) is None:
            reason = f"{partition.tp}: the bytes of tenant {tenant.name!r} are not measured yet"
            return replace(batch, refusal=ClusterError(ErrorCode.not_enough_replicas, reason))
        stored = usage.stored_bytes + self._taken[tenant.name]
        if stored >= limit and not self._may_cancel(partition, batch, has_reserve=stored < CANCELLING_FACTOR * limit):
            self.refused[tenant.name] += 1
            reason = f"{partition.tp}: tenant {tenant.name!r} stores {stored} bytes; {STORED_MAX} is {limit}"
            return replace(batch, refusal=ClusterError(ErrorCode.policy_violation, reason))
        return batch

    def _may_cancel(self, partition: Partition, batch: InspectedBatch, *, has_reserve: bool) -> bool:
        """Return whether a tenant at its limit may still send this batch, because it cancels delayed records.

        Only a cancellation frees the space of a delayed record. The batch must have no ordinary records. `has_reserve` means that
        the tenant stores less than `CANCELLING_FACTOR` times its limit.
        """
        if batch.split is None or len(batch.split.requests) < batch.header.record_count:
            return False
        relieves = any(task.is_relieved_by(batch) for task in self._leading.partition_tasks.of(partition))
        return (has_reserve and relieves) if batch.split.delayed_count else (has_reserve or relieves)

    def on_accepted(self, partition: Partition, batch: InspectedBatch) -> None:
        """Charge the batch's bytes, times the number of replicas, to its tenant until the next measurement."""
        if (tenant := self._limited_owner(partition)) is not None:
            self._taken[tenant.name] += len(batch.records) * len(partition.replicas)

    def _limited_owner(self, partition: Partition) -> TenantConfig | None:
        """Return the tenant that owns the partition if it has a limit of stored bytes, else None."""
        tenant = self._tenants.owner(partition.tp.topic)
        return tenant if tenant is not None and STORED_MAX in tenant.numbers else None

    # --- for operators

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(USAGE, ResourceKind.TENANT, lambda question: self.usage.get(question.resource)),
            Reporter(TENANT_NAMES, ResourceKind.TENANT, self._visible_names),
        ]

    def _visible_names(self, question: ReportRequest) -> list[dict[str, str]] | None:
        """Report the names of the tenants that the client may see: its own, or all if it belongs to none.

        Returns None if the request names a tenant.
        """
        own_tenant = question.authorizer.tenant_of(question.client)
        names = sorted(self._cluster.image.access.tenants) if own_tenant is None else [own_tenant.name]
        return None if question.resource else [{"name": name} for name in names]

    def observers(self) -> dict[str, Observe]:
        return {
            "tenant.partitions": by_label("tenant", lambda: {name: usage.partitions for name, usage in self.usage.items()}),
            "tenant.stored": by_label("tenant", lambda: {name: usage.stored_bytes for name, usage in self.usage.items()}),
            "tenant.limit": lambda: [
                Observation(value, {"tenant": name, "limit": limit})
                for name, tenant in self._tenants.by_name.items()
                for limit, value in tenant.numbers.items()
                if limit not in (DEFAULT_PARTITIONS, DEFAULT_REPLICAS)
            ],
            "tenant.refused.batches": by_label("tenant", lambda: self.refused),
        }

    # --- measuring

    async def _run(self) -> None:
        """Measure the tenants' usage once a second if it may have changed, until cancelled."""
        while True:
            self._changed.clear()
            if (self._tenants.by_name or self.usage) and self._take_changes():
                await self._cycle()
            await wait_at_most(self._changed, CYCLE_S if self._tenants.by_name else IDLE_S)

    def _take_changes(self) -> bool:
        """Return whether the tenants' usage may have changed since the last call, and consume the pending changes."""
        is_outdated = self._is_outdated or bool(self._taken)
        self._is_outdated = False
        for partition in self._schedule.due():
            is_outdated = is_outdated or self._tenants.owner(partition.tp.topic) is not None
            self._schedule.postpone(partition)
        return is_outdated

    async def _cycle(self) -> None:
        """Measure the local replicas, exchange the figures with other nodes, and recompute each tenant's usage."""
        tenants = self._tenants
        measured = self._taken.copy()
        self._on_disk = await self._measure(tenants)
        image = self._cluster.image
        self._others.begin_cycle(image)
        await asyncio.gather(*map(self._exchange, self._others.partners))
        self._others.end_cycle()
        self._own_usage = usage_of(image, tenants, self._on_disk)
        self._update_usage()
        self._taken -= measured
        self.refused = Counter({name: self.refused[name] for name in self.usage})

    def _update_usage(self) -> None:
        self.usage = {
            name: Usage(own.topics, own.partitions, own.stored_bytes + self._others.total.get(name, 0))
            for name, own in self._own_usage.items()
        }

    async def _measure(self, tenants: TenantIndex) -> dict[str, int]:
        """Return the bytes that each tenant stores in the replicas on this node.

        A delayed record counts twice: it is appended again when it is due, and that cannot be refused. Followers also have a
        table of waiting records, but it lags, so the leader counts the delivery for all replicas.

        Deleted records stay on the disk until their whole segment is deleted. They do not count, up to this node's share of the
        tenant's limit.
        """
        sizes = Counter[str]()
        deleted = Counter[str]()
        async for part in self._leading.replicas.in_parts():
            for partition in part:
                tenant = tenants.owner(partition.tp.topic)
                if tenant is not None and not partition.status.is_retired:
                    sizes[tenant.name] += partition.size
                    deleted[tenant.name] += partition.deleted_size
                    for task in self._leading.partition_tasks.of(partition) if partition.role is ReplicaRole.LEADER else ():
                        sizes[tenant.name] += task.promised_bytes * len(partition.replicas)
        for name, size in deleted.items():
            limit = tenants.by_name[name].numbers.get(STORED_MAX)
            sizes[name] -= size if limit is None else min(size, limit // max(1, len(self._cluster.image.brokers)))
        return sizes

    async def _exchange(self, node_id: NodeId) -> None:
        """Send this node's stored bytes per tenant to another node, and record the figures in its response."""
        try:
            self._note(node_id, await self._peers.call(node_id, METHOD, self._message_for(node_id), CALL_TIMEOUT_S))
        except PeerGone:  # its last figure stays
            self._is_outdated = True

    async def _on_call(self, source: NodeId, request: bytes) -> bytes:
        self._note(source, request)
        if not self._taken:  # otherwise, the copies of those batches could count twice until the next cycle
            self._update_usage()
        return self._message_for(source)

    def _message_for(self, node_id: NodeId) -> bytes:
        """Serialize this node's stored bytes per tenant for another node. The collector adds those of the rest."""
        rest = self._others.rest_for(node_id)
        message = pb.StoredBytes(
            tenants=_entries(self._on_disk), rest=None if rest is None else pb.StoredBytes(tenants=_entries(rest))
        )
        return message.SerializeToString()

    def _note(self, node_id: NodeId, data: bytes) -> None:
        """Record the stored bytes per tenant from another node's message."""
        message = parsed(pb.StoredBytes, data)
        rest = _sizes_in(message.rest) if message.HasField("rest") else None
        # The next cycle also corrects a figure that arrived late.
        self._is_outdated |= self._others.note(node_id, _sizes_in(message), rest)


def _entries(sizes: Sizes) -> list[pb.StoredBytes.Tenant]:
    return [pb.StoredBytes.Tenant(name=name, size=size) for name, size in sorted(sizes.items())]


def _sizes_in(message: pb.StoredBytes) -> Sizes:
    return {tenant.name: tenant.size for tenant in message.tenants}


def usage_of(image: Image, tenants: TenantIndex, on_disk: Sizes) -> dict[str, Usage]:
    """Return each tenant's topics and partitions in the whole cluster, and its bytes on one disk and in the object store."""
    topics = Counter[str]()
    partitions = Counter[str]()
    stored = Counter(on_disk)
    for topic in image.topics.values():
        if (tenant := tenants.owner(topic.name)) is not None:
            topics[tenant.name] += 1
            partitions[tenant.name] += len(topic.partitions)
            if (remotes := image.remotes.get(topic.topic_id)) is not None:
                stored[tenant.name] += sum(remote.size for remote in remotes.values())
    return {name: Usage(topics[name], partitions[name], stored[name]) for name in tenants.by_name}
