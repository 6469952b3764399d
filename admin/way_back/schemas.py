"""Finds the schemas that the old cluster lacks. The copy keeps the ids in records, and does not move their schemas."""

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.records.stored_schemas import all_versions, read_registry
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC

REMEDY = "move them with `quorumlog schema export DIRECTORY`, and then `quorumlog schema import DIRECTORY --registry URL`"


def missing_schemas(admin: Admin, to_admin: Admin) -> list[str]:
    """Return a sentence if the target lacks schemas of this cluster, or if the user may not compare them. Raises AdminError.

    Only subjects and ids are compared, because another registry may store the same schema with another text.
    """
    if SCHEMAS_TOPIC not in admin.topics.all():
        return []
    try:
        source = read_registry(admin)
        missing = {(version.subject, version.id) for subject in source.subjects for version in source.versions(subject)}
        if missing:
            missing -= {(version.subject, version.id) for version in all_versions(read_registry(to_admin))}
    except AdminError as error:
        if not error.is_not_permitted:
            raise
        return [f"the target may lack schemas, which cannot be compared: {error}"]
    subjects = sorted({subject for subject, _ in missing})
    return [f"the target's {SCHEMAS_TOPIC} lacks schemas of {join_limited(subjects)}: {REMEDY}"] if subjects else []
