"""Creates producers and consumers of confluent-kafka for a cluster, with quiet logs, and converts their errors to AdminError."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from quorumlog.admin.client import Admin
from quorumlog.admin.connection import join_address
from quorumlog.admin.errors import AdminError, InvalidInput, Refused, Unavailable
from quorumlog.admin.settings.properties import as_text
from quorumlog.admin.settings.servers import Servers, librdkafka_settings

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

Target = Servers | Mapping[str, Any]
"""A cluster as the commands know it, or a program's own configuration of librdkafka, which `Servers` may be unable to express."""
OTHER_NAMES = {"request.required.acks": "acks", "delivery.timeout.ms": "message.timeout.ms"}
QUIET = {"log_level": 2}  # librdkafka would print its own lines about lost connections (level 3)
WITHOUT_GROUP = {"group.id": "quorumlog-cli", "enable.auto.commit": False, "enable.auto.offset.store": False}
BATCH_BYTES, BATCH_OVERHEAD = 1_000_000, 1_000
CAUTIOUS_BATCH_BYTES = 16_384  # the default of the Java client
CAUSE_S = 1.0
NODES_TIMEOUT_S = 5.0
BOOTSTRAP = ("bootstrap.servers", "metadata.broker.list")  # two names of one setting
UNREACHABLE = {
    *(KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, KafkaError._RESOLVE),
    *(KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT, KafkaError._TIMED_OUT_QUEUE, KafkaError._WAIT_COORD),
    *(KafkaError.NOT_CONTROLLER, KafkaError.BROKER_NOT_AVAILABLE, KafkaError.LEADER_NOT_AVAILABLE),
}


class _LearnedBootstrap(str):
    """A value of `bootstrap.servers` with learned addresses. It remembers the user's own value, and whose nodes were added."""

    given: str
    cluster_id: str | None


def settings_for(servers: Servers, client_id: str) -> dict[str, Any]:
    """Return the librdkafka settings for the cluster's addresses and for authentication."""
    addresses = ",".join(servers.present_addresses())
    return {"bootstrap.servers": addresses, "client.id": client_id, **librdkafka_settings(servers.security)}


def with_known_nodes(settings: Mapping[str, Any], client: AdminClient | Consumer) -> dict[str, Any]:
    """Return a program's librdkafka settings for later clients, with the addresses of the nodes that are in service now.

    The given nodes may be down by then. The addresses that an earlier call has added are replaced, because another cluster may
    get them. If the cluster does not respond now, they stay.
    """
    name = next((name for name in BOOTSTRAP if name in settings), BOOTSTRAP[0])
    try:
        metadata = client.list_topics(timeout=NODES_TIMEOUT_S)
    except KafkaException:
        return dict(settings)
    earlier = settings.get(name, "")
    given = earlier.given if isinstance(earlier, _LearnedBootstrap) else as_text(earlier)
    if isinstance(earlier, _LearnedBootstrap) and earlier.cluster_id != metadata.cluster_id:
        return {**settings, name: given}  # only the given addresses can say which cluster is meant
    addresses = [join_address(node.host, node.port) for node in metadata.brokers.values() if node.host]
    bootstrap = _LearnedBootstrap(",".join(dict.fromkeys([*given.split(","), *addresses])))
    bootstrap.given = given
    bootstrap.cluster_id = metadata.cluster_id
    return {**settings, name: bootstrap}


def producer(servers: Servers, settings: Mapping[str, Any], needed: Mapping[str, Any] | None = None) -> Producer:
    """Create a producer for the cluster. Raises InvalidInput.

    The user's `servers.tuning` overrides `settings`, but must not change a setting in `needed`.
    """
    return _create_client(Producer, servers, settings, needed or {})


def batch_size(size_max: int | None) -> int:
    """Return the producer's `batch.size` for a topic whose max.message.bytes is `size_max`, or a cautious one if that is unknown.

    The topic's limit applies to whole batches, and librdkafka does not split a refused batch.
    """
    return CAUTIOUS_BATCH_BYTES if size_max is None else min(BATCH_BYTES, max(1, size_max - BATCH_OVERHEAD))


def consumer(servers: Target, settings: Mapping[str, Any], needed: Mapping[str, Any] | None = None) -> Consumer:
    """Create a consumer as `producer` creates a producer. Unless the settings say otherwise, it commits nothing."""
    if not isinstance(servers, Servers):
        return Consumer({**WITHOUT_GROUP, **settings, **servers, **(needed or {})})
    return _create_client(Consumer, servers, {**WITHOUT_GROUP, **settings}, needed or {})


def _create_client[Client](
    client_class: Callable[[dict[str, Any]], Client], servers: Servers, settings: Mapping[str, Any], needed: Mapping[str, Any]
) -> Client:
    """Create a producer or a consumer from the combined settings. Raises InvalidInput if a setting is refused."""
    tuning = dict(servers.tuning)
    if fixed := [name for name in tuning if OTHER_NAMES.get(name, name) in needed]:
        raise InvalidInput(f"the property {fixed[0]} cannot be changed: the result depends on its value")
    combined = {**settings_for(servers, "quorumlog-cli"), **QUIET, **settings, **needed, **tuning}
    if combined.get("group.id") == "":  # confluent-kafka would abort the process
        raise InvalidInput("the name of a group must not be empty")
    try:
        return client_class(combined)
    except KafkaException as error:
        raise InvalidInput(f"librdkafka refuses a property: {error.args[0].str()}") from error
    except (TypeError, ValueError, AttributeError) as error:  # some properties of confluent-kafka are functions
        raise InvalidInput(f"confluent-kafka refuses a property: {error}") from error


@contextlib.contextmanager
def translated(servers: Target) -> Iterator[None]:
    """Convert a KafkaException in the `with` block to an AdminError, unless `servers` is a plain configuration of librdkafka."""
    try:
        yield
    except KafkaException as error:
        if not isinstance(servers, Servers):
            raise
        raise failure(error.args[0], servers) from error


def failure(error: KafkaError, servers: Servers) -> AdminError:
    """Convert an error of librdkafka to an AdminError.

    A timeout is explained by what is wrong with the cluster, if that is visible.
    """
    if (error.code() in UNREACHABLE or error.retriable()) and (reason := complaint(servers)):
        return Unavailable(reason)
    if error.code() > 0:  # the others are librdkafka's own
        return Refused(error.code(), error.str())
    return AdminError(sentence(error))


def cause_of(refusal: KafkaError, producer: Producer) -> KafkaError:
    """Return the error that made `produce` refuse a record. After a fatal error, this waits briefly for its underlying cause."""
    deadline = time.monotonic() + CAUSE_S
    while refusal.code() == KafkaError._FATAL and time.monotonic() < deadline:
        try:
            producer.poll(0.001)
        except KafkaException as error:
            refusal = error.args[0]
    return refusal


def sentence(error: KafkaError) -> str:
    """Format an error of librdkafka as its message followed by its name."""
    return f"{error.str()} ({error.name()})"


def complaint(servers: Target) -> str | None:
    """Contact the cluster, and return why it cannot be used now.

    Returns None if it has a quorum, or if `servers` is a plain configuration of librdkafka.
    """
    if not isinstance(servers, Servers):
        return None
    with Admin(servers, client_id="quorumlog-cli") as admin:
        try:
            return admin.transport.contact().complaint
        except AdminError as error:
            return str(error)


def create_without_age_limit(create: Callable[[Mapping[str, str]], None], settings: Mapping[str, str]) -> None:
    """Call `create` with the settings for a topic that keeps its records forever, unless `settings` have a `retention.ms`.

    If a tenant's limit or another policy of the cluster refuses that, the topic gets the cluster's retention. Raises
    KafkaException.
    """
    try:
        create({"retention.ms": "-1", **settings})
    except KafkaException as error:
        if error.args[0].code() != KafkaError.POLICY_VIOLATION:
            raise
        create(settings)
