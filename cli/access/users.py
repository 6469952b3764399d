"""`quorumlog users`: who can log in with a password."""

import secrets
import sys
from collections.abc import Mapping, Sequence
from typing import Any, TextIO

import click
from confluent_kafka.admin import (
    AdminClient,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialAlteration,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.suggest import unknown
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, admin_client, cluster_at, patiently
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_rows, printable

MECHANISMS = {"SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512, "SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256}
NAMES = {mechanism: name for name, mechanism in MECHANISMS.items()}
ITERATIONS = 4_096
SALT_BYTES = 32
RESULT_TIMEOUT_S = 2 * REQUEST_TIMEOUT_S


@click.group()
def users() -> None:
    """Create, list and delete users that log in with a password.

    What a user may do depends on the ACLs of the cluster, and on the super_users of its nodes.
    """


@users.command("list")
@bootstrap_option
@output_option
def list_users(bootstrap_servers: Servers, output: str) -> None:
    """List the users and the mechanisms with which they can log in.

    \b
    quorumlog users list
    """
    with cluster_at(bootstrap_servers):
        found = described(admin_client(bootstrap_servers))
    rows = [{"user": user, "mechanisms": [NAMES.get(info.mechanism, "?") for info in infos]} for user, infos in found.items()]
    print_rows(sorted(rows, key=lambda row: str(row["user"])), output, columns=("user", "mechanisms"))


@users.command()
@click.argument("name")
@click.option("--mechanism", "mechanisms", multiple=True, type=click.Choice(list(MECHANISMS)), help="Repeatable. Default: all.")
@click.option("--password-file", type=click.File(), help="File with the password in its first line.")
@click.option("--replace", is_flag=True, help="Give a user that exists another password. The old one ends for all mechanisms.")
@bootstrap_option
def create(name: str, mechanisms: Sequence[str], password_file: TextIO | None, replace: bool, bootstrap_servers: Servers) -> None:
    """Create a user. The password is read from the terminal, or from the standard input if that is no terminal.

    \b
    quorumlog users create alice
    quorumlog users create alice --replace --password-file new-password
    """
    password = _password(password_file)
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        held = described(client).get(name, ())
        if bool(held) is not replace:
            state = "does not exist; create it without --replace" if replace else "exists already; --replace changes its password"
            raise click.ClickException(f"the user {name!r} {state}")
        wanted = [MECHANISMS[mechanism] for mechanism in dict.fromkeys(mechanisms or MECHANISMS)]
        infos = [ScramCredentialInfo(mechanism, ITERATIONS) for mechanism in wanted]
        new = [UserScramCredentialUpsertion(name, one, password, secrets.token_bytes(SALT_BYTES)) for one in infos]
        old = [UserScramCredentialDeletion(name, one.mechanism) for one in held if one.mechanism not in wanted]
        _alter(client, [*old, *new])  # in one request: the node makes all changes of a user, or none
    click.echo(f"user {printable(name)}: {'changed' if replace else 'created'}")


@users.command()
@click.argument("name")
@bootstrap_option
def delete(name: str, bootstrap_servers: Servers) -> None:
    """Delete a user. Its clients are disconnected.

    \b
    quorumlog users delete alice
    """
    with cluster_at(bootstrap_servers):
        client = admin_client(bootstrap_servers)
        found = described(client)
        if name not in found:
            raise click.ClickException(unknown("user", name, found))
        _alter(client, [UserScramCredentialDeletion(name, info.mechanism) for info in found[name]])
    click.echo(f"user {printable(name)}: deleted")


def _password(file: TextIO | None) -> bytes:
    """Never from the command line, which other users of the machine can read."""
    if file is None and sys.stdin.isatty():
        password = click.prompt("Password", hide_input=True, confirmation_prompt=True)
    else:
        password = (file or sys.stdin).readline().rstrip("\r\n")
    if not password:
        raise click.UsageError("the password is empty")
    return str(password).encode()


def described(client: AdminClient) -> Mapping[str, Sequence[ScramCredentialInfo]]:
    """The credentials of all users."""
    found: Any = patiently(
        lambda: client.describe_user_scram_credentials(request_timeout=REQUEST_TIMEOUT_S).result(RESULT_TIMEOUT_S)  # type: ignore[union-attr]
    )
    return {user: one.scram_credential_infos for user, one in found.items()}


def _alter(client: AdminClient, changes: Sequence[UserScramCredentialAlteration]) -> None:
    for future in client.alter_user_scram_credentials(list(changes), request_timeout=REQUEST_TIMEOUT_S).values():
        future.result(RESULT_TIMEOUT_S)
