"""Tests that commands that read or write records report a missing permission clearly."""

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from tests.cluster.listeners import cluster_with

pytestmark = [pytest.mark.process, pytest.mark.slow]

ALLOWED = [("read", Operation.READ), ("read", Operation.DESCRIBE_CONFIGS), ("write", Operation.WRITE)]


def test_each_missing_permission_is_named(run, tmp_path):
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:ANONYMOUS") as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            admin.users.create("ann", "secret")
            admin.acls.create(
                Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:ann", "*", operation, Permission.ALLOW)
                for topic, operation in ALLOWED
            )
            for topic in ("read", "write", "hidden"):
                admin.topics.create(topic, partitions=2)
                assert run("produce", topic, "-k", "a", "-b", cluster.bootstrap_servers, text="1").exit_code == 0
            admin.groups.commit("billing", dict.fromkeys(admin.topics.describe("read").places(), 0))
        login = ("security.protocol=SASL_PLAINTEXT", "sasl.username=ann", "sasl.password=secret")

        def ask(*words, status):
            result = run(*words, "-b", cluster.bootstrap("SECURED"), *(f"-X{one}" for one in login), text="\n")
            assert result.exit_code == status and not isinstance(result.exception, Exception), result.output
            return result.output

        said = ask("backup", "create", tmp_path / "mine", status=1)
        for part in (
            "may not describe all topics",
            "only the groups",
            "has no users",
            "has no acls",
            "write: ",
            "TOPIC_AUTHORIZATION_FAILED",
        ):
            assert part in said
        assert "hidden" not in said
        ask("backup", "create", tmp_path / "mine", "--topic", "read", status=0)
        assert "1 record," in run("backup", "verify", tmp_path / "mine").output

        assert run("backup", "create", tmp_path / "all", "-b", cluster.bootstrap_servers).exit_code == 0
        ask("backup", "restore", tmp_path / "all", "--topic", "read", "--prefix", "new-", status=1)
        assert "may miss their keys" in ask("produce", "write", "-k", "a", "--tombstones", status=0)
        assert "TOPIC_AUTHORIZATION_FAILED" in ask("produce", "read", "--input", "raw", status=1)
        assert "GROUP_AUTHORIZATION_FAILED" in ask("consume", "read", "--group", "billing", "-e", status=1)
        for words in (("consume", "write", "-e"), ("tail", "hidden"), ("copy", "read", "new"), ("dlq", "list", "write")):
            assert "TOPIC_AUTHORIZATION_FAILED" in ask(*words, status=1)
        assert "AUTHORIZATION_FAILED" in ask("dlq", "replay", "read", status=1)
