"""The two ways from the cluster that had the faults to a second one."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import ReservedPorts
from tests.chaos.faults.maintenance import quorumlog
from tests.chaos.stage import Disorder
from tests.chaos.targets import Target

from .plan import PREFIX, Feature, Topic
from .topics import tier


class Drill(ABC):
    """Owns the second cluster, which has one node, until `close`."""

    def __init__(self, source: Target, topics: Sequence[Topic], *, bucket: Path, directory: Path) -> None:
        self._source, self._topics, self._bucket = source, topics, bucket
        self._cluster = LocalProcesses(directory, die_with_parent=True)
        self._ports = ReservedPorts(1)

    @property
    def bootstrap(self) -> str:
        return self._cluster.bootstrap_servers

    @abstractmethod
    def prepare(self) -> None:
        """Called before the faults."""

    @abstractmethod
    def travel(self) -> None:
        """Called when the clients have stopped. Afterwards only the second cluster runs."""

    def close(self) -> None:
        self._cluster.kill_all()
        self._ports.release()

    def _start(self, restore_from: str | None = None) -> None:
        self._cluster.bucket.mkdir(parents=True)
        self._cluster.up(node_count=1, base_port=self._ports.base_port, restore_from=restore_from)


class Promotion(Drill):
    def prepare(self) -> None:
        self._start()
        selection = ["--topics", f"{PREFIX}.*", "--groups", f"{PREFIX}.*", "--schemas"]
        quorumlog(self.bootstrap, "mirror", "create", "standby", "--source", self._source.bootstrap, *selection)

    def travel(self) -> None:
        quorumlog(self.bootstrap, "mirror", "verify", "standby")
        quorumlog(self.bootstrap, "mirror", "promote", "standby", "--yes")
        self._source.stop()
        for topic in self._topics:
            if Feature.TIERS in topic:  # a mirror leaves this setting behind
                tier(self.bootstrap, topic)


class Restore(Drill):
    def prepare(self) -> None:
        """The source fills its bucket by itself."""

    def travel(self) -> None:
        for topic in self._topics:
            if Feature.TIERS not in topic and Feature.COMPACTION not in topic:  # the bucket would lack its records
                tier(self._source.bootstrap, topic)
        quorumlog(self._source.bootstrap, "cluster", "flush")
        self._source.kill(*self._source.nodes)  # a clean stop would flush again
        self._start(restore_from=str(self._bucket))
        if self._cluster.is_restored_in_part:
            raise Disorder(f"the restore after a flush is incomplete: see {self._cluster.node(1).log_file}")


DRILLS = {"promotion": Promotion, "restore": Restore}
