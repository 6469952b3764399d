"""`quorumlog profile`: clusters and credentials under a name, kept in a file that only its owner can read."""

from pathlib import Path
from typing import Any

import click

from quorumlog.admin.settings.choice import read_file
from quorumlog.admin.settings.profiles import Profiles
from quorumlog.admin.settings.servers import ADDRESSES, canonical, protocol_of, read_security, without_secrets
from quorumlog.cli.access.passwords import read_password
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import confirm_removal, parse_key_value, removal_options
from quorumlog.cli.output import output_option, print_rows
from quorumlog.cli.paths import UserPath

name_argument = click.argument("name")
COLUMNS = ("name", "current", "addresses", "protocol", "user")


@click.group(cls=AliasedGroup)
def profile() -> None:
    """Save a cluster's address and credentials under a name, for --profile.

    The profile in use applies to each command that names no --bootstrap-server and no --command-config.
    """


@profile.command("list")
@output_option
def list_profiles(output: str) -> None:
    """List the profiles.

    \b
    quorumlog profile list
    """
    profiles = Profiles.load()
    rows = [
        {
            "name": name,
            "current": name == profiles.current,
            "addresses": properties.get(ADDRESSES),
            "protocol": protocol_of(properties),
            "user": properties.get("sasl.username"),
        }
        for name, properties in sorted(profiles.by_name.items())
    ]
    print_rows(rows, output, columns=COLUMNS)


@profile.command("describe")
@name_argument
@output_option
def show(name: str, output: str) -> None:
    """Show the properties of a profile, without its secrets.

    \b
    quorumlog profile describe prod
    """
    properties = dict(sorted(without_secrets(Profiles.load().get(name)).items()))
    rows = [{"property": key, "value": value} for key, value in properties.items()]
    print_rows(rows, output, columns=("property", "value"), data=properties)


@profile.command("alter")
@name_argument
@click.argument("properties", nargs=-1, type=parse_key_value, metavar="[PROPERTY=VALUE]...")
@click.option(
    "--file",
    type=UserPath(exists=True, dir_okay=False, path_type=Path),
    help="Read the properties from this file.",
)
@click.option("--password", "prompts", is_flag=True, help="Read sasl.password from the terminal, or from the standard input.")
def set_profile(name: str, properties: tuple[tuple[str, str], ...], file: Path | None, prompts: bool) -> None:
    """Change properties of a profile, which is created if it does not exist. An empty VALUE removes the property.

    A password on the command line would stay in the history of the shell: use --password.

    \b
    quorumlog profile alter prod sasl.username=alice --password
    """
    profiles = Profiles.load()
    password = {"sasl.password": read_password()} if prompts else {}
    merged = {**profiles.by_name.get(name, {}), **(read_file(file) if file else {}), **canonical(dict(properties)), **password}
    merged = {key: _absolute(value) if key.endswith(".location") else value for key, value in merged.items() if value}
    read_security(merged)
    profiles.by_name[name] = merged
    profiles.save()
    click.echo(f"profile {name!r} is kept in {profiles.path}{' and in use' * (profiles.current == name)}")


@profile.command(params=list(set_profile.params))
def create(name: str, **given: Any) -> None:
    """Create a profile. Commands use it with --profile, or after `quorumlog profile use NAME`.

    A password on the command line would stay in the history of the shell: use --password.

    \b
    quorumlog profile create prod bootstrap.servers=node1.example:9094 ssl.ca.location=ca.pem sasl.username=admin --password
    """
    if name in Profiles.load().by_name:
        raise click.ClickException(f"profile {name!r} exists already; `quorumlog profile alter {name} KEY=VALUE` changes it")
    click.get_current_context().invoke(set_profile, name=name, **given)


def _absolute(path: str) -> str:
    """Return the path as an absolute one, so that the profile works from any directory."""
    return str(Path(path).expanduser().absolute())


@profile.command()
@name_argument
def use(name: str) -> None:
    """Use a profile for commands that name no cluster.

    \b
    quorumlog profile use prod
    """
    profiles = Profiles.load()
    profiles.get(name)
    profiles.current = name
    profiles.save()
    click.echo(f"profile {name!r} is in use")


@profile.command()
@name_argument
@removal_options
def delete(name: str, dry_run: bool, yes: bool) -> None:
    """Delete a profile with its credentials.

    \b
    quorumlog profile delete prod
    """
    profiles = Profiles.load()
    profiles.get(name)
    if not confirm_removal(f"profile {name!r} with its credentials", dry_run=dry_run, yes=yes):
        return
    del profiles.by_name[name]
    profiles.current = "" if profiles.current == name else profiles.current
    profiles.save()
    click.echo(f"profile {name!r} is deleted")
