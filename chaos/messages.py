"""What the command and its worker send to each other."""

from dataclasses import dataclass, field

from .load.ledger import Counts

PREFIX = "quorumlog-chaos-"
"""How the names of all topics, groups and transactional ids of a run begin."""

# Tombstones expire so soon that a node can miss one during a fault.
TABLE_SETTINGS = {
    "cleanup.policy": "compact",
    "segment.ms": "2000",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "1000",
}
DURABILITY_SETTINGS = ("min.insync.replicas", "unclean.leader.election.enable")


@dataclass(frozen=True, slots=True)
class Survey:
    """The state of the whole cluster. `problems` forbid a fault."""

    cluster_id: str | None
    addresses: dict[int, str]  # of the nodes in service
    voters: list[int]  # empty if the cluster does not say
    user: str
    problems: list[str]
    warnings: list[str]
    may_see_voters: bool = True
    versions: dict[int, str] = field(default_factory=dict)  # of the nodes that report one
    hosts: dict[str, list[int]] = field(default_factory=dict)  # the nodes of each host; only in a survey for faults of hosts
    needed_hosts: list[str] = field(default_factory=list)  # for each host that partitions need more than a node: the reason


@dataclass(frozen=True, slots=True)
class LoadPlan:
    """The topics and the pace of a load. `name` is new for each run."""

    name: str
    seed: int
    partitions: int
    replicas: int
    records_per_s: int
    acks: str
    topic_settings: dict[str, str]
    keeps_topics: bool = False

    @property
    def topics(self) -> tuple[str, str, str]:
        """The topics of the producers, of the transactions, and of the copies that the group makes of these."""
        return f"{self.name}-records", f"{self.name}-transactions", f"{self.name}-copies"

    @property
    def table(self) -> str:
        """The compacted topic, in which keys are written and deleted."""
        return f"{self.name}-table"

    @property
    def settings_by_topic(self) -> dict[str, dict[str, str]]:
        """All topics of the run. The table takes only those of the user's settings that fit any compacted topic."""
        durability = {name: value for name, value in self.topic_settings.items() if name in DURABILITY_SETTINGS}
        return dict.fromkeys(self.topics, self.topic_settings) | {self.table: durability | TABLE_SETTINGS}


@dataclass(slots=True)
class ComparedReplicas:
    """The result of comparing the replicas of a run's topics."""

    agreeing: int = 0  # partitions of which all replicas agree
    differences: list[str] = field(default_factory=list)
    uncompared: list[str] = field(default_factory=list)  # what was left out, and why


@dataclass(slots=True)
class Outage:
    """A period in which a node did not respond, or was not in sync, on the history's clock."""

    node: int
    begin: float
    end: float | None = None
    is_certain: bool = True  # it left an ISR, or a request to it failed while another node answered
    is_witnessed: bool = False  # another node kept answering, so the worker had CPU time and a network


@dataclass(frozen=True, slots=True)
class LeaderChange:
    """The time at which a node first reported a new leader, on the history's clock."""

    at_s: float
    partition: int | None  # of the producers' topic; None for the metadata quorum, whose leader is the controller
    leader: int | None


@dataclass(frozen=True, slots=True)
class LoadStatus:
    """The state of a load at the time `now` of its history."""

    now: float
    counts: Counts
    outages: list[Outage]
    history: str  # the next lines of the history
    waiting_for: str  # the part of the load that has not succeeded yet, if any
    complaints: list[str] | None  # what the load could not complete; None until it has ended
    leaders: list[LeaderChange] = field(default_factory=list)
    is_comparing: bool = False  # the load has ended, and `replicas` will follow
    replicas: ComparedReplicas | None = None
