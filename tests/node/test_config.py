"""Tests of the sources, precedence and validation of a node's settings."""

import re
from pathlib import Path

import pytest

from quorumlog.node.config import ConfigError, load_config, parse_voters
from quorumlog.node.config.risks import unusable_values

LEAST = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@127.0.0.1:1"}


def test_arguments_override_the_environment_and_the_file(tmp_path: Path) -> None:
    """Arguments override the environment, which overrides the config file, which overrides the defaults."""
    file = tmp_path / "node.toml"
    file.write_text("num_partitions = 2\nsession_timeout_ms = 3000\nrack = 'file'\n")
    environment = {"QUORUMLOG_NUM_PARTITIONS": "3", "QUORUMLOG_RACK": "environment"}
    config = load_config(file=str(file), environment=environment, overrides=LEAST | {"rack": "argument"})
    assert (config.num_partitions, config.session_timeout_ms, config.rack) == (3, 3000, "argument")
    assert config.heartbeat_interval_ms == 300


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ({"sesion_timeout_ms": "1"}, "unknown setting 'sesion_timeout_ms'; did you mean 'session_timeout_ms'"),
        ({"x": "1"}, "unknown setting 'x'; known are"),
        ({"session_timeout_ms": "soon"}, "session_timeout_ms is 'soon'; expected int"),
        ({"session_timeout_ms": "5"}, "session_timeout_ms is 5; the least allowed is 200"),
        ({"flush_policy": "never"}, "allowed are fsync, os"),
        ({"auto_create_topics": "perhaps"}, "auto_create_topics is 'perhaps'; expected bool"),
        ({"kafka_listen": "nowhere"}, "kafka_listen is 'nowhere'; expected host:port"),
        ({"otlp_endpoint": "collector:4317"}, "otlp_endpoint is .collector:4317.; expected http://HOST:PORT"),
        ({"voters": "1@a:1,2@b:2"}, "voters names 2 nodes"),
        ({"voters": "1@a:1,1@b:2,3@c:3"}, "voters names node 1 twice"),
        ({"voters": ""}, "voters names 0 nodes"),
        ({"election_timeout_max_ms": "400"}, "must be more than election_timeout_min_ms"),
        ({"heartbeat_interval_ms": "1500"}, "at least twice heartbeat_interval_ms"),
        ({"request_bytes_max": "200000000"}, "the most allowed is 132120576, which nodes can send each other"),
    ],
)
def test_a_wrong_setting_is_named(setting: dict[str, str], message: str) -> None:
    """The error for an invalid setting names the setting, its value and the allowed values."""
    with pytest.raises(ConfigError, match=message.replace("(", r"\(")):
        load_config(environment={}, overrides=LEAST | setting)


def test_a_missing_setting_is_named() -> None:
    """Loading a configuration without `node_id` fails with an error that names the setting."""
    with pytest.raises(ConfigError, match="node_id is not set"):
        load_config(environment={}, overrides={name: value for name, value in LEAST.items() if name != "node_id"})


def test_a_file_that_is_not_toml_is_named(tmp_path: Path) -> None:
    """A config file with invalid TOML fails with an error that names the file."""
    file = tmp_path / "node.toml"
    file.write_text("node_id 1")
    with pytest.raises(ConfigError, match=r"node\.toml is not TOML"):
        load_config(file=str(file), environment={}, overrides=LEAST)


def test_voters_are_read_in_order() -> None:
    """`parse_voters` keeps the order of the voters, and strips the brackets from IPv6 hosts."""
    voters = parse_voters("3@c:3, 1@[::1]:1,2@b:2")
    assert list(voters) == [3, 1, 2]
    assert voters[1].host == "::1"
    assert [str(address) for address in voters.values()] == ["c:3", "[::1]:1", "b:2"]


@pytest.mark.parametrize("text", ["1@a:²", "²@a:1"])
def test_a_superscript_is_no_number(text: str) -> None:
    with pytest.raises(ConfigError, match="expected"):
        parse_voters(text)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"sasl_mechanisms": "GSSAPI"}, "sasl_mechanisms has 'GSSAPI'; allowed are SCRAM-SHA-256"),
        (
            {"sasl_mechanisms": "PLAIN", "kafka_listen": "SASL_PLAINTEXT://10.0.0.1:9092"},
            "in the clear: use SASL_SSL, remove PLAIN",
        ),
        ({"sasl_mechanisms": "OAUTHBEARER"}, "set oauth_keys"),
        ({"super_users": "User:alice, User:bob"}, "write semicolons between the principals"),
        ({"super_users": "user:alice"}, "did you mean User:alice?"),
        ({"sasl_mechanisms": "OAUTHBEARER", "oauth_keys": "http://id.example/keys"}, "expected an https URL"),
        (
            {"sasl_mechanisms": "OAUTHBEARER", "oauth_keys": "https://id.example/keys", "oauth_issuer": "x"},
            "oauth_audience is not set",
        ),
    ],
)
def test_unsafe_authentication_settings_are_refused(settings: dict[str, str], message: str) -> None:
    """Authentication settings that are invalid, expose passwords or accept foreign tokens are refused at startup."""
    with pytest.raises(ConfigError, match=re.escape(message)):
        load_config(environment={}, overrides=LEAST | settings)


def test_a_listener_with_tls_needs_its_files() -> None:
    """An incomplete TLS configuration is refused with an error that names the missing setting.

    A listener on a network must require client certificates, unless anonymous access is allowed.
    """
    needed = {**LEAST, "kafka_listen": "SSL://127.0.0.1:1"}
    with pytest.raises(ConfigError, match="SSL uses SSL, and needs tls_certificate_file, tls_key_file"):
        load_config(environment={}, overrides=needed)
    files = {"tls_certificate_file": "c", "tls_key_file": "k"}
    load_config(environment={}, overrides=needed | files)
    with pytest.raises(ConfigError, match="needs tls_ca_file"):
        load_config(environment={}, overrides=needed | files | {"tls_client_auth": "required"})
    with pytest.raises(ConfigError, match="does not authenticate its clients"):
        load_config(environment={}, overrides=needed | files | {"kafka_listen": "SSL://10.0.0.1:1"})
    with pytest.raises(ConfigError, match="tls_principal_mapping_rules"):
        load_config(environment={}, overrides=needed | files | {"tls_principal_mapping_rules": "RULE"})


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"kafka_listen": "0.0.0.0:9092", "kafka_advertised": "node-1:9092"}, "allow_anonymous_network_access"),
        ({"kafka_listen": "0.0.0.0:9092", "allow_anonymous_network_access": "true"}, "kafka_advertised"),
    ],
)
def test_a_risk_is_refused(settings: dict[str, str], named: str) -> None:
    with pytest.raises(ConfigError, match=named):
        load_config(environment={}, overrides=LEAST | settings)


@pytest.mark.parametrize(
    ("key", "advice"),
    [
        ("auto.create.topics.enable", "'auto_create_topics'"),
        ('"advertised.listeners"', "'kafka_advertised'"),
        ("super.users", "'super_users'"),
        ("log.retention.hours", "--all-brokers"),
    ],
)
def test_a_kafka_setting_name_is_refused_with_our_equivalent(tmp_path, key, advice):
    (file := tmp_path / "node.toml").write_text(f"node_id = 1\n{key} = 1\n")
    name = key.strip('"')
    with pytest.raises(ConfigError, match=f"line 2: unknown setting '{name}'; .*{advice}"):
        load_config(file=str(file), environment={})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("num_partitions", 10_001),
        ("offsets_topic_num_partitions", 10_001),
        ("transaction_state_log_num_partitions", 10_001),
        ("default_replication_factor", 1 << 15),
        ("transaction_state_log_replication_factor", 1 << 15),
        ("group_max_session_timeout_ms", 5000),
        ("group_min_session_timeout_ms", 1 << 30),
    ],
)
def test_a_value_that_disables_one_function_gets_a_warning(name, value):
    [warning] = unusable_values(load_config(environment={}, overrides=LEAST | {name: str(value)}))
    assert name in warning
