"""Tests of the translation of Kafka's broker settings."""

import os
import tomllib
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.configs import Resource
from quorumlog.host.ports import StorageError
from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.metadata.configs.setting import AUDIT_TOPIC
from quorumlog.metadata.configs.topic import effective_topic_config
from quorumlog.metadata.configs.unknown import NOT_ALTERABLE
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node import commands
from quorumlog.node.config import ConfigError, load, load_config
from quorumlog.node.config.kafka import page
from quorumlog.node.config.kafka.images import IMAGE_DEFAULTS, Machine
from quorumlog.node.config.kafka.table import RENAMED, UNKNOWN, UNKNOWN_AND_SERIOUS, row_for
from quorumlog.node.config.mechanisms import parse_plain_users
from quorumlog.node.config.printing import as_toml
from quorumlog.node.controller.first_users import parse_users
from quorumlog.node.data_directory import open_storage
from quorumlog.testing import Cluster

ONE = {
    "NODE_ID": "1",
    "PROCESS_ROLES": "broker,controller",
    "CONTROLLER_QUORUM_VOTERS": "1@kafka:9093",
    "CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "LISTENERS": "PLAINTEXT://:19092,HOST://:9092,CONTROLLER://:9093",
    "ADVERTISED_LISTENERS": "PLAINTEXT://kafka:19092,HOST://localhost:9092",
    "LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT",
}
THREE = ONE | {"CONTROLLER_QUORUM_VOTERS": "1@kafka:9093,2@b:9093,3@c:9093"}
ZOOKEEPER = {"ZOOKEEPER_CONNECT": "zookeeper:2181", "ADVERTISED_LISTENERS": "PLAINTEXT://kafka:29092"}
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SASL = ONE | {
    "LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SASL_PLAINTEXT,HOST:SASL_PLAINTEXT",
    "SASL_ENABLED_MECHANISMS": "PLAIN",
}
TLS = ONE | {"LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:SSL,HOST:SSL", "SSL_KEYSTORE_LOCATION": "/keys.jks"}
OWN = {"QUORUMLOG_NODE_ID": "7", "QUORUMLOG_CLUSTER_ID": "c", "QUORUMLOG_DATA_DIR": "/d", "QUORUMLOG_VOTERS": "7@127.0.0.1:1"}


@pytest.fixture
def in_image(tmp_path):
    """A function that loads Kafka's variables, given without their prefix, as the image does. Its root is `tmp_path`."""

    def loaded(settings, prefix="KAFKA_", **others):
        variables = {f"QUORUMLOG_{name.upper()}": value for name, value in IMAGE_DEFAULTS.items()}
        variables |= {prefix + name: value for name, value in settings.items()} | others
        return load(environment=variables, machine=Machine(True, "container", tmp_path))

    return loaded


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return str(path)


def test_each_setting_that_kafka_has_is_in_the_table():
    names = {name for name in (*BROKER_SETTINGS, *NOT_ALTERABLE) if not name.startswith("quorumlog.")} - RENAMED.keys()
    assert sorted(name for name in names if row_for(name) in (UNKNOWN, UNKNOWN_AND_SERIOUS)) == []


def test_the_page_has_the_table():
    text = (Path(__file__).parents[2] / "docs" / "reference" / "kafka-settings.md").read_text(encoding="utf-8")
    assert text.endswith(page.render())


@pytest.mark.parametrize("prefix", ["KAFKA_", "KAFKA_CFG_"])
def test_three_brokers_form_one_quorum(in_image, prefix):
    config = in_image(THREE, prefix, CLUSTER_ID="shop").config
    assert (config.cluster_id, config.node_id, config.voters) == ("shop", 1, "1@kafka:9093,2@b:9093,3@c:9093")
    assert (config.peer_listen, config.peer_advertised, config.allow_anonymous_peers) == ("0.0.0.0:9093", "kafka:9093", True)
    assert [(str(listener.listen), str(listener.advertised)) for listener in config.listeners] == [
        ("0.0.0.0:19092", "kafka:19092"),
        ("0.0.0.0:9092", "localhost:9092"),
    ]
    assert (config.certs_dir, config.authorization, config.default_replication_factor) == ("", "none", 0)


def test_listeners_follow_the_advertised_ones_except_in_bitnamis_image(in_image):
    assert in_image(ZOOKEEPER).config.kafka_listen == "PLAINTEXT://0.0.0.0:29092"
    assert in_image(ZOOKEEPER, "KAFKA_CFG_").config.kafka_listen == "PLAINTEXT://0.0.0.0:9092"
    assert in_image({"NODE_ID": "0"}, "KAFKA_CFG_").config.kafka_advertised == "PLAINTEXT://container:9092"


def test_the_defaults_of_topics_take_effect(in_image):
    settings = {"LOG_RETENTION_HOURS": "1", "LOG_RETENTION_MINUTES": "2", "LOG_CLEANUP_POLICY": "compact,delete"}
    settings |= {"NUM_PARTITIONS": "4", "DELETE_TOPIC_ENABLE": "False", "UNCLEAN_LEADER_ELECTION_ENABLE": "true"}
    assert in_image(ONE | settings).config.broker_defaults.items() >= {
        ("log.retention.ms", "120000"),
        ("log.cleanup.policy", "compact,delete"),
        ("num.partitions", "4"),
        ("delete.topic.enable", "false"),
        ("unclean.leader.election.enable", "true"),
    }
    assert "log.retention.ms" not in in_image(ONE | {"LOG_RETENTION_HOURS": "-1"}).config.broker_defaults


@pytest.mark.parametrize(
    ("topic", "own", "without_setting", "with_a_day"),
    [
        ("orders", {}, 604_800_000, 86_400_000),
        ("orders", {"quorumlog.dedup.window.ms": "0"}, 604_800_000, 86_400_000),
        ("of-an-outbox", {"quorumlog.dedup.window.ms": "60000"}, -1, 86_400_000),
        ("dlq.hook", {"errors.deadletterqueue.group.enable": "true"}, -1, 86_400_000),
        ("audit", {}, -1, 86_400_000),
        ("audit", {"retention.ms": "5"}, 5, 5),
    ],
)
def test_kafkas_seven_days_apply_only_to_ordinary_topics(in_image, topic, own, without_setting, with_a_day):
    image = Image(cluster_id="", topic_configs=PersistentMap({topic: PersistentMap(own)}))

    def retention_ms(settings):
        defaults = {**in_image(ONE | settings).config.broker_defaults, AUDIT_TOPIC: "audit"}
        return effective_topic_config(image, topic, defaults).retention_ms

    assert retention_ms({}) == retention_ms({"LOG_RETENTION_HOURS": "168"}) == without_setting
    assert retention_ms({"LOG_RETENTION_HOURS": "24"}) == with_a_day


def test_a_setting_without_a_meaning_is_named_once_and_without_its_value(in_image):
    names = ("HEAP_OPTS", "NUM_IO_THREADS", "JMX_PORT", "SSL_KEYSTORE_PASSWORD", "SOCKET_SEND_BUFFER_BYTES", "TOPIC", "OPTS")
    text = "\n".join(in_image(ONE | dict.fromkeys(names, "secret")).messages)
    assert [text.count(f"KAFKA_{name}") for name in names] == [1] * len(names) and "secret" not in text


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        (ONE | {"PROCESS_ROLES": "controller"}, "KAFKA_PROCESS_ROLES: each node is also a broker"),
        (THREE | {"NODE_ID": "4"}, "KAFKA_PROCESS_ROLES: the role controller is for the voters"),
        (THREE | {"NODE_ID": ""}, "node.id is not set"),
        (ONE | {"BROKER_ID": "2"}, "KAFKA_NODE_ID: it differs from KAFKA_BROKER_ID"),
        (ONE | {"CONTROLLER_QUORUM_VOTERS": "1@a:1,2@b:1"}, "KAFKA_CONTROLLER_QUORUM_VOTERS: voters names 2 nodes"),
        (ONE | {"CONTROLLER_QUORUM_VOTERS": "", "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "other:9093"}, "needs the ids"),
        (ONE | {"CONTROLLER_QUORUM_VOTERS": "", "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "localhost:9094"}, "needs the ids"),
        (ONE | {"CONTROLLER_QUORUM_VOTERS": "", "PROCESS_ROLES": "broker"}, "this broker has no controller"),
        (ZOOKEEPER | {"BROKER_ID": "2"}, "KAFKA_ZOOKEEPER_CONNECT: .* several brokers"),
        (ZOOKEEPER | {"OFFSETS_TOPIC_REPLICATION_FACTOR": "3"}, "KAFKA_ZOOKEEPER_CONNECT: .* several brokers"),
        (THREE | {"LISTENER_SECURITY_PROTOCOL_MAP": "HOST:PLAINTEXT,CONTROLLER:SSL"}, "only by certificates"),
        (THREE | {"LISTENER_SECURITY_PROTOCOL_MAP": "HOST:PLAINTEXT,PLAINTEXT:SSL"}, "only by certificates"),
        (ONE | {"LISTENER_SECURITY_PROTOCOL_MAP": ""}, "KAFKA_LISTENERS: the listener HOST has no protocol"),
        (ONE | {"ADVERTISED_LISTENERS": "OTHER://a:1"}, "KAFKA_ADVERTISED_LISTENERS: OTHER is not among"),
        (ONE | {"ADVERTISED_LISTENERS": "HOST://_{HOSTNAME_COMMAND}:1"}, "no command is run"),
        (ONE | {"LOG_DIRS": "/a,/b"}, "KAFKA_LOG_DIRS: a node has one data directory"),
        (ONE | {"METADATA_LOG_DIR": "/elsewhere"}, "KAFKA_METADATA_LOG_DIR"),
        (ONE | {"AUTHORIZER_CLASS_NAME": "org.example.Opa"}, "KAFKA_AUTHORIZER_CLASS_NAME: a node runs no Java"),
        (ONE | {"PRINCIPAL_BUILDER_CLASS": "x"}, "KAFKA_PRINCIPAL_BUILDER_CLASS"),
        (ONE | {"AUTORIZER_CLASS_NAME": "x"}, "KAFKA_AUTORIZER_CLASS_NAME: a node does not know"),
        (ONE | {"MIN_INSYNC_REPLICA": "3"}, "KAFKA_MIN_INSYNC_REPLICA: a node does not know"),
        (ONE | {"TRANSACTION_STATE_LOG_MIN_ISR": "3"}, "min.insync.replicas also applies"),
        (ONE | {"REMOTE_LOG_STORAGE_SYSTEM_ENABLE": "true"}, "remote_storage_url"),
        (ONE | {"NUM_PARTITIONS": "many"}, r"expected int \(from KAFKA_NUM_PARTITIONS\)"),
        (ONE | {"LOG_CLEANUP_POLICY": "never"}, "KAFKA_LOG_CLEANUP_POLICY: "),
        (SASL | {"SASL_ENABLED_MECHANISMS": ""}, "would use GSSAPI"),
        (SASL, "offers PLAIN, but has no users"),
        (SASL | {"LISTENER_NAME_HOST_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-256"}, "give them the same"),
        (SASL | {"LISTENER_NAME_HOST_PLAIN_SASL_JAAS_CONFIG": "org.example.Ldap required;"}, "no Java plug-ins"),
        (TLS | {"SSL_CLIENT_AUTH": "required"}, "ssl.truststore.location is not set"),
        (TLS | {"LISTENER_NAME_HOST_SSL_CLIENT_AUTH": "required"}, "but PLAINTEXT has another"),
        (TLS | {"LISTENER_NAME_HOTS_SSL_CLIENT_AUTH": "required"}, "no listener has this name"),
        (TLS | {"SSL_ENABLED_PROTOCOLS": "TLSv1.3"}, "KAFKA_SSL_ENABLED_PROTOCOLS"),
        (TLS | {"SSL_CIPHER_SUITES": "x"}, "KAFKA_SSL_CIPHER_SUITES"),
    ],
)
def test_what_cannot_take_effect_is_refused_with_its_cause(in_image, settings, cause):
    with pytest.raises(ConfigError, match=cause):
        in_image(settings)


def test_a_secured_broker_opens_no_other_port(in_image):
    config = in_image(TLS).config
    assert (config.peer_listen, config.http_listen, config.allow_anonymous_peers) == ("127.0.0.1:9093", "127.0.0.1:9292", False)


def test_mounted_certificates_secure_the_nodes(in_image, tmp_path):
    write(tmp_path / "certs" / "ca.pem")
    config = in_image(TLS | {"CONTROLLER_QUORUM_VOTERS": THREE["CONTROLLER_QUORUM_VOTERS"]}).config
    assert (config.certs_dir, config.allow_anonymous_peers) == ("/certs", False)


def test_each_listener_has_its_own_users(in_image, tmp_path):
    login_file = write(
        tmp_path / "jaas.conf",
        f'// the brokers\nKafkaServer {{\n  {PLAIN_MODULE} /* x */\n  user_admin="a;}}//b";\n}};\n'
        f'Client {{ x.Y required user_z="1"; }};',
    )
    settings = {
        "OPTS": f"-Xmx1g -Djava.security.auth.login.config={login_file}",
        "LISTENER_NAME_HOST_PLAIN_SASL_JAAS_CONFIG": f'{PLAIN_MODULE} username="x" password="y" user_bob="b:c";',
    }
    users = parse_plain_users(in_image(SASL | settings).config.sasl_plain_users)
    assert users == {"PLAINTEXT": {"admin": "a;}//b"}, "HOST": {"bob": "b:c"}}


def test_bitnamis_users_log_in_with_plain_and_scram(in_image, tmp_path):
    passwords = write(tmp_path / "passwords", "1,2\n")
    loaded = in_image(
        SASL | {"SASL_ENABLED_MECHANISMS": ""}, "KAFKA_CFG_", KAFKA_CLIENT_USERS="a,b", KAFKA_CLIENT_PASSWORDS_FILE=passwords
    )
    assert parse_plain_users(loaded.config.sasl_plain_users) == {"": {"a": "1", "b": "2"}}
    assert [change.user for change in parse_users(loaded.first_users).changes] == ["a", "a", "b", "b"]


def test_the_data_goes_into_the_mounted_volume(in_image, tmp_path, monkeypatch):
    assert in_image(ONE).config.data_dir == f"{tmp_path}/var/lib/quorumlog"
    mounts = {tmp_path / "bitnami"}
    monkeypatch.setattr(os.path, "ismount", lambda path: path in mounts)
    assert in_image(ONE).config.data_dir == f"{tmp_path}/bitnami/kafka/data"
    assert "is in no volume" in "".join(in_image(ONE | {"LOG_DIRS": "/data"}).messages)
    mounts.add(tmp_path / "var/lib/kafka/data")
    with pytest.raises(ConfigError, match="the data could be in"):
        in_image(ONE)


def test_the_own_settings_win(in_image):
    config = in_image(
        ONE | {"NUM_PARTITIONS": "2", "LOG_DIRS": "/a"}, QUORUMLOG_NUM_PARTITIONS="3", QUORUMLOG_DATA_DIR="/b"
    ).config
    assert (config.num_partitions, config.data_dir) == (3, "/b")


def test_a_node_with_complete_settings_of_its_own_behaves_as_without_kafkas():
    loaded = load(environment=OWN | {"KAFKA_NUM_PARTITIONS": "9", "KAFKA_TOPIC": "a", "KAFKA_PORT": "tcp://10.0.0.1:9092"})
    assert loaded.config == load_config(environment=OWN)
    assert loaded.messages == [
        "the node's own settings are complete, so it reads none of Kafka's: KAFKA_NUM_PARTITIONS (use QUORUMLOG_NUM_PARTITIONS)"
    ]


def test_variables_override_the_file_and_the_printed_toml_is_equivalent(tmp_path):
    file = write(tmp_path / "server.properties", "node.id = 0\nlog.dirs=/d\nnum.partitions=2\nlog.retention.hours=5\n")
    loaded = load(file=file, environment={"KAFKA_NUM_PARTITIONS": "4"})
    assert (loaded.config.node_id, loaded.config.num_partitions) == (0, 4)
    assert load_config(file=write(tmp_path / "node.toml", as_toml(loaded)), environment={}) == loaded.config


def test_the_printed_toml_has_no_secret(in_image):
    text = as_toml(in_image(TLS | {"SSL_KEYSTORE_PASSWORD": "hunter2"}))
    assert "hunter2" not in text and "QUORUMLOG_TLS_KEY_STORE_PASSWORD" in text and tomllib.loads(text)["tls_key_file"]


@pytest.mark.parametrize("marker", ["meta.properties", "kafka-logs-1/meta.properties"])
@pytest.mark.parametrize("create", [False, True])
def test_kafkas_data_is_not_touched(tmp_path, marker, create):
    write(tmp_path / "data" / marker)
    before = [(path, path.stat().st_mode) for path in tmp_path.rglob("*")]
    with (
        pytest.raises(StorageError, match=r"data of Apache Kafka.*migration"),
        open_storage(str(tmp_path / "data"), create=create),
    ):
        pass
    assert [(path, path.stat().st_mode) for path in tmp_path.rglob("*")] == before


def test_the_command_prints_the_settings_and_does_not_start(tmp_path):
    file = write(tmp_path / "server.properties", f"log.dirs={tmp_path}/data\n")
    result = CliRunner().invoke(commands.run_command, ["--config", file, "--format=new-cluster", "--print-config"])
    assert tomllib.loads(result.output)["data_dir"] == f"{tmp_path}/data" and not (tmp_path / "data").exists()


def test_a_stray_variable_of_bitnamis_image_brings_none_of_its_defaults(in_image):
    stray = {"ALLOW_PLAINTEXT_LISTENER": "yes"}
    assert not in_image(SASL | {"SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512"}, **stray).first_users
    assert in_image(ZOOKEEPER, **stray).config.kafka_listen == "PLAINTEXT://0.0.0.0:29092"
    assert in_image(TLS, **stray).config.tls_client_auth == "none"


def test_a_jaas_file_can_quote_names_but_not_refer_to_properties(in_image, tmp_path):
    def with_options(options):
        file = write(tmp_path / "jaas.conf", f"KafkaServer {{ {PLAIN_MODULE} {options}; }};")
        return in_image(SASL | {"OPTS": f"-Djava.security.auth.login.config=file:{file}"})

    assert with_options('"user_a@b.c"="1" user_a$b="2"').config.sasl_plain_users == "a@b.c:1\na$b:2"
    with pytest.raises(ConfigError, match="refers to a property"):
        with_options('user_a="${PASSWORD}"')


def test_a_broker_listens_for_nodes_only_where_it_would_for_brokers(in_image):
    settings = THREE | {"NODE_ID": "4", "PROCESS_ROLES": "broker", "LISTENERS": "PLAINTEXT://10.0.0.4:19092,HOST://10.0.0.4:9092"}
    config = in_image(settings | {"LISTENER_NAME_CONTROLLER_SASL_ENABLED_MECHANISMS": "PLAIN"}).config
    assert (config.peer_listen, config.http_listen) == ("10.0.0.4:19192", "127.0.0.1:9292")


def test_an_empty_cleanup_policy_keeps_all_records(in_image):
    assert in_image(ONE | {"LOG_CLEANUP_POLICY": ""}).config.broker_defaults["log.cleanup.policy"] == ""


def test_a_volume_at_tmp_gets_kafkas_default_directory(in_image, tmp_path, monkeypatch):
    monkeypatch.setattr(os.path, "ismount", lambda path: path == tmp_path / "tmp")
    assert in_image(ONE).config.data_dir == f"{tmp_path}/tmp/kafka-logs"


def test_a_url_with_a_login_is_not_printed():
    assert "hunter2" not in as_toml(load(environment=OWN | {"QUORUMLOG_OAUTH_KEYS": "https://a:hunter2@127.0.0.1/keys"}))


def test_a_cluster_follows_the_translated_defaults():
    with Cluster(nodes=1, settings={"broker_settings": "log.retention.ms=5000", "delete_topics": "false"}) as cluster:
        cluster.create_topic("orders")
        with Admin(cluster.bootstrap_servers) as admin:
            assert admin.configs.describe(Resource.topic("orders"))["retention.ms"].value == "5000"
            with pytest.raises(AdminError, match=r"delete\.topic\.enable is false"):
                admin.topics.delete("orders")


def test_seven_days_that_are_chosen_on_another_node_apply_to_all_topics():
    image = Image(cluster_id="", topic_configs=PersistentMap({"events": PersistentMap({"quorumlog.dedup.window.ms": "1"})}))
    assert effective_topic_config(image, "events", {"log.retention.ms": "604800000"}).retention_ms == 604_800_000
