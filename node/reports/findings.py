"""Collects the findings of the node's parts into one report, and one metric. Nothing runs until one of them is read."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.records import ResourceKind
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.findings import ANY_TOPIC, FINDINGS, THIS_NODE, Check, NodeFinding
from quorumlog.wire.ids import NodeId

from ..controller.cluster_view import ClusterView
from ..leading.reports import Reporter, ReportRequest
from ..measures.metrics import Observation

logger = logging.getLogger(__name__)

Source = Callable[[], Iterable[NodeFinding] | Awaitable[Iterable[NodeFinding]]]

TIMEOUT_S = 4.0  # for each source; longer than one waits for another node, and shorter than a client waits
FINDINGS_MAX = 1_000  # of one check
TEXT_CHARACTERS_MAX, ITEM_CHARACTERS_MAX = 1_500, 500  # JSON takes up to 12 bytes for each, and a value has 32,767
ORDER = {check.label: position for position, check in enumerate(Check)}


class NodeFindings:
    """Asks the parts of the node what is wrong, for a client or for the metrics. The node owns it.

    `sources` are the parts' methods `findings`, by the subject that they check. `preparations` update what the features' findings
    depend on, like the measurement that precedes the metrics.
    """

    def __init__(
        self,
        node_id: NodeId,
        cluster: ClusterView,
        sources: Mapping[str, Source],
        preparations: Mapping[str, Callable[[], Awaitable[None]]],
    ) -> None:
        self._name = f"node {node_id}"
        self._cluster = cluster
        self._sources = sources
        self._preparations = preparations
        self._counts = Counter[str]()  # by check, from the last measurement

    def reporter(self) -> Reporter:
        return Reporter(FINDINGS, ResourceKind.BROKER, self._report)

    async def measure(self) -> None:
        """Count the findings for `observe`. Call it after the features have measured their metrics."""
        self._counts = Counter(finding.check for finding in await self._collect({}))

    def observe(self) -> list[Observation]:
        counts = self._counts
        return [Observation(counts[check.label], {"check": check.label, "severity": check.severity}) for check in Check]

    async def _report(self, question: ReportRequest) -> list[NodeFinding]:
        """Return all findings, without the names that the client may not see."""
        findings = [*await self._collect(self._preparations), *self._hidden_partitions(question)]
        counts = Counter[str]()
        reported = []
        for finding in sorted(findings, key=lambda finding: ORDER[finding.check]):
            counts[finding.check] += 1
            if counts[finding.check] <= FINDINGS_MAX:
                reported.append(self._worded(finding if _may_see(question, finding) else _without_names(finding)))
        return reported

    async def _collect(self, preparations: Mapping[str, Callable[[], Awaitable[None]]]) -> list[NodeFinding]:
        results = await asyncio.gather(
            *(_ask(subject, source, preparations.get(subject)) for subject, source in self._sources.items())
        )
        return [finding for findings in results for finding in findings]

    def _hidden_partitions(self, question: ReportRequest) -> Iterator[NodeFinding]:
        """Yield a finding if the client cannot see all topics, and another if a partition of those is not whole."""
        if _may_describe_topic(question, ANY_TOPIC):
            return
        hidden = [topic for topic in self._cluster.image.topics.values() if not _may_describe_topic(question, topic.name)]
        if hidden:
            yield Check.HIDDEN_TOPICS.finding(
                "the numbers of partitions lack the topics that this user may not describe; the nodes have checked those too"
            )
        states = (state for topic in hidden for state in topic.partitions.values())
        if not all(state.leader != NO_LEADER and set(state.original) <= set(state.isr) for state in states):
            yield Check.HIDDEN_PARTITIONS.finding(
                "a topic that this user may not describe has a partition that is under-replicated, or without a leader"
            )

    def _worded(self, finding: NodeFinding) -> NodeFinding:
        """Name this node in a finding, and shorten what would not fit into a report."""
        return replace(
            finding,
            text=finding.text.replace(THIS_NODE, self._name)[:TEXT_CHARACTERS_MAX],
            item=finding.item.replace(THIS_NODE, self._name)[:ITEM_CHARACTERS_MAX],
            group=finding.group[:ITEM_CHARACTERS_MAX],
        )


async def _ask(subject: str, source: Source, prepare: Callable[[], Awaitable[None]] | None) -> list[NodeFinding]:
    """Return the findings of one source. If it fails or takes too long, that is the finding."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            if prepare is not None:
                await prepare()
            findings = source()
            return list(await findings if isinstance(findings, Awaitable) else findings)
    except TimeoutError:
        cause = f"that takes more than {TIMEOUT_S:g} s"
    except Exception:  # the other findings are still wanted
        logger.exception("cannot check %s", subject)
        cause = "its log has the error"
    return [Check.UNFINISHED.finding(f"{THIS_NODE} has not checked {subject}: {cause}")]


def _may_see(question: ReportRequest, finding: NodeFinding) -> bool:
    if finding.topic and not _may_describe_topic(question, finding.topic):
        return False
    return not finding.group or question.authorizer.allows(question.client, Operation.DESCRIBE, ResourceType.GROUP, finding.group)


def _may_describe_topic(question: ReportRequest, topic: str) -> bool:
    authorizer = question.authorizer
    if topic == ANY_TOPIC:
        return not authorizer.is_enforced or authorizer.allows_prefix(question.client, Operation.DESCRIBE, ResourceType.TOPIC, "")
    return authorizer.allows(question.client, Operation.DESCRIBE, ResourceType.TOPIC, topic)


def _without_names(finding: NodeFinding) -> NodeFinding:
    text = f"{THIS_NODE} has the finding {finding.check}; its details may name topics or groups that this user may not describe"
    return NodeFinding(finding.check, finding.severity, text)
