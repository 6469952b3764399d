"""Prepares the topics that this cluster has already, so that a new mirror can continue them (docs/architecture/pairs.md).

    paused mirror: the topics are read-only -> their final ends -> compare again -> set the tails aside -> truncate or replace

Each step follows from the state of both clusters, so a run that was interrupted is continued by the next one.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

import msgspec

from quorumlog.admin.actions import perform
from quorumlog.admin.client import Admin
from quorumlog.admin.errors import InvalidInput, Unavailable
from quorumlog.admin.metadata import Topic
from quorumlog.admin.node_states import node_states
from quorumlog.admin.observer import Observer
from quorumlog.admin.retry import poll
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import counted, join_limited
from quorumlog.metadata.configs.mirror import EXISTING, STATE
from quorumlog.wire.actions import REPLACE_TOPIC, TRUNCATE_TOPIC, TopicEnds, TopicSize
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.pairs import FINAL_ENDS, FinalEnds

from .plan import MirrorPlan, PlannedTopic, refuse_open_transactions, replan_existing
from .positions import clear_positions
from .status import PAUSED, resource_of
from .tails import SavedTail, Tail, plan_target, save_tail

SETTLING_S = 30.0
POLL_S = 0.1
ARRIVED = (
    "records have arrived here since the preview, which the source lacks. The topics are read-only now, and nothing was deleted: "
    "repeat the command with --truncate"
)


def hold_topics(
    admin: Admin, mirror: str, settings: Mapping[str, str | None], topics: Sequence[str], copies: Container[str] = ()
) -> None:
    """Store a mirror's settings, paused, so that these topics become read-only. Wait until their ends are final.

    `copies` are mirrored already, and may have open transactions of the source. Raises AdminError.
    """
    if not topics:
        return
    admin.configs.alter(resource_of(mirror), {**settings, STATE: PAUSED, EXISTING: ",".join(topics)})
    written = [topic for topic in admin.metadata(topics).topics.values() if topic.name not in copies]
    partitions = {partition for topic in written for partition in topic.places()}
    unsettled = poll(
        lambda: sorted(partitions - _final_ends(admin).keys()), lambda rest: not rest, timeout_s=SETTLING_S, pause_s=POLL_S
    )
    if unsettled:
        refuse_open_transactions(admin, [topic.name for topic in written])
        raise Unavailable(
            f"these partitions are read-only now, but have not committed all their records: {join_limited(unsettled)}"
        )


def _final_ends(admin: Admin) -> dict[TopicPartition, int]:
    reports = node_states(admin, admin.metadata(()).brokers, FINAL_ENDS.name).values()
    return {
        TopicPartition(topic, number): end
        for report in reports
        for topic, ends in msgspec.convert(report, FinalEnds, str_keys=True).ends.items()
        for number, end in ends.items()
    }


def tails_of(admin: Admin, planned_topics: Iterable[PlannedTopic]) -> list[Tail]:
    """Return the tails that the plan sets aside."""
    saved = {planned.topic: planned for planned in planned_topics if planned.saves_tail}
    return [
        Tail(
            topic, {loss.partition: range(loss.start, loss.end) for loss in saved[name].losses if loss.cause == "diverged"}, True
        )
        for name, topic in sorted(admin.metadata(saved).topics.items() if saved else ())
    ]


def check_savable(admin: Admin, tails: Iterable[Tail]) -> None:
    """Raise AdminError if the cluster would not create the topics for these tails."""
    in_parallel(partial(plan_target, admin), list(tails))


def set_tails_aside(admin: Admin, source: Admin, tails: Iterable[Tail], observer: Observer) -> None:
    """Copy each tail into a topic of its own, and tell the observer where its records are."""
    for saved in filter(None, (save_tail(admin, source, tail, observer) for tail in tails)):
        observer.notify(describe_saved(saved))


def describe_saved(saved: SavedTail) -> str:
    records = f"{counted(saved.records, 'record')} of {saved.topic} that the source lacks"
    command = f"quorumlog copy {saved.target} {saved.topic} --to-bootstrap-server SOURCE"
    login = "with --to-command-config if the source needs TLS or a login"
    return f"set aside {records}. To append them there, run `{command}` against this cluster, {login}"


def remove_tails(admin: Admin, source: Admin, plan: MirrorPlan, observer: Observer) -> list[str]:
    """Truncate or replace the held topics as planned, and return those that are empty now."""
    if not plan.changed:
        return []
    planned = {planned.topic: planned for planned in plan.topics}
    topics = list(admin.metadata(plan.changed).topics.values())
    source_topics = {name: source.topics.describe(name) for name in plan.changed}
    truncated = [planned for planned in plan.topics if planned.truncated_to]
    tail_starts = {loss.partition: loss.start for topic in truncated for loss in topic.losses if loss.cause == "diverged"}
    clear_positions(admin, tail_starts, observer)  # first: a repeated run would not find the tails
    in_parallel(lambda topic: _remove_tail(admin, topic, source_topics[topic.name], planned[topic.name]), topics)
    if plan.replaced:
        observer.notify(f"restart the clients that have stayed connected to the replaced topics: {join_limited(plan.replaced)}")
    return plan.replaced


def _remove_tail(admin: Admin, topic: Topic, source_topic: Topic, planned: PlannedTopic) -> None:
    transport = admin.transport
    if planned.action == "replace":
        size = TopicSize(topic.id, planned.partitions)
        transport.change(lambda: perform(transport, REPLACE_TOPIC, size), ErrorCode.unknown_topic_id)
    else:
        ends = TopicEnds(topic.id, source_topic.id, tuple(planned.truncated_to))
        transport.persist(lambda: perform(transport, TRUNCATE_TOPIC, ends))


def compare_again(admin: Admin, source: Admin, plan: MirrorPlan, *, truncate: bool) -> MirrorPlan:
    """Return the plan for the final ends of the held topics. Raises InvalidInput if it now needs `truncate`."""
    plan = replace(plan, topics=replan_existing(admin, source, plan))
    if plan.deletes and not truncate:
        raise InvalidInput(ARRIVED)
    return plan
