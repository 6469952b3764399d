"""Compares a manifest with the topics, queues, ACLs and quotas of a cluster, and returns the steps between them. No I/O."""

from collections.abc import Iterator, Mapping

from quorumlog.admin.diagnosis.access import sentence
from quorumlog.admin.settings.properties import as_text
from quorumlog.admin.wording import counted
from quorumlog.metadata.configs.share import TAKES_DEAD_LETTERS

from .model import DeclaredQueue, DeclaredTopic, Manifest, entity_text
from .queue_settings import BACKOFF, BACKOFF_MAX, as_in_file, group_settings, options_of, stated_options, topic_settings
from .settings import is_same_value, value_text
from .state import UNCERTAIN, ClusterState, QueueState, TopicState
from .steps import (
    ACL,
    CHANGE,
    CREATE,
    DELETE,
    QUEUE,
    QUOTA,
    TOPIC,
    AddPartitions,
    AlterQuotas,
    AlterSettings,
    ChangeAcl,
    CreateQueue,
    CreateTopic,
    DeleteQueue,
    DeleteTopic,
    Difference,
    SetReplicas,
    Step,
)


def compare(manifest: Manifest, state: ClusterState) -> list[Step]:
    """Return the steps for everything but schemas, including the deletions of what is claimed and not declared."""
    steps: list[Step] = []
    for name, topic in manifest.topics.items():
        steps += _topic_steps(name, topic, state)
    for name, queue in manifest.queues.items():
        steps += _queue_steps(name, queue, state)
    return [*steps, *_undeclared_topics_and_queues(manifest, state), *_quota_steps(manifest, state), *_acl_steps(manifest, state)]


# --- topics and queues


def _topic_steps(name: str, declared: DeclaredTopic, state: ClusterState) -> Iterator[Step]:
    if name in state.reserved or name not in state.topics:
        numbers = {"partitions": declared.partitions, "replication_factor": declared.replication_factor}
        values = [Difference(key, None, str(number)) for key, number in numbers.items() if number is not None]
        values += [Difference(key, None, value_text(key, value)) for key, value in declared.settings.items()]
        refusal = f"it is {state.reserved[name]}; remove it from `topics`" if name in state.reserved else None
        yield Step(CREATE, TOPIC, name, declared.line, CreateTopic(declared), values, refusal=refusal)
        return
    current = state.topics[name]
    yield from _settings_steps(name, declared, current)
    yield from _partition_steps(TOPIC, name, declared, current)
    if declared.replication_factor is not None and current.replica_counts != {declared.replication_factor}:
        counts = " and ".join(map(str, sorted(current.replica_counts)))
        difference = Difference("replication_factor", counts, str(declared.replication_factor))
        alternative = f"write `replication_factor: {counts}`" if len(current.replica_counts) == 1 else "omit `replication_factor`"
        refusal = (
            f"another replication factor needs a reassignment. Run `quorumlog topics reassign {name} --to 1,2,3` with the ids "
            f"of {counted(declared.replication_factor, 'node')}, or {alternative}"
        )
        yield Step(CHANGE, TOPIC, name, declared.line, SetReplicas(declared.replication_factor), [difference], refusal=refusal)


def _settings_steps(name: str, declared: DeclaredTopic, current: TopicState) -> Iterator[Step]:
    """Yield the step that sets the declared settings of a topic and removes its other ones, if they differ.

    A setting that would keep its value is not removed: the cluster stores the defaults of a tenant on each of its topics.
    """
    changed = {key: value for key, value in declared.settings.items() if not is_same_value(key, value, current.own.get(key))}
    removed = [
        key
        for key, value in current.own.items()
        if key not in declared.settings and not is_same_value(key, value, current.fallbacks.get(key))
    ]
    differences = [
        Difference(key, value_text(key, current.own[key]) if key in current.own else None, value_text(key, value))
        for key, value in changed.items()
    ]
    differences += [Difference(key, value_text(key, current.own[key]), None) for key in removed]
    if differences:
        request = AlterSettings({**changed, **dict.fromkeys(removed)})
        yield Step(CHANGE, TOPIC, name, declared.line, request, differences)


def _partition_steps(kind: str, name: str, declared: DeclaredTopic | DeclaredQueue, current: TopicState) -> Iterator[Step]:
    count = len(current.metadata.partitions)
    if declared.partitions is None or declared.partitions == count:
        return
    refusal = None
    if declared.partitions < count:
        refusal = f"partitions cannot be removed. Write `partitions: {count}`, or declare a new {kind} and move the clients to it"
    difference = Difference("partitions", str(count), str(declared.partitions))
    yield Step(CHANGE, kind, name, declared.line, AddPartitions(declared.partitions), [difference], refusal=refusal)


def _queue_steps(name: str, declared: DeclaredQueue, state: ClusterState) -> Iterator[Step]:
    queue = state.queues.get(name)
    topic = state.topics.get(name)
    if queue is None or topic is None or not queue.is_complete:
        values = [] if declared.partitions is None else [Difference("partitions", None, str(declared.partitions))]
        values += [Difference(key, None, as_text(value)) for key, value in stated_options(declared.options).items()]
        yield Step(CREATE, QUEUE, name, declared.line, CreateQueue(declared), values)
    if queue is not None and topic is not None:
        yield from _option_steps(name, declared, queue, topic)
    if topic is not None:
        yield from _partition_steps(QUEUE, name, declared, topic)


def _option_steps(name: str, declared: DeclaredQueue, queue: QueueState, topic: TopicState) -> Iterator[Step]:
    current = options_of(queue, topic)
    wanted = declared.options
    if wanted == current:
        return
    old, new = ({"retention": "default", **as_in_file(options)} for options in (current, wanted))
    differences = [Difference(key, as_text(old[key]), as_text(value)) for key, value in new.items() if value != old[key]]
    of_group = _changed(group_settings(current), group_settings(wanted))
    if BACKOFF in of_group and wanted.backoff_ms > int(queue.settings[BACKOFF_MAX]):
        of_group[BACKOFF_MAX] = of_group[BACKOFF]
    of_topic = _changed(topic_settings(current, queue), topic_settings(wanted, queue))
    request = AlterSettings({key: value for key, value in of_topic.items() if key in topic.values}, of_group)  # 0.6 lacks one
    yield Step(CHANGE, QUEUE, name, declared.line, request, differences)


def _changed(old: Mapping[str, str], new: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in new.items() if value != old[key]}


def _undeclared_topics_and_queues(manifest: Manifest, state: ClusterState) -> Iterator[Step]:
    """Yield the deletions of the claimed topics and queues that the file does not declare.

    A topic for dead-letter records is never deleted as a topic, because a group that the user cannot see may need it.
    """
    declared = manifest.topics.keys() | manifest.queues.keys()
    for name, topic in state.topics.items():
        is_protected = name in state.reserved or topic.values.get(TAKES_DEAD_LETTERS) == "true"
        if name not in declared and not is_protected and manifest.claims_in("topics").has_name(name):
            yield Step(DELETE, TOPIC, name, None, DeleteTopic())
    for name in sorted(state.uncertain):
        if manifest.claims_in("topics").has_name(name):
            yield Step(DELETE, TOPIC, name, None, DeleteTopic(), refusal=UNCERTAIN)
        elif manifest.claims_in("queues").has_name(name):
            yield Step(DELETE, QUEUE, name, None, DeleteQueue(), refusal=UNCERTAIN)
    for name in state.queues:
        if name not in declared and manifest.claims_in("queues").has_name(name):
            yield Step(DELETE, QUEUE, name, None, DeleteQueue())


# --- quotas and ACLs


def _quota_steps(manifest: Manifest, state: ClusterState) -> Iterator[Step]:
    for entity, declared in manifest.quotas.items():
        current = state.quotas.get(entity, {})
        keys = sorted(key for key in {*current, *declared.limits} if current.get(key) != declared.limits.get(key))
        if keys:
            request = AlterQuotas(entity, {key: declared.limits.get(key) for key in keys})
            differences = [Difference(key, _number(current.get(key)), _number(declared.limits.get(key))) for key in keys]
            yield Step(CHANGE if current else CREATE, QUOTA, entity_text(entity), declared.line, request, differences)
    for entity, current in state.quotas.items():
        if entity not in manifest.quotas and manifest.claims_in("quotas").has_entity(entity):
            differences = [Difference(key, _number(value), None) for key, value in sorted(current.items())]
            yield Step(DELETE, QUOTA, entity_text(entity), None, AlterQuotas(entity, dict.fromkeys(current)), differences)


def _number(value: float | None) -> str | None:
    return None if value is None else f"{value:.15g}"


def _acl_steps(manifest: Manifest, state: ClusterState) -> Iterator[Step]:
    for acl, line in manifest.acls.items():
        if acl not in state.acls:
            yield Step(CREATE, ACL, sentence(acl), line, ChangeAcl(acl))
    for acl in sorted(state.acls):
        if acl not in manifest.acls and manifest.claims_in("acls").has_acl(acl):
            yield Step(DELETE, ACL, sentence(acl), None, ChangeAcl(acl))
