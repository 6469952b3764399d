"""Requests that read subjects, versions and schemas. They change nothing."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from ..call import RegistryCall, RouteResult
from ..errors import RegistryError, RegistryErrorCode, schema_not_found, subject_not_found, version_not_found
from ..formats import FORMATS
from ..schema import RULES, RegisteredVersion
from ..state import RegistryState
from ..subjects import DEFAULT_CONTEXT, canonical_subject, context_of, qualified_subject, resolve_relative, split
from .bodies import stored_body, text_of, version_body

API_VERSION = "8.2.0"  # of Confluent's registry, whose API this is
ASSOCIATED = ("associationType", "lifecycle", "resourceType")  # of the query
LATEST = -1
ANY_CONTEXT = ":*:"


def get_types(_state: RegistryState, _call: RegistryCall) -> RouteResult:
    return RouteResult(sorted(FORMATS))


def get_contexts(state: RegistryState, call: RegistryCall) -> RouteResult:
    contexts = [
        context for context in (DEFAULT_CONTEXT, *sorted(state.contexts)) if context.startswith(call.text("contextPrefix"))
    ]
    return RouteResult(page(contexts, call))


def get_cluster(_state: RegistryState, call: RegistryCall) -> RouteResult:
    clusters = {"kafka-cluster": call.cluster_id, "schema-registry-cluster": "schema-registry"}
    return RouteResult({"scope": {"path": [], "clusters": clusters}})


def get_release(_state: RegistryState, _call: RegistryCall) -> RouteResult:
    """Respond with the version of Confluent's API that clients can expect."""
    return RouteResult({"version": API_VERSION, "commitId": ""})


def get_availability(_state: RegistryState, _call: RegistryCall) -> RouteResult:
    """Respond to Karapace's query whether writes are possible. They are, because the leader decides this request too."""
    return RouteResult({"master_available": True})


# --- by subject


def get_subjects(state: RegistryState, call: RegistryCall) -> RouteResult:
    subjects = []
    for subject in _with_prefix(state, call.query.get("subjectPrefix", [ANY_CONTEXT])[-1]):
        is_living = bool(state.versions(subject))
        if not is_living if call.flag("deletedOnly") else is_living or call.flag("deleted"):
            subjects.append(subject)
    return RouteResult(page(subjects, call))


def get_versions(state: RegistryState, call: RegistryCall) -> RouteResult:
    subject = canonical_subject(call.path["subject"])
    listed = state.versions(subject, with_deleted=call.flag("deleted") or call.flag("deletedOnly"))
    if not listed:
        raise subject_not_found(subject)
    if call.flag("deletedAsNegative"):
        versions = state.versions(subject, with_deleted=True)
        return RouteResult(page([-version.number if version.is_deleted else version.number for version in versions], call))
    return RouteResult(page([version.number for version in listed if version.is_deleted or not call.flag("deletedOnly")], call))


def get_version(state: RegistryState, call: RegistryCall) -> RouteResult:
    return RouteResult(version_body(state, _named(state, call), call))


def get_version_text(state: RegistryState, call: RegistryCall) -> RouteResult:
    return RouteResult(text_of(state, _named(state, call), call), is_text=True)


def get_referring(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Respond with the ids of the schemas that reference a version."""
    version = _named(state, call, with_deleted=True)
    referring = state.referring_to(version.subject, version.number, with_deleted=call.flag("deleted"))
    return RouteResult(page(sorted({version.id for version in referring}), call))


def get_with_metadata(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Respond with the latest version whose metadata have all the properties in the query."""
    subject = canonical_subject(call.path["subject"])
    wanted = dict(zip(call.query.get("key", ()), call.query.get("value", ()), strict=False))
    versions = state.versions(subject, with_deleted=call.flag("deleted"))
    if not versions:
        raise subject_not_found(subject)
    for version in reversed(versions):
        properties = version.schema.body.get("metadata", {}).get("properties", {})
        if version.schema.metadata and wanted.items() <= properties.items():
            return RouteResult(version_body(state, version, call))
    raise schema_not_found()


def get_schemas(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Respond with the versions of all subjects that match `subjectPrefix` and the other filters of the query.

    With `aliases`, a subject also matches if one of its aliases has the prefix.
    """
    prefix = call.text("subjectPrefix")
    subjects = set(_with_prefix(state, prefix))
    aliases = _aliases(state, prefix) if call.flag("aliases") else {}
    selected = []
    for subject in sorted(subjects | set(aliases)):
        versions = state.versions(subject, with_deleted=call.flag("deleted"))
        selected += versions[-1:] if call.flag("latestOnly") else versions
    if rule_type := call.text("ruleType"):
        selected = [version for version in selected if rule_type in _rule_types(version)]
    if any(call.text(name) for name in ASSOCIATED):
        selected = [version for version in selected if _is_chosen(state, version.subject, call)]
    bodies = []
    for version in page(selected, call):
        more = {"aliases": aliases.get(version.subject), "associations": _associations(state, version.subject, call)}
        bodies.append(version_body(state, version, call) | {name: value for name, value in more.items() if value})
    return RouteResult(bodies)


def _is_chosen(state: RegistryState, subject: str, call: RegistryCall) -> bool:
    """Return whether the subject has associations that match the query or, with `lifecycle=NONE`, has none."""
    if _associations(state, subject, call):
        return True
    every = replace(call, query={name: value for name, value in call.query.items() if name != "lifecycle"})
    has_others = bool(_associations(state, subject, replace(every, query=dict(every.query) | {"resourceType": ["topic"]})))
    return "NONE" in call.query.get("lifecycle", ()) and not has_others


def _associations(state: RegistryState, subject: str, call: RegistryCall) -> list[dict[str, Any]]:
    """Return the bodies of the subject's associations that match the query; empty if the query has no such filter."""
    kinds, lifecycles, resource = (call.query.get(name, ()) for name in ASSOCIATED)
    if not (kinds or lifecycles or resource):
        return []
    return [
        association.body
        for association in state.associations.values()
        if association.subject == subject
        and (not kinds or association.association_type in kinds)
        and (not lifecycles or association.lifecycle in lifecycles)
        and (not resource or association.resource_type in resource)
    ]


def _aliases(state: RegistryState, prefix: str) -> dict[str, list[str]]:
    """Return the aliases that begin with the prefix, by the subject to which they lead."""
    by_subject = defaultdict[str, list[str]](list)
    for alias in sorted(state.configs):
        target = state.configs[alias].get("alias")
        if target and _begins(alias, prefix):
            by_subject[resolve_relative(alias, target)].append(alias)
    return by_subject


def _rule_types(version: RegisteredVersion) -> set[Any]:
    rules = json.loads(version.schema.rule_set or "{}")
    return {rule.get("type") for kind in RULES for rule in rules.get(kind, ())}


def version_number(text: str) -> int:
    """Parse the version in a path: a positive number, or -1 for `latest`. Raises RegistryError."""
    if text.strip().lower() == "latest":
        return LATEST
    try:
        number = int(text)
    except ValueError:
        number = 0
    if number == LATEST or 0 < number < 1 << 31:
        return number
    message = f"The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string"
    raise RegistryError(RegistryErrorCode.INVALID_VERSION, f'{message} "latest"')


def find_version(state: RegistryState, subject: str, number: int, *, with_deleted: bool) -> RegisteredVersion:
    """Return a version of a subject. Raises RegistryError if the subject or the version does not exist."""
    version = state.version(subject, number, with_deleted=with_deleted)
    if version is None:
        raise version_not_found(number) if state.versions(subject, with_deleted=with_deleted) else subject_not_found(subject)
    return version


def find_in_any_context[T](state: RegistryState, subject: str, find: Callable[[str], T | None]) -> T | None:
    """Return the first result of `find` for the subject or, if it names no context, for its name in any other context."""
    context, name = split(subject)
    others = (
        (qualified_subject(other_context, name) for other_context in sorted(state.contexts)) if context == DEFAULT_CONTEXT else ()
    )
    return next((result for candidate in (subject, *others) if (result := find(candidate)) is not None), None)


def _named(state: RegistryState, call: RegistryCall, *, with_deleted: bool = False) -> RegisteredVersion:
    """Return the version that the path names, searching other contexts too. Raises RegistryError."""
    subject = canonical_subject(call.path["subject"])
    number = version_number(call.path["version"])
    with_deleted = with_deleted or call.flag("deleted")
    version = find_in_any_context(state, subject, lambda candidate: state.version(candidate, number, with_deleted=with_deleted))
    return version or find_version(state, subject, number, with_deleted=with_deleted)


def _with_prefix(state: RegistryState, prefix: str) -> Iterable[str]:
    """Return the subjects that begin with the prefix, sorted. A prefix without a context means the default one; `:*:` any."""
    return (subject for subject in sorted(state.subjects) if _begins(subject, prefix))


def _begins(subject: str, prefix: str) -> bool:
    is_any = prefix.startswith(ANY_CONTEXT)
    context, name = (DEFAULT_CONTEXT, prefix.removeprefix(ANY_CONTEXT)) if is_any else split(prefix)
    own_context, own_name = split(subject)
    return own_name.startswith(name) and (is_any or own_context == context)


def page[T](items: Sequence[T], call: RegistryCall) -> list[T]:
    """Return the part of a list that the query parameters `offset` and `limit` select."""
    first = max(0, call.number("offset", 0))
    limit = call.number("limit", -1)
    return list(items[first:] if limit <= 0 else items[first : first + limit])


# --- by id


def get_by_id(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Respond with the schema that has an id. If the query names a subject, newer clients also get the version."""
    version, versions = _having_id(state, call)
    body = stored_body(state, version, call)
    if call.text("subject") and call.takes_all:
        body = {"subject": version.subject, "version": version.number} | body
    if call.flag("includeSubjects"):  # of Karapace
        body["subjects"] = list(_subjects(version for version in versions if not version.is_deleted))
    if call.flag("fetchMaxId"):
        body["maxId"] = state.last_ids[context_of(version.subject)]
    return RouteResult(body, about=_subjects(versions))


def get_text_by_id(state: RegistryState, call: RegistryCall) -> RouteResult:
    version, versions = _having_id(state, call)
    return RouteResult(text_of(state, version, call), is_text=True, about=_subjects(versions))


def get_subjects_of_id(state: RegistryState, call: RegistryCall) -> RouteResult:
    return RouteResult(page(_subjects(_living(state, call)), call))


def get_versions_of_id(state: RegistryState, call: RegistryCall) -> RouteResult:
    return RouteResult(page([{"subject": version.subject, "version": version.number} for version in _living(state, call)], call))


def get_by_guid(state: RegistryState, call: RegistryCall) -> RouteResult:
    context_ids = sorted(state.guids.get(call.path["guid"].lower(), ()))
    versions = [version for context, number in context_ids for version in state.versions_with_id(context, number)]
    if not versions:
        raise schema_not_found(call.path["guid"])
    return RouteResult(stored_body(state, versions[0], call), about=_subjects(versions))


def get_ids_of_guid(state: RegistryState, call: RegistryCall) -> RouteResult:
    context_ids = sorted(state.guids.get(call.path["guid"].lower(), ()))
    return RouteResult([{"context": context, "id": number} for context, number in context_ids])


def _subjects(versions: Iterable[RegisteredVersion]) -> tuple[str, ...]:
    return tuple(sorted({version.subject for version in versions}))


def _living(state: RegistryState, call: RegistryCall) -> list[RegisteredVersion]:
    """Return the versions that have the id in the path; soft-deleted ones only with `deleted=true`."""
    _, versions = _having_id(state, call)
    return [version for version in versions if call.flag("deleted") or not version.is_deleted]


def _having_id(state: RegistryState, call: RegistryCall) -> tuple[RegisteredVersion, list[RegisteredVersion]]:
    """Return the version with the path's id that best fits the query's subject, and all versions with this id in its context.

    Ids of deleted versions can be read: records with them are still there. If the subject names no context and lacks the id,
    subjects with this name in other contexts are searched, then the context of its topic, and then the default context.
    Raises RegistryError.
    """
    try:
        number = int(call.path["id"])
    except ValueError:
        raise RegistryError(RegistryErrorCode.NOT_FOUND, "HTTP 404 Not Found") from None
    subject = canonical_subject(call.text("subject"))
    context, name = split(subject)

    def of(candidate: str) -> RegisteredVersion | None:
        versions = [
            version
            for version in state.versions_with_id(context_of(candidate), number)
            if not name or version.subject == candidate
        ]
        return min(versions, key=lambda version: version.is_deleted, default=None)

    version = find_in_any_context(state, subject, of) if name else of(subject)
    if version is None and context == DEFAULT_CONTEXT:
        version = next(iter(state.versions_with_id(call.topic_context, number) or state.versions_with_id(context, number)), None)
    if version is None:
        raise schema_not_found(number)
    return version, state.versions_with_id(context_of(version.subject), number)
