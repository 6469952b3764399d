"""One run of the health checks: what they read from the cluster once, and what they find."""

from functools import cached_property

from quorumlog.admin.client import Admin
from quorumlog.admin.mirrors.status import MirrorStatus
from quorumlog.admin.nodes import Host

from .contention import ContendedDisk
from .state import State

TOPICS_MAX = 500  # the settings of at most this many topics are requested


class Survey:
    """The input and the results of the checks of a cluster that has a quorum. Each check adds to it."""

    def __init__(self, admin: Admin, state: State) -> None:
        self.admin = admin
        self.state = state
        self.reasons: list[str] = []
        self.warnings: list[str] = []
        self.unchecked: list[str] = []  # each with its subject and the cause
        self.reporting_nodes: set[int] = set()  # those that have sent their findings
        self.hosts: list[Host] = []
        self.min_in_sync: dict[str, int] = {}  # of `degraded_topics`
        self.mirrors: list[MirrorStatus] = []
        self.contended_disks: dict[int, ContendedDisk] = {}

    @cached_property
    def is_quorumlog(self) -> bool:
        return self.admin.features.is_quorumlog()

    @property
    def degraded_topics(self) -> list[str]:
        """Some of the topics with a partition that is under-replicated or has no leader."""
        return sorted({entry.partition.topic for entry in self.state.summary.not_whole})[:TOPICS_MAX]

    @property
    def has_silent_node(self) -> bool:
        """Whether a node is in service but does not respond, so that requests to it would wait for their timeout."""
        return any(node.state == "no answer" for node in self.state.summary.nodes)
