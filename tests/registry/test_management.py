"""Tests of the registry's management API: tags, aliases, compatibility groups, contexts and defaults.

The expected responses are those of Confluent's registry, whose tests have the same cases.
"""

import json

import pytest

from .registry import Registry, field, record, requested

ORDER = record(field("id"), field("card"), name="Order", namespace="shop")
JSON_ORDER = {"type": "object", "properties": {"id": {"type": "string"}, "card": {"type": "string"}}}
PROTO_ORDER = 'syntax = "proto3"; package shop; message Order { string id = 1; string card = 2; }'


@pytest.mark.parametrize(
    ("schema_type", "text", "record_path", "field_path"),
    [
        ("AVRO", json.dumps(ORDER), "shop.Order", "shop.Order.card"),
        ("JSON", json.dumps(JSON_ORDER), "object", "object.card"),
        ("PROTOBUF", PROTO_ORDER, "Order", "Order.card"),
    ],
)
def test_tags_are_a_new_version_of_the_schema(schema_type: str, text: str, record_path: str, field_path: str) -> None:
    """Adding tags creates a new schema version, whose tags can be searched, propagated and removed."""
    registry, given = Registry(), {"schemaType": schema_type, "schema": text}
    registry.ask("POST", "/subjects/orders/versions", given)
    tags = [
        {"schemaEntity": {"entityPath": record_path, "entityType": "sr_record"}, "tags": ["ORDERS"]},
        {"schemaEntity": {"entityPath": field_path, "entityType": "sr_field"}, "tags": ["PII", "SECRET"]},
    ]
    assert registry.ask("POST", "/subjects/orders/versions/latest/tags", {"tagsToAdd": tags}) == {"id": 2}
    found = registry.ask("GET", "/subjects/orders/versions/2?findTags=*")
    assert (found["schemaTags"], found["metadata"]) == (tags, {"properties": {"confluent:version": "2"}})
    assert registry.ask("GET", "/schemas/ids/2?findTags=PII")["schemaTags"] == tags[1:]
    registry.ask("POST", "/subjects/orders/versions", given | {"propagateSchemaTags": True, "schemaTagsToRemove": tags[:1]})
    assert registry.ask("GET", "/subjects/orders/versions/latest?findTags=*")["schemaTags"] == tags
    registry.ask("POST", "/subjects/orders/versions/latest/tags", {"tagsToRemove": tags})
    assert registry.ask("GET", "/subjects/orders/versions/latest?findTags=*")["schemaTags"] == []
    nowhere = [{"schemaEntity": {"entityPath": "x.y", "entityType": "sr_field"}, "tags": ["PII"]}]
    assert registry.ask("POST", "/subjects/orders/versions/latest/tags", {"tagsToAdd": nowhere}) == 42201


def test_an_alias_is_another_name_of_a_subject() -> None:
    registry = Registry()
    registry.register("orders", ORDER)
    registry.ask("PUT", "/config/bestellungen", {"alias": "orders"})
    assert registry.ask("GET", "/subjects/bestellungen/versions") == [1]
    assert registry.ask("GET", "/schemas/ids/1?subject=bestellungen", takes_all=True)["subject"] == "orders"
    assert registry.ask("GET", "/schemas?subjectPrefix=best") == []
    assert registry.ask("GET", "/schemas?subjectPrefix=best&aliases=true")[0]["aliases"] == ["bestellungen"]


def test_versions_of_another_group_need_not_be_compatible() -> None:
    registry = Registry()
    registry.ask("PUT", "/config", {"compatibilityGroup": "major"})
    for major, schema, expected in (("1", ORDER, 1), ("1", "int", 409), ("2", "int", 2), ("2", "string", 409)):
        assert registry.register("orders", schema, metadata={"properties": {"major": major}}) == expected


def test_a_lenient_policy_accepts_properties_in_open_json_schemas() -> None:
    registry, json_type = Registry(), {"schemaType": "JSON"}
    registry.register("orders", {"type": "object"}, **json_type)
    assert registry.register("orders", JSON_ORDER, **json_type) == 409
    registry.ask("PUT", "/config/orders", {"compatibilityPolicy": "lenient"})
    assert registry.register("orders", JSON_ORDER, **json_type) == 2


def test_reserved_names_of_fields_stay_free() -> None:
    registry, reserved = Registry(), {"properties": {"confluent:reserved": "card"}}
    registry.ask("PUT", "/config", {"validateFields": True})
    assert registry.register("orders", ORDER, metadata=reserved) == 409
    assert registry.register("orders", record(field("id")), metadata=reserved) == 1
    assert registry.register("orders", record(field("id"), name="Order"), metadata={"properties": {}}) == 409


def test_the_configuration_completes_metadata_and_rules() -> None:
    """A schema's own metadata replaces the configured defaults, and the configured overrides replace both."""
    registry = Registry()
    rules = {"domainRules": [{"name": "check", "type": "CEL", "mode": "WRITE"}]}
    config = {
        "defaultMetadata": {"properties": {"owner": "nobody", "cost": "1"}},
        "overrideMetadata": {"properties": {"region": "eu"}},
        "defaultRuleSet": rules,
    }
    assert registry.ask("PUT", "/config", config) == config
    registry.register("orders", ORDER, metadata={"properties": {"owner": "sales", "region": "us"}})
    found = registry.ask("GET", "/subjects/orders/versions/1")
    assert found["metadata"] == {"properties": {"owner": "sales", "cost": "1", "region": "eu"}}
    assert found["ruleSet"] == rules
    assert registry.ask("PUT", "/config", {"defaultRuleSet": {"migrationRules": rules["domainRules"]}}) == 42210


def test_contexts_are_found_and_deleted() -> None:
    registry = Registry()
    registry.register(":.staging:orders", ORDER)
    assert registry.ask("GET", "/contexts?contextPrefix=.st") == [".staging"]
    assert registry.ask("GET", "/subjects/orders/versions/1")["subject"] == ":.staging:orders", "no other has this subject"
    assert registry.ask("DELETE", "/contexts/.staging") == 42211
    registry.ask("DELETE", "/subjects/:.staging:orders")
    registry.ask("DELETE", "/subjects/:.staging:orders?permanent=true")
    registry.ask("DELETE", "/contexts/.staging")
    assert registry.ask("GET", "/contexts") == ["."]


def test_the_global_context_has_settings_for_all_others() -> None:
    registry = Registry()
    registry.ask("PUT", "/config/:.__GLOBAL:", {"compatibility": "FULL"})
    assert registry.ask("GET", "/config/:.any:orders?defaultToGlobal=true") == {"compatibilityLevel": "FULL"}
    assert registry.ask("PUT", "/mode", {"mode": "FORWARD"}) == 42204
    assert registry.ask("PUT", "/mode/:.__GLOBAL:", {"mode": "FORWARD"}) == {"mode": "FORWARD"}
    assert registry.register("orders", ORDER) == 42205
    assert registry.ask("POST", "/subjects/:.__GLOBAL:orders/versions", requested(ORDER)) == 42208


def test_modes_of_a_whole_context_are_deleted_at_once() -> None:
    registry = Registry()
    for subject in ("", "/orders", "/:.staging:", "/:.staging:orders"):
        registry.ask("PUT", f"/mode{subject}", {"mode": "READONLY"})
    registry.ask("DELETE", "/mode/:.staging:?recursive=true")
    assert registry.ask("GET", "/mode/:.staging:orders") == registry.ask("GET", "/mode/:.staging:") == 40409
    assert registry.ask("GET", "/mode/orders") == {"mode": "READONLY"}


def test_references_must_lead_somewhere() -> None:
    """A JSON Schema with an unresolvable `$ref` is refused, but a URL is accepted without being fetched."""
    registry = Registry()
    for reference, expected in (("#/definitions/a", 1), ("#/definitions/b", 42201), ("b.json", 42201), ("https://x.org/y", 2)):
        schema = {
            "definitions": {"a": {"type": "string"}},
            "properties": {"x": {"$ref": reference}, "$ref": {"const": {"$ref": "#/c"}}},
        }
        assert registry.register(f"s{expected}", schema, schemaType="JSON") == expected


@pytest.mark.parametrize("prefix", ["/apis/ccompat/v7", "/integrations/confluent/shop"])
def test_clients_of_other_registries_find_their_paths(prefix: str) -> None:
    registry = Registry()
    assert registry.ask("POST", f"{prefix}/subjects/orders/versions", requested(ORDER)) == {"id": 1}
    assert registry.ask("GET", f"{prefix}/contexts/.staging/subjects") == []


def topic(resource_id: str, name: str, **association: object) -> dict[str, object]:
    """Build the request body for an association between a topic and the subject of its values."""
    return {"resourceName": name, "resourceNamespace": "c1", "resourceId": resource_id, "associations": [association]}


def test_a_batch_mutation_with_a_nan_operation_type_terminates() -> None:
    registry = Registry()
    registry.register("shared", ORDER)
    request = topic("a", "a", subject="shared", opType=float("nan"))
    assert len(registry.ask("POST", "/associations:batchMutate", {"requests": [request]})["results"]) == 1


def test_a_topic_owns_its_subject_or_shares_one() -> None:
    """A strong association reserves a subject for one topic until both are deleted, and weak ones can share it."""
    registry, schema = Registry(), {"schema": json.dumps(ORDER)}
    made = registry.ask("POST", "/associations", topic("t1", "orders", schema=schema))
    subject = ":.c1:orders-value"
    assert [made["associations"][0][name] for name in ("subject", "lifecycle", "frozen")] == [subject, "STRONG", True]
    assert registry.ask("GET", "/associations/subjects/:.c1:orders-value")[0]["resourceId"] == "t1"
    assert registry.ask("GET", "/schemas?subjectPrefix=:.c1:&lifecycle=STRONG")[0]["subject"] == subject
    assert registry.ask("GET", "/schemas?subjectPrefix=:.c1:&lifecycle=NONE") == []
    assert registry.ask("POST", "/associations", topic("t2", "copies", subject=subject)) == 40905
    assert registry.ask("DELETE", f"/subjects/{subject}") == 40904
    assert registry.ask("DELETE", "/associations/resources/t1") == 40908
    registry.ask("DELETE", "/associations/resources/t1?cascadeLifecycle=true")
    assert registry.ask("GET", "/subjects?deleted=true") == registry.ask("GET", "/associations/resources/t1") == []
    registry.register("shared", ORDER)
    for name in ("a", "b"):
        assert registry.ask("PUT", f"/associations/resources/{name}", topic(name, name, subject="shared"))["associations"]
    assert [one["resourceName"] for one in registry.ask("GET", "/associations/resources/c1/-")] == ["a", "b"]
    assert registry.ask("DELETE", "/subjects/shared/versions/1") == 40907
    assert Registry(*registry.log).state == registry.state


@pytest.mark.parametrize("lifecycle", ["FOREVER", "strong", 1, ["WEAK"]])
def test_an_association_is_strong_or_weak(lifecycle: object) -> None:
    registry = Registry()
    registry.register("shared", ORDER)
    request = topic("a", "a", subject="shared", lifecycle=lifecycle)
    assert registry.ask("POST", "/associations", request) == registry.ask("PUT", "/associations/resources/a", request) == 42212


@pytest.mark.parametrize("references", [5, "money", [{}], [None], [{"name": "a", "subject": 5, "version": 1}]])
def test_wrong_references_in_an_association_are_refused_as_in_a_registration(references: object) -> None:
    registry, schema = Registry(), requested(ORDER, references=references)
    code = registry.ask("POST", "/subjects/orders/versions", schema)
    assert isinstance(code, int) and registry.ask("POST", "/associations", topic("a", "a", schema=schema)) == code


def test_the_types_in_a_query_for_associations_are_a_list() -> None:
    registry = Registry()
    registry.register("shared", ORDER)
    registry.ask("POST", "/associations", topic("a", "a", subject="shared"))
    response = registry.ask("POST", "/associations:batchGet", {"requests": [{"resourceId": "a", "associationTypes": 5}]})
    assert "associationTypes" in response["results"][0]["error"]["message"]
