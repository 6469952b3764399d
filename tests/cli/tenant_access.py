"""Settings, logins and a runner of commands for a cluster with tenants."""

from click.testing import CliRunner

from quorumlog.cli.main import quorumlog
from tests.web.conftest import PASSWORD

OPEN = {"allow_everyone_if_no_acl_found": True, "super_users": "User:admin;User:ANONYMOUS"}


def run(servers, words, status=0):
    result = CliRunner().invoke(quorumlog, [*words.split(), "--bootstrap-server", servers], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def login(cluster, user):
    sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.password": PASSWORD}
    return {"bootstrap.servers": cluster.bootstrap("SECURED"), "sasl.username": user, **sasl}
