"""The progress of a mirror. Each node reports the partitions that it leads."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, values_of
from quorumlog.admin.errors import NotFound, Unsupported, if_offered
from quorumlog.admin.json_values import typed
from quorumlog.admin.suggest import unknown
from quorumlog.admin.wording import about_partitions, join_limited
from quorumlog.wire import reports
from quorumlog.wire.ids import TopicPartition

Copy = reports.MirrorProgressReport

STATE = reports.MIRROR.name
RUNNING, PAUSED, ENDED = "running", "paused", "ended"
TAIL_PREFIX = "_diverged."  # of the topics with the records that a reversal has set aside
TIMEOUT_S = 3.0
REASONS_MAX = 10
UNFINISHED = "the command that starts it has not finished with {topics}: repeat `quorumlog mirror standby NAME` or `create`"
NEW_SOURCE_REMEDY = (
    "To keep this cluster's data, run `quorumlog mirror failover NAME`. "
    "To follow the new source, and lose the rules that it lacks, "
    "run `quorumlog mirror alter NAME --source SERVERS --accept-new-source`"
)


@dataclass(frozen=True, slots=True)
class MirrorStatus:
    """The state and the progress of a mirror, merged from the reports of all nodes.

    `topics` are those that are still mirrored, with the number of such partitions. No field contains a credential.
    """

    name: str
    state: str
    source: str
    topics: Mapping[str, int]
    partitions: Sequence[Copy]
    problems: Sequence[str]  # of the synchronization of topics, settings, groups and ACLs
    synced_ms_ago: Mapping[int, int | None]  # by node: since the beginning of its last successful synchronization
    silent_nodes: Sequence[int]  # in service, but without a response
    lag_records: int  # the sum of those that are known
    lag_ms: int  # the greatest
    differences: Sequence[str] = ()  # of topics, groups and ACLs, which the mirror does not remove
    positions_ms_ago: Mapping[int, int | None] = field(default_factory=dict)  # by node: since the copied offsets were read
    source_change: str | None = None  # why the source is taken for another cluster
    is_standby: bool = False
    can_take_over: bool = False  # all nodes copy, lag less than a minute, and have the source's rules
    is_at_cut: bool = False  # each transaction is here with all its records and offsets, or is not committed here
    is_applying_cut: bool = False
    omissions: Sequence[str] = ()  # the source's topics and groups that the mirror leaves out or cannot see
    kept_settings: Sequence[str] = ()  # that topics inherit at the source, but keep as their own here; each with its remedy
    held_topics: Sequence[str] = ()  # read-only, but not compared to the end, because the creating command has not finished

    def for_topics(self, topics: Sequence[str]) -> MirrorStatus:
        """Return the status restricted to these topics, or the whole status if none are given."""
        if not topics:
            return self
        partitions = [copy for copy in self.partitions if copy.topic in topics]
        counts = {name: count for name, count in self.topics.items() if name in topics}
        return replace(
            self, topics=counts, partitions=partitions, lag_records=sum(max(0, copy.lag_records) for copy in partitions)
        )

    def is_synced_within(self, age_ms: float) -> bool:
        """Return whether each node has synchronized everything but the records with the source within the last `age_ms`."""
        ages = [*self.synced_ms_ago.values(), *self.positions_ms_ago.values()]
        return not self.silent_nodes and all(age is not None and age < age_ms for age in ages)

    def in_state(self, state: str) -> list[Copy]:
        return [copy for copy in self.partitions if copy.state == state]

    def stop_reasons(self) -> list[str]:
        """Return sentences about a replaced source and stopped partitions, which need an operator."""
        of_source = [f"{self.source_change}. {NEW_SOURCE_REMEDY}"] if self.source_change else []
        return [*of_source, *_reasons_of(self.in_state("stopped"), "has stopped")]

    def other_problems(self) -> list[str]:
        """Return a sentence for each problem other than a stopped partition that keeps the mirror from working."""
        unreported = sum(self.topics.values()) - len(self.partitions)
        return [
            *([UNFINISHED.format(topics=join_limited(self.held_topics))] if self.held_topics else []),
            *(f"node {node} does not respond" for node in self.silent_nodes),
            *([f"no leader reports {unreported} of the partitions"] if unreported > 0 else []),
            *_reasons_of(self.in_state("failing"), "fails"),
            *self.problems,
        ]


def resource_of(name: str) -> Resource:
    return Resource(Kind.MIRROR, name)


def mirror_names(admin: Admin) -> list[str]:
    """Return the names of all mirrors. Raises AdminError."""
    if not admin.features.is_quorumlog():
        raise Unsupported(f"the cluster at {admin.servers} has no mirrors: the destination of a mirror must be quorumlog")
    return [resource.name for resource in admin.configs.resources(Kind.MIRROR)]


def require(admin: Admin, name: str) -> None:
    """Raise NotFound if there is no such mirror."""
    if name not in (names := mirror_names(admin)):
        raise NotFound(unknown("mirror", name, names))


def read_status(admin: Admin, name: str, topics: Sequence[str] = ()) -> MirrorStatus:
    """Check that a mirror exists, and return its status for these topics or for all. Raises AdminError."""
    require(admin, name)
    return selected(status_of(admin, name), topics)


def selected(status: MirrorStatus, topics: Sequence[str]) -> MirrorStatus:
    """Return the status restricted to these topics. Raises NotFound for a topic that is not mirrored."""
    if not_mirrored := [topic for topic in topics if topic not in status.topics]:
        raise NotFound(f"mirror {status.name!r}: {unknown('mirrored topic', not_mirrored[0], status.topics)}")
    return status.for_topics(topics)


def reports_of(admin: Admin, name: str, report: str, nodes: Iterable[int] | None = None) -> dict[int, Any]:
    """Collect a report about a mirror from each node that responds. Raises AdminError."""
    return admin.transport.try_each(
        admin.metadata(()).brokers if nodes is None else nodes,
        lambda node: admin.configs.state(resource_of(name), report, node=node, timeout_s=TIMEOUT_S),
    )


def visible_mirrors(admin: Admin) -> list[MirrorStatus]:
    """Return the status of each mirror. Empty if the cluster cannot have mirrors, or if the user may not see them."""
    return if_offered(lambda: [status_of(admin, name) for name in mirror_names(admin)]) or []


def status_of(admin: Admin, name: str) -> MirrorStatus:
    """Return the status of a mirror that is known to exist. Raises AdminError."""
    resource = resource_of(name)
    nodes = admin.metadata(()).brokers
    settings = values_of(admin.configs.describe(resource, ["state", "bootstrap.servers", "standby"]))
    states = {node: report for node, report in reports_of(admin, name, STATE, nodes).items() if report}
    topics: dict[str, int] = {}
    for report in states.values():  # the metadata of a node may be behind
        topics |= {topic: max(count, topics.get(topic, 0)) for topic, count in report["topics"].items()}
    copies = [typed(Copy, entry) for report in states.values() for entry in report["partitions"]]
    # During an election, two nodes may report a partition.
    newest = {copy.place: copy for copy in sorted(copies, key=lambda copy: copy.high_watermark)}
    partitions = [newest[partition] for partition in sorted(newest)]
    is_complete = len(states) == len(nodes) and len(partitions) >= sum(topics.values())
    return MirrorStatus(
        name=name,
        state=settings.get("state") or RUNNING,
        source=settings.get("bootstrap.servers", ""),
        topics=dict(sorted(topics.items())),
        partitions=partitions,
        problems=list(dict.fromkeys(problem for report in states.values() for problem in report["problems"])),
        synced_ms_ago={node: report["synced_ms_ago"] for node, report in states.items()},
        silent_nodes=[node for node in nodes if node not in states],
        lag_records=sum(max(0, copy.lag_records) for copy in partitions),
        lag_ms=max((max(0, copy.lag_ms or 0) for copy in partitions), default=0),
        differences=_merged(states.values(), "differences"),
        positions_ms_ago={node: report.get("positions_ms_ago", report["synced_ms_ago"]) for node, report in states.items()},
        source_change=next(filter(None, (report.get("source_change") for report in states.values())), None),
        is_standby=settings.get("standby") == "true",
        can_take_over=is_complete and all(report.get("is_ready") for report in states.values()),
        is_at_cut=is_complete and _is_at_cut(states.values()),
        is_applying_cut=any(report.get("is_applying_cut") for report in states.values()),
        omissions=_merged(states.values(), "omissions"),
        kept_settings=_merged(states.values(), "kept_settings"),
        held_topics=_merged(states.values(), "held_topics"),
    )


def _merged(node_reports: Iterable[Mapping[str, Any]], key: str) -> list[str]:
    """Return the sentences that the nodes report under this key, sorted and each once. An older node may lack the key."""
    return sorted({sentence for report in node_reports for sentence in report.get(key, ())})


def _is_at_cut(node_reports: Collection[Mapping[str, Any]]) -> bool:
    """Return whether all nodes are at the same cut of the source, and one of them knows that nothing of it is missing."""
    cut_ids = {report.get("cut_id") for report in node_reports}
    completed_ids = {report.get("completed_cut_id") for report in node_reports} - {None}
    return len(cut_ids) == 1 and cut_ids <= completed_ids


def _reasons_of(copies: Sequence[Copy], verb: str) -> list[str]:
    """Return a sentence for each of the first REASONS_MAX reasons, with its partitions, and one sentence for the rest."""
    by_reason: dict[str | None, list[TopicPartition]] = {}
    for copy in copies:
        by_reason.setdefault(copy.reason, []).append(copy.place)
    sentences = []
    for reason, (first, *others) in list(by_reason.items())[:REASONS_MAX]:
        likewise = f" (also {join_limited(others)})" if others else ""
        sentences.append(f"{first} {verb}: {reason}{likewise}")
    rest = [partition for partitions in list(by_reason.values())[REASONS_MAX:] for partition in partitions]
    return sentences + about_partitions(rest, "more")
