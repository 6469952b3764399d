"""The producers and consumers of confluent-kafka for a cluster: quiet, and with their errors as AdminError."""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput, Refused, Unavailable
from quorumlog.admin.settings.servers import Servers, librdkafka_settings

QUIET = {"log_level": 2}  # librdkafka would print its own lines about lost connections (level 3)
WITHOUT_GROUP = {"group.id": "quorumlog-cli", "enable.auto.commit": False, "enable.auto.offset.store": False}
UNREACHABLE = {
    *(KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, KafkaError._RESOLVE),
    *(KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT, KafkaError._TIMED_OUT_QUEUE, KafkaError._WAIT_COORD),
    *(KafkaError.NOT_CONTROLLER, KafkaError.BROKER_NOT_AVAILABLE, KafkaError.LEADER_NOT_AVAILABLE),
}


def settings_for(servers: Servers, client_id: str) -> dict[str, Any]:
    """The settings of librdkafka that say where the cluster is, and how to authenticate there."""
    return {"bootstrap.servers": servers.addresses, "client.id": client_id, **librdkafka_settings(servers.security)}


def producer(servers: Servers, settings: Mapping[str, Any]) -> Producer:
    """Raises InvalidInput for settings that librdkafka refuses."""
    with _checking():
        return Producer({**settings_for(servers, "quorumlog-cli"), **QUIET, **settings})


def consumer(servers: Servers, settings: Mapping[str, Any]) -> Consumer:
    """Unless the settings say otherwise, it joins no group and commits nothing. Raises InvalidInput."""
    with _checking():
        return Consumer({**settings_for(servers, "quorumlog-cli"), **QUIET, **WITHOUT_GROUP, **settings})


@contextlib.contextmanager
def _checking() -> Iterator[None]:
    try:
        yield
    except KafkaException as error:
        raise InvalidInput(f"librdkafka refuses its settings: {error.args[0].str()}") from error


@contextlib.contextmanager
def translated(servers: Servers) -> Iterator[None]:
    """Within the block, a KafkaException becomes an AdminError."""
    try:
        yield
    except KafkaException as error:
        raise failure(error.args[0], servers) from error


def failure(error: KafkaError, servers: Servers) -> AdminError:
    """The error of a client. A timeout is explained by what is wrong with the cluster, if that is visible."""
    if (error.code() in UNREACHABLE or error.retriable()) and (reason := complaint(servers)):
        return Unavailable(reason)
    if error.code() > 0:  # the others are librdkafka's own
        return Refused(error.code(), error.str())
    return AdminError(f"{error.str()} ({error.name()})")


def complaint(servers: Servers) -> str | None:
    """Why the cluster cannot be used now; None if it has a quorum."""
    with Admin(servers, client_id="quorumlog-cli") as admin:
        try:
            return admin.transport.contact().complaint
        except AdminError as error:
            return str(error)
