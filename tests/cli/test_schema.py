"""Tests of `quorumlog schema` against in-memory registries and Git revisions."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.schemas.directory import read_directory
from quorumlog.admin.schemas.lines import line_of
from quorumlog.admin.schemas.registry import Registry
from tests.cli.conftest import Run
from tests.cli.registries import FakeRegistry, running_registry

MONEY = {"type": "record", "name": "Money", "namespace": "shop", "fields": [{"name": "amount", "type": "long"}]}
USER = 'syntax = "proto3";\npackage shop;\nmessage User {\n  string name = 1;\n  int32 age = 2;\n}\n'
ACCOUNT = 'syntax = "proto3";\npackage shop;\nimport "user.proto";\nmessage Account { User user = 1; }\n'
CART = '{\n  "type": "object",\n  "additionalProperties": false,\n  "properties": {\n    "id": {"type": "string"}\n  }\n}\n'


def order(*fields: object) -> str:
    """Return the text of an Avro order schema with extra `fields`, one field per line, starting at line 3."""
    rows = [{"name": "id", "type": "string"}, {"name": "total", "type": "Money"}, *fields]
    return (
        '{"type": "record", "name": "Order", "namespace": "shop", "fields":\n[\n' + ",\n".join(map(json.dumps, rows)) + "\n]}\n"
    )


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[FakeRegistry]:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home"))
    with running_registry() as running:
        monkeypatch.setenv("QUORUMLOG_REGISTRY", running.url)
        yield running


@pytest.fixture
def schemas(tmp_path: Path) -> Path:
    """A directory of Avro, Protobuf and JSON schemas, some of which reference others."""
    files = {"orders-value.avsc": order(), "money.avsc": json.dumps(MONEY), "user.proto": USER, "account.proto": ACCOUNT}
    return write(tmp_path / "schemas", files | {"web/cart.schema.json": CART, ".hidden/x.json": "{", "README.md": "text"})


def write(directory: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def git(directory: Path, *words: str) -> None:
    identity = ("-c", "user.name=a", "-c", "user.email=a@example")
    subprocess.run(["git", *identity, *words], cwd=directory, check=True, capture_output=True, timeout=60)


def data_of(run: Run, *words: object) -> Any:
    result = run("schema", *words, "--output", "json")
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)


def test_a_directory_becomes_versions_in_the_order_of_their_references(run: Run, registry: FakeRegistry, schemas: Path) -> None:
    """`schema import` registers each schema once, with its references; a dry run or a second import changes nothing."""
    trial = data_of(run, "import", schemas, "--dry-run")
    assert {row["status"] for row in trial} == {"new"} and not registry.state.subjects
    assert len(data_of(run, "import", schemas)) == 5
    assert {row["status"] for row in data_of(run, "import", schemas)} == {"unchanged"}
    rows = {row["subject"]: (row["versions"], row["type"]) for row in data_of(run, "list")}
    assert rows["orders-value"] == ([1], "AVRO") and rows["account"] == ([1], "PROTOBUF") and rows["cart"] == ([1], "JSON")
    assert data_of(run, "describe", "orders-value")["references"] == [{"name": "shop.Money", "subject": "money", "version": 1}]


def test_nothing_is_registered_if_one_schema_is_incompatible(run: Run, registry: FakeRegistry, schemas: Path) -> None:
    """One incompatible schema stops the entire import, with its file, line and subject in the error.

    A compatibility level in schemas.yaml can permit the change.
    """
    data_of(run, "import", schemas)
    write(schemas, {"orders-value.avsc": order({"name": "country", "type": "string"}), "z.avsc": '"string"'})
    result = run("schema", "import", schemas)
    assert result.exit_code == 1 and "nothing was registered" in result.output
    assert "orders-value.avsc:5: orders-value: the new field country has no default" in result.output
    assert data_of(run, "list", "z") == []
    write(schemas, {"schemas.yaml": "subjects: {orders-value: {compatibility: FORWARD}}"})
    assert {row["subject"]: row["status"] for row in data_of(run, "import", schemas)}["orders-value"] == "registered"
    assert data_of(run, "compatibility", "describe", "orders-value")["level"] == "FORWARD"


@pytest.mark.parametrize("is_in_hook", [False, True])
def test_the_check_against_git_follows_symbolic_links(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_in_hook: bool
) -> None:
    """`schema check --against` follows symbolic links in the Git revision, so that a linked schema does not pass as new.

    This must also work with GIT_DIR set, as in the hooks of a second worktree.
    """
    write(tmp_path, {"service/id.avsc": '"int"', "linked/schemas.yaml": "subjects: {orders-key: {file: key.avsc}}"})
    (tmp_path / "linked/key.avsc").symlink_to("../service/id.avsc")
    (tmp_path / "linked/broken.avsc").symlink_to("nothing")
    write(tmp_path, {"shared/money.AVSC": '"long"'})
    (tmp_path / "linked/shared").symlink_to("../shared")
    (tmp_path / "linked/loop").symlink_to(".")
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    write(tmp_path, {"service/id.avsc": '"string"', "shared/money.AVSC": '/* in cents */ "int"'})
    assert "broken.avsc is a link that leads to no file" in run("schema", "lint", tmp_path / "linked").output
    (tmp_path / "linked/broken.avsc").unlink()
    if is_in_hook:
        monkeypatch.setenv("GIT_DIR", str(tmp_path / ".git"))
    result = run("schema", "check", tmp_path / "linked", "--against", "HEAD")
    assert (result.exit_code, "orders-key: the type is now string" in result.stdout) == (1, True), result.output
    assert "shared/money.AVSC:1: money: the type is now int" in result.stdout


def test_each_skipped_file_is_named(run: Run, schemas: Path) -> None:
    write(schemas, {"schemas.yml": "", "web/schemas.yaml": "", "order.avdl": "", ".draft.avsc": ""})
    result = run("schema", "lint", schemas)
    skipped = [line.split(": ")[0].removeprefix(f"skipped {schemas}/") for line in result.stderr.splitlines()[:-1]]
    assert skipped == [".draft.avsc", ".hidden", "README.md", "order.avdl", "schemas.yml", "web/schemas.yaml"]
    assert result.exit_code == 0


def test_the_check_against_git_reports_the_same_problems_in_each_format(run: Run, schemas: Path) -> None:
    """`schema check --against` needs no registry, and reports the same problems as text, JSON, SARIF and JUnit.

    An invalid schema does not affect the status of unchanged ones.
    """
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(schemas, *words)
    assert run("schema", "check", schemas, "--against", "HEAD").exit_code == 0
    write(schemas, {"user.proto": USER.replace("int32", "string"), "web/cart.schema.json": CART.replace('"string"', '"text"')})
    write(schemas, {"new.avsc": '"string"'})
    result = run("schema", "check", schemas, "--against", "HEAD")
    assert result.exit_code == 1
    assert f"{schemas}/user.proto:5: user: the type of the field age is now string, and was int32" in result.stdout
    assert f"{schemas}/web/cart.schema.json:5: cart: it is not valid JSON Schema" in result.stdout
    assert result.stdout.count("\n") == 2 and "4 unchanged" not in result.stderr

    statuses = {one["subject"]: one["status"] for one in json.loads(failing_check_output(run, schemas, "json"))}
    assert statuses["user"] == "incompatible" and statuses["cart"] == "invalid" and statuses["new"] == "new"
    assert {status for subject, status in statuses.items() if subject not in ("user", "cart", "new")} == {"unchanged"}
    (scan,) = json.loads(failing_check_output(run, schemas, "sarif"))["runs"]
    places = [found["locations"][0]["physicalLocation"] for found in scan["results"]]
    assert {(Path(one["artifactLocation"]["uri"]).name, one["region"]["startLine"]) for one in places} == {
        ("user.proto", 5),
        ("cart.schema.json", 5),
    }
    assert {found["ruleId"] for found in scan["results"]} == {rule["id"] for rule in scan["tool"]["driver"]["rules"]}
    suites = ElementTree.fromstring(failing_check_output(run, schemas, "junit"))
    assert suites.attrib == {"tests": "6", "failures": "2", "errors": "0"}
    assert len(suites.findall(".//failure")) == 2


def failing_check_output(run: Run, schemas: Path, output: str) -> str:
    result = run("schema", "check", schemas, "--against", "HEAD", "--output", output)
    assert result.exit_code == 1
    return result.stdout


def test_incompatibilities_are_explained_in_plain_sentences(run: Run, schemas: Path) -> None:
    """Backward and forward incompatibilities are explained in sentences, with the line number in the new file."""
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(schemas, *words)
    write(schemas, {"orders-value.avsc": order().replace('"string"', '"int"').replace("Money", "long")})
    for level in ("backward", "forward"):
        shown = run("schema", "check", schemas, "--against", "HEAD", "--compatibility", level).stdout
        assert " is now int, and was string in the schema in HEAD [TYPE_MISMATCH]" in shown
        assert "Money in the schema in HEAD" in shown
    write(schemas, {"orders-value.avsc": '"string"', "user.proto": USER.replace("  int32 age = 2;\n", "  string age = 2;\n")})
    shown = run("schema", "check", schemas, "--against", "HEAD", "--compatibility", "forward").stdout
    assert "user.proto:5: user: the type of the field age is now string, and was int32" in shown


def test_a_missing_git_revision_is_named(run: Run, schemas: Path) -> None:
    git(schemas, "init", "-q")
    result = run("schema", "check", schemas, "--against", "origin/main")
    assert result.exit_code == 1 and "'origin/main'" in result.output and "fetched" in result.output


def test_an_export_is_an_exact_copy(
    run: Run, registry: FakeRegistry, schemas: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Export and import preserve schema ids, deleted versions, compatibility levels and modes.

    A registry that has other schemas under the same ids is left unchanged. The exported version list may exceed the size limit
    for a schema file.
    """
    monkeypatch.setattr("quorumlog.admin.schemas.directory.FILE_BYTES_MAX", 500)
    data_of(run, "import", schemas)
    write(schemas, {"orders-value.avsc": order({"name": "country", "type": "string", "default": ""})})
    data_of(run, "import", schemas)
    assert run("schema", "delete", "orders-value", "--version", 1).exit_code == 0
    assert run("schema", "compatibility", "alter", "full", "cart").exit_code == 0
    assert run("schema", "export", tmp_path / "copy").exit_code == 0
    with running_registry() as other:
        at = ("--registry", other.url)
        assert {row["status"] for row in data_of(run, "import", tmp_path / "copy", *at)} == {"registered"}
        for held in ("subjects", "ids", "configs", "modes"):
            assert getattr(other.state, held) == getattr(registry.state, held), held
        assert {row["status"] for row in data_of(run, "import", tmp_path / "copy", *at)} == {"unchanged"}
    with running_registry() as other:
        at = ("--registry", other.url)
        assert run("schema", "register", "mine", schemas / "money.avsc", *at).exit_code == 0
        result = run("schema", "import", tmp_path / "copy", *at)
        assert result.exit_code == 1 and "the id 1 is another schema" in result.output
        assert [row["subject"] for row in data_of(run, "list", *at)] == ["mine"]


def test_an_export_of_the_latest_schemas_can_be_imported_unchanged(
    run: Run, registry: FakeRegistry, schemas: Path, tmp_path: Path
) -> None:
    """`schema export --latest` writes an importable directory, even for subjects that are not valid file names."""
    data_of(run, "import", schemas)
    assert run("schema", "register", ":.eu:a/b", schemas / "money.avsc").exit_code == 0
    assert run("schema", "export", tmp_path / "copy", "--latest").exit_code == 0
    assert (tmp_path / "copy" / "user.proto").read_text().endswith("}\n")
    assert {row["status"] for row in data_of(run, "import", tmp_path / "copy")} == {"unchanged"}
    again = run("schema", "export", tmp_path / "copy")
    assert again.exit_code == 1 and "is not empty" in again.output


def test_diff_reports_the_compatibility_in_both_directions(run: Run, registry: FakeRegistry, tmp_path: Path) -> None:
    """`schema diff` compares the latest version with the previous one or a file, and says which can read the other's data."""
    for number, symbols in enumerate((["A"], ["A", "B"])):
        text = json.dumps({"type": "enum", "name": "State", "symbols": symbols})
        write(tmp_path, {f"{number}.avsc": text})
        assert run("schema", "register", "state", tmp_path / f"{number}.avsc").exit_code == 0
    shown = run("schema", "diff", "state").output
    assert '+    "B"' in shown and "version 2 can read data of version 1" in shown
    assert "the symbols [B] are new, version 1 does not know them" in shown
    found = data_of(run, "diff", "state", "--file", tmp_path / "0.avsc")
    assert found["problems"]["old_reads_new"] == [] and "[B] are gone" in found["problems"]["new_reads_old"][0]


@pytest.mark.extended
def test_deletion_shows_what_it_would_delete(run: Run, registry: FakeRegistry, schemas: Path) -> None:
    """`schema delete` supports a dry run, soft deletion and permanent deletion, and refuses a schema that is referenced."""
    data_of(run, "import", schemas)
    refused = run("schema", "delete", "money")
    assert refused.exit_code == 1 and "version 1 of orders-value" in refused.output
    trial = run("schema", "delete", "cart", "--permanent", "--dry-run")
    assert "would delete version 1 (id " in trial.output and "for good" in trial.output
    assert run("schema", "delete", "cart").exit_code == 0
    assert data_of(run, "list", "cart") == []
    (row,) = data_of(run, "list", "cart", "--deleted")
    assert (row["versions"], row["deleted"]) == ([], [1])
    assert run("schema", "delete", "cart", "--permanent").exit_code == 0
    assert data_of(run, "list", "cart", "--deleted") == []
    unknown = run("schema", "describe", "acount")
    assert unknown.exit_code == 1 and "did you mean 'account'?" in unknown.output


def test_a_compatibility_test_follows_the_level_of_the_subject(run: Run, registry: FakeRegistry, schemas: Path) -> None:
    """`schema compatibility test` applies the subject's level, and explains a failure without the registry's raw JSON."""
    assert run("schema", "register", "money", schemas / "money.avsc").exit_code == 0
    other = write(schemas, {"other.avsc": json.dumps(MONEY | {"fields": [{"name": "sum", "type": "long"}]})}) / "other.avsc"
    result = run("schema", "compatibility", "test", "money", other)
    assert result.exit_code == 1 and "has no default value" in result.output and "errorType" not in result.output
    assert run("schema", "compatibility", "alter", "none", "money").exit_code == 0
    assert run("schema", "compatibility", "test", "money", other).exit_code == 0
    assert run("schema", "compatibility", "alter", "inherited", "money").exit_code == 0
    assert data_of(run, "compatibility", "describe", "money") == {"subject": "money", "level": "BACKWARD", "is_own": False}


def test_a_subject_does_not_lose_its_other_settings_to_inherit_its_level(run: Run, registry: FakeRegistry) -> None:
    Registry([registry.url]).send("PUT", "config", "money", body={"compatibility": "FULL", "normalize": True})
    result = run("schema", "compatibility", "alter", "inherited", "money")
    assert result.exit_code != 0 and "other settings: normalize" in result.output
    assert registry.state.configs["money"] == {"compatibilityLevel": "FULL", "normalize": True}


def test_an_older_registered_version_passes_the_check(run: Run, registry: FakeRegistry, schemas: Path) -> None:
    """`schema check` accepts a file that equals an older registered version, even if it is incompatible with the latest."""
    first, second = (schemas / name for name in ("1.avsc", "2.avsc"))
    write(schemas, {"1.avsc": '{"type": "fixed", "name": "F", "size": 1}', "2.avsc": '{"type": "fixed", "name": "F", "size": 2}'})
    assert run("schema", "compatibility", "alter", "NONE").exit_code == 0
    for file in (first, second):
        assert run("schema", "register", "f", file).exit_code == 0
    assert run("schema", "compatibility", "alter", "BACKWARD").exit_code == 0
    for file, status in ((first, "unchanged"), (second, "unchanged")):
        alone = write(schemas / status / file.stem, {"f.avsc": file.read_text()})
        assert [one["status"] for one in data_of(run, "check", alone)] == [status]


def test_lint_warns_of_choices_that_hinder_schema_evolution(run: Run, tmp_path: Path) -> None:
    """Warnings fail `schema lint` only with `--strict`, and `--ignore` disables single rules."""
    at = {"name": "at", "type": "long", "logicalType": "timestamp-millis"}
    day = {"name": "day", "type": {"type": "string", "logicalType": "date"}}
    maybe = {"name": "maybe", "type": ["null", {"type": "enum", "name": "E", "symbols": ["A"]}]}
    avro = json.dumps({"type": "record", "name": "R", "fields": [at, day, maybe]}, indent=1)
    proto = 'syntax = "proto2";\nmessage M {\n  message N {\n    required int32 n = 1;\n  }\n}'
    write(tmp_path, {"a.avsc": avro, "b.proto": proto, "c.json": '{"properties": {}}'})
    result = run("schema", "lint", tmp_path, "--output", "json")
    rules = [(one["subject"], found["rule"]) for one in json.loads(result.stdout) for found in one["problems"]]
    assert result.exit_code == 0
    assert sorted(rules) == [
        ("a", "ENUM_WITHOUT_DEFAULT"), ("a", "IGNORED_LOGICAL_TYPE"), ("a", "IGNORED_LOGICAL_TYPE"),
        ("a", "NO_NAMESPACE"), ("a", "NULL_WITHOUT_DEFAULT"),
        ("b", "NO_PACKAGE"), ("b", "REQUIRED_FIELD"), ("c", "NO_DIALECT"), ("c", "OPEN_OBJECT"),
    ]  # fmt: skip
    assert run("schema", "lint", tmp_path, "--strict").exit_code == 1
    ignored = [word for rule in {rule for _, rule in rules} for word in ("--ignore", rule)]
    assert run("schema", "lint", tmp_path, "--strict", *ignored).exit_code == 0


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"a.avsc": '"int"', "x/a.json": "{}"}, ["a.avsc", "x/a.json", "'a'"]),
        ({"a.avsc": '"int"', "schemas.yaml": "subject: {}"}, ["'subject'", "subjects"]),
        ({"a.avsc": '"int"', "schemas.yaml": "subjects: {b: {file: c.avsc}}"}, ["'c.avsc'", "b"]),
        ({"a.avsc": '"int"', "schemas.yaml": "compatibility: UP"}, ["'UP'", "BACKWARD"]),
        ({"a.avsc": '"int"', "schemas.yaml": "a: [b"}, ["schemas.yaml", "line 1"]),
        ({"a.proto": 'import "b.proto";', "b.proto": 'import "a.proto";'}, ["a -> b", "use each other"]),
        ({"schemas.yaml": "subjects: {b: {versions: [7]}}"}, ["subject b", "export"]),
        ({"schemas.yaml": "subjects: {b: {versions: [{version: 1, id: 1}]}}"}, ["of b does not exist"]),
        ({"x.txt": ""}, [".avsc"]),
    ],
)
def test_what_is_wrong_with_a_directory_is_named(run: Run, tmp_path: Path, files: dict[str, str], named: list[str]) -> None:
    result = run("schema", "lint", write(tmp_path, files))
    assert result.exit_code == 1
    assert [word for word in named if word not in result.output] == [], result.output


def record(name: str, *types: object) -> dict[str, object]:
    return {"type": "record", "name": name, "fields": [{"name": f"f{number}", "type": kind} for number, kind in enumerate(types)]}


def test_references_between_schema_files_are_resolved() -> None:
    """References are resolved from JSON Schema paths and `$id`s, Protobuf imports, Avro names, and `schemas.yaml`."""
    files = {
        "shop/order.json": json.dumps({"$id": "https://a.example/order.json", "properties": {"c": {"$ref": "customer.json#/x"}}}),
        "shop/customer.json": json.dumps({"$id": "https://a.example/customer.json", "x": {"$ref": "#/y"}}),
        "cart.json": json.dumps({"items": {"$ref": "shop/order.json"}}),
        "proto/shop/a.proto": 'import public "shop/b.proto";\nimport "google/protobuf/any.proto";',
        "proto/shop/b.proto": 'syntax = "proto3";',
        "e.avsc": json.dumps({"type": "record", "name": "E", "fields": [{"name": "x", "type": "far.Away"}]}),
        "own.avsc": json.dumps([{"type": "fixed", "name": "a.F", "size": 1}, {"type": "array", "items": "a.F"}]),
        "f.avsc": json.dumps(record("a.Uses", "F")),
        "g.avsc": json.dumps(record("G", {"type": "enum", "name": "F", "symbols": []}, "F")),
        "schemas.yaml": yaml.safe_dump({"subjects": {"e-value": {"file": "e.avsc", "references": {"far.Away": "away"}}}}),
    }
    found = {one.subject: dict(one.references) for one in read_directory(files).schemas}
    assert found == {
        "order": {"customer.json": "customer"}, "customer": {}, "cart": {"shop/order.json": "order"},
        "a": {"shop/b.proto": "b"}, "b": {}, "e-value": {"far.Away": "away"},
        "own": {}, "f": {"a.F": "own"}, "g": {},
    }  # fmt: skip


def test_a_pointer_into_a_schema_is_mapped_to_its_line() -> None:
    """`line_of` finds a JSON pointer's line despite brackets in strings, and uses the parent's line for a missing target."""
    text = '{\n"a": "}]{[\\"",\n"b": [1, {"c":\n2}],\n"d/e": {}\n}'
    lines = {place: line_of(text, "JSON", place) for place in ("#/", "#/a", "/b/1/c", "/b/1/x", "/d~1e", "/b/7", "/none")}
    assert lines == {"#/": 1, "#/a": 2, "/b/1/c": 3, "/b/1/x": 3, "/d~1e": 5, "/b/7": 3, "/none": 1}
    assert line_of(USER, "PROTOBUF", "#/User/2") == 5


def test_exclude_accepts_a_single_pattern_and_refuses_wrong_types() -> None:
    files = {"a.avsc": '"int"', "drafts/b.avsc": '"int"'}
    assert [one.subject for one in read_directory(files | {"schemas.yaml": "exclude: drafts/*"}).schemas] == ["a"]
    for text in ("exclude: 5", "exclude: [{}]", "subjects: {a: {versions: 5}}", "subjects: {a: {versions: [{references: 5}]}}"):
        with pytest.raises(InvalidInput, match=r"exclude must be|its versions"):
            read_directory(files | {"schemas.yaml": text})


def test_a_protobuf_file_without_definitions_is_reported(run: Run, tmp_path: Path) -> None:
    files = {"empty.proto": "\n", "mac.proto": "// users\r" + USER.replace("\n", "\r"), "c.json": '{"type": "OBJECT"}'}
    result = run("schema", "lint", write(tmp_path / "schemas", files))
    assert result.exit_code == 1
    assert all(words in result.output for words in ("the file is empty", "NO_DEFINITIONS", "'OBJECT' is not one of"))


@pytest.mark.extended
@pytest.mark.usefixtures("registry")
def test_a_failed_import_counts_the_exported_versions_that_it_has_registered(run: Run, schemas: Path, tmp_path: Path) -> None:
    """If a file added to an export is invalid, the error says how many exported versions were already registered.

    Added files are checked after the export is imported, because they may refer to it.
    """
    with running_registry() as source, running_registry() as target:
        data_of(run, "import", schemas, "--registry", source.url)
        assert run("schema", "export", tmp_path / "copy", "--registry", source.url).exit_code == 0
        write(tmp_path / "copy", {"added.avsc": '{"type": "record"}'})
        command = ("schema", "import", tmp_path / "copy", "--registry", target.url)
        assert "nothing was registered" in run(*command, "--dry-run").output
        result = run(*command)
        assert len(target.state.subjects) == 5
        assert result.exit_code == 1 and "5 exported versions were registered" in result.output, result.output
        assert "nothing was registered" in run(*command).output
