"""Tests of `quorumlog users` on a real node, including logins by the created users."""

import json
from pathlib import Path

import pytest

from tests.cli.conftest import Run
from tests.cluster.listeners import cluster_with

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_a_user_can_log_in_only_with_its_current_password(run: Run, tmp_path: Path) -> None:
    """A created user can log in with its current password, but not with a replaced one or after its deletion."""
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, authorization="none") as cluster:
        at = ("--bootstrap-server", cluster.bootstrap_servers)

        def log_in(password: str) -> int:
            config = tmp_path / "client.properties"
            user = f'username="alice" password="{password}"'
            config.write_text(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
                f"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required {user};\n"
            )
            return run("topics", "list", "--bootstrap-server", cluster.bootstrap("SASL"), "--command-config", config).exit_code

        assert run("users", "create", "alice", *at, text="first\n").exit_code == 0
        assert log_in("first") == 0
        refused = run("users", "create", "alice", *at, text="second\n")
        assert refused.exit_code == 1 and "--replace" in refused.output
        assert run("users", "create", "alice", "--replace", *at, text="second\n").exit_code == 0
        assert (log_in("first"), log_in("second")) == (1, 0)
        listed = json.loads(run("users", "list", "--output", "json", *at).output)
        assert listed == [{"user": "alice", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"]}]
        replaced = run("users", "create", "alice", "--replace", "--mechanism", "SCRAM-SHA-512", *at, text="third\n")
        assert (replaced.exit_code, log_in("third")) == (0, 0)
        assert json.loads(run("users", "list", "--output", "json", *at).output)[0]["mechanisms"] == ["SCRAM-SHA-512"]
        assert run("users", "delete", "alice", *at).exit_code == 0
        assert log_in("third") == 1
        assert "alice" not in run("users", "list", *at).output
