"""Tests that a schema at a limit of docs/reference/limits.md is accepted, and one beyond it gets a clear error."""

import json

import pytest

from quorumlog.registry.exchange import Cost, RegistryRequest, decide
from quorumlog.registry.json_schema import schema as json_schema
from quorumlog.registry.json_schema.patterns import regex_of
from quorumlog.registry.parsed import Effort, TooMuchWork
from quorumlog.registry.protobuf import linking
from quorumlog.registry.state import RegistryState
from tests.registry.registry import Registry, field, record, requested

DRAFT = '"$schema": "https://json-schema.org/draft/2020-12/schema", '


def nested(kind: str, depth: int, *, is_wide: bool = False) -> str:
    """Return a schema that nests types `depth` levels deep around an integer, or a wider number with `is_wide`."""
    if kind == "PROTOBUF":
        return (
            "message M {" * depth + f"optional int{64 if is_wide else 32} a = 1 [(confluent.field_meta).doc = 'a'];" + "}" * depth
        )
    if kind == "JSON":
        return (
            f"{{{DRAFT}"
            + '"properties": {"a": {' * (depth - 1)
            + f'"type": "{"number" if is_wide else "integer"}"'
            + "}}" * (depth - 1)
            + "}"
        )
    heads = "".join(f'{{"type": "record", "name": "R{n}", "fields": [{{"name": "a", "type": ' for n in range(depth - 1))
    return heads + ('"long"' if is_wide else '"int"') + "}]}" * (depth - 1)


def answer(body: dict, path: str = "/subjects/s/versions") -> tuple[int, str]:
    response, _ = decide(RegistryState(), RegistryRequest("POST", path, body=json.dumps(body).encode()), record_bytes_max=1 << 20)
    return response.status, json.loads(response.body).get("message", "")


@pytest.mark.parametrize(("kind", "depth"), [("AVRO", 100), ("JSON", 100), ("PROTOBUF", 96)])
def test_types_nested_beyond_the_limit_are_refused(kind, depth) -> None:
    registry = Registry()
    for number, is_wide in ((1, False), (2, True)):
        body = {"schemaType": kind, "schema": nested(kind, depth, is_wide=is_wide)}
        assert registry.ask("POST", "/subjects/s/versions?normalize=true", body) == {"id": number}
    for more in (1, 50, 400, 5_000):
        status, message = answer({"schemaType": kind, "schema": nested(kind, depth + more)})
        assert status == 422 and "within each other" in message, (more, message)


@pytest.mark.parametrize("depth", [450, 900, 990, 100_000])
def test_deeply_nested_values_are_refused(depth) -> None:
    value = "[" * depth + "]" * depth
    for kind, text in (
        ("AVRO", f'{{"type": "int", "note": {value}}}'),
        ("JSON", f'{{"enum": [{value}, 1]}}'),
        ("JSON", f'{{"note": {value}}}'),
        ("PROTOBUF", f"option (a) = {{ b: {value} }};"),
    ):
        status, message = answer({"schemaType": kind, "schema": text})
        assert status == 422 and "within each other" in message, (kind, message)
    found, _ = decide(RegistryState(), RegistryRequest("PUT", "/config", body=f'{{"defaultRuleSet": {{"a": {value}}}}}'.encode()))
    assert found.status == 400 and b"within each other" in found.body


def test_the_size_is_checked_first_and_does_not_count_comments(monkeypatch) -> None:
    monkeypatch.setattr(json_schema, "check_schema", lambda _: pytest.fail("it is examined"))
    wide = json.dumps({"properties": {f"k{n}": {"type": "string"} for n in range(45_000)}})
    for path in ("/subjects/s/versions", "/subjects/s", "/compatibility/subjects/s/versions"):
        for kind, text in (("JSON", wide), ("PROTOBUF", f"{'no_schema' * 10} " * 12_000)):
            status, message = answer({"schemaType": kind, "schema": text}, path)
            assert status == 422 and "too large" in message
    assert answer({"schemaType": "PROTOBUF", "schema": "// a comment\n" * 100_000 + "message M {}"})[0] == 200


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("package a" + ".a" * 300 + ";", "more than 511 characters"),
        (f"message {'M' * 50_000} {{ {''.join(f'optional bool a{n} = {n};' for n in range(1, 400))} }}", "characters together"),
        (f"message M {{ {''.join(f'optional string a{n} = {n};' for n in range(1, 4_200))} }}", "too many fields"),
        (f"message M {{ {''.join(f'optional string a{n} = {n};' for n in range(1, 4_001))} }}", ""),
    ],
    ids=["package", "names", "fields", "enough fields"],
)
def test_protobuf_name_lengths_and_field_counts_are_limited(text, reason) -> None:
    status, message = answer({"schemaType": "PROTOBUF", "schema": text})
    assert status == (422 if reason else 200) and reason in message


def test_an_import_is_parsed_once(monkeypatch) -> None:
    registry, texts, read = Registry(), [], linking.read
    monkeypatch.setattr(linking, "read", lambda text: texts.append(text) or read(text))
    registry.ask("POST", "/subjects/base/versions", {"schemaType": "PROTOBUF", "schema": "message ParsedOnce {}"})
    for number in range(3):
        text = f'import "base.proto"; message M{number} {{ optional ParsedOnce a = 1; }}'
        body = {"schemaType": "PROTOBUF", "schema": text, "references": [{"name": "base.proto", "subject": "base", "version": 1}]}
        assert registry.ask("POST", f"/subjects/s{number}/versions", body) == {"id": number + 2}
    assert len(texts) == 1


@pytest.mark.slow
def test_a_reference_chain_is_limited_to_200() -> None:
    registry, references = Registry(), []
    for number in range(202):
        text = f'import "{number - 1}.proto"; ' * bool(number) + f"message M{number} {{}}"
        body = {"schemaType": "PROTOBUF", "schema": text, "references": references}
        assert registry.ask("POST", f"/subjects/s{number}/versions", body) == ({"id": number + 1} if number <= 200 else 42201)
        references = [{"name": f"{number}.proto", "subject": f"s{number}", "version": 1}]


def test_reads_and_small_lookups_do_not_wait_for_examinations() -> None:
    assert RegistryRequest("GET", "/schemas/ids/1").cost is Cost.READS
    assert (
        RegistryRequest("GET", "/schemas/ids/1", "format=serialized").cost
        is RegistryRequest("POST", "/subjects/s").cost
        is Cost.PARSES
    )
    others = [
        RegistryRequest("POST", "/subjects/s", body=bytes(100_000)),
        RegistryRequest("POST", "/subjects/s/versions"),
        RegistryRequest("DELETE", "/subjects/s"),
    ]
    assert {one.cost for one in others} == {Cost.EXAMINES}


def is_compatible(kind: str, old: object, new: object):
    registry = Registry()
    assert registry.register("s", old, schemaType=kind) == 1
    response = registry.ask("POST", "/compatibility/subjects/s/versions", requested(new, schemaType=kind))
    return response["is_compatible"] if isinstance(response, dict) else response


def chain(count: int) -> dict:
    links = {str(n): {"$ref": f"#/definitions/{n + 1}"} for n in range(count)}
    return {"definitions": links | {str(count): {"type": "integer"}}, "$ref": "#/definitions/0"}


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("schema", "reason"),
    [
        ({"pattern": "{" + "1" * 200_000}, ""),
        ({"pattern": "(?#)" + "[ -\uffff]" * 50_000}, "2000 characters together"),
        ({"pattern": "(?#a comment)a"}, ""),
        ({"type": [{"a": n} for n in range(20_000)]}, "#/type"),
        ({"required": [{"a": n} for n in range(20_000)]}, "#/required"),
        ({"dependencies": {"a": ["b"], "c": [{"a": n} for n in range(20_000)]}}, "#/dependencies/c"),
        ({"$schema": "http://json-schema.org/draft-04/schema#", "enum": [{"a": min(n, 19_998)} for n in range(20_000)]}, "19998"),
        ({"$schema": "http://json-schema.org/draft-03/schema#", "type": [{"a": n} for n in range(20_000)]}, ""),
        ({"anyOf": [*[{"$ref": "#/anyOf/20000"}] * 20_000, {}]}, ""),
        ({"anyOf": [{"$ref": "#/anyOf/01"}, {}]}, "leads nowhere"),
        ({"minLength": -5}, "-5 is less"),
        ({"anyOf": [{"$dynamicAnchor": "a"}] * 101}, "dynamic anchors"),
    ],
    ids=lambda value: str(value)[:30],
)
@pytest.mark.slow
def test_long_lists_and_patterns_in_a_json_schema_get_a_clear_response(schema, reason) -> None:
    status, message = answer(requested(schema, schemaType="JSON"))
    assert status == (422 if reason else 200) and reason in message


@pytest.mark.extended
def test_long_prefixes_and_reference_chains_take_bounded_work() -> None:
    old, new = ({"patternProperties": {one: {"type": "string"}}} for one in ("^b", "^" + "a" * 200_000 + "|b"))
    assert is_compatible("JSON", old, new) is False
    schema = json_schema.JsonSchema(json.dumps(chain(10_000)), ())
    with pytest.raises(TooMuchWork):
        schema.mismatch(b"1", (), Effort(100))


@pytest.mark.slow
def test_large_avro_unions_take_bounded_work() -> None:
    fixed = [{"type": "fixed", "name": f"a{n}", "size": 1} for n in range(10_000)]
    assert is_compatible("AVRO", fixed, fixed[::-1]) is True
    assert is_compatible("AVRO", fixed[:2], [fixed[0], fixed[2] | {"aliases": ["a1"]}]) is True
    old, new = ([record(*fields, name=f"n{n}.R") for n in range(60)] for fields in ((), [field(f"a{n}") for n in range(300)]))
    assert is_compatible("AVRO", old, new) == 42201
    default = field("a", {"type": "array", "items": [*fixed, "int"]}, default=list(range(1_000)))
    assert "steps" in answer(requested(record(default)))[1]


def test_a_large_deeply_nested_avro_schema_is_refused() -> None:
    text = nested("AVRO", 100).replace('"int"', json.dumps({"type": "int", "x": [0] * 600_000}))
    assert "too large" in answer({"schema": text})[1]


def test_a_pattern_with_too_many_choices_is_not_compiled() -> None:
    for pattern in ("a?" * 100_000, f"({'a?' * 100}){{1000}}", f"(({'a?' * 100}){{30}}){{30,}}", "a{0,1000}" * 100):
        assert answer(requested({"pattern": pattern}, schemaType="JSON"))[0] == 200
        assert regex_of(pattern) is None
    assert regex_of("^(a|b){1,1000}.{0,1000}$").search("abc")


def test_a_long_namespace_shared_by_many_avro_types_is_refused() -> None:
    fields = [field(f"a{n}", record(name=f"R{n}")) for n in range(200)]
    assert "characters together" in answer(requested(record(*fields, namespace="n" * 100_000)))[1]
