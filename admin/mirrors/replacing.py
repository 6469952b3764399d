"""Checks that topics can be deleted and then mirrored. DeleteTopics has no dry run, so this looks for the causes of a refusal."""

from collections.abc import Iterator, Sequence

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Kind, Resource, values_of
from quorumlog.admin.errors import InvalidInput, partly
from quorumlog.metadata.configs.protection import holds_state
from quorumlog.metadata.configs.setting import AUDIT_TOPIC
from quorumlog.metadata.configs.share import DEAD_LETTER_TOPIC
from quorumlog.metadata.configs.topic import ALLOW_UNSAFE
from quorumlog.wire.acls import Operation, is_unauthorized
from quorumlog.wire.codes import ApiKey


def check_replaceable(admin: Admin, topics: Sequence[str], unprotected: Sequence[str] = ()) -> None:
    """Raise AdminError if these topics cannot be deleted and then mirrored. The caller lifts the protection of `unprotected`."""
    guarded = [topic for topic in topics if topic not in unprotected]
    if topics and (reasons := [*_forbidden(admin, topics), *_protected(admin, guarded)]):
        raise InvalidInput("topics of this cluster cannot be replaced; nothing was changed").with_details(reasons)


def _forbidden(admin: Admin, topics: Sequence[str]) -> Iterator[str]:
    """Yield a sentence for each topic that the user may not delete."""
    named = [{"name": name} for name in topics]
    body = {"topics": named, "allow_auto_topic_creation": False, "include_topic_authorized_operations": True}
    for topic in admin.transport.persist(lambda: admin.transport.send(ApiKey.METADATA, body)).topics:
        if not topic.error_code and is_unauthorized(topic.topic_authorized_operations, Operation.DELETE):
            yield f"this user lacks the permission DELETE for topic {topic.name}"


def _protected(admin: Admin, topics: Sequence[str]) -> Iterator[str]:
    """Yield a sentence for each topic that the cluster protects from deletion."""
    broker = Resource.broker(min(admin.metadata(()).brokers))
    audit_topic = values_of(admin.configs.describe(broker, [AUDIT_TOPIC])).get(AUDIT_TOPIC)
    for topic in topics:
        if (holds_state(topic) or topic == audit_topic) and admin.configs.of_topic(topic).get(ALLOW_UNSAFE) != "true":
            yield f"topic {topic} is protected. To discard its records, set {ALLOW_UNSAFE}=true on it"


def dead_letter_topics(admin: Admin) -> dict[str, str]:
    """Return the dead-letter topic of each group that has one, as far as the user may see the groups."""
    visible, _ = partly(lambda: admin.configs.describe_all(admin.configs.resources(Kind.GROUP), [DEAD_LETTER_TOPIC]))
    return {group.name: topic for group, settings in visible.items() if (topic := values_of(settings).get(DEAD_LETTER_TOPIC))}
