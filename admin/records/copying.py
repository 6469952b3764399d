"""Copies the records of a topic into another one, in the same cluster or in another one."""

import contextlib
import time
from collections.abc import Iterator, Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.consent import require_consent
from quorumlog.admin.errors import AdminError, InvalidInput, if_permitted
from quorumlog.admin.metadata import Topic
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.wording import counted
from quorumlog.metadata.configs.topic import SCRUB_REQUEST
from quorumlog.metadata.features.compaction import COMPACTION_REQUEST
from quorumlog.metadata.growth import GROWTH
from quorumlog.wire.ids import TopicPartition

from . import targets
from .ages import age_limit_ms, why_too_old
from .continuity import RecordsDeleted, deleted_since
from .gapless import TopicReading, stable_spans
from .positions import EARLIEST, Exactly, Goal, Span
from .renumbering import Numbering, Translate, with_translated_notes

__all__ = ["SameTopic", "copy_topic"]


class SameTopic(InvalidInput):
    """A topic cannot be copied into itself."""


def copy_topic(
    admin: Admin,
    topic: str,
    to_admin: Admin,
    target: str,
    *,
    start: Goal = EARLIEST,
    allows_loss: bool = False,
    observer: Observer = SILENT,
) -> int:
    """Copy the committed records that the topic has now, and return their number. A missing target is created like the topic.

    Unless it `allows_loss`, it raises ConsentNeeded: before the copy if delayed records wait, and after it if records may be
    missing.
    """
    source = admin.topics.describe(topic)
    if target == topic and to_admin.metadata(()).cluster_id == admin.metadata(()).cluster_id:
        raise SameTopic("TOPIC and TARGET are the same topic")
    # A copy into an existing topic needs no permission to read settings.
    settings = if_permitted(lambda: admin.configs.of_topic(topic))
    warning = settings and if_permitted(lambda: admin.delays.left_out(topic, settings))
    if warning:
        require_consent([warning], is_given=allows_loss, outcome="nothing was copied")
        observer.notify(warning)
    is_compacted = settings is not None and "compact" in settings.get("cleanup.policy", "")
    may_be_compacted = is_compacted or settings is None
    begun_at = time.time()
    wanted = stable_spans(admin, topic, observer.notify, start)
    if isinstance(start, Exactly):
        gaps = deleted_since(start.offset, {TopicPartition(topic, number): span for number, span in wanted.items()})
        require_consent([str(gap) for gap in gaps], is_given=allows_loss, outcome="nothing was copied")
    count = 0
    numberings: dict[int, Numbering] = {}

    def translate(number: int, offset: int) -> int:
        return numberings[number].translate(offset)

    with (
        _prepared(admin, source, wanted, to_admin, target, observer, translate),
        observer.progress(target, sum(span.count for span in wanted.values())) as advance,
        targets.writing(to_admin, target) as writing,
    ):
        ends = targets.ends(to_admin, target, len(wanted))
        for limit in _limits(admin, to_admin, target, may_be_compacted=may_be_compacted, is_used=any(ends.values())):
            observer.notify(limit)
        numberings.update((number, Numbering(end)) for number, end in ends.items())
        reading = TopicReading(admin, topic, wanted, SILENT.notify)
        for block in reading.blocks():
            numberings[block.partition].add(block.offsets)
            writing.write(with_translated_notes(block, translate))
            count += len(block)
            advance(len(block))
    losses = [str(RecordsDeleted(partition, offsets)) for partition, offsets in reading.deleted]
    has_gaps = count < sum(span.count for span in wanted.values())
    if settings and is_compacted and has_gaps:
        if 1000 * (time.time() - begun_at) > int(settings.get("delete.retention.ms", 0)):
            losses.append(
                f"the copy took longer than the delete.retention.ms of {topic!r}, so {target!r} may have keys that were deleted: "
                "raise that setting, and copy into a new topic"
            )
        if _may_have_grown(admin, topic, wanted):
            losses.append(
                f"records written to {topic!r} during the copy may have replaced unread ones, so {target!r} may lack values and "
                "deletions: stop the producers, and copy into a new topic"
            )
    require_consent(losses, is_given=allows_loss, outcome=f"{counted(count, 'record')} copied, but the copy is not complete")
    for loss in losses:
        observer.notify(loss)
    return count


def _may_have_grown(admin: Admin, topic: str, wanted: Mapping[int, Span]) -> bool:
    """Return whether the topic has records after the copied spans, or cannot be asked."""
    try:
        logs = stable_spans(admin, topic, SILENT.notify)
    except AdminError:  # the copy is complete, and must not be repeated because of this
        return True
    return any(log.end > wanted[number].end for number, log in logs.items() if number in wanted)


def _limits(admin: Admin, to_admin: Admin, target: str, *, may_be_compacted: bool, is_used: bool) -> Iterator[str]:
    """Yield the warnings about what a copy cannot guarantee, unlike a mirror or a backup."""
    yield (
        f"offsets of groups and ACLs are not copied: a service that moves to {target!r} can process records twice, "
        "and the target's own ACLs apply"
    )
    if admin.servers.addresses != to_admin.servers.addresses:  # two clusters can have the same id
        yield (
            "schemas are not copied: in another registry, the schema ids in the records can name other schemas. "
            "`quorumlog mirror` keeps the ids"
        )
    if may_be_compacted:
        yield (
            "the copy of a compacted topic can miss values and deletions if producers write meanwhile, or if it takes longer "
            "than delete.retention.ms"
        )
    if may_be_compacted and is_used:
        yield (
            f"{target!r} already has records, and keeps each deleted key whose tombstone compaction has removed from the source: "
            "to get the source's current state, copy into a new topic"
        )


def _has_older(admin: Admin, source: Topic, wanted: Mapping[int, Span], age_ms: int) -> bool:
    """Return whether any of the spans begins with a record that is older than `age_ms`."""
    recent = admin.topics.offsets(source.places(), max(0, round(1000 * time.time()) - age_ms))
    spans = ((wanted[partition.partition], first) for partition, first in recent.items())
    return any(span.count and (first is None or first > span.start) for span, first in spans)


@contextlib.contextmanager
def _prepared(
    admin: Admin,
    source: Topic,
    wanted: Mapping[int, Span],
    to_admin: Admin,
    target: str,
    observer: Observer,
    translate: Translate,
) -> Iterator[None]:
    """Prepare the target topic of a copy for the `with` block.

    A missing topic is created like the source, and gets its final settings afterwards. An existing one must have the same number
    of partitions.
    """
    partition_count = len(source.partitions)
    existing = to_admin.topics.find(target)
    if existing is None:
        replicas = source.replication_factor
        settings = targets.own_settings(admin, source.name)
        for request in (SCRUB_REQUEST, COMPACTION_REQUEST):  # they ask for work on the source's logs
            settings.pop(request, None)
        growth = settings.pop(GROWTH, "")
        planned = targets.plan_topic(
            to_admin, target, partitions=partition_count, replicas=replicas, settings=settings, largest=0
        )
        planned.keep_as_long_as(admin.configs.of_topic(source.name))
        limit = planned.age_limit
        if limit and planned.deletes_by_age and _has_older(admin, source, wanted, limit.ms):
            raise limit.refusal(target, "copy only the newer ones with --from")
        final_settings = {**planned.effective, **planned.settings, "message.timestamp.type": "CreateTime"}  # while it is copied
        if (limit_ms := age_limit_ms(final_settings)) is not None and _has_older(admin, source, wanted, limit_ms):
            raise InvalidInput(
                f"the new topic {target!r} would get retention.ms={limit_ms}, and delete the oldest records at once: "
                "create it first with a longer retention, or copy only the newer records with --from"
            )
        if refusal := growth and targets.growth_refusal(to_admin, planned):
            planned.notes.append(refusal)
        with targets.created(to_admin, planned, observer.notify):
            yield
        if growth and not refusal:
            targets.set_growth(to_admin, planned, growth, translate)
    elif len(existing.partitions) != partition_count:
        raise InvalidInput(
            f"topic {target!r} has {counted(len(existing.partitions), 'partition')}, and {source.name!r} has {partition_count}: "
            "records could not keep their partitions"
        )
    else:
        limit_ms = age_limit_ms(if_permitted(lambda: to_admin.configs.of_topic(target)) or {})
        if limit_ms is not None and _has_older(admin, source, wanted, limit_ms):
            raise InvalidInput(f"{why_too_old(target, limit_ms)}, or copy only the newer records with --from")
        yield
