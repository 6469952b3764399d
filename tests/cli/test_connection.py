"""Tests of how a command gets its cluster address and credentials from properties, the environment and profiles."""

import stat
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from quorumlog.admin.settings.choice import PropertySource, choose, combined, read_file
from quorumlog.admin.settings.profiles import Profiles, default_path
from quorumlog.admin.settings.properties import PropertyError, parse_login
from quorumlog.admin.settings.servers import Security, canonical, librdkafka_settings, read_security
from quorumlog.cli.options import connection_option
from quorumlog.host.properties import parse_properties
from tests.cli.conftest import Run

JAVA = r"""
# how Kafka's own tools take it
security.protocol=SASL_PLAINTEXT
sasl.mechanism = SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="alice" \
    password="a\\"b=c;";
"""
LIBRDKAFKA = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanisms": "SCRAM-SHA-256",
    "sasl.username": "alice",
    "sasl.password": 'a"b=c;',
}


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("QUORUMLOG_USER", "QUORUMLOG_PASSWORD", "QUORUMLOG_PROFILE", "QUORUMLOG_COMMAND_CONFIG"):
        monkeypatch.delenv(name, raising=False)


def test_properties_are_parsed_as_in_java() -> None:
    """Separators, comments, continued lines and escapes are read as java.util.Properties reads them."""
    text = "! no\n\n a=1\nb : 2\nc 3\nd\\=e=\\u0041\\tb\nf=x\\\\\ng=h\\\n  i\nempty\n"
    assert parse_properties(text) == {"a": "1", "b": "2", "c": "3", "d=e": "A\tb", "f": "x\\", "g": "hi", "empty": ""}


def test_java_and_librdkafka_property_names_are_equivalent() -> None:
    """A properties file for Kafka's Java tools and the equivalent librdkafka settings give the same security settings."""
    expected = Security(protocol="SASL_PLAINTEXT", mechanism="SCRAM-SHA-256", user="alice", password='a"b=c;')
    assert read_security(canonical(parse_properties(JAVA))) == expected
    assert read_security(canonical(LIBRDKAFKA)) == expected
    assert librdkafka_settings(expected)["sasl.password"] == 'a"b=c;'


@pytest.mark.parametrize(
    ("properties", "named"),
    [
        ({"sasl.mechanism": "GSSAPI", "sasl.username": "a", "sasl.password": "hunter2"}, "SCRAM-SHA-512"),
        ({"security.protocol": "SSLv3"}, "SASL_SSL"),
        ({"ssl.truststore.type": "JKS"}, "PEM"),
        ({"ssl.truststore.password": "hunter2"}, "ssl.truststore.location"),
        ({"security.protocol": "SASL_SSL", "sasl.username": "a"}, "sasl.password"),
        ({"ssl.ca.location": "/nowhere.pem"}, "/nowhere.pem"),
        ({"sasl.jaas.config": 'Module required username=a password="hunter2'}, "sasl.jaas.config"),
    ],
)
def test_unusable_security_properties_are_explained(properties: dict[str, str], named: str) -> None:
    """The error for an unsupported or incomplete security property says what is needed, and reveals no password."""
    with pytest.raises(PropertyError, match=named) as caught:
        read_security(canonical(properties))
    assert "hunter2" not in str(caught.value)


def test_jaas_values_may_be_unquoted() -> None:
    """A JAAS login line may have values without quotes, as in Java."""
    assert parse_login("M required username=a tokenauth=true;") == {
        "username": "a",
        "tokenauth": "true",
    }


def test_credentials_are_not_sent_in_the_clear_by_default() -> None:
    """If a user name is given without `security.protocol`, the protocol defaults to SASL_SSL."""
    assert read_security({"sasl.username": "a", "sasl.password": "b"}).protocol == "SASL_SSL"
    assert read_security({}).protocol == "PLAINTEXT"


def test_options_override_the_environment_which_overrides_a_profile() -> None:
    """Credentials from options override environment variables, which override those of a profile."""
    named, environment = {"sasl.username": "named"}, {"QUORUMLOG_USER": "environment", "QUORUMLOG_PASSWORD": "x"}
    assert combined(named, True, environment) == {"sasl.username": "named", "sasl.password": "x"}
    assert combined(named, False, environment) == {"sasl.username": "environment", "sasl.password": "x"}


def test_the_profile_in_use_is_for_its_own_cluster(run: Run) -> None:
    """The current profile's credentials are sent to another address only if the user selects the profile explicitly."""
    properties = ("bootstrap.servers=prod:9092", "security.protocol=SASL_PLAINTEXT", "sasl.username=alice")
    made = run("profile", "alter", "prod", *properties, "--password", text="secret\n")
    assert made.exit_code == 0 and "secret" not in made.output, made.output
    assert choose("127.0.0.1:19092", are_given=False, source=None).addresses == "127.0.0.1:19092"
    assert run("profile", "use", "prod").exit_code == 0
    implied = choose("127.0.0.1:19092", are_given=False, source=None)
    assert (implied.addresses, implied.security.password) == ("prod:9092", "secret")
    assert choose("other:9092", are_given=True, source=None).security == Security()
    named = choose("other:9092", are_given=True, source=PropertySource("prod", is_option=True, is_profile=True))
    assert (named.addresses, named.security.user) == ("other:9092", "alice")


def test_an_option_with_addresses_overrides_the_cluster_of_the_environment(run: Run, tmp_path: Path) -> None:
    """The command goes to the cluster that the option names, and neither cluster gets the credentials of the other."""

    @click.command()
    @connection_option
    def show(bootstrap_servers):
        click.echo(f"{bootstrap_servers.addresses} {bootstrap_servers.security.user}")

    def chosen(*words, **variables):
        exported = {"QUORUMLOG_BOOTSTRAP_SERVER": "a:1", "QUORUMLOG_USER": "ann", "QUORUMLOG_PASSWORD": "x", **variables}
        result = CliRunner().invoke(show, [*map(str, words)], env=exported)
        return result.stdout.split() or str(result.exception)

    assert run("profile", "create", "b", "bootstrap.servers=b:1").exit_code == 0
    (file := tmp_path / "b.properties").write_text(f"bootstrap.servers=b:1\n{JAVA}")
    (login := tmp_path / "login.properties").write_text(JAVA)
    assert chosen("--profile", "b") == ["b:1"]
    assert chosen("--command-config", file) == ["b:1", "alice"]
    assert chosen("--command-config", login) == ["a:1", "alice"]
    assert chosen("--profile", "b", QUORUMLOG_BOOTSTRAP_SERVER="b:2,b:1") == ["b:1", "ann"]
    assert chosen("--command-config", file, "-b", "b:2") == ["b:2", "alice"]
    assert "two clusters could be meant" in chosen(QUORUMLOG_PROFILE="b")


def test_profiles_are_private(run: Run, tmp_path: Path) -> None:
    """The profiles file is readable only by its owner, and `profile describe` and `profile list` hide the password."""
    properties = tmp_path / "client.properties"
    properties.write_text(JAVA)
    assert run("profile", "alter", "a", "--file", properties).exit_code == 0
    assert stat.S_IMODE(default_path().stat().st_mode) == 0o600
    assert Profiles.load().get("a")["sasl.password"] == read_file(properties)["sasl.password"] == 'a"b=c;'
    shown = run("profile", "describe", "a").output + run("profile", "list").output
    assert "alice" in shown and "b=c" not in shown
    assert "did you mean 'a'" in run("profile", "use", "aa").output
    assert run("profile", "delete", "a").exit_code == 0 and not Profiles.load().by_name


def test_a_misspelled_property_ends_the_command(run: Run, tmp_path: Path) -> None:
    """A misspelled client property fails the command, with its line number and the closest valid name."""
    properties = tmp_path / "client.properties"
    properties.write_text("client.id=ops\nsecurity.protcol=SSL\n")
    result = run("topics", "list", "--command-config", properties)
    assert (
        result.exit_code == 1
        and "line 2: unknown property 'security.protcol'; did you mean 'security.protocol'?" in result.output
    )


@pytest.mark.parametrize("servers", ["localhost", "localhost:", "localhost:0", "localhost:9092,,", "http://localhost:9092", ""])
def test_wrong_addresses_are_wrong_usage(run: Run, servers: str) -> None:
    """A bootstrap address that is not HOST:PORT is a usage error."""
    result = run("topics", "list", "--bootstrap-server", servers)
    assert result.exit_code == 2 and "HOST:PORT" in result.output
