"""Tells what Kafka's variables are about without translating them, for the decision whether they are read at all."""

import re
from collections.abc import Mapping

from .given import Given, read_file, read_variables
from .quorum import REPLICATION_FACTORS
from .table import RENAMED, Effect, row_for

# None of Kafka's images starts without one of these, if it is given any variables.
DESCRIBING = re.compile(
    r"(node|broker)\.id|process\.roles|zookeeper\.connect|controller\.quorum\.(voters|bootstrap\.servers)|initial\.controllers|"
    r"listeners|advertised\.(listeners|host\.name|port)|listener\.security\.protocol\.map|log\.dirs?"
)
# Many protocol maps also list the defaults, such as SSL:SSL, which no listener uses.
SECURED = re.compile(r"(SSL|SASL_PLAINTEXT)://|(^|,)\s*(?!SSL:|SASL_)[\w-]+:(SSL|SASL)", re.IGNORECASE)


def broker_variables(variables: Mapping[str, str]) -> list[str]:
    """Name each of Kafka's variables that a translation would follow or refuse, with the node's own variable if there is one."""
    return [
        f"{given.source} (use QUORUMLOG_{RENAMED[name].upper()})" if name in RENAMED else given.source
        for name, given in read_variables(variables)
        if given.value and given.source not in ("CLUSTER_ID", "KAFKA_OPTS") and _matters(name)
    ]


def _matters(name: str) -> bool:
    return name in RENAMED or row_for(name).effect is not Effect.NO_MEANING


def describes_broker(variables: Mapping[str, str]) -> bool:
    """Return whether Kafka's variables say who the broker is, how to reach it, or where its data is."""
    return any(given.value and DESCRIBING.fullmatch(name) for name, given in read_variables(variables))


def secured_or_replicated(file: str | None, variables: Mapping[str, str]) -> list[str]:
    """Return the sources of those of Kafka's settings that ask for TLS, logins, ACLs or other brokers. Raises ConfigError."""
    settings = dict([*(read_file(file) if file else ()), *read_variables(variables)])
    return [given.source for name, given in settings.items() if _is_secured(name, given) or _is_replicated(name, given)]


def _is_secured(name: str, given: Given) -> bool:
    if name == "authorizer.class.name":
        return bool(given.value)
    return "listener" in name and SECURED.search(given.value) is not None


def _is_replicated(name: str, given: Given) -> bool:
    if name in REPLICATION_FACTORS:
        return given.value.isdecimal() and given.value.lstrip("0") not in ("", "1")
    return name.startswith(("controller.quorum.", "initial.controllers")) and "," in given.value
