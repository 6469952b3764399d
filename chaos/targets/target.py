"""What a run knows about a deployment."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorumlog.admin import Servers

FILL = "fill"  # of the disk
FAULTS = ("kill", "stop", "pause", "isolate", FILL)  # of nodes; a run has all of them by default
CUT = "cut"  # of the link between two nodes; only on request, because it needs more privileges
ALL_FAULTS = (*FAULTS, CUT)


@dataclass(frozen=True, slots=True)
class Action:
    """The commands for one fault of one node. Without `undo`, the node returns by itself."""

    inject: tuple[str, ...]
    undo: tuple[str, ...] = ()
    statuses: tuple[int, ...] = (0,)  # with which `inject` has succeeded
    inject_name: str = ""  # what errors say instead of a command that may contain a secret
    undo_name: str = ""
    check: tuple[str, ...] = ()  # runs before the plan, and prints why the fault is not safe on this node, or nothing


@dataclass(frozen=True, slots=True)
class Target:
    """A deployment whose nodes can be made to fail."""

    name: str
    actions: Mapping[int, Mapping[str, Action]]  # by node id and kind of fault
    cluster_id: str | None = None
    addresses: Mapping[int, list[str]] = field(default_factory=dict)  # all that a node advertises, if they are known
    servers: Servers | None = None  # how this machine reaches the cluster
    inside: tuple[str, ...] = ()  # otherwise, the prefix of a command that runs where the cluster can be reached
    is_rolling: bool = False  # the deployment is restarting its nodes
    cuts: Mapping[tuple[int, int], Action] = field(default_factory=dict)  # by the two ends of the link, the lower id first
    obstacles: Mapping[str, str] = field(default_factory=dict)  # by kind of fault: what the check of an action has found

    @property
    def kinds(self) -> list[str]:
        """The kinds of faults that all nodes have, and that no check has ruled out."""
        common = [kind for kind in FAULTS if all(kind in actions for actions in self.actions.values())]
        return [kind for kind in common if kind not in self.obstacles]

    @property
    def possible_kinds(self) -> list[str]:
        """The kinds of faults of nodes and of links that the user can request."""
        return [*self.kinds, CUT] if self.cuts else self.kinds

    def why_impossible(self, kind: str) -> str:
        """Return why a kind of fault is not among `possible_kinds`."""
        return self.obstacles.get(
            kind, "this target needs --fill and --free" if kind == FILL else "not possible with this target"
        )

    def actions_for(self, kind: str, nodes: tuple[int, ...]) -> dict[int, Action]:
        """Return the actions of one fault, by the node on which each is performed. One that nodes share comes once."""
        if kind == CUT:
            one, other = nodes
            return {one: self.cuts[one, other]}
        first_nodes = {self.actions[node][kind]: node for node in reversed(nodes)}
        return {node: self.actions[node][kind] for node in sorted(first_nodes.values())}
