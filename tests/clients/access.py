"""Connection settings for the matrix clients, for a plain listener or for a TLS listener with the user `matrix`.

The scenarios always inspect the cluster through the plain listener, which gives local clients full access.
"""

import re
import secrets
import tempfile
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from quorumlog.local.certificates import listener_pair, make_certificates

LISTENER, PROTOCOL = "SECURED", "SASL_SSL"
USER, MECHANISM = "matrix", "SCRAM-SHA-512"
LOGIN_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
HOST = "127.0.0.1"
SECURITY_PAGE = Path(__file__).parents[2] / "docs" / "features" / "security.md"
LIFE = timedelta(days=1)
TIMEOUT_S = 30
# What the user may do everything with. The cluster's name is Kafka's own.
RESOURCES = {
    ResourceType.TOPIC: "*",
    ResourceType.GROUP: "*",
    ResourceType.TRANSACTIONAL_ID: "*",
    ResourceType.BROKER: "kafka-cluster",
}


def java_recipe(*, authority: str, user: str, password: str) -> dict[str, str]:
    """Return the Java client properties from docs/features/security.md, filled in with this CA file and login.

    The matrix uses them so that the documented example is tested.
    """
    (text,) = re.findall(r"^\*\*Java\*\*.*?```properties\n(.*?)```", SECURITY_PAGE.read_text(), re.MULTILINE | re.DOTALL)
    for example, value in {"/path/to/ca.pem": authority, '"alice"': f'"{user}"', '"..."': f'"{password}"'}.items():
        assert example in text, f"{SECURITY_PAGE.name}: the properties for Java have no {example}"
        text = text.replace(example, value)
    return dict(line.split("=", 1) for line in text.splitlines())


@dataclass(frozen=True, slots=True)
class Access:
    """A listener's addresses and credentials, with properties that express them as each client library's settings.

    The settings are empty for a plain listener.
    """

    bootstrap_servers: str
    authority: Path | None = None
    user: str = ""
    password: str = ""
    is_token: bool = False

    def as_user(self, user: str, password: str, *, is_token: bool = False) -> Access:
        return replace(self, user=user, password=password, is_token=is_token)

    @property
    def librdkafka(self) -> dict[str, str]:
        names = ("security.protocol", "ssl.ca.location", "sasl.mechanism", "sasl.username", "sasl.password")
        return self._named(*names)

    @property
    def python(self) -> dict[str, str]:
        """The security settings for kafka-python and aiokafka."""
        return self._named("security_protocol", "ssl_cafile", "sasl_mechanism", "sasl_plain_username", "sasl_plain_password")

    def _named(self, *names: str) -> dict[str, str]:
        if self.authority is None:
            return {}
        return dict(zip(names, (PROTOCOL, str(self.authority), MECHANISM, self.user, self.password), strict=True))

    @property
    def java(self) -> dict[str, str]:
        if self.authority is None:
            return {}
        settings = java_recipe(authority=str(self.authority), user=self.user, password=self.password)
        if self.is_token:
            settings["sasl.jaas.config"] = settings["sasl.jaas.config"].replace(";", ' tokenauth="true";')
        return settings

    @property
    def kafkajs(self) -> dict[str, Any]:
        if self.authority is None:
            return {}
        login = {"mechanism": MECHANISM.lower(), "username": self.user, "password": self.password}
        return {"ssl": {"ca": [self.authority.read_text()]}, "sasl": login}

    @property
    def command_config(self) -> tuple[str, ...]:
        """The `--command-config FILE` arguments for Kafka's tools, or none for a plain listener. Each access writes the file."""
        if self.authority is None:
            return ()
        file = self.authority.with_name(f"{self.user}.properties")
        file.write_text("".join(f"{name}={value}\n" for name, value in self.java.items()))
        return ("--command-config", str(file))


class SecuredListener:
    """The certificates, server settings and test user of a cluster's SASL_SSL listener."""

    def __init__(self) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="quorumlog-gate-")
        path = Path(self._directory.name)
        self._password = secrets.token_urlsafe(24)
        make_certificates(path, cluster_id="clients", specs=[listener_pair([HOST])], validity=LIFE)
        self._authority, self._certificate, self._key = (
            path / "ca.pem",
            path / f"listener-{HOST}.pem",
            path / f"listener-{HOST}.key",
        )

    def close(self) -> None:
        self._directory.cleanup()

    @property
    def quorumlog_settings(self) -> dict[str, str]:
        return {
            "super_users": "User:ANONYMOUS",
            "tls_certificate_file": str(self._certificate),
            "tls_key_file": str(self._key),
            "delegation_token_secret": self._password,
        }

    @property
    def kafka_settings(self) -> dict[str, str]:
        both = self._key.with_name("keystore.pem")
        both.write_text(self._key.read_text() + self._certificate.read_text())
        return {
            "super.users": "User:ANONYMOUS",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(both),
            "sasl.enabled.mechanisms": MECHANISM,
            f"listener.name.{LISTENER.lower()}.{MECHANISM.lower()}.sasl.jaas.config": f"{LOGIN_MODULE} required;",
            "delegation.token.secret.key": self._password,
        }

    def admit(self, admin: AdminClient, bootstrap_servers: str) -> Access:
        """Create the test user with full permissions, and return the `Access` for connecting as that user."""
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        upsertion = UserScramCredentialUpsertion(USER, credential, self._password.encode())
        admin.alter_user_scram_credentials([upsertion])[USER].result(TIMEOUT_S)
        permission = (f"User:{USER}", "*", AclOperation.ALL, AclPermissionType.ALLOW)
        rules = [AclBinding(kind, name, ResourcePatternType.LITERAL, *permission) for kind, name in RESOURCES.items()]
        for creation in admin.create_acls(rules).values():
            creation.result(TIMEOUT_S)
        return Access(bootstrap_servers, self._authority, USER, self._password)
