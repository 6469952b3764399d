"""Finds the racks and hosts whose loss would stop the quorum or a partition, because several voters or replicas share them."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.nodes import Service
from quorumlog.admin.wording import about_partitions, ids_text
from quorumlog.wire.ids import TopicPartition

Placement = Mapping[TopicPartition, Sequence[int]]


@dataclass(frozen=True, slots=True)
class SharedDomain:
    """A rack or a host with several nodes."""

    kind: str
    name: str
    nodes: frozenset[int]

    def __str__(self) -> str:
        return f"{self.kind} {self.name!r}"

    def is_shared_by(self, nodes: Collection[int]) -> bool:
        return len(self.nodes.intersection(nodes)) > 1


def shared_domains(services: Mapping[int, Service]) -> list[SharedDomain]:
    """Return the racks and hosts that have several nodes. One that has all nodes is left out, because no placement avoids it."""
    nodes_by_place: dict[tuple[str, str], set[int]] = defaultdict(set)
    for node, service in services.items():
        for kind, name in (("host", service.host), ("rack", service.rack)):
            if name:
                nodes_by_place[kind, name].add(node)
    domains: dict[frozenset[int], SharedDomain] = {}  # a rack with one host is named once, as that host
    for (kind, name), nodes in sorted(nodes_by_place.items()):
        if 1 < len(nodes) < len(services):
            domains.setdefault(frozenset(nodes), SharedDomain(kind, name, frozenset(nodes)))
    return list(domains.values())


def quorum_warnings(domains: Sequence[SharedDomain], voters: Collection[int]) -> list[str]:
    """Return a warning for each domain that has several voters, and without which the others are no majority."""
    return [
        f"the loss of {domain} would stop the quorum: it has the voters {ids_text(sorted(domain.nodes.intersection(voters)))} "
        f"of {len(voters)}; spread them over three {domain.kind}s, see `quorumlog voters --help`"
        for domain in domains
        if domain.is_shared_by(voters) and len(set(voters) - domain.nodes) <= len(voters) // 2
    ]


def crowded_partitions(domains: Sequence[SharedDomain], placement: Placement) -> Placement:
    """Return the partitions that have several replicas in one domain."""
    crowded = {replicas for replicas in set(map(tuple, placement.values())) if any(one.is_shared_by(replicas) for one in domains)}
    return {partition: replicas for partition, replicas in placement.items() if tuple(replicas) in crowded}


def partition_warnings(domains: Sequence[SharedDomain], crowded: Placement, min_in_sync: Mapping[str, int]) -> list[str]:
    """Return a warning for each domain that has several replicas of partitions which would refuse records without it."""
    warnings = []
    for domain in domains:
        stopped = [
            partition
            for partition, replicas in crowded.items()
            if domain.is_shared_by(replicas) and len(set(replicas) - domain.nodes) < min_in_sync.get(partition.topic, 1)
        ]
        warnings += [
            f"the loss of {domain} would stop {partitions}; `quorumlog balance run` moves them to a free {domain.kind}"
            for partitions in about_partitions(stopped, "with several replicas there")
        ]
    return warnings
