"""The conventions of Kafka's container images: variables that are no broker settings, and files at fixed paths.

apache/kafka, cp-kafka   key stores and their passwords are in /etc/kafka/secrets; the listeners follow the advertised ones
bitnami/kafka            KAFKA_CFG_*; users, key stores and passwords have variables of their own, and defaults
"""

import os
import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from quorumlog.host.text import TextError, read_text

from ..address import ConfigError
from .given import BITNAMI_PREFIX, Given, GivenSettings

IN_IMAGE = "QUORUMLOG_IN_IMAGE"  # the Dockerfile sets it
OWN_VOLUME = "/var/lib/quorumlog"
OWN_CERTIFICATES = "/certs"
# The Dockerfile's values for a node of our own. They are not the user's choice, and so do not override Kafka's settings.
IMAGE_DEFAULTS = {"data_dir": OWN_VOLUME, "certs_dir": OWN_CERTIFICATES, "http_listen": "0.0.0.0:9292"}
SECRETS = "/etc/kafka/secrets"
BITNAMI_CONFIG = ("/opt/bitnami/kafka/config", "/bitnami/kafka/config")
PROPERTIES_FILES = (
    "/mnt/shared/config/server.properties",
    *(f"{folder}/server.properties" for folder in BITNAMI_CONFIG),
    *(f"{folder}/kraft/server.properties" for folder in ("/opt/kafka/config", "/etc/kafka")),
    *(f"{folder}/server.properties" for folder in ("/opt/kafka/config", "/etc/kafka/docker", "/etc/kafka")),
    "/etc/kafka/kafka.properties",
)
BITNAMI_VARIABLES = ("ALLOW_PLAINTEXT_LISTENER", "KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLIENT_USERS")
BITNAMI_SCRIPTS = "/docker-entrypoint-initdb.d"
BITNAMI = "the default of Bitnami's image"
LOGIN_FILE_OPTION = re.compile(r"""-Djava\.security\.auth\.login\.config==?["']?(?:file:(?://)?)?([^\s"']+)""")
LOGIN_FILE = "java.security.auth.login.config"
KEY_FILE = "ssl.keystore.key.location"  # only Bitnami has the key and the certificate in two files


@dataclass(frozen=True, slots=True)
class Machine:
    """What the translation needs to know of the machine. Tests give it another `root`."""

    is_image: bool = False
    hostname: str = field(default_factory=socket.gethostname)
    root: Path = Path("/")

    def path(self, name: str) -> Path:
        """Return where one of the images' fixed paths is."""
        return self.root / name.lstrip("/")

    def first_file(self, *names: str) -> str | None:
        """Return the first of these fixed paths that exists. Outside the image, they are not ours, and it is None."""
        paths = map(self.path, names) if self.is_image else ()
        return next((str(path) for path in paths if os.path.lexists(path)), None)


def is_for_bitnami(variables: Mapping[str, str]) -> bool:
    return any(name.startswith(BITNAMI_PREFIX) or name in BITNAMI_VARIABLES for name in variables)


def has_bitnamis_listeners(given: GivenSettings) -> bool:
    """Return whether the listeners come from KAFKA_CFG_*. A stray variable of that image must not bring its defaults."""
    settings = map(given.peek, ("listeners", "listener.security.protocol.map"))
    return any(setting.source.startswith(BITNAMI_PREFIX) for setting in settings if setting)


def expand_conventions(given: GivenSettings, variables: Mapping[str, str], machine: Machine, *, has_file: bool) -> None:
    """Add the ordinary settings that the scripts of Kafka's images would derive. Raises ConfigError."""
    for _, setting in given.remaining():
        if re.search(r"_\{\w+_COMMAND\}", setting.value):
            raise setting.refused("no command is run to compute a value; write the value itself")
    for options in (Given(variables.get("EXTRA_ARGS", ""), "EXTRA_ARGS"), given.peek("opts")):
        if options is not None and (match := LOGIN_FILE_OPTION.search(options.value)):
            given.take("opts")
            given.set(LOGIN_FILE, Given(match[1], options.source))
    _expand_secrets(given, machine)
    if is_for_bitnami(variables):
        _expand_bitnami(given, machine)
    advertised = given.peek("advertised.listeners")
    if advertised is not None and not has_file and not advertised.source.startswith(BITNAMI_PREFIX):
        on_all_addresses = re.sub(r"://[^,]*:(\d+)", r"://:\1", advertised.value)
        given.set_default("listeners", Given(on_all_addresses, advertised.source))


def _expand_secrets(given: GivenSettings, machine: Machine) -> None:
    for store in ("keystore", "truststore"):
        if name := given.take(f"ssl.{store}.filename"):
            given.set(f"ssl.{store}.location", Given(str(machine.path(SECRETS) / name.value), name.source))
    for secret in ("keystore", "truststore", "key"):
        if name := given.take(f"ssl.{secret}.credentials"):
            given.set(f"ssl.{secret}.password", _content(machine.path(SECRETS) / name.value, name))


def _content(path: Path, name: Given) -> Given:
    """Return the content of the file that a setting names, as a shell would substitute it. Raises ConfigError."""
    try:
        return Given(read_text(path).rstrip("\n"), name.source)
    except TextError as error:
        raise name.refused(str(error)) from error


def _expand_bitnami(given: GivenSettings, machine: Machine) -> None:
    for secret in ("client.users", "client.passwords", "inter.broker.password", "controller.password", "certificate.password"):
        if name := given.take(f"{secret}.file"):
            given.set(secret, _content(Path(name.value), name))
    if (scripts := machine.first_file(BITNAMI_SCRIPTS)) and any(Path(scripts).glob("*")):
        raise ConfigError(f"{scripts}: the image runs no scripts at its start; use an init container, or QUORUMLOG_APPLY")
    if login_file := machine.first_file(*(f"{folder}/kafka_jaas.conf" for folder in BITNAMI_CONFIG)):
        given.set_default(LOGIN_FILE, Given(login_file, login_file))
    listeners = " ".join(setting.value for setting in map(given.peek, ("listeners", "listener.security.protocol.map")) if setting)
    if "SASL_" in listeners.upper() and (has_bitnamis_listeners(given) or "client.users" in given):
        given.set_default("sasl.enabled.mechanisms", Given("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", BITNAMI))
    if "SSL" in listeners.upper():
        _expand_bitnami_tls(given, machine)


def _expand_bitnami_tls(given: GivenSettings, machine: Machine) -> None:
    def set_file(setting: str, name: str) -> None:
        if path := machine.first_file(*(f"{folder}/certs/{name}" for folder in BITNAMI_CONFIG)):
            given.set_default(setting, Given(path, path))

    store_type = given.take("tls.type")
    ending = "pem" if store_type and store_type.value.upper() == "PEM" else "jks"
    if truststore := given.take("tls.truststore.file"):
        given.set_default("ssl.truststore.location", truststore)
    if ending == "pem" and "ssl.keystore.location" not in given:
        set_file(KEY_FILE, "kafka.keystore.key")
    set_file("ssl.keystore.location", f"kafka.keystore.{ending}")
    set_file("ssl.truststore.location", f"kafka.truststore.{ending}")
    if password := given.take("certificate.password"):
        for secret in ("keystore", "truststore", "key"):
            given.set_default(f"ssl.{secret}.password", password)
    if client_auth := given.take("tls.client.auth"):
        given.set_default("ssl.client.auth", client_auth)
    if has_bitnamis_listeners(given) or machine.first_file(*(f"{folder}/certs" for folder in BITNAMI_CONFIG)):
        given.set_default("ssl.client.auth", Given("required", BITNAMI))
    for name, setting in given.remaining():
        if match := re.fullmatch(r"tls\.(.+)\.client\.auth", name):
            given.take(name)
            given.set_default(f"listener.name.{match[1]}.ssl.client.auth", setting)
