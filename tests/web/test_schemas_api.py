"""Tests of the console's API for schemas, against a cluster's registry."""

import json

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.acls import Operation, ResourceType
from quorumlog.admin.grants import acls_for
from quorumlog.node.handlers import find_coordinator
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

ID, NOTE = {"name": "id", "type": "long"}, {"name": "note", "type": "string"}


def record(*fields, name="Order"):
    return json.dumps({"type": "record", "name": name, "fields": list(fields)}, indent=2)


def register(api, subject, text, **more):
    return api.post("schemas", {"subject": subject, "text": text, **more})


def check(api, subject, text, **more):
    return api.post("schemas/check", {"subject": subject, "text": text, **more})


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("subject", ["orders-value", "<b>a/b?c#d %2F ü</b>", "..", ":.staging:orders"])
@pytest.mark.slow
def test_a_subject_is_registered_versioned_and_deleted(api, subject):
    first, second = register(api, subject, record(ID)), register(api, subject, record(ID, NOTE | {"default": ""}))
    assert (first["version"], second["version"]) == (1, 2)
    assert register(api, subject, record(ID)) == first
    listed = {row.pop("subject"): row for row in api.get("schemas")["subjects"]}
    assert listed[subject] == {"is_deleted": False, "version": 2, "id": second["id"], "type": "AVRO"}
    assert api.get("schema", subject=subject, version=1)["text"] == record(ID)

    assert api.get("schema/deletion", subject=subject, version=2) == {"versions": [second], "referenced_by": []}
    assert api.send("DELETE", "schema", subject=subject, version=2) == [second]
    latest = api.get("schema", subject=subject)
    assert (latest["version"], latest["versions"], latest["deleted"]) == (1, [1, 2], [2])
    assert api.send("DELETE", "schema", subject=subject) == [first]
    assert [row["is_deleted"] for row in api.get("schemas")["subjects"] if row["subject"] == subject] == [True]
    assert api.send("DELETE", "schema", subject=subject, permanent=True) == [first, second]
    api.get("schema", subject=subject, expect=404)


def test_a_version_that_is_newer_than_the_preview_prevents_a_deletion(api):
    for text in (record(ID), record(ID, NOTE | {"default": ""})):
        register(api, "growing", text)
    assert "version 2 meanwhile" in api.send("DELETE", "schema", subject="growing", last=1, expect=409)["error"]["message"]
    assert len(api.send("DELETE", "schema", subject="growing", last=2)) == 2


@pytest.mark.extended
def test_numbers_keep_their_digits_in_texts_and_differences(api):
    for limit in ("9007199254740993", "1.0000000000000000000001E-1"):
        register(api, "limits", f'{{"type": "number", "maximum": {limit}}}', type="JSON")
        api.send("PUT", "schemas/level", {"subject": "limits", "level": "NONE"})
    lines = api.get("schema/diff", subject="limits", old=1, new=2)["lines"]
    assert [(line["old"], line["new"], line["text"].strip()) for line in lines] == [
        (1, 1, "{"),
        (2, 2, '"type": "number",'),
        (3, None, '"maximum": 9007199254740993'),
        (None, 3, '"maximum": 1.0000000000000000000001E-1'),
        (4, 4, "}"),
    ]


def test_a_removed_field_is_one_whole_object_in_the_difference(api):
    fields = [{"name": name, "type": "string"} for name in "abcdef"]
    texts = [record(*fields), record(fields[0], *fields[2:])]
    for text in texts:
        register(api, "shorter", text)
    lines = api.get("schema/diff", subject="shorter", old=1, new=2)["lines"]
    assert [line["text"].strip() for line in lines if line["new"] is None] == ["{", '"name": "b",', '"type": "string"', "},"]
    for side, text in zip(("old", "new"), texts, strict=True):
        assert [(line[side], line["text"]) for line in lines if line[side]] == list(enumerate(text.split("\n"), 1))


@pytest.mark.extended
def test_a_check_gives_the_reason_and_the_line_and_follows_the_level(api):
    assert check(api, "checked", record(ID))["status"] == "new"
    register(api, "checked", record(ID))
    assert check(api, "checked", record(ID))["status"] == "unchanged"
    assert check(api, "checked", "{")["status"] == "invalid"
    reason = "the new field note has no default, and data of version 1 does not have it"
    found = check(api, "checked", record(ID, NOTE))
    assert (found["status"], found["level"], [one["text"] for one in found["problems"]]) == ("incompatible", "BACKWARD", [reason])
    assert found["problems"][0]["line"] in (9, 10)
    api.post("schemas", {"subject": "checked", "text": record(ID, NOTE)}, expect=409)

    api.send("PUT", "schemas/level", {"subject": "checked", "level": "FORWARD"})
    assert check(api, "checked", record(ID, NOTE)) == {"status": "compatible", "level": "FORWARD", "problems": []}
    register(api, "checked", record(ID, NOTE))
    difference = api.get("schema/diff", subject="checked", old=1, new=2)
    assert ([one["text"] for one in difference["new_reads_old"]], difference["old_reads_new"]) == ([reason], [])
    assert api.get("schema", subject="checked")["is_own_level"]
    api.send("PUT", "schemas/level", {"subject": "checked", "level": "INHERITED"})
    found = api.get("schema", subject="checked")
    assert (found["level"], found["is_own_level"]) == ("BACKWARD", False)


@pytest.mark.extended
def test_references_are_shown_from_both_ends_and_prevent_a_deletion(api):
    register(api, "money", 'syntax = "proto3"; message Money { int64 cents = 1; }', type="PROTOBUF")
    text = 'syntax = "proto3"; import "money.proto"; message Bill { Money sum = 1; }'
    references = [{"name": "money.proto", "subject": "money", "version": 1}]
    assert check(api, "bills", text, type="PROTOBUF")["status"] == "invalid"
    assert check(api, "bills", text, type="PROTOBUF", references=references)["status"] == "new"
    register(api, "bills", text, type="PROTOBUF", references=references)
    assert api.get("schema", subject="bills")["references"] == references
    users = [{"subject": "bills", "version": 1}]
    assert api.get("schema", subject="money")["referenced_by"] == users
    assert api.get("schema/deletion", subject="money")["referenced_by"] == users
    refused = api.send("DELETE", "schema", subject="money", expect=400)
    assert refused["error"]["message"] == "other schemas refer to money: version 1 of bills"


@pytest.mark.extended
def test_an_empty_subject_or_version_is_refused_and_never_means_all(api):
    register(api, "kept", '"string"')
    api.send("DELETE", "schema", subject="", expect=400)
    api.send("DELETE", "schema", subject="kept", version=0, expect=400)
    api.send("PUT", "schemas/level", {"subject": "", "level": "NONE"}, expect=400)
    api.send("PUT", "schemas/level", {"level": "INHERITED"}, expect=400)
    assert "the schema is empty" in api.post("schemas", {"subject": "kept", "text": " \n"}, expect=400)["error"]["message"]
    assert api.get("schema", subject="kept", version=2, expect=404)["error"]["message"] == "kept has no version 2; it has 1"


def test_a_read_only_console_checks_and_changes_nothing(serve, cluster):
    api = serve(cluster.bootstrap_servers, is_read_only=True)
    assert check(api, "unwritten", '"int"')["status"] == "new"
    api.post("schemas", {"subject": "unwritten", "text": '"int"'}, expect=403)
    api.send("PUT", "schemas/level", {"level": "NONE"}, expect=403)
    api.send("DELETE", "schema", subject="kept", expect=403)


def test_a_cluster_without_a_registry_says_how_to_name_one(api, monkeypatch):
    monkeypatch.setattr(find_coordinator, "REGISTRY", -1)  # the node then refuses that key type, as Kafka does
    assert "--registry URL" in api.get("schemas", expect=501)["error"]["message"]


@pytest.mark.extended
def test_another_node_serves_the_schemas_after_a_failure(serve):
    with Cluster(nodes=3) as cluster:
        api = serve(cluster.nodes[0].kafka)
        register(api, "lasting", '"int"')
        used = api.get("schemas")["registry"]
        (node,) = [one for one in cluster.nodes if used.endswith(one.http)]
        cluster.kill(node.node_id)
        api.get("schemas", expect=503)
        wait_until(lambda: api.http.get("schemas").is_success, timeout_s=30)
        found = api.get("schemas")
        assert (found["registry"] != used, [row["subject"] for row in found["subjects"]]) == (True, ["lasting"])


@pytest.mark.process
@pytest.mark.slow
def test_the_registry_applies_the_permissions_of_the_person(serve, secured):
    root, ann = (serve(secured.servers).log_in(user) for user in ("admin", "ann"))
    for subject in ("open-value", "secret-value"):
        register(root, subject, '"int"')
    with Admin(secured.bootstrap_servers) as admin:
        admin.acls.create(acls_for(["User:ann"], [(Operation.DESCRIBE, (ResourceType.TOPIC, "open"))]))
    assert [row["subject"] for row in ann.get("schemas")["subjects"]] == ["open-value"]
    assert ann.get("schema", subject="open-value")["text"] == '"int"'
    ann.get("schema", subject="secret-value", expect=403)
    ann.post("schemas", {"subject": "open-value", "text": '"long"'}, expect=403)
    ann.send("DELETE", "schema", subject="open-value", expect=403)


@pytest.mark.parametrize(
    ("kind", "old", "new", "said"),
    [
        ("AVRO", '["null", "string"]', '"string"', "note is now string, and was null or string"),
        (
            "AVRO",
            '{"type": "array", "items": "string"}',
            '{"type": "array", "items": "int"}',
            "note is now array of int, and was",
        ),
        ("PROTOBUF", "int32", "string", "note is now string, and was int32"),
    ],
)
def test_a_difference_names_the_field_and_its_whole_types(api, kind, old, new, said):
    template = {
        "AVRO": '{"type": "record", "name": "Order", "fields": [{"name": "note", "type": TYPE}]}',
        "PROTOBUF": 'syntax = "proto3"; message Order { TYPE note = 1; }',
    }[kind]
    api.send("PUT", "schemas/level", {"subject": said, "level": "NONE"})
    for field_type in (old, new):
        api.post("schemas", {"subject": said, "type": kind, "text": template.replace("TYPE", field_type)})
    (problem,) = api.get("schema/diff", subject=said, old=1, new=2)["new_reads_old"]
    assert f"the type of the field {said}" in problem["text"]
