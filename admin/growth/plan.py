"""What a growth in order would do, and what it requires of producers."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.consequences import SPLIT_KEYS, is_compacted, of_deduplication
from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.records.partitioners import PARTITIONERS, Placed, is_evident
from quorumlog.admin.records.placement import MATCHING_FRACTION_MIN, ODDS
from quorumlog.admin.records.positions import Shift, Span, spans
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader, low_memory_settings
from quorumlog.admin.wording import counted

from .readers import Waiting, waiting_groups
from .steps import Step, steps_towards, write_steps

SAMPLED = 2_000  # offsets of all partitions together
PRODUCERS = (
    "Producers must choose the partition as the hash of the key modulo the number of partitions. Each must learn of the new "
    "partitions before the growth is finished: stop or restart it, or wait for its next refresh of the metadata. If several "
    "producers write the same key, stop them all meanwhile."
)
ALWAYS = (
    "Only groups that subscribe wait. Consumers that assign partitions themselves, such as Flink and Spark, and Kafka Streams "
    "with the classic protocol do not.",
    "While a group waits, the assignor range gives all old partitions to a few members. Prefer roundrobin or a sticky one.",
    "The number of partitions cannot be reduced again.",
)


@dataclass(frozen=True, slots=True)
class Plan:
    """The preview of a topic's growth from `before` to `after` partitions.

    `partitioner` is the one that the latest keys follow, if they prove one. `is_begun` is true if an earlier run was interrupted.
    """

    topic: str
    before: int
    after: int
    is_begun: bool
    partitioner: str | None
    producers: str
    groups: Sequence[Waiting]
    warnings: Sequence[str]


def plan_growth(admin: Admin, topic: str, count: int, *, any_partitioner: bool = False) -> Plan:
    """Preview the growth of a topic to `count` partitions, without changing anything.

    Raises what the growth would raise, and InvalidInput if the keys follow no known partitioner.
    """
    steps = steps_towards(admin, topic, count)
    write_steps(admin, topic, steps, validate_only=True)
    step = steps[-1]
    is_begun = len(admin.topics.describe(topic).partitions) == count
    if not is_begun:
        admin.topics.check_partitions(topic, count)
    partitioner, partitioner_warnings = _partitioner(admin, topic, steps, may_be_unknown=any_partitioner or is_begun)
    warnings = [*partitioner_warnings, *_setting_warnings(admin.configs.of_topic(topic)), *ALWAYS]
    return Plan(topic, step.before, count, is_begun, partitioner, PRODUCERS, waiting_groups(admin, topic, steps), warnings)


def has_keys(admin: Admin, topic: str) -> bool:
    """Return whether the latest records of a topic have keys, whose order a growth could break. Raises AdminError."""
    described = admin.topics.describe(topic)
    return bool(admin.topics.record_count(described) and _last_keys(admin, topic, len(described.partitions), {}))


def growth_losses(admin: Admin, topic: str) -> list[str]:
    """Return what more partitions would break for good: the state in a compacted topic that has records. Raises AdminError."""
    if is_compacted(admin.configs.of_topic(topic)) and admin.topics.record_count(admin.topics.describe(topic)):
        return [f"{SPLIT_KEYS} Instead, produce its records to a new topic that has more partitions."]
    return []


def _partitioner(admin: Admin, topic: str, steps: Sequence[Step], *, may_be_unknown: bool) -> tuple[str | None, list[str]]:
    """Infer the producers' partitioner from the latest keys. Return its name or None, and warnings."""
    *earlier, step = steps
    placed = _last_keys(admin, topic, step.before, dict(enumerate(earlier[-1].ends or ())) if earlier else {})
    best = max(PARTITIONERS.values(), key=lambda candidate: candidate.matching_fraction(placed, step.before))
    if best.matching_fraction(placed, step.before) < MATCHING_FRACTION_MIN:
        problem = (
            f"The last keys of {topic} follow none of the partitioners {', '.join(PARTITIONERS)}. The order is kept only if a "
            f"key of partition P moves to P, P + {step.before}, and so on. That is not so for consistent hashing or for ranges."
        )
        if not may_be_unknown:
            raise InvalidInput(f"{problem} If it is so for yours, allow any partitioner (--any-partitioner).")
        return None, [problem]
    if not is_evident(len(placed), step.before, ODDS):
        return None, [
            f"{counted(len(placed), 'key')} in {counted(step.before, 'partition')} cannot show which partitioner "
            "the producers use."
        ]
    return str(best), []


def _last_keys(admin: Admin, topic: str, count: int, ends: Mapping[int, int]) -> set[Placed]:
    """Sample the latest keys of the topic, each with its partition.

    Records before the `ends` of the last growth are skipped: they were distributed over fewer partitions.
    """
    last = spans(admin, admin.topics.describe(topic).places(range(count)), Shift(-max(2, SAMPLED // count)))
    starts = {topic_partition: max(span.start, ends.get(topic_partition.partition, 0)) for topic_partition, span in last.items()}
    wanted = {partition: Span(starts[partition], span.end) for partition, span in last.items() if starts[partition] < span.end}
    servers = replace(admin.servers, tuning=())
    with Reader(servers, low_memory_settings(servers) | SKIPS_DELETED) as reader:
        return {(key, message.partition() or 0) for message in reader.read(wanted) if (key := message.key())}


def _setting_warnings(settings: Mapping[str, str]) -> Iterator[str]:
    """Yield warnings about features of the topic that a growth affects: deduplication and delayed records."""
    yield from of_deduplication(settings)
    if settings.get("quorumlog.delay.enable", "").lower() == "true":
        yield "Delayed records that wait now will appear in their old partitions, in no order with those of the new ones."
