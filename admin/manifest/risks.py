"""Finds out what a step would discard or endanger, so that it needs a confirmation. It changes nothing."""

from dataclasses import replace

from quorumlog.admin.acls import WILDCARD, Acl, PatternType, Permission
from quorumlog.admin.client import Admin
from quorumlog.admin.diagnosis.consequences import SPLIT_KEYS, is_compacted, of_more_partitions, of_settings
from quorumlog.admin.errors import partly
from quorumlog.admin.wording import amount
from quorumlog.metadata.access.acls import applies_to

from .state import ClusterState, TopicState
from .steps import CREATE, AddPartitions, AlterSettings, ChangeAcl, DeleteQueue, DeleteTopic, Step


def assessed(admin: Admin, step: Step, state: ClusterState) -> Step:
    """Return a step with its risks, or with a refusal if no confirmation could make its result right. Raises AdminError."""
    risks = _risks_of(admin, step, state)
    if risks and isinstance(step.request, AddPartitions) and is_compacted(state.topics[step.name].values):
        remedy = f"To accept that, run `quorumlog topics grow {step.name} {step.request.count} --allow-loss`"
        return replace(step, refusal=f"{SPLIT_KEYS} {remedy}")
    return replace(step, risks=risks)


def _risks_of(admin: Admin, step: Step, state: ClusterState) -> list[str]:
    """Return a sentence for each risk of a step."""
    if isinstance(step.request, ChangeAcl):
        return _lost_access(step.request.acl, state) if step.action == CREATE else []
    topic = state.topics.get(step.name)
    if topic is None or step.refusal:
        return []
    match step.request:
        case AlterSettings(of_topic=changes):
            changed = {name: topic.fallbacks.get(name) if value is None else value for name, value in changes.items()}
            new = {**topic.values, **changed}
            return of_settings(admin, topic.metadata, topic.values, new)
        case AddPartitions(count=count) if _record_count(admin, topic) != 0:
            in_order = f"quorumlog topics grow {step.name} {count} --keep-order"
            is_multiple = count % len(topic.metadata.partitions) == 0
            remedy = [f"To keep the order of each key, run `{in_order}` instead."] if is_multiple else []
            return [*of_more_partitions(topic.values), *remedy]
        case DeleteTopic():
            return [f"The topic is deleted with {_records_text(admin, topic)}."]
        case DeleteQueue():
            return [f"The queue is deleted with its dead-letter topic, and with {_records_text(admin, topic)} of its own topic."]
        case _:
            return []


def _lost_access(acl: Acl, state: ClusterState) -> list[str]:
    """Return a sentence if a new ACL can take access from a client. An unknown policy counts as one that enforces ACLs."""
    policy = state.policy
    if policy is not None and not policy.is_enforced:
        return []
    if policy is not None and policy.allow_without_acl and not any(_covers(existing, acl) for existing in state.acls):
        return ["A resource without ACLs is open to all users. Afterwards, only those that an ACL allows have access."]
    if acl.permission is Permission.DENY:
        return ["Clients that have this access lose it, because a denial overrides each ACL that allows it."]
    return []


def _covers(existing: Acl, new: Acl) -> bool:
    """Return whether an existing ACL applies to all resources of a new one."""
    is_for_one_name = existing.pattern_type is PatternType.LITERAL and existing.resource_name != WILDCARD
    if existing.resource_type is not new.resource_type or (is_for_one_name and new.pattern_type is PatternType.PREFIXED):
        return False
    return applies_to(existing, new.resource_name)


def _record_count(admin: Admin, topic: TopicState) -> int | None:
    """Count the offsets in a topic, or return None if one of its partitions does not respond."""
    watermarks, _ = partly(lambda: admin.topics.watermarks(topic.metadata.leaders()))
    if len(watermarks) < len(topic.metadata.partitions):
        return None
    return sum(end - start for start, end in watermarks.values())


def _records_text(admin: Admin, topic: TopicState) -> str:
    count = _record_count(admin, topic)
    return "all records" if count is None else amount(count, "record")
