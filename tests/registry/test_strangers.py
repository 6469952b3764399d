"""Fuzz tests that the registry responds to malformed and pathological requests without crashing."""

import json
import random
from typing import Any

import pytest

from quorumlog.registry.api import ROUTES
from quorumlog.registry.exchange import RegistryRequest, decide
from quorumlog.registry.state import RegistryState

REQUESTS = 3_000
ODD: list[Any] = [
    None, True, 0, -1, 1.5, 10**30, "", "x", "latest", "\ud800", [], {}, [1], ["x"], [None], {"a": 1}, {"properties": [1]},
    {"tags": 1},
]  # fmt: skip
TEXTS = (
    '"int"',
    '{"type":"record","name":"a","fields":[{"name":"f","type":"int"}]}',
    '{"type":"object","properties":{"a":{"type":"string"}},"required":["a"]}',
    '{"patternProperties":{"(":{}},"additionalProperties":{"$ref":"#/x"},"anyOf":[{"type":["string","null"]}]}',
    'syntax="proto3"; message M { string a = 1; }',
)
KEYWORDS = ("type", "items", "name", "default", "$ref", "enum", "not", "anyOf", "dependencies", "minLength", "required")
PLACES = {
    "subject": ("s", "t", ":.c:s", "", "%00"),
    "version": ("1", "latest", "-1", "x"),
    "context": (".c", "x"),
    "id": ("1", "2", "x"),
    "guid": ("x",),
    "resource": ("t-1", "x"),
    "namespace": ("lkc-1", "-"),
    "name": ("orders", "-"),
}
QUERIES = (
    "verbose=true", "normalize=true", "permanent=true", "deleted=true", "format=serialized", "force=true", "limit=x", "offset=-3",
    "subject=:.c:", "key=a&value=b",
)  # fmt: skip


def changed(rng: random.Random, value: Any) -> Any:
    """Return a copy of a JSON value in which random parts are replaced by unexpected values."""
    if rng.random() < 0.2:
        return rng.choice(ODD)
    if isinstance(value, dict):
        more = {rng.choice(KEYWORDS): rng.choice(ODD)} if rng.random() < 0.2 else {}
        return {key: changed(rng, held) for key, held in value.items()} | more
    return [changed(rng, held) for held in value] if isinstance(value, list) else value


def draw(rng: random.Random) -> RegistryRequest:
    route, text = rng.choice(ROUTES), rng.choice(TEXTS)
    path = route.path.format(**{name: rng.choice(values) for name, values in PLACES.items()})
    schema = text[: rng.randrange(len(text))] if rng.random() < 0.1 else text
    if schema == text and not text.startswith("syntax"):
        schema = json.dumps(changed(rng, json.loads(text)))
    body = {
        "schema": schema,
        "schemaType": rng.choice((None, "AVRO", "JSON", "PROTOBUF")),
        "compatibility": "NONE",
        "mode": "IMPORT",
    }
    for name in ("references", "metadata", "ruleSet", "id", "version", "defaultMetadata", "normalize", "schemaType", "schema"):
        if rng.random() < 0.08:
            body[name] = rng.choice(ODD)
    query = "&".join(rng.sample(QUERIES, rng.randrange(3)))
    return RegistryRequest(route.method, path, query, rng.random() < 0.5, json.dumps(body).encode())


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", range(2))
def test_the_registry_answers_everything(seed: int) -> None:
    rng, state = random.Random(seed), RegistryState()
    statuses = set()
    for _ in range(REQUESTS):
        answer, records = decide(state, draw(rng))
        for key, value in records:
            state = state.replay(key, value)
        statuses.add(int(answer.status))
    assert statuses == {200, 204, 400, 404, 405, 422}


def doubled(steps: int, leaf: str) -> str:
    """Return a JSON Schema with a chain of definitions, each of which references the next one twice."""
    definitions: dict[str, Any] = {f"d{steps}": {"type": leaf}}
    for step in range(steps):
        reference = {"$ref": f"#/definitions/d{step + 1}"}
        definitions[f"d{step}"] = {"anyOf": [reference, {"properties": {"a": reference}}]}
    return json.dumps({"definitions": definitions, "$ref": "#/definitions/d0"})


def crossed(records: int, first: str) -> str:
    """Return an Avro schema in which each record can contain any of the ten records before it."""
    fields = [
        {
            "name": f"f{index}",
            "type": {
                "type": "record",
                "name": f"R{index}",
                "fields": [{"name": "x", "type": [first, *(f"R{other}" for other in range(max(0, index - 10), index))]}],
            },
        }
        for index in range(records)
    ]
    return json.dumps({"type": "record", "name": "R", "fields": fields})


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("schema_type", "old", "new", "status"),
    [
        ("JSON", doubled(12, "string"), doubled(12, "integer"), 409),
        ("JSON", doubled(200, "string"), doubled(200, "integer"), 422),
        ("AVRO", crossed(100, "null"), crossed(100, "int"), 409),
        ("AVRO", '"int"', '{"type":"array","items":' * 50_000 + '"int"' + "}" * 50_000, 422),
    ],
)
def test_schemas_with_many_ways_through_them_are_answered(schema_type: str, old: str, new: str, status: int) -> None:
    """The registry responds to schemas with exponentially many paths, because it compares each pair of types once."""
    state = RegistryState()
    for schema, expected in ((old, 200), (new, status)):
        body = json.dumps({"schemaType": schema_type, "schema": schema}).encode()
        answer, records = decide(state, RegistryRequest("POST", "/subjects/s/versions", body=body))
        assert answer.status == expected, answer.body[:200]
        assert len(answer.body) < 1_000_000
        for key, value in records:
            state = state.replay(key, value)
