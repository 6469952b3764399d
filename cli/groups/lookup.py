"""Groups by name: described, listed, and what is said of one that does not exist."""

from collections.abc import Sequence
from typing import Any

import click
from confluent_kafka import ConsumerGroupState, KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from quorumlog.admin.suggest import unknown
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, patiently

RESULT_TIMEOUT_S = 2 * REQUEST_TIMEOUT_S


class UnknownGroup(click.ClickException):
    """There is no group of that name."""


def find_group(client: AdminClient, group: str) -> Any:
    """confluent_kafka's ConsumerGroupDescription. Raises ClickException if there is no such group."""
    try:
        found = patiently(
            lambda: client.describe_consumer_groups([group], request_timeout=REQUEST_TIMEOUT_S)[group].result(RESULT_TIMEOUT_S)
        )
    except KafkaException as error:
        if error.args[0].code() != KafkaError.GROUP_ID_NOT_FOUND:
            raise
        raise no_group(client, group) from None
    if found.state is ConsumerGroupState.DEAD:  # which older servers answer for any name
        raise no_group(client, group)
    return found


def no_group(client: AdminClient, group: str) -> UnknownGroup:
    return UnknownGroup(unknown("group", group, (one.group_id for one in list_all(client))))


def list_all(client: AdminClient) -> Sequence[Any]:
    """confluent_kafka's ConsumerGroupListing of each group. Every coordinator gets a request, and all must answer."""

    def request() -> Sequence[Any]:
        found = client.list_consumer_groups(request_timeout=REQUEST_TIMEOUT_S).result(RESULT_TIMEOUT_S)
        if found.errors:
            raise KafkaException(found.errors[0])
        listed: Sequence[Any] = found.valid
        return listed

    return patiently(request)


def refuse_active(client: AdminClient, group: str) -> bool:
    """Whether the group exists. Raises ClickException if it has members."""
    try:
        members = find_group(client, group).members
    except UnknownGroup:
        return False
    if members:
        raise click.ClickException(f"group {group!r} is in use ({len(members)} members); stop them first")
    return True
