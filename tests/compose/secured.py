"""Checks that the cluster of docker-compose.secure.yml admits only clients with TLS and the generated password."""

import ipaddress
import socket
import ssl
import tempfile
from pathlib import Path

import confluent_kafka
from confluent_kafka.admin import AdminClient

from quorumlog.admin.schemas.choice import registry_of
from quorumlog.admin.settings.servers import Servers, read_security
from tests.compose.console import check_console
from tests.compose.ledger import PARTITIONS, BrokenPromiseError, Ledger
from tests.compose.stack import HOST, ROOT, Stack

OVERRIDES = ROOT / "docker-compose.secure.yml"
OTHER_HOST = str(ipaddress.ip_address(HOST) + 100)
TOPIC = "secured-orders"
REFUSED_AFTER_S = 5.0
LOG_LINES_MAX = 100_000  # of each container, which is more than it writes


def check_authentication(stack: Stack) -> None:
    """Check that a running secured stack serves the admin user, and rejects plaintext and wrong passwords.

    Raises BrokenPromiseError.
    """
    password = stack.execute(1, "cat", "/certs/admin-password").strip()
    stack.execute(1, "quorumlog", "topics", "create", TOPIC, "--partitions", str(PARTITIONS))
    stack.execute(1, "quorumlog", "schema", "list")
    check_console(stack, TOPIC, {"user": "admin", "password": password})
    with tempfile.TemporaryDirectory() as directory:
        ca_file = Path(directory) / "ca.pem"
        ca_file.write_text(stack.execute(1, "cat", "/certs/ca.pem"))
        access = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(ca_file),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "admin",
            "sasl.password": password,
        }
        registry_of(None, Servers(stack.bootstrap_servers, read_security(access))).subjects()
        ledger = Ledger(stack.bootstrap_servers, TOPIC, access)
        ledger.produce(500, per_second=1_000)
        ledger.verify()
        for how, refused in (("without TLS", {}), ("with a wrong password", access | {"sasl.password": "wrong"})):
            _require_refused(stack.bootstrap_servers, how, refused)
    if password in stack.logs(LOG_LINES_MAX):
        raise BrokenPromiseError("the log of a container has the password of the user admin")


def check_address_change(stack: Stack, moved: Stack) -> None:
    """Restart the cluster on another host address, and check that its certificates still verify with the original CA."""
    context = ssl.create_default_context(cadata=stack.execute(1, "cat", "/certs/ca.pem"))
    moved.up()
    moved.wait_until_healthy()
    for address in moved.bootstrap_servers.split(","):
        host, port = address.split(":")
        with socket.create_connection((host, int(port)), timeout=30) as connection:
            context.wrap_socket(connection, server_hostname=host).close()
    moved.execute(1, "quorumlog", "topics", "describe", TOPIC)


def _require_refused(bootstrap_servers: str, how: str, access: dict[str, str]) -> None:
    client = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0, **access})
    try:
        topics = client.list_topics(timeout=REFUSED_AFTER_S).topics
    except confluent_kafka.KafkaException:
        return
    raise BrokenPromiseError(f"a client {how} got in and sees {sorted(topics)}")
