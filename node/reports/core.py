"""Reports the replicas of a topic on this node, the node itself, and what it knows of the cluster."""

from dataclasses import asdict
from functools import partial
from importlib.metadata import version

from quorumlog.metadata.configs.subscription import TOPIC, TOPIC_ID
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.replicas.requests import DescribeBalance
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.wire import reports
from quorumlog.wire.reports import Compaction, CorruptRecords, NodeLocation, NodeReport, ReplicaComparison, Verification

from ..compaction.compactor import Compactor
from ..config import NodeConfig, parse_address
from ..controller.client import ControllerClient
from ..kafka.tls.certificates import read_expiries
from ..leading.leading import Leading
from ..leading.reports import Object, Reporter, ReportRequest
from ..log_levels import LogLevels
from ..repair.range_repairs import RangeRepairs
from ..repair.replica_comparer import ReplicaComparer
from ..repair.scrubber import Scrubber
from ..repair.strays import Strays
from ..replication.node_health.disk_activity import DiskActivity
from .events import events

BALANCE_TIMEOUT_S = 5.0
CORRUPT_RANGES_MAX = 1_000  # of each partition


class CoreReports:
    """Produces the reports that belong to no feature: about this node, its replicas, and the cluster."""

    def __init__(
        self,
        config: NodeConfig,
        leading: Leading,
        compactor: Compactor,
        scrubber: Scrubber,
        repairs: RangeRepairs,
        comparer: ReplicaComparer,
        strays: Strays,
        controller: ControllerClient,
        disk_activity: DiskActivity,
    ) -> None:
        self._config = config
        self._compactor = compactor
        self._scrubber = scrubber
        self._repairs = repairs
        self._comparer = comparer
        self._strays = strays
        self._controller = controller
        self._disk_activity = disk_activity
        self._replicas = leading.replicas
        self._cluster = leading.cluster
        self._clock = leading.clock

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(reports.COMPACTIONS, ResourceKind.TOPIC, self._compactions),
            Reporter(reports.VERIFICATIONS, ResourceKind.TOPIC, self._verifications),
            Reporter(reports.CORRUPT_RECORDS, ResourceKind.TOPIC, self._corrupt_records),
            Reporter(reports.COMPARISONS, ResourceKind.TOPIC, self._comparisons),
            Reporter(reports.LINEAGE, ResourceKind.TOPIC, self._lineage),
            Reporter(reports.LINEAGE, ResourceKind.SUBSCRIPTION, self._pushed_lineage),
            Reporter(reports.INCARNATION, ResourceKind.TENANT, lambda _: {"incarnation": self._cluster.image.incarnation}),
            Reporter(reports.PLACES, ResourceKind.BROKER, self._places, _first_half),
            Reporter(reports.PROBATIONS, ResourceKind.BROKER, self._probations, _first_half),
            Reporter(reports.BROKEN_LINKS, ResourceKind.BROKER, self._broken_links),
            Reporter(reports.DISK_ACTIVITY, ResourceKind.BROKER, lambda _: self._disk_activity.report()),
            Reporter(reports.SET_ASIDE, ResourceKind.BROKER, lambda _: self._strays.diverged_logs()),
            Reporter(reports.FACTS, ResourceKind.BROKER, self._facts),
            Reporter(reports.EVENTS, ResourceKind.BROKER, partial(events, self._cluster)),
            Reporter(reports.BALANCE, ResourceKind.BROKER, self._balance, _with_fewer_moves),
        ]

    def _lineage(self, question: ReportRequest) -> reports.Lineage | None:
        """Return a topic's lineage, or None if the topic does not exist."""
        image = self._cluster.image
        name = question.resource
        if name not in image.topics:
            return None
        return reports.lineage_report(image.topics[name].topic_id, image.lineages.get(name, ()))

    def _pushed_lineage(self, question: ReportRequest) -> reports.Lineage | None:
        """Return the lineage of a push subscription's topic, or None if the subscription or that topic is gone.

        A gateway need not have DESCRIBE_CONFIGS on the topic. The topic id must match, because a later topic of the same name may
        have another owner.
        """
        subscription = self._cluster.image.subscription_configs.get(question.resource)
        if subscription is None:
            return None
        lineage = self._lineage(question._replace(resource=subscription[TOPIC]))
        return lineage if lineage and lineage["topic_id"] == subscription[TOPIC_ID] else None

    def _compactions(self, question: ReportRequest) -> list[Compaction]:
        return [
            Compaction(
                partition=replica.tp.partition,
                node=replica.node_id,
                dirty_ratio=round(replica.compaction.dirty_stats(self._clock.wall_ms()).ratio, 4),
                last_run_ms=replica.compaction.last_run_ms,
                request_met=replica.compaction.request_met,
                problem=self._compactor.problem_of(replica),
                cleaned_to=replica.log.compaction.cleaned_to,
                purged_to=replica.log.compaction.purged_to,
            )
            for replica in self._replicas.of_topic(question.resource, self._cluster.image)
        ]

    def _verifications(self, question: ReportRequest) -> list[Verification]:
        return [
            Verification(
                partition=replica.tp.partition,
                node=replica.node_id,
                size=replica.size,
                left_bytes=self._scrubber.left_bytes_of(replica),
                request=replica.config.quorumlog_scrub_request,
                is_requested=replica.scrubbing.is_requested or self._repairs.is_at_work(replica),
                damaged_segments=replica.scrubbing.damaged,
                is_irreplaceable=bool(self._repairs.problem_of(replica)),
                problem=self._repairs.problem_of(replica),
                is_repairing=self._repairs.is_at_work(replica),
            )
            for replica in self._replicas.of_topic(question.resource, self._cluster.image)
        ]

    def _corrupt_records(self, question: ReportRequest) -> list[CorruptRecords]:
        replicas = self._replicas.of_topic(question.resource, self._cluster.image)
        return [records for replica in replicas for records in self._repairs.corrupt_records(replica)[:CORRUPT_RANGES_MAX]]

    def _comparisons(self, question: ReportRequest) -> list[ReplicaComparison]:
        replicas = self._replicas.of_topic(question.resource, self._cluster.image)
        return [self._comparer.report(replica) for replica in replicas if replica.role is ReplicaRole.LEADER]

    def _places(self, _question: ReportRequest) -> dict[str, NodeLocation]:
        """Return the host and rack of each broker. Kafka's protocol has a field for the rack only."""
        return {
            str(node): NodeLocation(host=broker.host, rack=broker.rack)
            for node, broker in sorted(self._cluster.image.brokers.items())
        }

    def _probations(self, _question: ReportRequest) -> dict[str, str]:
        return {
            str(node): str(broker.probation) for node, broker in sorted(self._cluster.image.brokers.items()) if broker.probation
        }

    def _broken_links(self, _question: ReportRequest) -> list[reports.BrokenLinkReport]:
        broken = self._cluster.image.links.broken
        return [reports.BrokenLinkReport(link.source, link.target, link.address, link.cause) for link in broken]

    def _facts(self, _question: ReportRequest) -> NodeReport:
        config = self._config
        return {
            "version": version("quorumlog"),
            "certificates": {use: int(expiry) for use, expiry in read_expiries(config).items()},
            "http": {"port": parse_address("http_listen", config.http_listen).port, "tls": config.http_tls},
        }

    async def _balance(self, _question: ReportRequest) -> Object:
        """Request the report on the cluster's balance from the controller. Raises ClusterError if no controller responds."""
        return asdict(await self._controller.request(DescribeBalance(), timeout_s=BALANCE_TIMEOUT_S))


def log_levels_reporter(levels: LogLevels) -> Reporter:
    return Reporter(reports.LOG_LEVELS, ResourceKind.BROKER, lambda _: levels.report())


def _first_half(state: Object) -> Object:
    """Shrink a report that is too large to the first half of its entries."""
    return dict(list(state.items())[: len(state) // 2])


def _with_fewer_moves(state: Object) -> Object:
    """Shrink a balance report by dropping half of its planned moves. If it has none, halve its other lists."""
    names = ("moves",) if state["moves"] else ("moving", "before", "after", "waits_for")
    return state | {name: state[name][: len(state[name]) // 2] for name in names} | {"is_complete": False}
