"""A cluster on whose topics and users other things depend, and a runner of commands for it."""

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin
from quorumlog.admin.subscriptions import control
from quorumlog.cli.main import quorumlog
from tests.cli.tenant_access import login
from tests.cluster.listeners import cluster_with
from tests.web.conftest import PASSWORD


def run(cluster, words, status=0, answer=None):
    words = [*words.split(), "--bootstrap-server", cluster.bootstrap_servers]
    result = CliRunner().invoke(quorumlog, words, input=answer, catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result


@pytest.fixture(scope="module")
def used(tmp_path_factory):
    """A secured cluster with a queue, change-capture topics, and a subscription of the user ann, but no gateway."""
    with (
        cluster_with(
            {"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:admin;User:ANONYMOUS", delegation_token_secret="s" * 32
        ) as cluster,
        Admin(cluster.bootstrap_servers) as admin,
    ):
        for user in ("admin", "ann"):
            admin.users.create(user, PASSWORD)
        for topic in ("quorumlog-cdc-db", "db.public.t", "unused"):
            admin.topics.create(topic, partitions=1)
        admin.topics.create("orders", partitions=1, configs={"confluent.value.schema.validation": "true"})
        admin.queues.create("jobs")
        for resource in ("topic:orders", "group:hook", "topic:dlq.hook", "topic:jobs"):
            run(cluster, f"acls create --user ann --operation all --resource {resource}")
        run(cluster, "acls create --user ann --operation read --resource topic:orders")
        run(cluster, "acls create --user * --operation describe --resource cluster")
        schema = tmp_path_factory.mktemp("schemas") / "orders.avsc"
        schema.write_text('"int"')
        run(cluster, f"schema register orders-value {schema}")
        with Admin(login(cluster, "ann")) as ann:
            control.create(
                ann, control.SubscriptionSpec("hook", "orders", control.PushEndpoint(f"http://{cluster.nodes[0].http}/"))
            )
        yield cluster
