"""Tests of the commands against a real node that requires authentication."""

import json
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import ReservedPorts
from tests.cli.conftest import Run
from tests.cluster.listeners import cluster_with

pytestmark = [pytest.mark.process, pytest.mark.slow]

PUBLIC = ("certs", "cluster.json", "own-listeners")
SETTINGS = {"super_users": "User:admin;User:ANONYMOUS", "delegation_token_secret": "s" * 32}


@pytest.fixture(scope="module")
def secured() -> Iterator[str]:
    """The bootstrap servers of a SASL listener, on which the user `admin` has the password `secret`."""
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, **SETTINGS) as cluster:
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        wanted = UserScramCredentialUpsertion("admin", credential, b"secret")
        client = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        (made,) = client.alter_user_scram_credentials([wanted]).values()
        made.result(30)
        yield cluster.bootstrap("SECURED")


def options(servers: str, directory: Path, user: str, password: str) -> tuple[str, ...]:
    file = directory / f"{user}.properties"
    file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.username={user}\nsasl.password={password}\n")
    return ("--bootstrap-server", servers, "--command-config", str(file))


@pytest.mark.essential
def test_every_client_of_the_commands_authenticates(run: Run, secured: str, tmp_path: Path) -> None:
    """One properties file authenticates both the commands that use confluent-kafka and those that use the admin client."""
    at = options(secured, tmp_path, "admin", "secret")
    assert run("topics", "create", "a", *at).exit_code == 0
    assert run("produce", "a", *at, text="x\n").exit_code == 0
    assert json.loads(run("consume", "a", "--group", "g", "--max", "1", "--output", "json", *at).output)["value"] == "x"
    for words in (("cluster", "status"), ("groups", "describe", "g"), ("transactions", "list"), ("topics", "reassignments")):
        result = run(*words, *at)
        assert result.exit_code == 0, result.output


@pytest.mark.extended
def test_a_user_without_any_permission_finds_the_registry_and_logs_in(run, secured, tmp_path):
    admin = options(secured, tmp_path, "admin", "secret")
    assert run("users", "create", "ann", *admin, text="a-password\n").exit_code == 0
    listed = run("schema", "list", "--output", "json", *options(secured, tmp_path, "ann", "a-password"))
    assert (listed.exit_code, listed.output) == (0, "[]\n")


def test_wrong_or_missing_credentials_are_reported_immediately(run: Run, secured: str, tmp_path: Path) -> None:
    """A command reports wrong or missing credentials, instead of retrying until its timeout as client libraries do."""
    wrong = run("topics", "list", *options(secured, tmp_path, "admin", "wrong"))
    assert wrong.exit_code == 1 and "wrong user name or password" in wrong.output
    none = run("topics", "list", "--bootstrap-server", secured)
    assert none.exit_code == 1 and "--command-config" in none.output


def test_a_delegation_token_is_created_used_renewed_and_expired(run: Run, secured: str, tmp_path: Path) -> None:
    """A delegation token works as a user name and password until its owner expires it, but cannot create tokens."""
    at = options(secured, tmp_path, "admin", "secret")
    token = json.loads(run("tokens", "create", "--output", "json", *at).output)
    worker = options(secured, tmp_path, token["id"], token["password"])
    assert run("topics", "list", *worker).exit_code == 0
    assert run("tokens", "create", *worker).exit_code == 1, "a token creates no tokens"
    assert run("tokens", "renew", token["id"], *at).exit_code == 0
    assert token["id"] in run("tokens", "list", *at).output
    assert run("tokens", "delete", token["id"], *at).exit_code == 0
    assert run("topics", "list", *worker).exit_code == 1


def test_local_up_secure_starts_a_cluster_that_requires_a_login(run: Run, tmp_path: Path) -> None:
    """`local up --secure` requires TLS and a password, writes a client properties file, and stays secure after a restart."""
    ports = ReservedPorts(1)
    up = ("local", "up", "--dir", tmp_path, "--base-port", ports.base_port, "--detach")
    try:
        for words in ((*up, "--nodes", 1, "--secure"), up):
            started = run(*words)
            assert started.exit_code == 0, started.output
            at = ("--command-config", tmp_path / "client.properties")
            assert run("topics", "list", *at).exit_code == 0
            assert run("schema", "list", *at).exit_code == 0
            (node,) = json.loads(run("nodes", "list", "--output", "json", *at).output)
            assert node["version"] == version("quorumlog") and node["certificate_days_left"]["clients"] > 300, node
            assert run("topics", "list", "--bootstrap-server", f"127.0.0.1:{ports.base_port}").exit_code == 1
            assert run("local", "down", "--dir", tmp_path).exit_code == 0
        shared = [path for path in tmp_path.rglob("*") if path.stat().st_mode & 0o077]
        assert [path for path in shared if path.suffix != ".pem" and path.name not in PUBLIC] == []
    finally:
        LocalProcesses(tmp_path, die_with_parent=False).kill_all()
        ports.release()
