"""The Kafka clients of the commands: quiet, with errors in one line, and patient with a cluster that has only just started."""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, TypeVar

import click
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from tenacity import Retrying, retry_if_exception, retry_if_result, stop_after_delay, wait_fixed, wait_random_exponential

from quorumlog.admin.settings.servers import Servers, librdkafka_settings
from quorumlog.admin.suggest import unknown
from quorumlog.cli.connection import reach

REQUEST_TIMEOUT_S = 10.0
RETRY_S = 15.0  # longer than a fail-over and the election of a controller take
METADATA_LAG_S = 1.0
# librdkafka would print its own lines about lost connections (level 3) beside the one that we print.
QUIET = {"log_level": 2}
# Not "retriable" in librdkafka's list, but over once the cluster has a controller and its brokers are registered.
FRESH_CLUSTER_CODES = {KafkaError.NOT_CONTROLLER, KafkaError.BROKER_NOT_AVAILABLE, KafkaError.LEADER_NOT_AVAILABLE}
# Of a topic that was just created, or has a new leader, as long as not every broker and client knows it.
LEADER_CODES = {
    *(KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.NOT_LEADER_FOR_PARTITION),
    *(KafkaError.FENCED_LEADER_EPOCH, KafkaError.UNKNOWN_LEADER_EPOCH),
}
UNREACHABLE_CODES = {
    *(KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, KafkaError._RESOLVE),
    *(KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT, KafkaError._TIMED_OUT_QUEUE, KafkaError._WAIT_COORD),
}

Result = TypeVar("Result")


def admin_client(bootstrap_servers: Servers) -> AdminClient:
    return AdminClient(_common(bootstrap_servers))


def producer(bootstrap_servers: Servers, settings: Mapping[str, Any]) -> Producer:
    return Producer({**_common(bootstrap_servers), **settings})


def consumer(bootstrap_servers: Servers, settings: Mapping[str, Any]) -> Consumer:
    """A consumer for `assign`: it joins no group and commits nothing (librdkafka wants a group id all the same)."""
    unused = {"group.id": "quorumlog-cli", "enable.auto.commit": False, "enable.auto.offset.store": False}
    return Consumer({**_common(bootstrap_servers), **unused, **settings})


def settings_for(servers: Servers, client_id: str) -> dict[str, Any]:
    """librdkafka's: where the cluster is, and how to authenticate there."""
    return {"bootstrap.servers": servers.addresses, "client.id": client_id, **librdkafka_settings(servers.security)}


def _common(servers: Servers) -> dict[str, Any]:
    return {**settings_for(servers, "quorumlog-cli"), **QUIET}


def is_passing(error: BaseException) -> bool:
    """True for errors of a cluster that is starting or failing over."""
    if not isinstance(error, KafkaException):
        return False
    reason = error.args[0]
    return isinstance(reason, KafkaError) and (reason.retriable() or reason.code() in FRESH_CLUSTER_CODES)


def patiently(request: Callable[[], Result], timeout_s: float = RETRY_S, passing: Collection[int] = ()) -> Result:
    """The result of a request, tried again while its error may pass. `passing` are further codes of such errors. Raises the last
    KafkaException.
    """

    def passes(error: BaseException) -> bool:
        return is_passing(error) or (isinstance(error, KafkaException) and error.args[0].code() in passing)

    retrying = Retrying(
        retry=retry_if_exception(passes),
        stop=stop_after_delay(timeout_s),
        wait=wait_random_exponential(multiplier=0.1, max=1),
        reraise=True,
    )
    return retrying(request)


def metadata(client: AdminClient | Producer | Consumer) -> Any:
    """confluent_kafka's ClusterMetadata: the brokers and all topics. (A request for one topic by name could create it.)"""
    return patiently(lambda: client.list_topics(timeout=REQUEST_TIMEOUT_S))


def topic_metadata(client: AdminClient | Producer | Consumer, topic: str) -> Any:
    """confluent_kafka's TopicMetadata. Raises ClickException if there is no such topic.

    Any broker may answer, and it may not know yet what another one has just created: the request is repeated for a second.
    """
    found = _awaited_topic(client, topic, lambda found: found is None, METADATA_LAG_S)
    if found is None:
        raise click.ClickException(unknown("topic", topic, metadata(client).topics))
    return found


def chosen_partitions(client: AdminClient | Producer | Consumer, topic: str, chosen: Iterable[int]) -> list[int]:
    """The chosen partitions of a topic, or all. Raises ClickException for one that does not exist."""
    known = sorted(topic_metadata(client, topic).partitions)
    wanted = sorted(chosen)
    if unknown_ones := [number for number in wanted if number not in known]:
        raise click.ClickException(f"topic {topic!r} has partitions 0 to {len(known) - 1}, not {unknown_ones[0]}")
    return wanted or known


def require_brokers(client: AdminClient, node_ids: Iterable[int]) -> None:
    """Raises ClickException for a node that is not in service: a request about it would wait for it."""
    in_service = sorted(metadata(client).brokers)
    missing = [node_id for node_id in node_ids if node_id not in in_service]
    if missing:
        raise click.ClickException(f"broker {missing[0]} is not in service; in service are {', '.join(map(str, in_service))}")


def watermarks(consumer: Consumer, partition: TopicPartition) -> tuple[int, int]:
    """The first offset of a partition and the one after its last. Raises KafkaException."""

    def request() -> tuple[int, int]:
        found = consumer.get_watermark_offsets(partition, timeout=REQUEST_TIMEOUT_S)
        if found is None:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT))
        return found[0], found[1]

    return patiently(request)


def wait_for_leaders(client: AdminClient, topic: str, timeout_s: float = RETRY_S) -> Any:
    """The TopicMetadata of a topic as soon as it is known and each partition has a leader. Raises ClickException."""

    def lacks_leaders(found: Any) -> bool:
        return found is None or any(one.leader < 0 for one in found.partitions.values())

    found = _awaited_topic(client, topic, lacks_leaders, timeout_s)
    if found is None:
        raise click.ClickException(f"topic {topic!r} has partitions without a leader after {timeout_s:g} s")
    return found


def _awaited_topic(
    client: AdminClient | Producer | Consumer, topic: str, is_early: Callable[[Any], bool], timeout_s: float
) -> Any:
    """The TopicMetadata of a topic (None: unknown) as soon as it is not too early for it; None if it still is at the end."""
    retrying = Retrying(
        retry=retry_if_result(is_early),
        stop=stop_after_delay(timeout_s),
        wait=wait_fixed(0.05),
        retry_error_callback=lambda _state: None,
    )
    return retrying(lambda: metadata(client).topics.get(topic))


@contextlib.contextmanager
def cluster_at(bootstrap_servers: Servers, *, needs_quorum: bool = True) -> Iterator[None]:
    """Within, the cluster has a quorum, and an error of a client becomes a ClickException: one line on stderr, exit status 1."""
    if needs_quorum and (complaint := reach.complaint(bootstrap_servers)):
        raise click.ClickException(complaint)
    try:
        yield
    except KafkaException as error:
        raise failure(error.args[0], bootstrap_servers) from error
    except TimeoutError as error:  # of a future
        raise failure("no answer in time", bootstrap_servers) from error


def failure(reason: object, bootstrap_servers: Servers) -> click.ClickException:
    """A client's error as one line for the operator. A time-out is explained by what is wrong with the cluster, if that shows."""
    if not isinstance(reason, KafkaError):
        return click.ClickException(reach.complaint(bootstrap_servers) or str(reason))
    may_be_ill = reason.code() in UNREACHABLE_CODES or is_passing(KafkaException(reason))
    complaint = reach.complaint(bootstrap_servers) if may_be_ill else None
    return click.ClickException(complaint or f"{reason.str()} ({reason.name()})")
