"""`quorumlog tokens`: credentials that expire, which a user gives to its workers (KIP-48)."""

import base64
import datetime
from typing import Any, TypeVar

import click
from kio.schema.create_delegation_token.v3.request import CreatableRenewers, CreateDelegationTokenRequest
from kio.schema.create_delegation_token.v3.response import CreateDelegationTokenResponse
from kio.schema.describe_delegation_token.v3.request import DescribeDelegationTokenRequest
from kio.schema.describe_delegation_token.v3.response import DescribedDelegationToken, DescribeDelegationTokenResponse
from kio.schema.errors import ErrorCode
from kio.schema.expire_delegation_token.v2.request import ExpireDelegationTokenRequest
from kio.schema.expire_delegation_token.v2.response import ExpireDelegationTokenResponse
from kio.schema.renew_delegation_token.v2.request import RenewDelegationTokenRequest
from kio.schema.renew_delegation_token.v2.response import RenewDelegationTokenResponse

from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.suggest import unknown
from quorumlog.cli.clients import cluster_at
from quorumlog.cli.connection.request import RequestRefused, send
from quorumlog.cli.groups.resets import AGO, UNITS_S
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows
from quorumlog.cli.topics.compaction import utc_text

Answer = TypeVar("Answer")

USER = "User"
DEFAULT = datetime.timedelta(milliseconds=-1)  # the server's longest
COLUMNS = ("id", "owner", "renewers", "expires", "ends")
MEANINGS = {
    ErrorCode.delegation_token_auth_disabled: "there are no delegation tokens: delegation_token_secret is not set on the nodes",
    ErrorCode.delegation_token_request_not_allowed: "tokens are for clients that authenticate as a user: see --command-config",
    ErrorCode.delegation_token_authorization_failed: "creating tokens of another user needs the permission CREATE_TOKENS for it",
    ErrorCode.delegation_token_owner_mismatch: "only the owner and the renewers of a token can change it",
    ErrorCode.delegation_token_expired: "the token has expired",
}


def duration(text: str) -> datetime.timedelta:
    """90s, 15m, 2h or 7d, for `type=`."""
    match = AGO.fullmatch(text)
    if match is None:
        raise click.BadParameter(f"{text!r} is not a time like 90s, 15m, 2h or 7d")
    return datetime.timedelta(seconds=int(match[1]) * UNITS_S[match[2]])


@click.group()
def tokens() -> None:
    """Create and end delegation tokens: credentials that expire, for the workers of a user.

    A client uses the token's id as its user name and the token's password, with SCRAM.
    """


@tokens.command()
@click.option("--owner", metavar="USER", help="Another user, to whom the token then belongs. [default: yourself]")
@click.option("--renewer", "renewers", multiple=True, metavar="USER", help="May postpone the end, too. Repeatable.")
@click.option("--lifetime", type=duration, default=None, metavar="TIME", help="Such as 12h or 7d. [default: the longest]")
@bootstrap_option
@output_option
def create(
    owner: str | None, renewers: tuple[str, ...], lifetime: datetime.timedelta | None, bootstrap_servers: Servers, output: str
) -> None:
    """Create a token, and print its password.

    \b
    quorumlog tokens create --lifetime 12h
    """
    request = CreateDelegationTokenRequest(
        owner_principal_type=USER if owner else None,
        owner_principal_name=owner,
        renewers=tuple(CreatableRenewers(principal_type=USER, principal_name=name) for name in renewers),
        max_lifetime=lifetime or DEFAULT,  # type: ignore[arg-type]
    )
    with cluster_at(bootstrap_servers):
        made = _request(bootstrap_servers, request, CreateDelegationTokenResponse)
    row = {"id": made.token_id, "password": base64.b64encode(made.hmac).decode(), "expires": _text(made.expiry_timestamp)}
    if output != "table":
        print_data(output, row)
    else:
        print_rows([row], output, columns=tuple(row))


@tokens.command("list")
@bootstrap_option
@output_option
def list_tokens(bootstrap_servers: Servers, output: str) -> None:
    """List the tokens that you may see, without their passwords.

    \b
    quorumlog tokens list
    """
    with cluster_at(bootstrap_servers):
        found = _described(bootstrap_servers)
    print_rows([_row(one) for one in found], output, columns=COLUMNS)


@tokens.command()
@click.argument("token_id", metavar="ID")
@click.option("--for", "period", type=duration, default=None, metavar="TIME", help="From now on. [default: the longest]")
@bootstrap_option
def renew(token_id: str, period: datetime.timedelta | None, bootstrap_servers: Servers) -> None:
    """Postpone the end of token ID.

    \b
    quorumlog tokens renew 5mWwkMPaTrKAIQNPlnXFjw --for 12h
    """
    with cluster_at(bootstrap_servers):
        request = RenewDelegationTokenRequest(hmac=_code(bootstrap_servers, token_id), renew_period=period or DEFAULT)  # type: ignore[arg-type]
        renewed = _request(bootstrap_servers, request, RenewDelegationTokenResponse)
    click.echo(f"token {token_id} is valid until {_text(renewed.expiry_timestamp)}")


@tokens.command()
@click.argument("token_id", metavar="ID")
@bootstrap_option
def expire(token_id: str, bootstrap_servers: Servers) -> None:
    """End token ID now. Connections that use it are closed.

    \b
    quorumlog tokens expire 5mWwkMPaTrKAIQNPlnXFjw
    """
    with cluster_at(bootstrap_servers):
        request = ExpireDelegationTokenRequest(hmac=_code(bootstrap_servers, token_id), expiry_time_period=DEFAULT)  # type: ignore[arg-type]
        _request(bootstrap_servers, request, ExpireDelegationTokenResponse)
    click.echo(f"token {token_id} has ended")


def _described(servers: Servers) -> tuple[DescribedDelegationToken, ...]:
    return _request(servers, DescribeDelegationTokenRequest(owners=None), DescribeDelegationTokenResponse).tokens


def _code(servers: Servers, token_id: str) -> bytes:
    """The HMAC of a token. Raises ClickException if the token does not exist, or belongs to others."""
    found = {one.token_id: one.hmac for one in _described(servers)}
    if token_id not in found:
        raise click.ClickException(unknown("token", token_id, found))
    if not found[token_id]:
        raise click.ClickException(MEANINGS[ErrorCode.delegation_token_owner_mismatch])
    return found[token_id]


def _request(servers: Servers, request: Any, answer: type[Answer]) -> Answer:
    """Raises ClickException, also if the cluster refuses the request."""
    try:
        return send(servers, request, answer)
    except RequestRefused as error:
        raise click.ClickException(MEANINGS.get(error.code, str(error))) from error


def _row(token: DescribedDelegationToken) -> dict[str, Any]:
    return {
        "id": token.token_id,
        "owner": token.principal_name,
        "requester": token.token_requester_principal_name,
        "renewers": [one.principal_name for one in token.renewers],
        "expires": utc_text(token.expiry_timestamp),
        "ends": utc_text(token.max_timestamp),
    }


def _text(time: datetime.datetime) -> str:
    return utc_text(int(time.timestamp() * 1000))
