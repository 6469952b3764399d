"""Merging of metadata and rule sets: those of a schema, of its previous version, and of the configuration.

The configuration has defaults, which a schema completes, and overrides, which no schema can change. A property with the same name
replaces the older one, and so does a rule with the same name.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from .errors import RegistryError, RegistryErrorCode
from .schema import RULES, Schema, metadata_text, rule_set_text

VERSION = "confluent:version"  # the property that contains the number of the version
RESERVED = "confluent:reserved"  # names of fields that no version may have
RULE_NAME = re.compile(r"[^\W\d][\w-]{0,255}")
MODES = {
    "migrationRules": ("UPGRADE", "DOWNGRADE", "UPDOWN"),
    "domainRules": ("WRITE", "READ", "WRITEREAD"),
    "encodingRules": ("WRITE", "READ", "WRITEREAD"),
}
BOTH_WAYS = ("WRITEREAD", "UPDOWN")
KINDS = ("TRANSFORM", "CONDITION")
DEFAULTS = {"kind": "TRANSFORM", "mode": "WRITEREAD", "enableAt": "ALL"}  # besides false, and empty lists and objects


def merged_metadata(older: str, newer: str) -> str:
    """Merge two JSON texts of metadata. Tags and properties of `newer` replace those with the same name."""
    if not older or not newer:
        return newer or older
    old, new = json.loads(older), json.loads(newer)
    merged: dict[str, Any] = {name: old.get(name, {}) | new.get(name, {}) for name in ("tags", "properties")}
    return metadata_text(merged | {"sensitive": sorted({*old.get("sensitive", ()), *new.get("sensitive", ())})})


def merged_rules(older: str, newer: str) -> str:
    """Merge two JSON texts of rule sets. Rules of `newer` replace those with the same name."""
    if not older or not newer:
        return newer or older
    old, new = json.loads(older), json.loads(newer)
    merged = {}
    for kind in RULES:
        replaced = {rule.get("name") for rule in new.get(kind, ())}
        merged[kind] = [rule for rule in old.get(kind, ()) if rule.get("name") not in replaced] + new.get(kind, [])
    return rule_set_text(merged | {"enableAt": new.get("enableAt", old.get("enableAt"))})


def with_inherited_metadata(
    schema: Schema, before: Schema | None, config: Mapping[str, Any], number: int | None, *, is_numbered: bool
) -> Schema:
    """Return the schema with the metadata and rules that it inherits from the previous version and the configuration.

    `number` is its version.

    The metadata get the number if `is_numbered`, or if they have one already.
    """
    own_metadata = schema.metadata or (before.metadata if before else "")
    own_rules = schema.rule_set or (before.rule_set if before else "")
    metadata = merged_metadata(metadata_text(config.get("defaultMetadata")), own_metadata)
    metadata = merged_metadata(metadata, metadata_text(config.get("overrideMetadata")))
    rules = merged_rules(rule_set_text(config.get("defaultRuleSet")), own_rules)
    rules = merged_rules(rules, rule_set_text(config.get("overrideRuleSet")))
    if number is not None and (is_numbered or property_of(metadata, VERSION) is not None):
        metadata = merged_metadata(metadata, metadata_text({"properties": {VERSION: str(number)}}))
    return Schema(schema.text, schema.type, schema.references, metadata, rules)


def property_of(metadata: str, name: str) -> str | None:
    """Return a property from a JSON text of metadata; None if it is missing or not a string."""
    value = json.loads(metadata or "{}").get("properties", {}).get(name)
    return value if isinstance(value, str) else None


def without_version(metadata: str) -> str:
    """Return the JSON text of the metadata without the version number; `{}` if nothing else remains."""
    parts = json.loads(metadata or "{}")
    parts["properties"] = {name: value for name, value in parts.get("properties", {}).items() if name != VERSION}
    return metadata_text(parts)


def rules_comparison_key(rule_set: str) -> object:
    """Return a value for comparing rule sets that ignores the order of keys and tags, and explicit defaults."""
    if not rule_set:
        return None
    rules = json.loads(rule_set)
    for kind in RULES:
        rules[kind] = [
            _without_defaults(rule | {"tags": set(map(str, rule.get("tags") or ()))}) for rule in rules.get(kind) or ()
        ]
    return _without_defaults(rules)


def _without_defaults(value: Mapping[str, Any]) -> dict[str, Any]:
    return {key: member for key, member in value.items() if (member or member == "") and member != DEFAULTS.get(key)}


def is_same(one: Schema, other: Schema) -> bool:
    """Return whether two schemas are equal, apart from how their rules are written."""
    return replace(one, rule_set=other.rule_set) == other and rules_comparison_key(one.rule_set) == rules_comparison_key(
        other.rule_set
    )


def checked_rules(rule_set: str) -> str:
    """Validate the JSON text of a rule set, and return it unchanged. Raises RegistryError if a rule is not valid."""
    names = set[str]()
    for kind in RULES:
        for rule in json.loads(rule_set or "{}").get(kind, ()):
            _check_rule(rule, kind)
            if rule["name"] in names:
                raise _invalid(f"two rules have the name {rule['name']}")
            names.add(rule["name"])
    return rule_set


def _check_rule(rule: Mapping[str, Any], kind: str) -> None:
    """Raise RegistryError unless the rule has a valid name, type, kind, mode and actions. `kind` names the rule's list."""
    name, mode = rule.get("name"), rule.get("mode")
    if not isinstance(name, str) or RULE_NAME.fullmatch(name) is None:
        raise _invalid(f"{name!r:.99} is not a valid rule name: use letters, digits, _ and -, and a letter or _ first")
    if rule.get("type") is None:
        raise _invalid(f"the rule {name} has no type")
    if rule.get("kind") not in (None, *KINDS):  # clients in Java could not read the schema
        raise _invalid(f"the kind of the rule {name} must be {' or '.join(KINDS)}")
    if mode is not None and mode not in MODES[kind]:
        raise _invalid(f"the mode of the rule {name} in {kind} must be one of {', '.join(MODES[kind])}")
    if mode not in (None, *BOTH_WAYS) and any("," in str(rule.get(action)) for action in ("onSuccess", "onFailure")):
        raise _invalid(f"the rule {name} has several actions, which need the mode {' or '.join(BOTH_WAYS)}")


def _invalid(message: str) -> RegistryError:
    return RegistryError(RegistryErrorCode.INVALID_RULE_SET, f"Invalid rule set: {message}")
