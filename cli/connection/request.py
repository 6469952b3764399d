"""One request that the client libraries do not have, over a connection of its own. kio knows its format."""

import io
import struct
from typing import Any, TypeVar

import click
from kio.schema.errors import ErrorCode
from kio.serial import entity_reader, entity_writer

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection.reach import (
    ANSWER_TIMEOUT_S,
    CONNECT_TIMEOUT_S,
    Refused,
    authenticate,
    connect,
    exchange,
    split_address,
)

NO_TAGS = b"\0"  # of a flexible header
CODE = struct.Struct(">xh")

Answer = TypeVar("Answer")


class RequestRefused(Exception):
    """The response has an error code."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code.name.upper())
        self.code = code


def send(
    servers: Servers,
    request: Any,
    answer: type[Answer],
    *,
    begins_with_code: bool = True,
    timeout_s: float = ANSWER_TIMEOUT_S,
) -> Answer:
    """The response of the first node that responds. Both are kio's, of a flexible version. Raises RequestRefused if the response
    begins with an error code, and ClickException if no node responds.
    """
    reason = ""
    for address in servers.addresses.split(","):
        try:
            return _send(servers, address, request, answer, begins_with_code=begins_with_code, timeout_s=timeout_s)
        except (OSError, Refused, ValueError, struct.error) as error:
            reason = f"{address}: {error}"
    raise click.ClickException(f"no node answers: {reason}")


def _send(
    servers: Servers, address: str, request: Any, answer: type[Answer], *, begins_with_code: bool, timeout_s: float
) -> Answer:
    place = split_address(address)
    assert place is not None, "checked with the options"
    with connect(place, servers.security, CONNECT_TIMEOUT_S) as connection:
        connection.settimeout(timeout_s)
        if servers.security.uses_sasl:
            authenticate(connection, servers.security)
        body = io.BytesIO()
        entity_writer(type(request))(body, request)
        received = exchange(connection, request.__api_key__, NO_TAGS + body.getvalue(), version=request.__version__)
    (code,) = CODE.unpack_from(received) if begins_with_code else (0,)
    if code:  # kio could not read the rest: Kafka's time for nothing is -1
        raise RequestRefused(ErrorCode(code))
    found, _size = entity_reader(answer)(received, len(NO_TAGS))  # type: ignore[type-var]
    return found
