"""--schema of `consume`, `tail` and `produce`: keys and values with schemas of a registry, as JSON."""

import functools
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click
from confluent_kafka import Message

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.records.filters import Accepts
from quorumlog.cli.records.lines import LineError, Record
from quorumlog.cli.records.sources import Reader
from quorumlog.cli.registry import registry_of, url_option

if TYPE_CHECKING:
    from quorumlog.admin.schemas.payloads import Payloads


def decoding_options(command: Callable[..., None]) -> Callable[..., None]:
    """--schema and --registry for a command with `match_options` around it: records are decoded before they are compared."""

    @functools.wraps(command)
    def decoding(*, has_schema: bool, url: str | None, accepts: Accepts, bootstrap_servers: Servers, **others: Any) -> None:
        if has_schema or url:
            accepts = _decoded_first(_payloads(url, bootstrap_servers), accepts)
        command(accepts=accepts, bootstrap_servers=bootstrap_servers, **others)

    return _has_schema("Show keys and values with a schema as JSON.")(url_option(decoding))


def encoding_options(command: Callable[..., None]) -> Callable[..., None]:
    """--schema and --registry, which the command receives as one function `encoded` for its reader of records."""

    @functools.wraps(command)
    def encoding(*, has_schema: bool, url: str | None, topic: str, bootstrap_servers: Servers, **others: Any) -> None:
        encoded: Callable[[Reader], Reader] = lambda read: read  # noqa: E731
        if has_schema or url:
            encoded = _encoded(_payloads(url, bootstrap_servers), topic)
        command(encoded=encoded, topic=topic, bootstrap_servers=bootstrap_servers, **others)

    text = "Values are JSON: send them with the latest schema of TOPIC-value. Keys, too, if there is a TOPIC-key."
    return _has_schema(text)(url_option(encoding))


def _has_schema(text: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    return click.option("--schema", "has_schema", is_flag=True, help=text)


def _payloads(url: str | None, servers: Servers) -> "Payloads":
    from quorumlog.admin.schemas.payloads import Payloads

    return Payloads(registry_of(url, servers), lambda text: click.echo(text, err=True))


def _decoded_first(payloads: "Payloads", accepts: Accepts) -> Accepts:
    from quorumlog.admin.schemas.payloads import PayloadError

    def decoded(message: Message) -> bool:
        for name, content, change in (("key", message.key(), message.set_key), ("value", message.value(), message.set_value)):
            try:
                change(payloads.text_of(content))
            except PayloadError as error:
                click.echo(f"the {name} of partition {message.partition()}, offset {message.offset()}: {error}", err=True)
        return accepts(message)

    return decoded


def _encoded(payloads: "Payloads", topic: str) -> Callable[[Reader], Reader]:
    """Raises ClickException if there is no schema for values."""
    from quorumlog.admin.schemas.payloads import PayloadError

    keys, values = payloads.encoder(f"{topic}-key"), payloads.encoder(f"{topic}-value")
    if values is None:
        raise click.ClickException(
            f"there is no schema for values of {topic!r}: see `quorumlog schema register {topic}-value FILE`"
        )

    def encoded(read: Reader) -> Reader:
        def read_and_encode(content: bytes) -> Record:
            record = read(content)
            try:
                return replace(
                    record,
                    key=record.key if record.key is None or keys is None else keys.encode(record.key, is_key=True),
                    value=None if record.value is None else values.encode(record.value),
                )
            except PayloadError as error:
                raise LineError(str(error)) from error

        return read_and_encode

    return encoded
