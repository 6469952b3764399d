"""`quorumlog tokens`: delegation tokens, the expiring credentials that a user gives to its workers (KIP-48)."""

from functools import partial

import click

from quorumlog.admin import Admin
from quorumlog.admin.units import duration_ms
from quorumlog.admin.wording import utc_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.dependents import warn_of_dependents
from quorumlog.cli.options import admin_option, click_type_from, confirm_removal, removal_options
from quorumlog.cli.output import output_option, print_row, print_rows

COLUMNS = ("id", "owner", "renewers", "expires", "ends")
duration = click_type_from(duration_ms)


@click.group(cls=AliasedGroup)
def tokens() -> None:
    """Create, renew and delete delegation tokens: credentials that expire, for the workers of a user.

    A client uses the token's id as its user name and the token's password, with SCRAM.
    """


@tokens.command()
@click.option("--owner", metavar="USER", help="The user that owns the token. [default: yourself]")
@click.option("--renewer", "renewers", multiple=True, metavar="USER", help="Another user that may renew the token. Repeatable.")
@click.option(
    "--lifetime",
    type=duration,
    default=None,
    metavar="TIME",
    help="Maximum lifetime of the token, such as 12h or 7d. [default: the longest that the cluster allows]",
)
@admin_option
@output_option
def create(owner: str | None, renewers: tuple[str, ...], lifetime: int | None, admin: Admin, output: str) -> None:
    """Create a token, and print its password.

    \b
    quorumlog tokens create --lifetime 12h
    """
    if lifetime == 0:
        raise click.BadParameter(
            "the lifetime of a token must be above 0; omit the option for the longest", param_hint="--lifetime"
        )
    token = admin.tokens.create(owner=owner, renewers=renewers, lifetime_ms=lifetime)
    row = {"id": token.id, "password": token.password, "expires": utc_text(token.expires_ms)}
    print_row(row, output, columns=tuple(row))


@tokens.command("list")
@admin_option
@output_option
def list_tokens(admin: Admin, output: str) -> None:
    """List the tokens that you may see, without their passwords.

    \b
    quorumlog tokens list
    """
    rows = [
        {
            "id": token.id,
            "owner": token.owner,
            "requester": token.requester,
            "renewers": list(token.renewers),
            "expires": utc_text(token.expires_ms),
            "ends": utc_text(token.ends_ms),
        }
        for token in admin.tokens.all()
    ]
    print_rows(rows, output, columns=COLUMNS)


@tokens.command()
@click.argument("token_id", metavar="ID")
@click.option(
    "--for",
    "period",
    type=duration,
    default=None,
    metavar="TIME",
    help="How long the token stays valid from now. [default: the longest that the cluster allows]",
)
@admin_option
def renew(token_id: str, period: int | None, admin: Admin) -> None:
    """Postpone the expiry of token ID.

    \b
    quorumlog tokens renew 5mWwkMPaTrKAIQNPlnXFjw --for 12h
    """
    expires_ms = admin.tokens.renew(token_id, period)
    click.echo(f"token {token_id} is valid until {utc_text(expires_ms)}")


@tokens.command("delete")
@click.argument("token_id", metavar="ID")
@removal_options
@admin_option
def expire(token_id: str, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Revoke token ID now. Connections that use it are closed.

    \b
    quorumlog tokens delete 5mWwkMPaTrKAIQNPlnXFjw
    """
    client = admin.tokens
    if owners := [token.owner.removeprefix("User:") for token in client.all() if token.id == token_id]:
        warn_of_dependents(admin, logins=owners)
    if confirm_removal(f"token {token_id}", dry_run=dry_run, yes=yes, check=partial(client.expire, token_id, validate_only=True)):
        client.expire(token_id)
        click.echo(f"token {token_id} has ended")
