"""`quorumlog features`: the formats that the nodes of a cluster use among themselves (KIP-584)."""

import click

from quorumlog.admin import Admin
from quorumlog.admin.features import FEATURE, Direction
from quorumlog.admin.json_values import plain
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.options import admin_option, confirm, removal_options
from quorumlog.cli.output import output_option, print_rows, say


@click.group(cls=AliasedGroup)
def features() -> None:
    """Show and raise the feature level, which selects the formats that nodes use, like Kafka's metadata.version.

    After an upgrade of all nodes, the cluster still uses the formats of the old version, and each node can return to it.
    `features upgrade` ends this, and makes new features available.
    """


@features.command()
@admin_option
@output_option
def describe(admin: Admin, output: str) -> None:
    """Show the level of each feature, and which levels the nodes support. Example: quorumlog features describe

    Only quorumlog.version can be changed. The other features are those of Apache Kafka that clients use.
    """
    described = admin.features.describe()
    rows = [
        {"feature": name, "level": feature.level, "supported": f"{feature.least} to {feature.most}"}
        for name, feature in described.features.items()
    ]
    print_rows(rows, output, columns=("feature", "level", "supported"), data={"features": rows, "nodes": plain(described.nodes)})
    if output == "table":
        say(*described.findings())


@features.command()
@click.argument("level", type=click.IntRange(min=1), required=False)
@removal_options
@admin_option
def upgrade(level: int | None, dry_run: bool, yes: bool, admin: Admin) -> None:
    """Let the nodes use newer formats: those of LEVEL, or the newest that all nodes support.

    Afterwards no node can return to an older version, because a level never falls. Examples:

    \b
    quorumlog features upgrade --dry-run
    quorumlog features upgrade --yes
    """
    described = admin.features.describe()
    wanted = level or max(described.level, described.highest)
    if wanted == described.level:
        say(f"{FEATURE} has level {wanted} already")
        return
    admin.features.update(wanted, Direction.UPGRADE, validate_only=True)
    click.echo(f"{FEATURE}: from level {described.level} to level {wanted}", err=True)
    if dry_run:
        click.echo("the controller agrees; nothing was changed")
        return
    confirm("Change the formats?", yes=yes, risks=["the level cannot be lowered again"])
    admin.features.update(wanted, Direction.UPGRADE)
    click.echo(f"{FEATURE} has level {wanted}")
