"""Tests that configuration files are read alike in any encoding and line ending, and that errors name the line."""

import pytest

from quorumlog.admin import InvalidInput, Security
from quorumlog.admin.settings.choice import PropertySource, choose, read_file
from quorumlog.admin.settings.profiles import Profiles
from quorumlog.admin.settings.servers import without_secrets
from quorumlog.checker.history import read_history
from quorumlog.connect.cdc.config import read_config
from quorumlog.host.properties import parse_properties
from quorumlog.local.hosting.plan import plan_nodes, read_host_file
from quorumlog.local.layout import LocalClusterError
from quorumlog.node.config import ConfigError, load_config

NODE = 'node_id = 1\ncluster_id = "shop"\nvoters = "1@127.0.0.1:19192"\ndata_dir = "/d"\n'
HOST = 'cluster_id = "shop"\nhost = "127.0.0.1"\nnode_ids = [1]\ndata_dir = "~/d"\n'
CLIENT = "security.protocol=SASL_SSL\nsasl.username=zoë\nsasl.password=hunter2\n"
LOGIN = "security.protocol=SASL_SSL\nsasl.jaas.config=org.example.ScramLoginModule "


@pytest.fixture
def saved(tmp_path):
    def save(text, encoding="utf-8"):
        (tmp_path / "f").write_bytes(text.encode(encoding))
        return tmp_path / "f"

    return save


def node_config(path, **others):
    return load_config(file=str(path), **{"environment": {}} | others)


def security_in(path):
    return choose("a:1", are_given=True, source=PropertySource(str(path), is_option=True)).security


@pytest.mark.parametrize(
    ("read", "text"),
    [
        (node_config, NODE),
        (read_host_file, HOST),
        (read_file, CLIENT),
        (Profiles.load, 'current = "a"\n[profiles.a]\n"sasl.username" = "zoë"\n'),
        (read_history, '{"process": 9, "invoked": 1, "kind": "assign", "outcome": "ok", "keys": ["a-0"]}\n' * 2),
        (read_config, 'name = "shop"\ntables = ["a.b"]\ndatabase = "postgresql://localhost/shop"\n'),
    ],
)
def test_a_file_is_read_alike_however_it_was_saved(saved, read, text):
    clean = read(saved(text))
    for end in ("\r\n", "\r", " \n\n"):
        assert read(saved(text.replace("\n", end), "utf-8-sig")) == clean
    for encoding in ("utf-16", "utf-16-be", "utf-32"):
        with pytest.raises(Exception, match=r"line 1: .*save the file as UTF-8"):
            read(saved(text, encoding))


def test_settings_can_be_lists_where_they_have_several_values(saved):
    config = node_config(saved(f'{NODE}super_users = ["User:a", "User:b"]\n'))
    assert config.super_users == "User:a;User:b"
    with pytest.raises(ConfigError, match=r"f, line 4: data_dir is \['/a', '/b'\]; expected one path"):
        node_config(saved(NODE.replace('"/d"', '["/a", "/b"]')))


def test_a_list_as_a_name_is_refused(saved):
    with pytest.raises(ConfigError, match="line 5: rack is a list"):
        node_config(saved(f'{NODE}rack = ["a"]\n'))


def test_variables_may_have_blanks_and_capitals_and_are_named_in_errors(saved):
    variables = {"QUORUMLOG_RACK": "a\r", "QUORUMLOG_LOG_LEVEL": "DEBUG ", "QUORUMLOG_HTTP_TLS": "False\r"}
    config = node_config(saved(NODE), environment=variables)
    assert (config.rack, config.log_level, config.http_tls) == ("a", "debug", False)
    with pytest.raises(ConfigError, match=r"node_id is 'one'; expected int \(from QUORUMLOG_NODE_ID\)"):
        node_config(saved(NODE), environment={"QUORUMLOG_NODE_ID": "one"})


def test_a_data_dir_in_a_host_file_expands_the_tilde_and_must_be_one_path(saved, monkeypatch):
    monkeypatch.setenv("HOME", "/home/ann")
    (node,) = plan_nodes(read_host_file(saved(f'{HOST}[nodes.1]\ndata_dir = "~/e"\n')))
    assert str(node.config_file) == "/home/ann/d/node-1.toml" and "--data-dir=/home/ann/e" in node.format_arguments
    with pytest.raises(LocalClusterError, match="expected one path"):
        plan_nodes(read_host_file(saved(f'{HOST}[nodes.1]\ndata_dir = ["/a", "/b"]\n')))


def test_a_profile_can_be_written_by_hand(saved):
    profiles = Profiles.load(saved('[profiles.a]\nbootstrap.servers = ["a:1", "b:2"]\n'))
    assert profiles.get("a") == {"bootstrap.servers": "a:1,b:2"}


@pytest.mark.parametrize(
    "text",
    [
        f"{LOGIN}required username='zoë' password='hunter2' ;  \n",
        f'{LOGIN}REQUIRED \\ \n  username="zo\\u00eb" /* old: "x" */ \\\n  password=hunter2; // the rest\n',
        f"{CLIENT}client.id=ops\nssl.protocol=TLSv1.3\nssl.keystore.password=x\nadmin.bootstrap.servers=b:1\n",
    ],
)
def test_properties_are_read_as_kafka_reads_them(saved, text):
    assert security_in(saved(text)) == Security("SASL_SSL", user="zoë", password="hunter2")


def test_a_delegation_token_is_recognized(saved):
    assert security_in(saved(f'{LOGIN}required username="a" password="b//c" tokenauth="true";')) == Security(
        "SASL_SSL", user="a", password="b//c", is_token=True
    )


def test_only_a_clear_value_turns_host_verification_off(saved):
    line = CLIENT + "ssl.endpoint.identification.algorithm={}\n"
    verified = [security_in(saved(line.format(value))).verifies_host for value in ("HTTPS ", "", "none")]
    assert verified == [True, False, False]
    for value in ("htps", "true", '"https"'):
        with pytest.raises(InvalidInput, match=r"f, line 4: ssl\.endpoint\.identification\.algorithm is"):
            security_in(saved(line.format(value)))


@pytest.mark.parametrize(
    "text",
    [
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nhunter2\n",
        "ssl.ca.location=-----BEGIN PRIVATE KEY----- hunter2\n",
        "sasl.pasword=hunter2\n",
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.client.id=a\nsasl.oauthbearer.token.endpoint.url=https://a:hunter2@b\n",
    ],
)
def test_errors_repeat_no_secret(saved, text):
    with pytest.raises(InvalidInput, match="f, line") as caught:
        security_in(saved(text))
    assert "hunter2" not in str(caught.value)


def test_shown_properties_have_no_secret():
    urls = "https://a:hunter2@b,http://c,https://a:hun,ter2/@d"
    shown = without_secrets({"schema.registry.url": urls, "sasl.jaas.config": "hunter2", "other": "hunter2"})
    assert list(shown.values()) == ["https://(hidden)@b,http://c,https://(hidden)@d", "(hidden)", "(hidden)"]


@pytest.mark.parametrize(
    ("written", "password"), [("a \t", "a"), ("a\\  ", "a "), ("\\ a", " a"), ("a\\u0020", "a "), ("a\\\\ ", "a\\")]
)
def test_only_escaped_blanks_belong_to_a_password(written, password):
    assert parse_properties(f"sasl.password = {written}\n") == {"sasl.password": password}
