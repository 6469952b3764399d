"""The configuration and the mode of a subject, of a context, or of everything: which one applies, and how it is changed.

A subject without its own settings has those of its context. A context without any has those of the global context. The settings
of the default context are also the general ones: they complete the settings of all subjects.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..call import RegistryCall, RouteResult
from ..compatibility import Level
from ..errors import RegistryError, RegistryErrorCode, not_permitted, subject_not_found
from ..merging import checked_rules
from ..records import CLEAR_SUBJECT, CONFIG, MODE, SCHEMA, Key, Record, encode_json
from ..schema import RegisteredVersion, metadata_text, rule_set_text
from ..state import RegistryState
from ..subjects import GLOBAL_CONTEXT, canonical_subject, context_of, qualified_subject, resolve_relative, split, validate_subject

READWRITE, READONLY, READONLY_OVERRIDE, IMPORT, FORWARD = "READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD"
MODES = (READWRITE, READONLY, READONLY_OVERRIDE, IMPORT, FORWARD)
POLICIES = ("STRICT", "LENIENT")
DEFAULT_CONFIG: dict[str, Any] = {"compatibilityLevel": Level.BACKWARD.name}
INHERITED = ("normalize", "validateFields", "validateNewSchemas", "validateRules", "compatibilityPolicy", "compatibilityGroup")
SETTINGS = ("alias", "aliasForDeks", *INHERITED, "defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet")
EVERYWHERE = qualified_subject(GLOBAL_CONTEXT, "")


def config_of(state: RegistryState, subject: str) -> Mapping[str, Any]:
    """Return the effective configuration of a subject, including what it inherits and the defaults."""
    own = state.configs.get(subject)
    if own is None or not subject:
        return DEFAULT_CONFIG | dict(_outer(state.configs, subject) or {})
    general = state.configs.get("", {})
    return DEFAULT_CONFIG | {name: general[name] for name in INHERITED if name in general} | dict(own)


def mode_of(state: RegistryState, subject: str) -> str:
    """Return the effective mode of a subject, such as READWRITE: its own, or the one that it inherits."""
    if state.modes.get("") == READONLY_OVERRIDE:
        return READONLY_OVERRIDE
    return state.modes.get(subject) or _outer(state.modes, subject) or READWRITE


def _outer[V](by_scope: Mapping[str, V], subject: str) -> V | None:
    """Return the setting of the subject's context, or else that of the global context; None if neither has one."""
    return next(
        (by_scope[scope] for scope in (qualified_subject(context_of(subject), ""), EVERYWHERE) if scope in by_scope), None
    )


def is_copying(state: RegistryState, subject: str) -> bool:
    """Return whether the subject is in mode IMPORT or FORWARD, in which schemas come from another registry with their ids."""
    return mode_of(state, subject) in (IMPORT, FORWARD)


def check_writable(state: RegistryState, subject: str) -> None:
    """Raise RegistryError if the subject is in a read-only mode."""
    if mode_of(state, subject) in (READONLY, READONLY_OVERRIDE):
        raise not_permitted(f"Subject {subject} in context {split(subject)[0]} is in read-only mode")


def check_unused(state: RegistryState, version: RegisteredVersion, *, with_deleted: bool) -> None:
    """Raise RegistryError if another schema references the version."""
    if state.referring_to(version.subject, version.number, with_deleted=with_deleted):
        key = f"{{magic=1,keytype=SCHEMA,subject={version.subject},version={version.number}}}"
        raise RegistryError(RegistryErrorCode.REFERENCE_EXISTS, f"One or more references exist to the schema {key}.")


# --- requests


def _scope(call: RegistryCall) -> str:
    """Return the subject or the context that the request names; empty for the general settings."""
    return canonical_subject(call.path.get("subject", ""))


def get_config(state: RegistryState, call: RegistryCall) -> RouteResult:
    scope = _scope(call)
    if call.flag("defaultToGlobal"):
        return RouteResult(config_of(state, scope))
    if scope not in state.configs and scope not in ("", EVERYWHERE):
        message = f"Subject '{scope}' does not have subject-level compatibility configured"
        raise RegistryError(RegistryErrorCode.NO_COMPATIBILITY_OF_SUBJECT, message)
    return RouteResult(DEFAULT_CONFIG | dict(state.configs.get(scope, {})))


def put_config(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Update the configuration of a subject or context. Settings that the request does not name stay; null removes one."""
    scope = validate_subject(_scope(call), of_settings=True)
    body = call.object()
    changed = {name: body[name] for name in SETTINGS if name in body}
    if "compatibility" in body or "compatibilityLevel" in body:
        changed["compatibilityLevel"] = body.get("compatibility", body.get("compatibilityLevel"))
    _check_settings(changed)
    check_writable(state, scope)
    merged = dict(state.configs.get(scope, {})) | changed
    config = {name: value for name, value in merged.items() if value is not None}
    record = state.record(Key(CONFIG, scope), encode_json(({"subject": scope} if scope else {}) | config))
    answer = {"compatibility" if name == "compatibilityLevel" else name: value for name, value in config.items()}
    return RouteResult(answer, (record,))


def _check_settings(settings: dict[str, Any]) -> None:
    """Validate settings, and convert the level and the policy to upper case in place. Raises RegistryError."""
    level, policy = settings.get("compatibilityLevel"), settings.get("compatibilityPolicy")
    if level is not None:
        if not isinstance(level, str) or level.upper() not in Level.__members__:
            names = "none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive"
            raise RegistryError(RegistryErrorCode.INVALID_COMPATIBILITY, f"Invalid compatibility level. Valid values are {names}")
        settings["compatibilityLevel"] = level.upper()
    if policy is not None:
        if not isinstance(policy, str) or policy.upper() not in POLICIES:
            message = f"compatibilityPolicy must be {' or '.join(POLICIES)}, not {policy!r:.99}"
            raise RegistryError(RegistryErrorCode.UNPROCESSABLE, message)
        settings["compatibilityPolicy"] = policy.upper()
    try:
        for name, value in settings.items():
            if name.endswith("Metadata"):
                metadata_text(value)
            elif name.endswith("RuleSet"):
                checked_rules(rule_set_text(value))
            elif value is not None and not isinstance(value, bool if name.startswith(("normalize", "validate")) else str):
                raise ValueError(f"{name} cannot be {value!r}")
    except ValueError as error:
        raise RegistryError(RegistryErrorCode.UNPROCESSABLE, str(error)[:200]) from None


def delete_config(state: RegistryState, call: RegistryCall) -> RouteResult:
    scope = _scope(call)
    if scope not in state.configs and scope not in ("", EVERYWHERE):
        raise subject_not_found(scope)
    check_writable(state, scope)
    records = (state.record(Key(CONFIG, scope), None),) if scope in state.configs else ()
    return RouteResult(DEFAULT_CONFIG | dict(state.configs.get(scope, {})), records)


def get_mode(state: RegistryState, call: RegistryCall) -> RouteResult:
    scope = _scope(call)
    if call.flag("defaultToGlobal"):
        return RouteResult({"mode": mode_of(state, scope)})
    if scope not in state.modes and scope not in ("", EVERYWHERE):
        raise RegistryError(
            RegistryErrorCode.NO_MODE_OF_SUBJECT, f"Subject '{scope}' does not have subject-level mode configured"
        )
    return RouteResult({"mode": state.modes.get(scope, READWRITE)})


def put_mode(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Set the mode of a subject or context; null removes it.

    Unless it is forced, IMPORT needs an empty subject, because ids and versions will come from another registry.
    """
    scope = validate_subject(_scope(call), of_settings=True)
    body = call.object()
    mode = body.get("mode")
    if mode is None and "mode" in body:
        return RouteResult({"mode": None}, _without_mode(state, scope))
    if not isinstance(mode, str) or mode.upper() not in MODES:
        names = "READWRITE, READONLY, READONLY_OVERRIDE, IMPORT and FORWARD"
        raise RegistryError(RegistryErrorCode.INVALID_MODE, f"Invalid mode. Valid values are {names}.")
    mode = mode.upper()
    if mode == FORWARD and scope != EVERYWHERE:
        raise RegistryError(RegistryErrorCode.INVALID_MODE, "Forward mode only supported on global level")
    cleared: tuple[Record, ...] = ()
    if mode == IMPORT and mode_of(state, scope) != IMPORT and not call.flag("force"):
        cleared = _cleared(state, scope)
    value = encode_json(({"subject": scope} if scope else {}) | {"mode": mode})
    return RouteResult({"mode": mode}, (*cleared, state.record(Key(MODE, scope), value)))


def _cleared(state: RegistryState, scope: str) -> tuple[Record, ...]:
    """Return the records that permanently delete the scope's soft-deleted versions. Raises RegistryError if it has others."""
    subjects = [scope] if split(scope)[1] else _within(sorted(state.subjects), scope)
    versions = [version for subject in subjects for version in state.versions(subject, with_deleted=True)]
    if any(not version.is_deleted for version in versions):
        raise not_permitted("Cannot import since found existing subjects")
    if not versions:
        return ()
    for version in versions:
        check_unused(state, version, with_deleted=True)
    deleted = [state.record(Key(SCHEMA, version.subject, version.number), None) for version in versions]
    clear = state.record(Key(CLEAR_SUBJECT, scope), encode_json({"subject": scope} if scope else {}))
    return (state.id_preserving_record(deleted), *deleted, clear)


def delete_mode(state: RegistryState, call: RegistryCall) -> RouteResult:
    """Remove the mode of a subject or context; with `recursive`, also the modes of all subjects in the context."""
    scope = _scope(call)
    is_recursive = call.flag("recursive")
    if scope not in state.modes and scope not in ("", EVERYWHERE) and not is_recursive:
        raise subject_not_found(scope)
    records = _without_mode(state, scope)
    if is_recursive and not split(scope)[1]:
        records += tuple(
            state.record(Key(MODE, subject), None) for subject in _within(sorted(state.modes), scope) if subject != scope
        )
    deleted = state.modes.get(scope, READWRITE if scope in ("", EVERYWHERE) else None)
    return RouteResult({"mode": deleted} if deleted else {}, records)


def _without_mode(state: RegistryState, scope: str) -> tuple[Record, ...]:
    return (state.record(Key(MODE, scope), None),) if scope in state.modes else ()


def _within(subjects: list[str], scope: str) -> list[str]:
    """Return the subjects that are in the context of `scope`; all of them for the global context."""
    context = context_of(scope)
    return [subject for subject in subjects if context in (GLOBAL_CONTEXT, context_of(subject))]


# --- aliases: the configuration of a name can say that it means another subject

OWN_SETTINGS = ("/config", "/mode")  # these are about the alias itself


def resolve_alias(state: RegistryState, path: str, call: RegistryCall) -> RegistryCall:
    """Return the call with an alias replaced by the subject to which it leads. Requests about settings are unchanged."""
    if path.startswith(OWN_SETTINGS) or not any("alias" in config for config in state.configs.values()):
        return call
    if subject := call.path.get("subject"):
        call = replace(call, path=dict(call.path) | {"subject": alias_target(state, subject)})
    if path.startswith("/schemas/ids") and call.text("subject"):
        call = replace(call, query=dict(call.query) | {"subject": [alias_target(state, call.text("subject"))]})
    return call


def alias_target(state: RegistryState, subject: str) -> str:
    """Return the subject to which an alias leads, or the subject itself if it is no alias. Only one step is followed."""
    alias = state.configs.get(canonical_subject(subject), {}).get("alias")
    return resolve_relative(canonical_subject(subject), alias) if alias else subject
