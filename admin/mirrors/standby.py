"""Makes this cluster the standby of another one: for the first time, or after the two have changed their roles.

A standby is a mirror of everything, and keeps nothing of its own. The plan follows from the state of both clusters alone, so a
run that was interrupted is continued by the next one.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.identity import read_identity
from quorumlog.admin.left_behind import find
from quorumlog.admin.metadata import Topic
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.retry import poll
from quorumlog.admin.shares import SHARE
from quorumlog.admin.subscriptions import control as subscriptions
from quorumlog.admin.subscriptions.stored import visible_subscriptions
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.mirror import EXISTING, IDENTITY, STANDBY, TOPICS_ENDED
from quorumlog.metadata.configs.topic import ALLOW_UNSAFE
from quorumlog.metadata.features.core import STORAGE_SETTINGS
from quorumlog.metadata.features.state_kind import CopyMethod
from quorumlog.metadata.features.tiering import REMOTE_ENABLE
from quorumlog.metadata.mirror_omissions import omitted_topics
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.lineage import Ancestry
from quorumlog.wire.pairs import FENCE, Pairing, StandbyState

from . import plan as planning
from . import reversal
from .control import POLL_S, START_TIMEOUT_S, check_same_source, wait_until_started
from .credentials import connection_settings
from .final_report import FinalMirrorReport, stored_report
from .kinship import shared_ancestries
from .omissions import invisible_topics, omitted_groups, omitted_rules
from .one_writer import pairing_of
from .pairs import fencing_standbys, read_pairs
from .plan import SCHEMAS, MirrorPlan, MirrorSpec, PlannedTopic
from .replacing import check_replaceable
from .rules import rules_only_here
from .status import ENDED, PAUSED, RUNNING, MirrorStatus, mirror_names, resource_of, status_of, visible_mirrors
from .tails import Tail

EVERYTHING = ".*"
NO_FENCE = (
    "a failover could not fence the primary, so both clusters would accept records: "
    "the user at the source needs DESCRIBE_CONFIGS and CLUSTER_ACTION on that cluster"
)
STRAGGLER = "group {group} has members in this fenced cluster, so it keeps its own offsets: move them to the primary"


@dataclass(frozen=True, slots=True)
class StandbyPlan:
    """The preview of a standby: its mirror, and what only this cluster has and would lose. It contains no credential."""

    mirror: MirrorPlan  # without the topics that are being copied already
    dropped_topics: Sequence[str]
    dropped_offsets: Mapping[str, Sequence[TopicPartition]]  # by group; the source has smaller ones, or none
    dropped_rules: Sequence[str]
    obstacles: Sequence[str]  # each with its remedy
    discards_takeover: bool = False  # nothing is set aside
    may_fence: bool = True  # false if the source has fences, and its user may not set one

    @property
    def deletes(self) -> bool:
        return bool(self.mirror.deletes or self.dropped_topics or self.dropped_offsets or self.dropped_rules)

    @property
    def deleted_topics(self) -> list[str]:
        """The topics that are deleted, or that lose records."""
        return [*self.mirror.changed, *self.dropped_topics]

    def check(self, *, truncate: bool, allows_loss: bool = False) -> None:
        """Raise InvalidInput with all obstacles if there are any, and ConsentNeeded if a switch could leave two primaries."""
        obstacles = list(self.obstacles)
        if self.deletes and not truncate:
            obstacles.append("it would remove the listed data here: save what is not set aside, and give --truncate")
        if obstacles:
            message = "this cluster cannot become the standby; nothing was changed:"
            raise InvalidInput(message).with_details([f"- {obstacle}" for obstacle in obstacles])
        require_consent([] if self.may_fence else [NO_FENCE], is_given=allows_loss)


def plan_standby(
    admin: Admin, source: Admin, name: str, spec: MirrorSpec, observer: Observer = SILENT, *, discards_takeover: bool = False
) -> StandbyPlan:
    """Compare both clusters, and collect all obstacles. `spec` can name further topics, a throttle and an interval.

    `discards_takeover` allows a source from which this cluster has taken over. Raises AdminError if a cluster does not respond.
    """
    is_known = name in mirror_names(admin)
    settings = values_of(admin.configs.describe(resource_of(name), ["topics", IDENTITY])) if is_known else {}
    named = sorted({*spec.topics, *settings.get("topics", "").split(",")} - {""})
    spec = replace(spec, topics=named, topics_pattern=EVERYTHING, groups_pattern=EVERYTHING, rules=True)
    here = admin.metadata()  # before the status, so that a topic which the mirror creates meanwhile is not taken for a local one
    status = status_of(admin, name) if is_known else None
    identity = read_identity(source)
    there = source.metadata()
    planning.refuse_same_cluster(here, there)
    local_topics, source_topics = (
        {topic.name: topic for topic in metadata.topics.values() if topic.name in (*named, SCHEMAS) or topic.name[0] != "_"}
        for metadata in (here, there)
    )
    copied = status.topics.keys() - {copy.topic for copy in status.in_state("stopped")} if status else set()

    obstacles = list(_other_mirrors(admin, source, name, local_topics))
    obstacles += (
        f"the source shows no topic {topic}: see `quorumlog mirror alter NAME`" for topic in named if topic not in there.topics
    )
    topics: list[PlannedTopic] = []
    omissions = list(omitted_topics(there.topics.keys() - source_topics.keys(), EVERYTHING))
    warnings = planning.warnings_of(source, spec, identity)
    warnings += [
        f"another standby than the source keeps this cluster fenced: run `quorumlog mirror unpair {standby.mirror}`"
        for standby in fencing_standbys(admin)
        if standby.standby_id != identity.incarnation
    ]
    dropped_rules: list[str] = []
    dropped_offsets: dict[str, list[TopicPartition]] = {}
    with _noting_refusal(obstacles, "the topics cannot be compared"):
        omissions += invisible_topics(source, there.topics)
        uncopied = [topic for topic in source_topics.values() if topic.name not in copied]
        topics = _plan_topics(admin, source, uncopied, local_topics, status.topics if status else (), observer)
        omissions += (omission.message for omission in find(source, CopyMethod.MIRROR, STORAGE_SETTINGS, source_topics))
    with _noting_refusal(obstacles, "the rules cannot be compared"):
        dropped_rules = rules_only_here(admin, source)
        omissions += omitted_rules(admin, source, source_topics, EVERYTHING, copies_acls=True, copies_rules=True)
    with _noting_refusal(obstacles, "the groups cannot be compared"):
        omissions += omitted_groups(source, EVERYTHING)
        kept = (copied & source_topics.keys()) | {planned.topic for planned in topics if planned.action == "continue"}
        dropped_offsets = _offsets_ahead(admin, source, kept)
        for group in _stragglers(admin, status, dropped_offsets):
            del dropped_offsets[group]
            warnings.append(STRAGGLER.format(group=group))
    if discards_takeover:
        topics = [replace(planned, saves_tail=False) for planned in topics]
    mirror = MirrorPlan(name, spec, topics, omissions, planning.pin_of(identity), warnings)
    plan = StandbyPlan(
        mirror, sorted(local_topics.keys() - source_topics.keys()), dropped_offsets, dropped_rules, (), discards_takeover
    )

    if status and status.state != ENDED:
        with _noting_refusal(obstacles):
            check_same_source(admin, name, identity)
    # A mirror without a stored identity would get that of this source, whichever cluster it has copied.
    unpinned = status.topics if status and not settings.get(IDENTITY) else ()
    endangered = sorted({*plan.deleted_topics, *(planned.topic for planned in topics if planned.losses), *unpinned})
    if endangered:
        with _noting_refusal(obstacles, "the histories cannot be compared"):
            ancestries = shared_ancestries(admin, source, local_topics, source_topics)
            obstacles += _wrong_source(ancestries, endangered, discards_takeover=discards_takeover)
    return replace(plan, obstacles=[*obstacles, *_local_obstacles(admin, source, plan)], may_fence=_may_fence(source))


def _may_fence(source: Admin) -> bool:
    """Return whether the user at the source has the permissions for a fence. Other products than quorumlog have no fences."""
    pairs = read_pairs(source)
    return not source.features.is_quorumlog() if pairs is None else pairs.may_fence


def make_standby(
    admin: Admin,
    source: Admin,
    plan: StandbyPlan,
    *,
    truncate: bool = False,
    allows_loss: bool = False,
    observer: Observer = SILENT,
) -> MirrorStatus:
    """Carry out the plan, and wait until the nodes copy everything. `truncate` allows its deletions. Raises AdminError."""
    plan.check(truncate=truncate, allows_loss=allows_loss)
    planning.check_planned_source(source, plan.mirror)
    name = plan.mirror.name
    topics = {*plan.dropped_topics, *(planned.topic for planned in plan.mirror.topics)}
    for subscription in visible_subscriptions(admin):
        if subscription.topic in topics and subscription.state == RUNNING:
            subscriptions.pause(admin, subscription.name)
    for group, partitions in plan.dropped_offsets.items():
        admin.groups.delete_offsets(group, partitions)
    mirrored = _mirrored_topics(admin)
    held = [*plan.mirror.existing, *(topic for topic in plan.dropped_topics if topic not in mirrored)]
    reversal.hold_topics(admin, name, _settings(source, plan.mirror), held, copies=mirrored)
    plan = replace(plan, mirror=reversal.compare_again(admin, source, plan.mirror, truncate=truncate))
    reversal.set_tails_aside(admin, source, _tails(admin, source, plan), observer)
    if SCHEMAS in plan.deleted_topics:
        admin.configs.alter(Resource.topic(SCHEMAS), {ALLOW_UNSAFE: "true"})
    in_parallel(admin.topics.delete, plan.dropped_topics)
    emptied = reversal.remove_tails(admin, source, plan.mirror, observer)  # last: they show a repeated run the common history
    if SCHEMAS in emptied:
        admin.configs.alter(Resource.topic(SCHEMAS), {ALLOW_UNSAFE: None})
    admin.configs.alter(resource_of(name), _settings(source, plan.mirror, emptied))
    status = wait_until_started(admin, plan.mirror)
    _wait_until_paired(admin, status, observer)
    return status


def _wait_until_paired(admin: Admin, status: MirrorStatus, observer: Observer) -> None:
    """Wait until the primary has stored this standby's role, or warn that a switch could not fence it."""

    def is_settled(pairing: Pairing | None) -> bool:
        return pairing is None or pairing.why_no_fence is not None or pairing.state is StandbyState.FOLLOWING

    pairing = poll(lambda: pairing_of(admin, status), is_settled, timeout_s=START_TIMEOUT_S, pause_s=POLL_S)
    if pairing is not None and (pairing.why_no_fence or not is_settled(pairing)):
        cause = pairing.why_no_fence or "it has not stored this standby yet"
        observer.notify(f"warning: a promotion or a failover could not fence the primary: {cause}")


def _tails(admin: Admin, source: Admin, plan: StandbyPlan) -> list[Tail]:
    """Return what the plan sets aside: the diverged tails, and what a former primary has added to topics that the source lacks.

    The source has never got such a topic, or has deleted it. The report of its takeover says where its copy ended.
    """
    if plan.discards_takeover:
        return []
    tails = reversal.tails_of(admin, plan.mirror.topics)
    created_again = [planned.topic for planned in plan.mirror.topics if planned.has_diverged and not planned.saves_tail]
    unrelated = {*plan.dropped_topics, *created_again}
    report = _report_of_takeover(admin, source) if unrelated else None
    if report is None:
        return tails
    # A partition that has stopped, or a topic that one cluster has created again, may not be the one that was copied.
    copies = [copy for copy in report.partitions if copy.state != "stopped" and copy.topic not in created_again]
    copied_ends = {copy.place: copy.high_watermark for copy in copies}
    names = sorted(unrelated - _mirrored_topics(admin))
    for topic in admin.metadata(names).topics.values() if names else ():
        offsets = {
            partition: range(max(log.start, copied_ends.get(partition, 0)), log.end)
            for partition, log in admin.topics.watermarks(topic.places()).items()
        }
        if any(offsets.values()):
            tails.append(Tail(topic, {partition: tail for partition, tail in offsets.items() if tail}, is_continued=False))
    return tails


def _report_of_takeover(admin: Admin, source: Admin) -> FinalMirrorReport | None:
    """Return the report with which the source has ended its standby of this cluster, or None if it has not."""
    pairs = read_pairs(source)
    role = pairs.own_roles.get(read_identity(admin).incarnation) if pairs else None
    return None if role is None or role.state.is_copying else stored_report(source, role.mirror)


def _mirrored_topics(admin: Admin) -> set[str]:
    return {topic for mirror in visible_mirrors(admin) for topic in mirror.topics}


def _stragglers(admin: Admin, status: MirrorStatus | None, groups: Collection[str]) -> list[str]:
    """Return those of the groups that have members although this cluster is fenced. They must not keep it from following."""
    was_interrupted = status is not None and status.is_standby and status.state == PAUSED
    if not groups or not (was_interrupted or fencing_standbys(admin)):
        return []
    return [name for name, group in sorted(admin.groups.find_each(groups).items()) if group is not None and group.members]


def _settings(source: Admin, mirror: MirrorPlan, emptied: Sequence[str] = ()) -> dict[str, str | None]:
    """Return the settings of the standby's mirror, with None for those that must not remain from its last run."""
    cleared = {**connection_settings(source.servers), EXISTING: None, TOPICS_ENDED: None, FENCE: None}
    return {**cleared, **planning.settings_of(source, mirror, emptied), STANDBY: "true"}


@contextmanager
def _noting_refusal(obstacles: list[str], subject: str = "") -> Iterator[None]:
    """Add an AdminError of the `with` block to the obstacles, so that the other checks still run."""
    try:
        yield
    except AdminError as error:
        obstacles.append(": ".join(filter(None, (subject, str(error), "; ".join(error.details)))))


def _other_mirrors(admin: Admin, source: Admin, name: str, topics: Collection[str]) -> Iterator[str]:
    """Yield an obstacle for each other mirror, in either cluster, that has one of this cluster's topics.

    A primary that has come back empty has no topics. Its standby must take over first, or neither would accept producers.
    """
    for cluster, where in ((admin, "this cluster"), (source, "the source")):
        for mirror in visible_mirrors(cluster):
            if (cluster is source or mirror.name != name) and (both := sorted(mirror.topics.keys() & topics)):
                yield f"mirror {mirror.name!r} of {where} still copies {join_limited(both)}: promote it or fail over first"
            elif cluster is source and mirror.topics and mirror.source_change:
                yield (
                    f"mirror {mirror.name!r} of the source has lost its own source, and its topics are still read-only: "
                    f"run `quorumlog mirror failover {mirror.name}` against the source first"
                )


def _local_obstacles(admin: Admin, source: Admin, plan: StandbyPlan) -> list[str]:
    """Return the reasons why this cluster would refuse a step of the plan."""
    obstacles: list[str] = []
    with _noting_refusal(obstacles):
        admin.configs.alter(resource_of(plan.mirror.name), _settings(source, plan.mirror), validate_only=True)
    with _noting_refusal(obstacles):
        check_replaceable(admin, plan.deleted_topics, unprotected=[SCHEMAS])
    with _noting_refusal(obstacles):
        existing = {*plan.dropped_topics, *plan.mirror.existing}
        planning.refuse_open_transactions(admin, sorted(existing - _mirrored_topics(admin)))  # a mirror's transactions are copies
    with _noting_refusal(obstacles, "the diverged records cannot be set aside"):
        reversal.check_savable(admin, _tails(admin, source, plan))
    for group in plan.dropped_offsets:
        with _noting_refusal(obstacles):
            admin.groups.require_idle(group)
    return obstacles


def _plan_topics(
    admin: Admin,
    source: Admin,
    topics: Sequence[Topic],
    local_topics: Mapping[str, Topic],
    mirrored: Collection[str],
    observer: Observer,
) -> list[PlannedTopic]:
    """Plan the topics that are not being copied. One that is tiered here, or whose mirror has stopped, cannot be continued."""
    watermarks = planning.examine(source, topics)
    planned_topics = []
    for topic in topics:
        planned = planning.plan_topic(admin, source, topic, local_topics.get(topic.name), watermarks, observer)
        if planned.action == "continue" and (
            topic.name in mirrored or admin.configs.of_topic(topic.name)[REMOTE_ENABLE] == "true"
        ):
            planned = replace(planned, action="replace", offsets=planning.offset_count(topic, watermarks), truncated_to=())
        planned_topics.append(planned)
    return planned_topics


def _wrong_source(
    ancestries: Mapping[str, tuple[Ancestry, Ancestry]], endangered: Sequence[str], *, discards_takeover: bool
) -> Iterator[str]:
    """Yield an obstacle if the `endangered` topics may be the last copies: the source is a stranger, or the former primary."""
    if not any(here.is_related_to(there) for here, there in ancestries.values()):
        yield (
            "the clusters have no topic with a common history, so the source may be a new or a wrong one. "
            f"If it is right, delete these topics here first: {join_limited(endangered)}"
        )
    taken_over = [topic for topic, (here, there) in ancestries.items() if here.has_taken_over_from(there)]
    if taken_over and not discards_takeover:
        yield (
            f"this cluster has taken over {join_limited(taken_over)} from the source, so it is the primary: run the command "
            "against the other cluster. To lose what was written here since, as after a rehearsal, give --discard-takeover"
        )


def _offsets_ahead(admin: Admin, source: Admin, topics: Collection[str]) -> dict[str, list[TopicPartition]]:
    """Return the partitions of these topics in which a consumer group is further here than at the source.

    A mirror keeps such an offset. After the next switch, the group would skip records whose results were lost in the failover.
    """
    groups = [group.id for group in admin.groups.all().values() if group.type != SHARE]
    local_commits = admin.groups.commits(groups)
    source_commits = source.groups.commits(groups)
    ahead: dict[str, list[TopicPartition]] = {}
    for group, commits in sorted(local_commits.items()):
        for partition, commit in sorted(commits.items()):
            source_commit = source_commits[group].get(partition)
            if partition.topic in topics and commit.offset > (source_commit.offset if source_commit else 0):
                ahead.setdefault(group, []).append(partition)
    return ahead
