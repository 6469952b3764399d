"""Tests that mirrors, restores and exports copy no ACL that allows something without the denials that limit it."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from quorumlog.admin import AdminError
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.mirrors.status import status_of
from quorumlog.metadata.access import acls as controller_acls
from quorumlog.node.handlers import describe_acls
from quorumlog.security.acl_copies import pattern_of, placeholder
from quorumlog.wire.acls import CLUSTER_NAME
from tests.mirror.operating import TIMEOUT_S, create, on_virtual_time, run, standby
from tests.support.waiting import wait_until

OPEN = {"authorization": "acl", "super_users": "User:ANONYMOUS", "allow_everyone_if_no_acl_found": True}
GRANT = Acl(ResourceType.TOPIC, PatternType.LITERAL, "orders", "User:ann", "*", Operation.READ, Permission.ALLOW)
OTHER_GRANT = replace(GRANT, principal="User:bob")
WILDCARD_GRANT = replace(GRANT, resource_name="*")
DENIAL = replace(GRANT, host="10.0.0.1", permission=Permission.DENY)
RANGE_DENIAL = replace(DENIAL, host="10.0.0.0/8")
WITHHELD = "to 'User:ann' from host *: not copied, because it is limited by the ACL that denies"


def create_as_in_kafka(cluster, *acls):
    """Create ACLs without quorumlog's check, which refuses the ranges of Kafka 4.4."""
    with patch.object(controller_acls, "check_acl"):
        cluster.client.acls.create(acls)


def wait_for_acls(cluster, *acls):
    wait_until(lambda: set(cluster.client.acls.describe()) == set(acls), "the ACLs", timeout_s=TIMEOUT_S)


def wait_for_difference(cluster, text):
    wait_until(lambda: text in str(status_of(cluster.client, "move").differences), text, timeout_s=TIMEOUT_S)


@pytest.mark.sampled(every=2)
@on_virtual_time
@pytest.mark.parametrize("option", ["--acls", "--rules"])
def test_a_grant_is_withheld_while_the_source_denies_a_range(old, new, option):
    create_as_in_kafka(old, GRANT, OTHER_GRANT, RANGE_DENIAL)
    assert WITHHELD in create(new, "move", old, "--topic", "orders", option).output
    wait_for_difference(new, WITHHELD)
    assert new.client.acls.describe() == [OTHER_GRANT]
    assert WITHHELD in run(new, "mirror", "verify", "move", status=1).output
    old.client.acls.delete([RANGE_DENIAL])
    wait_for_acls(new, GRANT, OTHER_GRANT)


@pytest.mark.slow
@on_virtual_time
@pytest.mark.parametrize("denial", [RANGE_DENIAL, replace(DENIAL, principal="Group:interns")])
def test_a_standby_withdraws_a_grant_when_such_a_denial_appears(old, new, denial):
    old.client.acls.create([GRANT])
    standby(new, old)
    wait_for_acls(new, GRANT)
    create_as_in_kafka(old, denial)
    wait_for_acls(new)


@on_virtual_time
def test_a_denial_of_an_unknown_operation_withdraws_the_grant(old, new):
    old.client.acls.create([GRANT, OTHER_GRANT])
    create(new, "move", old, "--topic", "orders", "--acls")
    wait_for_acls(new, GRANT, OTHER_GRANT)
    fields = describe_acls._rule_fields
    with patch.object(describe_acls, "_rule_fields", lambda acl: fields(acl) | ({"operation": 99} if acl == DENIAL else {})):
        old.client.acls.create([DENIAL])
        wait_for_acls(new, OTHER_GRANT)
        assert WITHHELD in run(new, "mirror", "promote", "move").output


@on_virtual_time
def test_a_denial_beyond_the_limit_of_acls_replaces_its_grant(old, new):
    old.client.acls.create([GRANT])
    create(new, "move", old, "--topic", "orders", "--acls")
    wait_for_acls(new, GRANT)
    old.client.acls.create([DENIAL])
    with patch.object(controller_acls, "ACLS_MAX", 1):
        wait_for_acls(new, DENIAL)
        wait_until(lambda: "as many as allowed" in str(status_of(new.client, "move").problems), timeout_s=TIMEOUT_S)
    wait_for_acls(new, GRANT, DENIAL)


@on_virtual_time
def test_a_wildcard_grant_brings_the_denials_of_topics_that_are_not_selected(old, new):
    denial = replace(DENIAL, resource_name="salaries")
    old.client.acls.create([WILDCARD_GRANT, denial, replace(denial, principal="User:bob")])
    create(new, "move", old, "--topic", "orders", "--acls")
    wait_for_acls(new, WILDCARD_GRANT, denial)
    old.client.acls.delete([denial])
    wait_for_acls(new, WILDCARD_GRANT)


@pytest.mark.slow
@on_virtual_time
def test_a_denial_stays_as_long_as_the_grant_of_a_promoted_topic(old, new):
    denial = replace(DENIAL, resource_name="*")
    old.client.acls.create([GRANT, denial])
    create(new, "move", old, "--topic", "orders", "--topic", old.create_topic("carts"), "--acls")
    run(new, "mirror", "promote", "move", "--topic", "orders")
    old.client.acls.delete([GRANT, denial])
    wait_for_difference(new, "not deleted, because it limits the ACL that allows READ")
    assert set(new.client.acls.describe()) == {GRANT, denial}


@on_virtual_time
def test_a_topic_whose_acls_are_all_withheld_does_not_become_open_to_everybody(start):
    old, new = start(OPEN), start(OPEN)
    old.create_topic("orders")
    create_as_in_kafka(old, GRANT, RANGE_DENIAL)
    create(new, "move", old, "--topic", "orders", "--acls")
    wait_for_acls(new, placeholder(pattern_of(GRANT)))
    old.client.acls.delete([RANGE_DENIAL])
    wait_for_acls(new, GRANT)


@on_virtual_time
def test_the_acls_of_a_closed_cluster_are_not_mirrored_into_an_open_one(old, start):
    refused = create(start(OPEN), "move", old, "--topic", "orders", "--acls", status=1)
    assert "Turn off allow_everyone_if_no_acl_found" in refused.output


@on_virtual_time
def test_acls_are_not_mirrored_into_an_open_cluster_if_the_source_hides_its_policy(start):
    old = start(OPEN | {"super_users": "User:root"})
    old.create_topic("orders")
    about_cluster = replace(GRANT, resource_type=ResourceType.CLUSTER, resource_name=CLUSTER_NAME, principal="User:ANONYMOUS")
    old.client.acls.create([replace(about_cluster, operation=Operation.DESCRIBE)])
    refused = create(start(OPEN), "move", old, "--topic", "orders", "--acls", status=1)
    assert "does not show whether it allows" in refused.output


@pytest.mark.slow
def test_a_restore_withholds_a_grant_and_fails(old, new, tmp_path):
    create_as_in_kafka(old, GRANT, OTHER_GRANT, RANGE_DENIAL)
    run(old, "backup", "create", tmp_path)
    assert WITHHELD in run(new, "backup", "restore", tmp_path, "--rules", status=1).output
    assert new.client.acls.describe() == [OTHER_GRANT]


@pytest.mark.slow
def test_a_topic_that_is_restored_under_another_name_keeps_its_denials(old, new, tmp_path):
    old.client.acls.create([WILDCARD_GRANT, DENIAL])
    run(old, "backup", "create", tmp_path)
    run(new, "backup", "restore", tmp_path, "--rules", "--prefix", "old-")
    assert set(new.client.acls.describe()) == {WILDCARD_GRANT, DENIAL, replace(DENIAL, resource_name="old-orders")}


@on_virtual_time
def test_an_export_of_some_names_has_the_wider_denials(old, new, tmp_path):
    denial = replace(DENIAL, pattern_type=PatternType.PREFIXED, resource_name="or")
    old.client.acls.create([GRANT, denial, replace(denial, principal="User:bob")])
    (tmp_path / "orders.yaml").write_text(run(old, "export", "orders", status=None).stdout)
    run(new, "apply", tmp_path / "orders.yaml", "--yes")
    assert set(new.client.acls.describe()) == {GRANT, denial}


@on_virtual_time
def test_no_grant_is_created_after_a_denial_has_failed(new):
    with pytest.raises(AdminError, match="not a range"):
        new.client.acls.create([GRANT, RANGE_DENIAL])
    assert new.client.acls.describe() == []
