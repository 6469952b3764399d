"""Registers the schemas of a directory as versions in a registry.

Files that people edit     registered like `schema register`, after a check of all
An export of a registry    with the same versions and ids, so that records can still be read
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumlog.admin.errors import AdminError
from quorumlog.admin.schemas.directory import TYPES, Directory, Files, SchemaFile, in_order, wrong
from quorumlog.admin.schemas.registry import Refusal, Registry, each
from quorumlog.admin.schemas.subjects import request_body
from quorumlog.registry.subjects import beside

if TYPE_CHECKING:
    from quorumlog.admin.schemas.checking import Outcome

__all__ = ["Copy", "copies_in", "import_copies", "register"]

IMPORT, READWRITE = "IMPORT", "READWRITE"
Row = dict[str, Any]


# --- files that people edit


def register(registry: Registry, found: Directory, outcomes: Sequence["Outcome"], *, dry_run: bool = False) -> list[Row]:
    """Register the schemas that have passed their check. Each row has subject, version, id and status."""
    from quorumlog.admin.schemas.checking import UNCHANGED

    status = {one.subject: one.status for one in outcomes}
    if not dry_run:
        for subject in sorted(status.keys() & found.levels.keys()):
            if registry.level(subject) != found.levels[subject]:
                registry.send("PUT", "config", subject, body={"compatibility": found.levels[subject]})
    rows = []
    for one in found.schemas:
        row: Row = {"subject": one.subject, "version": None, "id": None, "status": status[one.subject]}
        if status[one.subject] == UNCHANGED:
            row |= _place(registry, one.subject, _body(registry, one))
        elif not dry_run:
            body = _body(registry, one)
            registry.send("POST", "subjects", one.subject, "versions", body=body)
            row |= _place(registry, one.subject, body) | {"status": "registered"}
        rows.append(row)
    return rows


def _body(registry: Registry, one: SchemaFile) -> dict[str, Any]:
    """Return the request body for a schema file, with references to the latest registered versions."""
    latest = {other: registry.versions(other)[-1] for other in set(one.references.values())}
    references = [{"name": name, "subject": other, "version": latest[other]} for name, other in sorted(one.references.items())]
    return request_body(one.text, one.type, references)


def _place(registry: Registry, subject: str, body: Mapping[str, Any]) -> Row:
    """Look up the version and the id of a schema. The result is empty if the subject has it only with other references."""
    try:
        held = registry.send("POST", "subjects", subject, body=body)
    except Refusal as error:
        if error.is_unknown:
            return {}
        raise
    return {"version": held["version"], "id": held["id"]}


# --- an export


@dataclass(frozen=True, slots=True)
class Copy:
    """One schema version of an export. `body` is the request that registers it with its original id and version number."""

    subject: str
    version: int
    body: Mapping[str, Any]
    is_deleted: bool
    uses: frozenset[tuple[str, int]]  # subjects and versions

    @property
    def row(self) -> Row:
        return {"subject": self.subject, "version": self.version, "id": self.body["id"]}


def copies_in(found: Directory, files: Files) -> list[Copy]:
    """Return all schema versions of an exported directory, each after those that it uses. Raises AdminError."""
    copies = {}
    for subject, held in found.mapping["subjects"].items():
        for entry in held.get("versions") or ():
            copy = _copy(subject, entry, files)
            copies[subject, copy.version] = copy
    uses = {place: sorted(copy.uses & copies.keys()) for place, copy in sorted(copies.items())}
    return [copies[place] for place in in_order(uses)]


def _copy(subject: str, entry: Mapping[str, Any], files: Files) -> Copy:
    try:
        path, version, schema_id = str(entry["file"]), int(entry["version"]), int(entry["id"])
        text, schema_type = files[path], TYPES[Path(path).suffix.lower()]
        uses = frozenset((beside(subject, str(one["subject"])), int(one["version"])) for one in entry.get("references") or ())
    except (KeyError, ValueError, TypeError, AttributeError) as error:
        raise wrong(f"{subject}: a version needs `version`, `id` and an existing `file`: {error!r}") from None
    more = {key: entry[key] for key in ("metadata", "ruleSet") if key in entry}
    body = request_body(text, schema_type, entry.get("references") or ()) | {"id": schema_id, "version": version} | more
    return Copy(subject, version, body, bool(entry.get("deleted")), uses)


def import_copies(registry: Registry, copies: Sequence[Copy], found: Directory, *, dry_run: bool = False) -> list[Row]:
    """Register exported versions with their original ids and numbers, and return a row with the status of each.

    Raises AdminError before anything is written if the registry has other schemas under these versions or ids.
    """
    if not copies:
        return []
    present = each(copies, lambda one: _is_present(registry, one))
    new = [one for one, is_present in zip(copies, present, strict=True) if not is_present]
    if not dry_run:
        changed = []
        try:
            for subject in sorted({one.subject for one in new}):  # forced: what is there is the same
                _allow_ids(registry, subject)
                changed.append(subject)
            for one in new:
                registry.send("POST", "subjects", one.subject, "versions", body=one.body)
            for one in reversed(new):
                if one.is_deleted:
                    registry.send("DELETE", "subjects", one.subject, "versions", one.version)
        finally:
            for subject in changed:
                _restore(registry, subject, found.mapping["subjects"][subject])
    done = "new" if dry_run else "registered"
    return [one.row | {"status": "unchanged" if is_present else done} for one, is_present in zip(copies, present, strict=True)]


def _allow_ids(registry: Registry, subject: str) -> None:
    """Put a subject into IMPORT mode, in which the registry accepts given ids."""
    try:
        registry.send("PUT", "mode", subject, body={"mode": IMPORT}, force=True)
    except Refusal as error:
        if error.is_unknown:
            raise AdminError(f"{registry} has no mode {IMPORT}: the schemas would get other ids") from None
        raise


def _is_present(registry: Registry, one: Copy) -> bool:
    """Return whether the registry already has this version. Raises AdminError if its number or id belongs to another schema."""
    for path in (("subjects", one.subject, "versions", one.version), ("schemas", "ids", one.body["id"])):
        held = registry.find(*path, **({"deleted": True} if path[0] == "subjects" else {"subject": one.subject}))
        if held is None:
            continue
        if held.get("id", one.body["id"]) != one.body["id"] or _form(held) != _form(one.body):
            place = f"version {one.version} of {one.subject}" if path[0] == "subjects" else f"the id {one.body['id']}"
            raise AdminError(f"in {registry}, {place} is another schema; nothing was imported")
        if path[0] == "subjects":
            return True
    return False


def _form(body: Mapping[str, Any]) -> Any:
    """Return a form of the schema that ignores whitespace, which registries write in different ways."""
    import json

    if body.get("schemaType") == "PROTOBUF":
        return "".join(str(body["schema"]).split())
    return json.loads(body["schema"])


def _restore(registry: Registry, subject: str, held: Mapping[str, Any]) -> None:
    """Give a subject the mode and the configuration that its export records, which ends the temporary IMPORT mode."""
    config = dict(held.get("config") or {}) | ({"compatibility": held["compatibility"]} if "compatibility" in held else {})
    if config:
        registry.send("PUT", "config", subject, body=config)
    if "mode" in held:
        registry.send("PUT", "mode", subject, body={"mode": held["mode"]})
        return
    try:
        registry.send("DELETE", "mode", subject)
    except Refusal:  # older registries cannot delete it
        registry.send("PUT", "mode", subject, body={"mode": READWRITE})
