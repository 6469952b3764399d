"""Decides what a run will do, and whether that is safe. It has no I/O."""

import random
import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from quorumlog.admin.diagnosis.by_host import host_text
from quorumlog.admin.nodes import Host
from quorumlog.admin.wording import counted, ids_text

from .errors import ChaosError
from .messages import LoadPlan, Survey
from .targets.target import CUT, FAULTS, FILL, Target

REPLICAS = 3
PARTITIONS_PER_NODE = 2
FIXED_SETTINGS = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}


@dataclass(frozen=True, slots=True)
class Fault:
    """A planned fault: after `calm_s` with all nodes in sync, `nodes` fail for `seconds`."""

    kind: str
    nodes: tuple[int, ...]
    seconds: float
    calm_s: float
    host: str | None = None  # if `nodes` are all nodes of that host

    def __str__(self) -> str:
        if self.host is not None:
            return f"{self.kind} {host_text(Host(self.host, self.nodes))}"
        return f"{self.kind} {'the link between ' if self.kind == CUT else ''}{nodes_text(self.nodes)}"


@dataclass(frozen=True, slots=True)
class Plan:
    """A whole run. Without `kinds`, it only verifies."""

    cluster: Survey
    load: LoadPlan
    target: Target | None
    kinds: Sequence[str]
    duration_s: float
    fault_s: float
    recovery_s: float
    nodes_down: int = 1
    max_pause_s: float | None = None
    whole_hosts: bool = False  # each fault strikes all nodes of one host
    may_lose_majority: bool = False

    @property
    def health_command(self) -> str:
        """How the user sees the health of this cluster, which need not be the default one."""
        if self.target and self.target.inside:
            return f"`{shlex.join(self.target.inside)} quorumlog cluster health`"
        login = f" (as user {self.cluster.user})" if self.cluster.user else ""
        return f"`quorumlog cluster health -b {shlex.quote(','.join(self.cluster.addresses.values()))}`{login}"

    def faults(self) -> Iterator[Fault]:
        """Yield the faults that the seed determines, without end. Every kind and every victim comes once before any repeats."""
        rng = random.Random(self.load.seed)
        host_by_first_node = {nodes[0]: host for host, nodes in self.cluster.hosts.items()} if self.whole_hosts else {}
        nodes = sorted(host_by_first_node or self.cluster.addresses)
        victims: list[int] = []
        while self.kinds:
            for kind in rng.sample(sorted(self.kinds), len(self.kinds)):
                victims = victims or rng.sample(nodes, len(nodes))
                first = victims.pop()
                others = rng.sample([node for node in nodes if node != first], 1 if kind == CUT else self.nodes_down - 1)
                host = host_by_first_node.get(first)
                failing = [first, *others] if host is None else self.cluster.hosts[host]
                seconds = round(self.fault_s * rng.uniform(0.6, 1.0), 1)
                yield Fault(kind, tuple(sorted(failing)), seconds, round(self.fault_s * rng.uniform(0.3, 0.6), 1), host)

    def left_out(self, injected: Collection[str], *, has_ended_early: bool = False) -> dict[str, str]:
        """Return the kinds of faults that are not among `injected`, each with the reason. A run that only verifies has none."""
        if self.target is None or not self.kinds:
            return {}
        reasons = {}
        for kind in (kind for kind in dict.fromkeys([*FAULTS, *self.kinds]) if kind not in injected):
            if kind not in self.target.possible_kinds:
                reasons[kind] = self.target.why_impossible(kind)
            elif kind not in self.kinds:
                reasons[kind] = "not in --faults"
            else:
                reasons[kind] = "the run ended early" if has_ended_early else "needs a longer --duration"
        return reasons

    def require_safe(self) -> None:
        """Raise ChaosError if the target is not this cluster, or if the cluster cannot bear the faults."""
        if self.target is None:
            return
        if self.kinds and self.cluster.problems:
            problems = "; ".join(self.cluster.problems)
            raise ChaosError(f"a fault is not safe now: {problems}. Repair that first; {self.health_command} has the details")
        if difference := _difference(self.target, self.cluster):
            raise ChaosError(
                f"{self.target.name} is not the cluster under load: {difference}. Check --bootstrap-server and --profile"
            )
        if self.kinds and self.target.is_rolling:
            raise ChaosError(f"{self.target.name} is restarting its nodes: wait until that has ended, or give --faults none")
        if self.kinds and (absent := sorted(self.target.actions.keys() - self.cluster.addresses.keys())):
            raise ChaosError(f"node {absent[0]} of {self.target.name} is not in service: repair or remove it first")
        possible = self.target.possible_kinds
        if FILL in self.kinds and FILL not in possible:
            raise ChaosError(f"the disks of {self.target.name} cannot be filled: {self.target.why_impossible(FILL)}")
        if unknown := [kind for kind in self.kinds if kind not in possible]:
            raise ChaosError(f"there is no fault {unknown[0]!r} for {self.target.name}, only {', '.join(possible)}")
        nodes = len(self.cluster.addresses)
        if self.nodes_down > nodes:
            raise ChaosError(f"--nodes-down is {self.nodes_down}, but the cluster has {counted(nodes, 'node')}")
        if self.kinds and not self.cluster.may_see_voters and not self.may_lose_majority:
            raise ChaosError(
                "this user may not see the voters, so a fault might stop their majority. "
                "Grant it Describe on the cluster, or give --allow-majority-loss"
            )
        if self.kinds:
            self.require_spare_hosts(self.cluster)
        voters = len(self.cluster.voters) or min(nodes, REPLICAS)
        if self.kinds and 2 * self.nodes_down >= voters and not self.may_lose_majority:
            raise ChaosError(
                f"with {counted(self.nodes_down, 'node')} down, {counted(voters, 'voter')} may have no majority, which stops "
                "all applications. If you want that, give --allow-majority-loss"
            )

    def require_spare_hosts(self, cluster: Survey) -> None:
        """Raise ChaosError if the faults strike whole hosts, and the cluster in this state cannot do without each of them."""
        if not self.whole_hosts:
            return
        if homeless := sorted(cluster.addresses.keys() - {node for nodes in cluster.hosts.values() for node in nodes}):
            raise ChaosError(f"--whole-hosts needs the setting `host` on each node, and it is missing on {nodes_text(homeless)}")
        if cluster.hosts != self.cluster.hosts:
            raise ChaosError("the nodes of the hosts have changed since the run was planned")
        dangers = list(cluster.needed_hosts)
        for host, nodes in cluster.hosts.items():
            voters = [voter for voter in cluster.voters if voter in nodes]
            if voters and 2 * len(voters) >= len(cluster.voters):
                dangers.insert(0, f"the loss of host {host!r} would stop the quorum: it has {len(voters)} of its voters")
        if dangers and not self.may_lose_majority:
            raise ChaosError(f"{dangers[0]}. If you want that outage, give --allow-majority-loss")


def topic_defaults(replicas: int) -> dict[str, str]:
    """Return the settings of the load's topics. The cluster's defaults must not remove records, which would count as lost."""
    return {"min.insync.replicas": str(min(2, replicas))} | FIXED_SETTINGS


def nodes_text(nodes: Sequence[int]) -> str:
    return f"{'node' if len(nodes) == 1 else 'nodes'} {ids_text(nodes)}"


def _difference(target: Target, cluster: Survey) -> str:
    if target.cluster_id not in (None, cluster.cluster_id):
        return f"its cluster id is {target.cluster_id!r}, not {cluster.cluster_id!r}"
    for node, address in cluster.addresses.items():
        if node not in target.actions:
            return f"it has no node {node}"
        if address not in target.addresses.get(node, [address]):
            return f"its node {node} does not advertise {address}"
    return ""
