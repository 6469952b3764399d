"""The calls that librdkafka lacks, or ends the process with, through kafka-python's admin client.

librdkafka has calls for the offsets of groups, but its handler of OffsetFetch takes for granted that the client is a consumer:
when the coordinator answers an admin client that it is none, or is loading, the process dies of a segmentation fault.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, RETRY_S
from quorumlog.cli.connection import reach

PAUSE_S = 0.2

Result = TypeVar("Result")


@contextlib.contextmanager
def python_client(bootstrap_servers: Servers) -> Iterator[Any]:
    """kafka-python's KafkaAdminClient; its errors become one line."""
    from kafka.errors import KafkaError

    try:
        with contextlib.closing(_connect(bootstrap_servers)) as client:
            yield client
    except KafkaError as error:
        raise failure(error, bootstrap_servers) from error


def with_retries(bootstrap_servers: Servers, request: Callable[[Any], Result]) -> Result:
    """The result of a request to the admin client, tried again while its error may pass. Raises ClickException.

    Each attempt has a client of its own: kafka-python remembers a coordinator that is none any more.
    """
    from kafka.errors import KafkaError

    deadline = time.monotonic() + RETRY_S
    while True:
        try:
            with contextlib.closing(_connect(bootstrap_servers)) as client:
                return request(client)
        except KafkaError as error:
            if not error.retriable or time.monotonic() > deadline:
                raise failure(error, bootstrap_servers) from error
        time.sleep(PAUSE_S)


def _connect(bootstrap_servers: Servers) -> Any:
    import kafka

    logging.getLogger("kafka").setLevel(logging.CRITICAL)  # it would print of each connection that it loses
    timeout_ms = int(1000 * REQUEST_TIMEOUT_S)
    return kafka.KafkaAdminClient(
        # It begins with one of them and keeps to it for the whole timeout, also if that node is paused.
        bootstrap_servers=sorted(reach.responding(bootstrap_servers)) or bootstrap_servers.addresses.split(","),
        client_id="quorumlog-cli",
        bootstrap_timeout_ms=timeout_ms,
        request_timeout_ms=timeout_ms,
        **reach.python_settings(bootstrap_servers.security),
    )


def failure(error: Any, bootstrap_servers: Servers) -> click.ClickException:
    """An error of kafka-python as one line: what is wrong with the cluster, if that shows, or what a broker said."""
    complaint = reach.complaint(bootstrap_servers) if error.retriable else None
    description = getattr(error, "description", "")
    return click.ClickException(complaint or (f"{description.rstrip('.')} ({error.message})" if description else str(error)))


def send(client: Any, request: Any, node_id: int | None = None) -> Any:
    """The response of one broker, or any, to a message for which the admin client has no call. The caller checks errors."""
    return client._manager.run(client._manager.send, request, node_id)


def check(result: Any) -> None:
    """Raises ClickException if a response, or one of its results, has an error."""
    if result.error_code:
        from kafka.errors import for_code

        raise click.ClickException(f"{result.error_message or 'refused'} ({for_code(result.error_code).__name__})")
