"""Creates, changes and deletes mirrors. Each function raises AdminError."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import values_of
from quorumlog.admin.errors import AdminError, InvalidInput, Unavailable
from quorumlog.admin.identity import read_identity
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.retry import poll
from quorumlog.admin.settings.properties import as_text
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.configs.mirror import IDENTITY, TOPICS_ENDED
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.wire.identity import ClusterIdentity, parse_identity, why_another_cluster
from quorumlog.wire.pairs import FENCE, SOURCE_TOPICS, SourceTopics
from quorumlog.wire.regex import compiled

from . import reversal
from .credentials import connection_settings
from .pairs import ask_source
from .plan import MirrorPlan, check_plan, check_planned_source, pin_of, settings_of
from .rules import rules_only_here
from .schemas import OWN_SCHEMAS_REMEDY
from .status import (
    ENDED,
    NEW_SOURCE_REMEDY,
    PAUSED,
    RUNNING,
    UNFINISHED,
    MirrorStatus,
    mirror_names,
    read_status,
    require,
    resource_of,
    status_of,
)

POLL_S = 0.1
START_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Alteration:
    """The changes to make to a mirror.

    A field that is None changes nothing. An empty pattern selects nothing, and a throttle of 0 is no limit.

    `removed_topics` only leave the mirror's list of names. A topic that is already mirrored remains so, also if it is no longer
    selected, until it is deleted from the destination cluster.
    """

    added_topics: Sequence[str] = ()
    removed_topics: Sequence[str] = ()
    topics_pattern: str | None = None
    groups_pattern: str | None = None
    acls: bool | None = None
    schemas: bool | None = None
    throttle_bytes_per_s: int | None = None
    rules: bool | None = None
    accepts_new_source: bool = False  # the given source is pinned although it is another cluster


def create(admin: Admin, source: Admin, plan: MirrorPlan, *, truncate: bool = False, observer: Observer = SILENT) -> MirrorStatus:
    """Start the mirror, and wait until the nodes have reached the source. With `truncate`, the plan may delete records here."""
    if plan.deletes and not truncate:
        raise InvalidInput("the mirror would delete topics or records of this cluster; nothing was changed. --truncate allows it")
    check_plan(admin, source, plan)
    check_planned_source(source, plan)
    reversal.check_savable(admin, reversal.tails_of(admin, plan.topics))
    reversal.hold_topics(admin, plan.name, settings_of(source, plan), plan.existing)
    plan = reversal.compare_again(admin, source, plan, truncate=truncate)
    reversal.set_tails_aside(admin, source, reversal.tails_of(admin, plan.topics), observer)
    emptied = reversal.remove_tails(admin, source, plan, observer)
    admin.configs.alter(resource_of(plan.name), settings_of(source, plan, emptied))
    return wait_until_started(admin, plan)


def wait_until_started(admin: Admin, plan: MirrorPlan) -> MirrorStatus:
    """Wait until each planned partition has reached the source, and each node has synchronized."""
    poll(lambda: mirror_names(admin), lambda names: plan.name in names, timeout_s=START_TIMEOUT_S, pause_s=POLL_S)

    def has_started(status: MirrorStatus) -> bool:
        reached = {copy.place for copy in status.partitions if copy.source_end >= 0}
        has_all = all((planned.topic, number) in reached for planned in plan.topics for number in range(planned.partitions))
        return bool(status.stop_reasons()) or (has_all and None not in status.synced_ms_ago.values())

    status = poll(lambda: status_of(admin, plan.name), has_started, timeout_s=START_TIMEOUT_S, pause_s=POLL_S)
    if status.stop_reasons() or not has_started(status):
        message = f"mirror {plan.name!r} was created, but it does not copy everything; see `quorumlog mirror describe`"
        raise AdminError(message).with_details([*status.stop_reasons(), *status.other_problems()])
    return status


def pause(admin: Admin, name: str) -> None:
    """Pause the copying of a mirror. The topics remain read-only."""
    _set_state(admin, name, PAUSED)


def resume(admin: Admin, name: str, *, retry_stopped: bool = False) -> None:
    """Continue a paused mirror, and cancel an interrupted promotion.

    If partitions have stopped, `retry_stopped` is required, because the nodes then forget why they stopped.
    """
    status = read_status(admin, name)
    if status.held_topics:  # they would stop with their tails, and the remedy for that deletes them
        raise InvalidInput(f"mirror {name!r} cannot be resumed: {UNFINISHED.format(topics=join_limited(status.held_topics))}")
    if status.state != ENDED and (stops := status.stop_reasons()):
        if not retry_stopped:
            message = "partitions have stopped. --retry-stopped compares them again, and accepts missed tombstones"
            raise InvalidInput(message).with_details(stops)
        pause(admin, name)
    _set_state(admin, name, RUNNING)


def alter(admin: Admin, name: str, wanted: Alteration, source: Admin | None = None) -> None:
    """Change the settings of a mirror, all or none.

    The addresses and the credentials of `source` replace the old ones, if they work from here.
    """
    require(admin, name)
    resource = resource_of(name)
    named = [topic for topic in (admin.configs.describe(resource, ["topics"])["topics"].value or "").split(",") if topic]
    if not_named := [topic for topic in wanted.removed_topics if topic not in named]:
        raise InvalidInput(f"mirror {name!r} does not name the topic {not_named[0]!r}; it names {join_limited(named) or 'none'}")
    topics = [topic for topic in dict.fromkeys([*named, *wanted.added_topics]) if topic not in wanted.removed_topics]
    settings = {
        "topics": None if topics == named else topics,
        "topics.pattern": wanted.topics_pattern,
        "groups.pattern": wanted.groups_pattern,
        "acls": wanted.acls,
        "rules": "" if wanted.rules is False else wanted.rules,
        "schemas": wanted.schemas,
        "throttle.bytes.per.second": wanted.throttle_bytes_per_s,
    }
    changes: dict[str, str | None] = {key: as_text(value) or None for key, value in settings.items() if value is not None}
    if source is not None:
        changes |= connection_settings(source.servers)
        identity = read_identity(source)
        if not wanted.accepts_new_source:
            check_same_source(admin, name, identity)
        else:
            changes[IDENTITY] = pin_of(identity).as_text()
    elif wanted.accepts_new_source:
        raise InvalidInput("to accept a new source, give its addresses and credentials")
    check_selection(admin, name, wanted, source)
    admin.configs.alter(resource, changes)


def check_selection(admin: Admin, name: str, wanted: Alteration, source: Admin | None = None) -> None:
    """Raise InvalidInput if the mirror would select a topic that exists here and is not its own. It could never copy that one."""
    if not (wanted.added_topics or wanted.schemas or wanted.topics_pattern):
        return
    status = read_status(admin, name)
    settings = values_of(admin.configs.describe(resource_of(name), ["topics.existing", TOPICS_ENDED]))
    foreign = admin.topics.all().keys() - status.topics.keys() - set(",".join(settings.values()).split(","))
    if status.state == ENDED or not foreign:
        return
    if wanted.schemas and SCHEMAS_TOPIC in foreign:
        raise InvalidInput(f"mirror {name!r} was not changed: it cannot select the source's schemas. {OWN_SCHEMAS_REMEDY}")
    taken = foreign & set(wanted.added_topics)
    if wanted.topics_pattern:
        admin.configs.alter(resource_of(name), {"topics.pattern": wanted.topics_pattern}, validate_only=True)
        pattern = compiled(wanted.topics_pattern, "the pattern")
        if matching := {topic for topic in foreign if not topic.startswith("_") and pattern.fullmatch(topic)}:
            taken |= matching.intersection(source.topics.all() if source else _source_topics(admin, name))
    if taken:
        raise InvalidInput(
            f"mirror {name!r} was not changed: this cluster has {join_limited(sorted(taken))} already. Delete such a topic here, "
            "or copy it with a new mirror, which compares the records first"
        )


def _source_topics(admin: Admin, name: str) -> Sequence[str]:
    """Have a node list the topics of a mirror's source. Nodes of version 0.6 list none."""
    topics = admin.transport.persist(lambda: ask_source(admin, name, SOURCE_TOPICS, SourceTopics))
    return topics.names if topics else ()


def endangered_rules(admin: Admin, name: str, source: Admin) -> list[str]:
    """Name the rules that a mirror may delete if it accepts this source. One that copies only topics deletes none."""
    require(admin, name)
    selection = values_of(admin.configs.describe(resource_of(name), ["acls", "rules", "groups.pattern"]))
    return rules_only_here(admin, source) if set(selection.values()) - {"", "false"} else []


def check_same_source(admin: Admin, name: str, identity: ClusterIdentity) -> None:
    """Raise InvalidInput if the mirror has pinned another cluster than the one with this identity."""
    pinned = values_of(admin.configs.describe(resource_of(name), [IDENTITY])).get(IDENTITY)
    if pinned and (reason := why_another_cluster(parse_identity(pinned), identity)):
        raise InvalidInput(f"the source is not the cluster that mirror {name!r} has copied: {reason}. {NEW_SOURCE_REMEDY}")


def check_deletion(admin: Admin, name: str) -> None:
    """Raise InvalidInput if the mirror cannot be deleted because it still has topics."""
    if topics := list(read_status(admin, name).topics):
        raise InvalidInput(
            f"mirror {name!r} still has topics: {join_limited(topics)}. "
            "To keep them, promote it or fail over. To discard them, pause it and delete them"
        )


def delete(admin: Admin, name: str) -> None:
    """Delete a mirror and its credentials. It must have no mirrored topics."""
    check_deletion(admin, name)
    resource = resource_of(name)
    admin.configs.alter(resource, dict.fromkeys(admin.configs.describe(resource)))
    if name in poll(lambda: mirror_names(admin), lambda names: name not in names, timeout_s=START_TIMEOUT_S, pause_s=POLL_S):
        raise Unavailable(f"mirror {name!r} is still listed")


def _set_state(admin: Admin, name: str, state: str) -> None:
    if read_status(admin, name).state == ENDED:
        raise InvalidInput(f"mirror {name!r} has ended, and that is final")
    admin.configs.alter(resource_of(name), {"state": state, **({FENCE: None} if state == RUNNING else {})})
