"""Deletion in two steps: soft, so that records with the schema can still be read, and then permanent (`permanent=true`)."""

from ..call import Call, Decision
from ..errors import Code, RegistryError, subject_not_found
from ..records import CONFIG, CONTEXT, DELETE_SUBJECT, MODE, SCHEMA, Key, Record, schema_value, written
from ..schema import Version
from ..state import State
from ..subjects import context_of, joined, normal
from .reading import find_version, version_number
from .settings import check_unused, check_writable


def delete_version(state: State, call: Call) -> Decision:
    """Soft-delete a version, or permanently delete one that is soft-deleted already."""
    subject = normal(call.path["subject"])
    number = version_number(call.path["version"])
    is_permanent = call.flag("permanent")
    version = find_version(state, subject, number, with_deleted=True)
    label = f"Subject '{subject}' Version {version.number}"
    if version.is_deleted and not is_permanent:
        message = f"{label} was soft deleted. Set permanent=true to delete permanently"
        raise RegistryError(Code.VERSION_SOFT_DELETED, message)
    check_writable(state, subject)
    check_unused(state, version, with_deleted=is_permanent)
    if not is_permanent:
        if len(state.versions(subject)) == 1 and state.associated(subject):
            raise RegistryError(Code.NO_ACTIVE_VERSION, f"No active (non-deleted) version exists for subject '{subject}'")
        value = schema_value(version, is_deleted=True)
        return Decision(version.number, (state.record(Key(SCHEMA, subject, version.number), value),))
    if not version.is_deleted:
        message = f"{label} was not deleted first before being permanently deleted"
        raise RegistryError(Code.VERSION_NOT_SOFT_DELETED, message)
    is_last = len(state.versions(subject, with_deleted=True)) == 1
    return Decision(version.number, _removal(state, subject, [version], is_whole=is_last))


def delete_subject(state: State, call: Call) -> Decision:
    """Soft-delete all versions of a subject, or permanently delete them after that.

    Deleted schemas may still reference the subject, because scripts delete all subjects in any order. Confluent's registry
    allowed this before 8.1.2.
    """
    subject = normal(call.path["subject"])
    is_permanent = call.flag("permanent")
    if not state.versions(subject, with_deleted=True):
        raise subject_not_found(subject)
    check_writable(state, subject)
    versions = state.versions(subject, with_deleted=is_permanent)
    if not versions:
        message = f"Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
        raise RegistryError(Code.SUBJECT_SOFT_DELETED, message)
    if state.associated(subject):
        raise RegistryError(Code.SUBJECT_HAS_ASSOCIATION, f"An association already exists for subject '{subject}'")
    for version in versions:
        if any(referring.subject != subject for referring in state.referring_to(subject, version.number, with_deleted=False)):
            check_unused(state, version, with_deleted=False)
        if is_permanent and not version.is_deleted:
            message = f"Subject '{subject}' was not deleted first before being permanently deleted"
            raise RegistryError(Code.SUBJECT_NOT_SOFT_DELETED, message)
    numbers = [version.number for version in versions]
    if is_permanent:
        return Decision(numbers, _removal(state, subject, versions[::-1], is_whole=True))
    value = written({"subject": subject, "version": numbers[-1]})
    return Decision(numbers, (state.record(Key(DELETE_SUBJECT, subject), value),))


def delete_context(state: State, call: Call) -> Decision:
    """Delete a context that has no subjects. Its settings and the memory of its ids remain."""
    context = context_of(normal(joined(call.path["context"].strip(":"), "")))
    if any(context_of(subject) == context for subject in state.subjects):
        raise RegistryError(Code.CONTEXT_NOT_EMPTY, f"The specified context '{joined(context, '')}' is not empty.")
    records = (state.record(Key(CONTEXT, context), None),) if context in state.contexts else ()
    return Decision(None, records, status=204)


def _removal(state: State, subject: str, versions: list[Version], *, is_whole: bool) -> tuple[Record, ...]:
    """Return the records that permanently delete these versions; with `is_whole`, also the subject's configuration and mode."""
    removal = [state.record(Key(SCHEMA, subject, version.number), None) for version in versions]
    records = [state.memory_of(removal), *removal]
    if is_whole:
        records += [state.record(Key(CONFIG, subject), None)] if subject in state.configs else []
        records += [state.record(Key(MODE, subject), None)] if subject in state.modes else []
    return tuple(records)
