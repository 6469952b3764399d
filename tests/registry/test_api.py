"""Tests of the schema registry's REST API, whose error codes and bodies match Confluent's registry."""

import json

import pytest

from quorumlog.registry.errors import RegistryError
from quorumlog.registry.formats import parsed
from quorumlog.registry.records import Record
from tests.registry.registry import Registry, field, record, requested

V1 = record(field("id"))
V2 = record(field("id"), field("price", "long", default=0))
V3 = record(field("id"), field("price", "long"))
ORDERS = {"name": "orders.json", "subject": "orders", "version": 1}
ODD_RULE = {"name": "check", "type": "CEL", "kind": "SOMETIMES"}
TEXT_1 = '{"type":"record","name":"Order","fields":[{"name":"id","type":"string"}]}'


def test_a_schema_has_one_id_in_all_subjects() -> None:
    registry = Registry()
    assert registry.register("orders-value", V1) == 1
    assert registry.register("orders-value", V2) == 2
    assert registry.register("copies-value", V1) == 1
    assert registry.register("orders-value", V1) == 1, "it is there already"
    assert registry.ask("GET", "/subjects") == ["copies-value", "orders-value"]
    assert registry.ask("GET", "/subjects/orders-value/versions") == [1, 2]
    found = {"subject": "orders-value", "version": 1, "id": 1, "schema": TEXT_1}
    assert registry.ask("POST", "/subjects/orders-value", requested(V1)) == found
    assert registry.ask("GET", "/subjects/orders-value/versions/1") == found
    assert registry.ask("GET", "/schemas/ids/1") == {"schema": TEXT_1}
    assert registry.ask("GET", "/schemas/ids/1/schema") == TEXT_1
    assert registry.ask("GET", "/schemas/ids/1/subjects") == ["copies-value", "orders-value"]
    assert registry.ask("GET", "/schemas/ids/2/versions") == [{"subject": "orders-value", "version": 2}]
    assert registry.ask("GET", "/schemas?latestOnly=true&subjectPrefix=copies") == [found | {"subject": "copies-value"}]


def test_newer_clients_get_the_guid_with_which_they_mark_records() -> None:
    """Newer clients receive a schema's GUID, which is a hash of the schema and therefore equal in every registry."""
    registry = Registry()
    answer = registry.ask("POST", "/subjects/s/versions", {"schema": '"string"'}, takes_all=True)
    guid = "095d71cf-1255-6b9d-5e33-0ad575b3df5d"  # the MD5 of the text
    assert answer == {"id": 1, "version": 1, "guid": guid, "schemaType": "AVRO", "schema": '"string"'}
    assert registry.ask("GET", f"/schemas/guids/{guid}") == {"schema": '"string"'}
    assert registry.ask("GET", f"/schemas/guids/{guid}/ids") == [{"context": ".", "id": 1}]


@pytest.mark.parametrize(
    ("method", "target", "body", "code"),
    [
        ("GET", "/subjects/none/versions", None, 40401),
        ("GET", "/subjects/none/versions/1", None, 40401),
        ("GET", "/subjects/orders/versions/7", None, 40402),
        ("GET", "/subjects/orders/versions/0", None, 42202),
        ("GET", "/subjects/orders/versions/first", None, 42202),
        ("GET", "/schemas/ids/9", None, 40403),
        ("GET", "/schemas/ids/nine", None, 404),
        ("GET", "/schemas/guids/9", None, 40403),
        ("POST", "/subjects/none", requested(V1), 40401),
        ("POST", "/subjects/orders", requested(V2), 40403),
        ("POST", "/subjects/orders/versions", requested(V3), 409),
        ("POST", "/subjects/orders/versions", {"schema": "{"}, 42201),
        ("POST", "/subjects/new/versions", {"schema": ""}, 42201),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "schemaType": "XML"}, 42201),
        ("POST", "/subjects/new/versions", [], 422),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "id": "x"}, 422),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "schemaType": [1]}, 422),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "metadata": {"properties": [1]}}, 422),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "ruleSet": {"domainRules": [1]}}, 422),
        ("POST", "/subjects/new/versions", {"schema": '{"type":"int","x":"\\ud800"}'}, 42201),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "ruleSet": {"domainRules": [ODD_RULE]}}, 42210),
        ("POST", "/subjects/new/versions", {"schema": "{}", "schemaType": "JSON", "references": [ORDERS]}, 42201),
        ("PUT", "/config", {"defaultMetadata": "x"}, 422),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "id": 7}, 42205),
        ("POST", "/subjects/new/versions", {"schema": '"int"', "version": 7}, 42201),
        ("POST", "/subjects/a%0Ab/versions", {"schema": '"int"'}, 42208),
        ("POST", "/subjects/__GLOBAL/versions", {"schema": '"int"'}, 42208),
        ("POST", "/compatibility/subjects/orders/versions/9", requested(V2), 40402),
        ("DELETE", "/subjects/none", None, 40401),
        ("DELETE", "/subjects/orders?permanent=true", None, 40405),
        ("DELETE", "/subjects/orders/versions/1?permanent=true", None, 40407),
        ("PUT", "/config", {"compatibility": "some"}, 42203),
        ("GET", "/config/orders", None, 40408),
        ("DELETE", "/config/orders", None, 40401),
        ("PUT", "/mode", {"mode": "some"}, 42204),
        ("PUT", "/mode", {"mode": "IMPORT"}, 42205),
        ("GET", "/mode/orders", None, 40409),
        ("GET", "/nothing", None, 404),
        ("PATCH", "/subjects", None, 405),
    ],
)
def test_errors_have_the_codes_that_clients_know(method: str, target: str, body: object, code: int) -> None:
    registry = Registry()
    registry.register("orders", V1)
    state = registry.state
    assert registry.ask(method, target, body) == code
    assert registry.state is state


def test_a_deletion_has_two_steps() -> None:
    """A softly deleted schema stays readable by id until its permanent deletion, and no other schema reuses its id."""
    registry = Registry()
    for schema in (V1, V2):
        registry.register("orders", schema)
    assert registry.ask("DELETE", "/subjects/orders/versions/1") == 1
    assert registry.ask("DELETE", "/subjects/orders/versions/1") == 40406
    assert registry.ask("GET", "/subjects/orders/versions?deleted=true") == [1, 2]
    assert registry.ask("GET", "/subjects/orders/versions?deletedOnly=true") == [1]
    assert registry.ask("GET", "/subjects/orders/versions?deletedAsNegative=true") == [-1, 2]
    assert registry.ask("DELETE", "/subjects/orders") == [2]
    assert registry.ask("DELETE", "/subjects/orders") == 40404
    assert registry.ask("GET", "/subjects/orders/versions") == 40401
    assert registry.ask("GET", "/schemas/ids/2")["schema"].startswith("{")
    assert registry.register("orders", V1) == 1, "a deleted schema comes back with its id"
    assert registry.ask("GET", "/subjects/orders/versions?deleted=true") == [2, 3]
    registry.ask("DELETE", "/subjects/orders")
    assert registry.ask("DELETE", "/subjects/orders?permanent=true") == [2, 3]
    assert registry.ask("GET", "/schemas/ids/2") == 40403
    next_leader = compacted(registry)
    for one in (registry, next_leader):
        assert one.register("orders", V3) == 3
        one.ask("PUT", "/config", {"compatibility": "NONE"})
        assert one.register("orders", V2) == 2, "the same schema gets the id that is in its records"


def test_the_latest_version_can_be_deleted_again_and_again() -> None:
    registry = Registry()
    for schema in (V1, V2):
        registry.register("orders", schema)
    assert [registry.ask("DELETE", "/subjects/orders/versions/latest") for _ in range(3)] == [2, 1, 40402]
    assert registry.ask("GET", "/schemas/ids/1/versions") == []


def compacted(registry: Registry) -> Registry:
    """Return a new registry that is loaded from a compacted copy of this registry's log."""
    last = dict(registry.log)
    return Registry(*((key, value) for key, value in last.items() if value is not None))


def test_the_next_leader_knows_all_that_was_registered() -> None:
    registry = Registry()
    for subject in ("a", "b", ":.staging:a"):
        for schema in (V1, V2):
            registry.register(subject, schema)
    registry.ask("PUT", "/config/a", {"compatibility": "none"})
    registry.ask("DELETE", "/subjects/b/versions/1")
    registry.ask("PUT", "/mode", {"mode": "READONLY"})
    assert compacted(registry).state.subjects == registry.state.subjects
    assert compacted(registry).state == Registry(*registry.log).state == registry.state


def test_levels_say_which_earlier_versions_matter() -> None:
    """The compatibility level decides in which direction, and against which versions, a new schema is checked.

    The third schema lacks a default that the second one has, and the first one has no such field.
    """
    allowed = {"NONE", "BACKWARD", "FORWARD", "FORWARD_TRANSITIVE", "FULL"}
    for level in ("NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"):
        registry = Registry()
        assert registry.ask("PUT", "/config/orders", {"compatibility": level.lower()}) == {"compatibility": level}
        assert [registry.register("orders", schema) for schema in (V1, V2)] == [1, 2], level
        answer = registry.ask("POST", "/compatibility/subjects/orders/versions", requested(V3))
        assert answer == {"is_compatible": level in allowed}, level
        assert registry.register("orders", V3) == (3 if level in allowed else 409), level


def test_a_refusal_says_what_is_wrong_and_where() -> None:
    registry = Registry()
    registry.register("orders", V1)
    answer = registry.ask("POST", "/compatibility/subjects/orders/versions/latest?verbose=true", requested(V3))
    assert answer == {
        "is_compatible": False,
        "messages": [
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'price' at path '/fields/1' in the new "
            "schema has no default value and is missing in the old schema', additionalInfo:'price'}",
            "{oldSchemaVersion: 1}",
            f"{{oldSchema: '{TEXT_1}'}}",
            "{validateFields: 'false', compatibility: 'BACKWARD'}",
        ],
    }


def test_schemas_use_types_of_other_subjects() -> None:
    registry = Registry()
    user = record(field("name"), name="shop.User")
    registry.register("users", user)
    buyer = record(field("buyer", "shop.User"))
    assert registry.register("orders", buyer) == 42201
    references = [{"name": "shop.User", "subject": "users", "version": -1}]
    assert registry.register("orders", buyer, references=references) == 2
    body = registry.ask("GET", "/subjects/orders/versions/1")
    assert body["references"] == [{"name": "shop.User", "subject": "users", "version": 1}]
    assert registry.ask("GET", "/subjects/users/versions/1/referencedby") == [2]
    assert registry.ask("DELETE", "/subjects/users") == registry.ask("DELETE", "/subjects/users/versions/1") == 42206
    assert registry.ask("DELETE", "/subjects/orders") == [1]
    assert registry.ask("DELETE", "/subjects/users") == [1]
    assert registry.ask("DELETE", "/subjects/users/versions/1?permanent=true") == 42206, "a deleted schema can come back"
    assert registry.ask("DELETE", "/subjects/users?permanent=true") == [1], "scripts delete all subjects in any order"
    assert registry.register("orders", buyer, references=body["references"]) == 42201
    assert registry.ask("POST", "/subjects/orders?deleted=true", requested(record(field("x")))) == 40403
    assert registry.register("users", user) == 1
    assert registry.register("orders", buyer, references=body["references"]) == 2, "it comes back after those that it needs"
    missing = [{"name": "shop.User", "subject": "none", "version": 1}]
    assert registry.register("orders", buyer, references=missing) == 42201


def test_a_schema_with_the_types_written_out_is_the_same() -> None:
    """A lookup with referenced types inlined finds the schema that was registered with references.

    Clients without support for references send that form. With normalization, the order of references does not matter either.
    """
    registry = Registry()
    registry.register("a", record(name="A"))
    registry.register("b", record(name="B"))
    schema = record(field("a", "A"), field("b", "B"))
    references = [{"name": name.upper(), "subject": name, "version": 1} for name in "ab"]
    path = "/subjects/orders/versions?normalize=true"
    assert registry.ask("POST", path, requested(schema, references=references)) == {"id": 3}
    assert registry.ask("POST", path, requested(schema, references=references[::-1])) == {"id": 3}
    whole = record(field("a", record(name="A")), field("b", record(name="B")))
    assert registry.ask("POST", "/subjects/orders", requested(whole))["version"] == 1


def test_new_schemas_are_checked_unless_the_configuration_says_otherwise() -> None:
    registry = Registry()
    wrong = [record(field("id", default=None)), record(namespace="my-shop")]
    assert [registry.register("orders", schema) for schema in wrong] == [42201, 42201]
    registry.ask("PUT", "/config", {"validateNewSchemas": False, "compatibility": "NONE"})
    assert [registry.register("orders", schema) for schema in wrong] == [1, 2]


def test_contexts_have_ids_of_their_own() -> None:
    registry = Registry()
    registry.register("orders", V1)
    assert registry.ask("POST", "/contexts/.staging/subjects/orders/versions", requested(V2)) == {"id": 1}
    assert registry.ask("GET", "/contexts") == [".", ".staging"]
    assert registry.ask("GET", "/subjects") == [":.staging:orders", "orders"]
    assert registry.ask("GET", "/subjects?subjectPrefix=ord") == ["orders"]
    assert registry.ask("GET", "/contexts/.staging/subjects") == [":.staging:orders"]
    assert registry.ask("GET", "/schemas/ids/1") == {"schema": TEXT_1}
    assert registry.ask("GET", "/contexts/staging/schemas/ids/1")["schema"] != TEXT_1
    assert registry.ask("GET", "/schemas/ids/1?subject=:.staging:")["schema"] != TEXT_1
    registry.ask("PUT", "/contexts/.staging/config", {"compatibility": "NONE"})
    assert registry.ask("GET", "/config/:.staging:orders?defaultToGlobal=true") == {"compatibilityLevel": "NONE"}
    assert registry.ask("GET", "/config/orders?defaultToGlobal=true") == {"compatibilityLevel": "BACKWARD"}
    assert registry.ask("GET", "/apis/ccompat/v7/subjects/orders/versions") == [1]


def test_a_registry_is_copied_with_its_ids() -> None:
    registry = Registry()
    assert registry.ask("PUT", "/mode", {"mode": "import"}) == {"mode": "IMPORT"}
    assert registry.register("orders", V1) == 42205
    assert registry.register("orders", V2, id=70, version=4) == 70
    assert registry.register("orders", V1, id=70) == 42205
    assert registry.ask("GET", "/subjects/orders/versions") == [4]
    assert registry.ask("PUT", "/mode", {"mode": "READONLY"}) == {"mode": "READONLY"}
    assert registry.register("orders", V1) == registry.ask("DELETE", "/subjects/orders") == 42205
    assert registry.register("orders", V2) == 70, "what is there already can be registered at any time"
    assert registry.ask("DELETE", "/mode") == {"mode": "READONLY"}
    assert registry.register("new", V1) == 71


def test_metadata_and_rules_stay_until_they_are_replaced() -> None:
    registry = Registry()
    metadata, rules = (
        {"properties": {"owner": "sales"}},
        {"domainRules": [{"name": "r", "kind": "CONDITION", "type": "CEL"}]},
    )
    registry.register("orders", V1, metadata=metadata | {"tags": None}, ruleSet=rules)
    registry.register("orders", V2)
    body = registry.ask("GET", "/subjects/orders/versions/2")
    assert (body["metadata"], body["ruleSet"]) == (metadata, rules)
    registry.register("orders", "", metadata={"properties": {"owner": "shop"}})
    assert registry.ask("GET", "/subjects/orders/metadata?key=owner&value=sales")["version"] == 2
    assert registry.ask("GET", "/subjects/orders/metadata?key=owner&value=none") == 40403


FIRST = '{"subject":"a","version":1,"id":5,"schema":"\\"int\\"","deleted":false}'
SECOND = '{"subject":"a","version":2,"id":6,"md5":"x","schema":"\\"long\\"","ts":1}'
OTHERS: list[Record] = [  # as Confluent's registry and Karapace write them, and two that nobody knows
    (b'{"keytype":"CONFIG","subject":null,"magic":0}', b'{"compatibilityLevel":"NONE"}'),
    (b'{"magic":1,"keytype":"SCHEMA","subject":"a","version":1}', FIRST.encode()),
    (b'{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}', SECOND.encode()),
    (b'{"keytype":"NOOP","magic":0}', None),
    (b'{"keytype":"ASSOC","tenant":"default"}', b'{"x":1}'),
    (b"\x00", b"\x00"),
]


def test_an_existing_topic_is_taken_over() -> None:
    """The registry loads records of Confluent's registry and Karapace, and reuses their exact keys for tombstones.

    With a differently encoded key, compaction would keep the older record too.
    """
    registry = Registry(*OTHERS)
    assert registry.ask("GET", "/config") == {"compatibilityLevel": "NONE"}
    assert registry.ask("GET", "/subjects/a/versions") == [1, 2]
    assert registry.register("b", "string") == 7
    registry.ask("DELETE", "/subjects/a")
    registry.ask("DELETE", "/subjects/a?permanent=true")
    registry.ask("DELETE", "/config")
    assert [key for key, value in registry.log[len(OTHERS) :] if value is None] == [OTHERS[2][0], OTHERS[1][0], OTHERS[0][0]]


def test_records_have_the_format_of_confluents_registry() -> None:
    registry = Registry()
    registry.register("a", "int")
    assert registry.log == [
        (
            b'{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}',
            json.dumps(
                {"subject": "a", "version": 1, "id": 1, "schema": '"int"', "deleted": False, "ts": 0}, separators=(",", ":")
            ).encode(),
        )
    ]


@pytest.mark.parametrize("references", [False, 1, "money", [{"name": "a"}], [{"name": "a", "subject": "a", "version": 1e999}]])
def test_references_that_are_malformed_are_refused(references: object) -> None:
    assert Registry().register("orders", "string", references=references) == 422


def test_an_invalid_schema_gets_the_error_message_of_confluent() -> None:
    with pytest.raises(RegistryError, match=r"^Invalid schema"):
        parsed("AVRO", '"array"', ())


@pytest.mark.parametrize("rules", [[None], False, 0, [{"name": "a", "type": "CEL", "tags": 0}]])
def test_rules_of_a_wrong_type_are_refused(rules) -> None:
    assert Registry().register("s", "int", ruleSet={"domainRules": rules}) == 422


@pytest.mark.parametrize("is_checked", [True, False])
def test_what_cannot_be_stored_is_always_refused(is_checked) -> None:
    registry = Registry()
    registry.ask("PUT", "/config", {"validateNewSchemas": is_checked})
    assert registry.register("s", record(doc="\ud800")) == 42201
    assert registry.register("s", record()) == 1
    for version in (1 << 32, -(1 << 32), *[99] * is_checked):
        references = [{"name": "a", "subject": "s", "version": one} for one in (1, version)]
        assert registry.register("t", "int", references=references) == 42201


def test_a_schema_that_refers_to_one_version_twice_can_be_deleted() -> None:
    registry = Registry()
    registry.register("s", record())
    assert registry.register("t", "int", references=[{"name": name, "subject": "s", "version": 1} for name in "ab"]) == 2
    assert registry.ask("DELETE", "/subjects/t/versions/1") == 1
    assert registry.ask("GET", "/subjects") == ["s"]


def test_an_infinite_version_is_refused() -> None:
    registry = Registry()
    registry.register("s", record())
    assert registry.ask("POST", "/subjects/s/versions/1/tags", {"newVersion": float("inf")}) == 422
