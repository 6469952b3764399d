"""Disaster recovery drills that move the data to a second cluster, by mirror promotion or by restore."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import ReservedPorts
from tests.chaos.faults.maintenance import quorumlog
from tests.chaos.stage import ClusterMisbehaved
from tests.chaos.targets import Target

from .plan import PREFIX, Feature, Topic
from .topics import tier


class Drill(ABC):
    """A procedure that moves the topics to a second, single-node cluster, which it owns until `close`."""

    def __init__(self, source: Target, topics: Sequence[Topic], *, bucket: Path, directory: Path) -> None:
        self._source, self._topics, self._bucket = source, topics, bucket
        self._cluster = LocalProcesses(directory, die_with_parent=True)
        self._ports = ReservedPorts(1)

    @property
    def bootstrap(self) -> str:
        return self._cluster.bootstrap_servers

    @abstractmethod
    def prepare(self) -> None:
        """Set up what the drill needs before any fault is injected."""

    @abstractmethod
    def switch_clusters(self) -> None:
        """Move the topics to the second cluster, and stop the source cluster. The clients must have stopped."""

    def close(self) -> None:
        self._cluster.kill_all()
        self._ports.release()

    def _start(self, restore_from: str | None = None) -> None:
        self._cluster.bucket.mkdir(parents=True)
        self._cluster.up(node_count=1, base_port=self._ports.base_port, restore_from=restore_from)


class Promotion(Drill):
    """A drill that mirrors the source cluster, and then promotes the mirror."""

    def prepare(self) -> None:
        self._start()
        selection = ["--topics", f"{PREFIX}.*", "--groups", f"{PREFIX}.*", "--schemas"]
        quorumlog(self.bootstrap, "mirror", "create", "standby", "--source", self._source.bootstrap, *selection)

    def switch_clusters(self) -> None:
        quorumlog(self.bootstrap, "mirror", "verify", "standby")
        quorumlog(self.bootstrap, "mirror", "promote", "standby", "--yes")
        self._source.stop()
        for topic in self._topics:
            if Feature.TIERS in topic:  # a mirror leaves this setting behind
                tier(self.bootstrap, topic)


class Restore(Drill):
    """A drill that kills the source cluster, and restores a new one from the object store."""

    def prepare(self) -> None:
        """Do nothing, because the source cluster uploads to its bucket without any setup."""

    def switch_clusters(self) -> None:
        for topic in self._topics:
            if Feature.TIERS not in topic and Feature.COMPACTION not in topic:  # the bucket would lack its records
                tier(self._source.bootstrap, topic)
        quorumlog(self._source.bootstrap, "cluster", "flush")
        self._source.kill(*self._source.nodes)  # a clean stop would flush again
        self._start(restore_from=str(self._bucket))
        if self._cluster.is_restored_in_part:
            raise ClusterMisbehaved(f"the restore after a flush is incomplete: see {self._cluster.node(1).log_file}")


DRILLS = {"promotion": Promotion, "restore": Restore}
