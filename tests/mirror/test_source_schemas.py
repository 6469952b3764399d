"""Tests that a promotion refuses to leave behind the schemas that its topics need, and that each remedy works."""

import pytest

from quorumlog.admin.schemas.registry import Registry
from tests.mirror.operating import acl, create, run, write

pytestmark = pytest.mark.slow


def register(cluster, subject, kind):
    return Registry([cluster.schema_registry_url]).send("POST", "subjects", subject, "versions", body={"schema": f'"{kind}"'})[
        "id"
    ]


def refusal(new):
    return run(new, "mirror", "promote", "move", status=1).output


def test_a_topic_needs_the_schemas_of_its_subjects_and_of_its_records(old, new):
    register(old, "subject-value", "int")
    old.create_topic("subject")
    write(old, old.create_topic("records"), "plain", b"\0" + register(old, "shop.Order", "long").to_bytes(4) + b"\2")
    write(old, old.create_topic("binary"), (99).to_bytes(5))
    register(new, "own", "string")  # it has the id of another schema
    create(new, "move", old, "--topics", ".*")
    assert "the records of records, subject cannot be read" in refusal(new)
    run(new, "mirror", "promote", "move", "--topic", "orders", "--topic", "binary")
    run(new, "mirror", "promote", "move", "--topic", "records", "--rehearsal")
    run(new, "mirror", "promote", "move", "--allow-loss")


def test_a_cluster_with_schemas_of_its_own_copies_them_when_those_are_deleted(old, new):
    register(old, "orders-value", "int")
    register(new, "own", "string")
    create(new, "move", old, "--topic", "orders")
    assert "schemas of its own" in refusal(new)
    assert "schemas of its own" in run(new, "mirror", "alter", "move", "--schemas", status=1).output
    run(new, "topics", "alter", "_schemas", "--set", "quorumlog.allow.unsafe.changes=true", "--yes")
    run(new, "topics", "delete", "_schemas", "--yes")
    assert "--schemas copies them" in refusal(new)
    run(new, "mirror", "alter", "move", "--schemas")
    run(new, "mirror", "promote", "move")
    assert Registry([new.schema_registry_url]).get("subjects") == ["orders-value"]


def test_a_registry_that_the_user_may_not_see_is_not_taken_for_none(start, new):
    old = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    write(old, old.create_topic("records"), b"\0" + register(old, "shop.Order", "long").to_bytes(4) + b"\2")
    acl(old, "registry", "read", "topic:_schemas")
    create(new, "move", old, "--topic", "records")
    assert "needs READ on the source's _schemas" in refusal(new)


def test_a_large_registry_is_compared(old, new):
    for number in range(150):
        register(old, f"{number}-{'x' * 200}", "int")
    register(old, "orders-value", "int")
    create(new, "move", old, "--topic", "orders")
    assert "the records of orders cannot be read" in refusal(new)


def test_imported_schemas_do_not_stay_behind(old, new, tmp_path):
    register(old, "other-value", "long")
    register(old, "orders-value", "int")
    register(new, "own", "long")
    create(new, "move", old, "--topic", "orders")
    assert "quorumlog schema import" in refusal(new)
    run(old, "schema", "export", tmp_path / "schemas")
    run(new, "schema", "import", tmp_path / "schemas")
    run(new, "mirror", "promote", "move")
