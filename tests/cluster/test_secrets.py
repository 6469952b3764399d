"""Gives each declared secret a marked value, and searches everything that a cluster and the commands show or write.

The secrets come from their declarations, so a new one is tested without a change here. tests/compose/secured.py searches the
logs of the containers.
"""

import dataclasses
import shlex
import zipfile
from urllib.parse import urlencode

import httpx2
import pytest
from celery import Celery
from celery.contrib.testing.worker import start_worker
from click.testing import CliRunner

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Kind, Resource
from quorumlog.admin.settings.servers import LOGIN, NAMES, is_secret
from quorumlog.admin.subscriptions import control
from quorumlog.cli.main import quorumlog
from quorumlog.metadata.configs.mirror import MIRROR_SETTINGS
from quorumlog.metadata.configs.subscription import HIDDEN
from quorumlog.node.config import NodeConfig
from tests.cluster.listeners import cluster_with
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

MARK = "S3CRET"
SECRET = f"{MARK}{'x' * 26}"  # long enough for each secret, and valid base64
NODE_SECRETS = {field.name: SECRET for field in dataclasses.fields(NodeConfig) if not field.repr} | {
    "sasl_plain_users": f"plain:{SECRET}"
}
MIRROR_SECRETS = {name: SECRET for name, setting in MIRROR_SETTINGS.items() if setting.is_secret}
CLIENT_SECRETS = {name: f"user:{SECRET}" for name in NAMES if is_secret(name)} | {
    LOGIN: f'PlainLoginModule required username="user" password="{SECRET}";'
}
DESCRIPTIONS = (
    *("cluster status", "cluster health", "cluster events", "configs describe broker 1 --all", "configs describe group billing"),
    *("users list", "tokens list", "mirror list", "mirror describe west", "subscriptions list", "subscriptions describe billing"),
    *("groups list", "topics describe merger-plans"),
)


@pytest.fixture(scope="module")
def cluster():
    settings = {"log_level": "debug", "audit_topic": "audit", "super_users": "User:ANONYMOUS", "offsets_topic_num_partitions": 1}
    settings["sasl_mechanisms"] = "SCRAM-SHA-512,PLAIN"
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, **settings, **NODE_SECRETS) as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            admin.users.create("ann", SECRET)
            admin.topics.create("merger-plans", partitions=1)
            admin.groups.commit("lawyers", {TopicPartition("merger-plans", 0): 0})
            _subscribe(admin)
            _mirror(admin, cluster.bootstrap("SECURED"))
        yield cluster


def _subscribe(admin):
    endpoint = control.PushEndpoint("https://receiver.invalid/", authorization=f"Bearer {SECRET}")
    control.create(admin, control.SubscriptionSpec("billing", "merger-plans", endpoint, secret=f"whsec_{SECRET}"))
    for ending in "yz":
        control.rotate(admin, "billing", secret=f"whsec_{SECRET[:-1]}{ending}", overlap_ms=3_600_000)
    stored = admin.configs.describe(Resource(Kind.SUBSCRIPTION, "billing"), HIDDEN)
    assert [name for name in HIDDEN if MARK not in stored[name].value] == []


def _mirror(admin, source):
    """Create a mirror that cannot log in at its source, so that it has something to report."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.username": "nobody", "ssl.certificate.pem": "none"}
    admin.configs.alter(Resource(Kind.MIRROR, "west"), {"bootstrap.servers": source, "topics": "orders"} | login | MIRROR_SECRETS)


def output_of(command, *arguments):
    result = CliRunner().invoke(quorumlog, [*shlex.split(command), *map(str, arguments)], catch_exceptions=False)
    assert result.exit_code != 2, result.output
    return result.output


def contents_of(directory):
    return {path.name: path.read_bytes().decode(errors="replace") for path in directory.rglob("*") if path.is_file()}


def with_mark(texts):
    assert texts and all(isinstance(text, str) for text in texts.values())
    return [place for place, text in texts.items() if MARK in text]


def topics_of(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        names = [name for name in admin.topics.all() if not name.startswith("__")]
    return {name: output_of("consume --from earliest --until-end", name, "-b", cluster.bootstrap_servers) for name in names}


def test_no_description_file_log_or_topic_has_a_secret_of_the_cluster(cluster, tmp_path):
    at = ("-b", cluster.bootstrap_servers)
    wait_until(lambda: "the login has failed" in output_of("mirror describe west", *at))
    wait_until(lambda: "west" in topics_of(cluster).get("audit", ""))
    shown = {(command, form): output_of(command, "--output", form, *at) for command in DESCRIPTIONS for form in ("table", "json")}
    shown["export"] = output_of("export", *at)
    shown["backup"] = output_of("backup create", tmp_path / "backup", *at)
    shown["bundle"] = output_of("support-bundle", tmp_path / "bundle.zip", *at)
    zipfile.ZipFile(tmp_path / "bundle.zip").extractall(tmp_path / "bundle")

    assert with_mark(shown) == []
    assert with_mark(contents_of(tmp_path / "backup")) == []
    assert with_mark(contents_of(tmp_path / "bundle")) == []
    assert with_mark(topics_of(cluster)) == []
    assert with_mark({"log": cluster.log(1), "metrics": metrics_of(cluster)}) == []


def metrics_of(cluster):
    return httpx2.get(f"http://{cluster.nodes[0].http}/metrics", trust_env=False).text


def test_metrics_without_a_login_have_no_name_that_a_user_has_chosen(cluster):
    page = metrics_of(cluster)
    assert all(f'{label}="hidden-' in page for label in ("topic", "group", "mirror"))
    assert [name for name in ("merger-plans", "lawyers", "billing", "west") if name in page] == []


@pytest.mark.parametrize("name", CLIENT_SECRETS)
def test_no_command_repeats_a_secret_property(cluster, name, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    given = f"{name}={CLIENT_SECRETS[name]}"
    shown = {
        "-X": output_of("topics list -X", given, "-b", cluster.bootstrap_servers),
        "create": output_of("profile create marked", f"bootstrap.servers={cluster.bootstrap_servers}", given),
        "describe": output_of("profile describe marked"),
        "list": output_of("profile list"),
    }
    assert "(hidden)" in shown["describe"]
    assert with_mark(shown) == []


def test_a_celery_worker_neither_shows_nor_publishes_a_secret_property(cluster):
    url = f"quorumlog://{cluster.bootstrap_servers}/celery?{urlencode({'security.protocol': 'PLAINTEXT'} | CLIENT_SECRETS)}"
    options = {"ssl.key.password": SECRET, "ssl.keystore.password": SECRET}
    app = Celery(broker=url, broker_transport_options=options, set_as_current=False)
    with app, start_worker(app, perform_ping_check=False):
        inspect = app.control.inspect(timeout=60, limit=1)
        replies = {"stats": inspect.stats(), "conf": inspect.conf(), "report": inspect.report()}
    assert all(replies.values())
    assert with_mark({name: str(reply) for name, reply in replies.items()}) == []
    assert with_mark(topics_of(cluster)) == []
