"""Connects a wrapper to the cluster that its command line names, and waits for a broker that is still starting.

Only the options count: no profile, no variable of the environment, and no development cluster.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from quorumlog.admin import Admin, AdminError, InvalidInput, Servers, Unavailable
from quorumlog.admin.connection import split_address
from quorumlog.admin.retry import attempts
from quorumlog.admin.settings.properties import PropertyError
from quorumlog.admin.settings.servers import ADDRESSES, PROTOCOLS, read_security, relevant
from quorumlog.admin.text import read_text
from quorumlog.cli.kafka_tools.arguments import Arguments, Option, UsageError, integer
from quorumlog.cli.kafka_tools.output import warn
from quorumlog.cli.kafka_tools.properties import CLIENT_ID, WAITS, tuning_of
from quorumlog.host.properties import parse_properties

WAIT_S = 60.0  # the default.api.timeout.ms of Kafka's clients
PAUSE_S = 0.25
LOGIN_FROM_VARIABLES = ", or QUORUMLOG_USER and QUORUMLOG_PASSWORD in the environment"  # a remedy that does not apply here

BOOTSTRAP_SERVER = Option("bootstrap-server", "HOST:PORT[,...]", "The addresses of one or more brokers.")
COMMAND_CONFIG = Option("command-config", "FILE", "A file of client properties, such as those for TLS and SASL.")


class Target(NamedTuple):
    """The cluster of a wrapper, the name of its client, and how long it waits for the cluster."""

    servers: Servers
    client_id: str
    wait_s: float


def target_of(
    arguments: Arguments,
    overrides: Mapping[str, str] | None = None,
    *,
    own: Mapping[str, str] | None = None,
    client_id: str = "quorumlog-kafka-tools",
) -> Target:
    """Combine --bootstrap-server, the file of --command-config, and the properties in `overrides`, which take precedence.

    `own` has the properties of a producer or a consumer, which go to `Servers.tuning`. Raises UsageError and InvalidInput.
    """
    path = arguments.value("command-config")
    in_file = {} if path is None else parse_properties(read_text(path))
    properties = {**in_file, **(overrides or {})}
    tuning = tuning_of(in_file, overrides or {}, own or {})
    if any(name.startswith(("ssl.truststore.", "ssl.keystore.")) for name in properties):
        from quorumlog.cli.kafka_tools.java_stores import with_pem_stores

        properties = with_pem_stores(properties)
    try:
        security = read_security(relevant(properties))
    except PropertyError as error:
        raise InvalidInput(str(error).removesuffix(LOGIN_FROM_VARIABLES)) from error
    is_in_properties = ADDRESSES in properties and "bootstrap-server" not in arguments
    listed = properties[ADDRESSES] if is_in_properties else arguments.required("bootstrap-server")
    addresses = ",".join(_address(text.strip(), security.protocol) for text in listed.strip(", ").split(","))
    waits_ms = [integer(name, properties[name], 0) for name in WAITS if name in properties]
    client_id = properties.get(CLIENT_ID, client_id)
    servers = Servers(addresses, security, tuning=(*tuning.items(), (CLIENT_ID, client_id)))
    return Target(servers, client_id, waits_ms[0] / 1000 if waits_ms else WAIT_S)


@contextmanager
def connected(target: Target, *, brokers: int = 1, checks_addresses: bool = False) -> Iterator[Admin]:
    """Wait until the cluster has a quorum and this many brokers in service, and yield a client of it. Raises AdminError.

    `checks_addresses` is for producers and consumers, which would retry an unreachable advertised address for minutes.
    """
    with Admin(target.servers, client_id=target.client_id, timeout_s=target.wait_s) as admin:
        if checks_addresses:
            admin.transport.check_addresses(warn)
        for attempt in attempts(target.wait_s, pause_s=PAUSE_S):
            problem = _problem(admin, brokers)
            if problem is None:
                break
            if attempt == 1:
                warn(f"waiting up to {target.wait_s:g} s for the cluster: {problem}")
        else:
            raise Unavailable(f"the cluster is not ready after {target.wait_s:g} s: {problem}")
        if checks_addresses:
            admin.transport.require_advertised()
        yield admin


def _problem(admin: Admin, brokers: int) -> str | None:
    """Return why the cluster is not ready yet, or None. Raises errors that do not pass, such as a wrong password."""
    try:
        in_service = len(admin.metadata(()).brokers)
    except AdminError as error:
        if not error.is_retriable:
            raise
        return str(error)
    return None if in_service >= brokers else f"{in_service} of {brokers} expected brokers are in service"


def _address(text: str, protocol: str) -> str:
    """Return HOST:PORT for an address that may begin with the name of a listener, and may lack the host. Raises UsageError."""
    listener, _, address = text.rpartition("://")
    if protocol == "PLAINTEXT" and listener.upper() in PROTOCOLS and listener.upper() != protocol:
        raise UsageError(f"the address {text} needs the client property security.protocol={listener.upper()}")
    address = f"localhost{address}" if address.startswith(":") else address
    if split_address(address) is None:
        raise UsageError(f"the address {text!r} is not HOST:PORT, such as localhost:9092")
    return address
