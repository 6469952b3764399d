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
from quorumlog.registry.subjects import resolve_relative

if TYPE_CHECKING:
    from quorumlog.admin.schemas.checking import Outcome

__all__ = ["Copy", "copies_in", "import_copies", "register"]

IMPORT, READWRITE = "IMPORT", "READWRITE"
Row = dict[str, Any]


# --- files that people edit


def register(registry: Registry, found: Directory, outcomes: "Sequence[Outcome]", *, dry_run: bool = False) -> list[Row]:
    """Register the schemas that have passed their check. Each row has subject, version, id and status."""
    from quorumlog.admin.schemas.checking import UNCHANGED

    status = {outcome.subject: outcome.status for outcome in outcomes}
    if not dry_run:
        for subject in sorted(status.keys() & found.levels.keys()):
            if registry.level(subject) != found.levels[subject]:
                registry.send("PUT", "config", subject, body={"compatibility": found.levels[subject]})
    rows = []
    for file in found.schemas:
        row: Row = {"subject": file.subject, "version": None, "id": None, "status": status[file.subject]}
        if status[file.subject] == UNCHANGED:
            row |= _version_and_id(registry, file.subject, _body(registry, file))
        elif not dry_run:
            body = _body(registry, file)
            registry.send("POST", "subjects", file.subject, "versions", body=body)
            row |= _version_and_id(registry, file.subject, body) | {"status": "registered"}
        rows.append(row)
    return rows


def version_of(registry: Registry, file: SchemaFile) -> int | None:
    """Return the number of the version that has the schema of a file, or None if the registry finds none."""
    number: int | None = _version_and_id(registry, file.subject, _body(registry, file)).get("version")
    return number


def _body(registry: Registry, file: SchemaFile) -> dict[str, Any]:
    """Return the request body for a schema file, with references to the latest registered versions."""
    latest = {subject: registry.versions(subject)[-1] for subject in set(file.references.values())}
    references = [
        {"name": name, "subject": subject, "version": latest[subject]} for name, subject in sorted(file.references.items())
    ]
    return request_body(file.text, file.type, references)


def _version_and_id(registry: Registry, subject: str, body: Mapping[str, Any]) -> Row:
    """Look up the version and the id of a schema. The result is empty if the subject has it only with other references."""
    try:
        response = registry.send("POST", "subjects", subject, body=body)
    except Refusal as error:
        if error.is_unknown:
            return {}
        raise
    return {"version": response["version"], "id": response["id"]}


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
    for subject, subject_entry in found.mapping["subjects"].items():
        for entry in subject_entry.get("versions") or ():
            copy = _copy(subject, entry, files)
            copies[subject, copy.version] = copy
    uses = {key: sorted(copy.uses & copies.keys()) for key, copy in sorted(copies.items())}
    return [copies[key] for key in in_order(uses)]


def _copy(subject: str, entry: Mapping[str, Any], files: Files) -> Copy:
    try:
        path = str(entry["file"])
        version = int(entry["version"])
        schema_id = int(entry["id"])
        text = files[path]
        schema_type = TYPES[Path(path).suffix.lower()]
        uses = frozenset(
            (resolve_relative(subject, str(reference["subject"])), int(reference["version"]))
            for reference in entry.get("references") or ()
        )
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
    present = each(copies, lambda copy: _is_present(registry, copy))
    new = [copy for copy, is_present in zip(copies, present, strict=True) if not is_present]
    if not dry_run:
        changed = []
        try:
            for subject in sorted({copy.subject for copy in new}):  # forced: what is there is the same
                _allow_ids(registry, subject)
                changed.append(subject)
            for copy in new:
                registry.send("POST", "subjects", copy.subject, "versions", body=copy.body)
            for copy in reversed(new):
                if copy.is_deleted:
                    registry.send("DELETE", "subjects", copy.subject, "versions", copy.version)
        finally:
            for subject in changed:
                _restore(registry, subject, found.mapping["subjects"][subject])
    done = "new" if dry_run else "registered"
    return [copy.row | {"status": "unchanged" if is_present else done} for copy, is_present in zip(copies, present, strict=True)]


def _allow_ids(registry: Registry, subject: str) -> None:
    """Put a subject into IMPORT mode, in which the registry accepts given ids."""
    try:
        registry.send("PUT", "mode", subject, body={"mode": IMPORT}, force=True)
    except Refusal as error:
        if error.is_unknown:
            raise AdminError(f"{registry} has no mode {IMPORT}: the schemas would get other ids") from None
        raise


def _is_present(registry: Registry, copy: Copy) -> bool:
    """Return whether the registry already has this version. Raises AdminError if its number or id belongs to another schema."""
    for path in (("subjects", copy.subject, "versions", copy.version), ("schemas", "ids", copy.body["id"])):
        stored = registry.find(*path, **({"deleted": True} if path[0] == "subjects" else {"subject": copy.subject}))
        if stored is None:
            continue
        if stored.get("id", copy.body["id"]) != copy.body["id"] or _form(stored) != _form(copy.body):
            location = f"version {copy.version} of {copy.subject}" if path[0] == "subjects" else f"the id {copy.body['id']}"
            raise AdminError(f"in {registry}, {location} is another schema; nothing was imported")
        if path[0] == "subjects":
            return True
    return False


def _form(body: Mapping[str, Any]) -> Any:
    """Return a form of the schema that ignores whitespace, which registries write in different ways."""
    import json

    if body.get("schemaType") == "PROTOBUF":
        return "".join(str(body["schema"]).split())
    return json.loads(body["schema"])


def _restore(registry: Registry, subject: str, entry: Mapping[str, Any]) -> None:
    """Give a subject the mode and the configuration that its export records, which ends the temporary IMPORT mode."""
    config = dict(entry.get("config") or {}) | ({"compatibility": entry["compatibility"]} if "compatibility" in entry else {})
    if config:
        registry.send("PUT", "config", subject, body=config)
    if "mode" in entry:
        registry.send("PUT", "mode", subject, body={"mode": entry["mode"]})
        return
    try:
        registry.send("DELETE", "mode", subject)
    except Refusal:  # older registries cannot delete it
        registry.send("PUT", "mode", subject, body={"mode": READWRITE})
