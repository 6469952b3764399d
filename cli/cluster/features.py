"""`quorumlog features`: the formats that the nodes of a cluster use among themselves (KIP-584)."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection.request import send
from quorumlog.cli.options import bootstrap_option
from quorumlog.cli.output import output_option, print_data, print_rows
from quorumlog.cli.python_client import with_retries

FEATURE = "quorumlog.version"
COLUMNS = ("feature", "level", "supported")
TIMEOUT_S = 7.0  # within the time that a node has to respond
UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3

Ranges = Mapping[int, tuple[int, int]]  # what each node supports of the feature

level_argument = click.argument("level", type=click.IntRange(min=1))
dry_run_option = click.option("--dry-run", is_flag=True, help="Only say whether the cluster can do it.")
yes_option = click.option("--yes", is_flag=True, help="Change the formats without confirmation.")


@click.group()
def features() -> None:
    """Show which formats the nodes use among themselves, and change them after an upgrade.

    After an upgrade of all nodes, the cluster still uses the formats of the old version, and each node can return to it.
    `features upgrade` ends this, and makes new features available.
    """


@features.command()
@bootstrap_option
@output_option
def describe(bootstrap_servers: Servers, output: str) -> None:
    """Show the level of each feature, and which levels the nodes support. Example: quorumlog features describe

    Only quorumlog.version can be changed. The other features are those of Apache Kafka that clients use.
    """
    rows, ranges = _described(bootstrap_servers)
    if output != "table":
        print_data(output, {"features": rows, "nodes": {str(node): list(levels) for node, levels in ranges.items()}})
        return
    print_rows(rows, "table", columns=COLUMNS)
    for sentence in findings(rows, ranges):
        click.echo(sentence)


@features.command()
@click.argument("level", type=click.IntRange(min=1), required=False)
@dry_run_option
@yes_option
@bootstrap_option
def upgrade(level: int | None, dry_run: bool, yes: bool, bootstrap_servers: Servers) -> None:
    """Let the nodes use newer formats: those of LEVEL, or the newest that all nodes support.

    Afterwards no node can return to an older version, unless the level is lowered first. Examples:

    \b
    quorumlog features upgrade --dry-run
    quorumlog features upgrade --yes
    """
    rows, ranges = _described(bootstrap_servers)
    held = _level(rows)
    wanted = level or max(held, highest(ranges))
    if wanted == held:
        click.echo(f"{FEATURE} has level {held} already")
        return
    _change(bootstrap_servers, held, wanted, UPGRADE, dry_run=dry_run, yes=yes)


@features.command()
@level_argument
@click.option("--unsafe", is_flag=True, help="Also if settings are lost that the older formats cannot express.")
@dry_run_option
@yes_option
@bootstrap_option
def downgrade(level: int, unsafe: bool, dry_run: bool, yes: bool, bootstrap_servers: Servers) -> None:
    """Let the nodes use the older formats of LEVEL, so that an older version can run. All nodes must be up.

    Example: quorumlog features downgrade 1 --dry-run
    """
    held = _level(_described(bootstrap_servers)[0])
    _change(bootstrap_servers, held, level, UNSAFE_DOWNGRADE if unsafe else SAFE_DOWNGRADE, dry_run=dry_run, yes=yes)


def findings(rows: Sequence[Mapping[str, Any]], ranges: Ranges) -> list[str]:
    """Which nodes have an older version, or else whether the level can rise."""
    newest = max((most for _, most in ranges.values()), default=0)
    old = [
        f"node {node} runs an older version: it supports {least} to {most}"
        for node, (least, most) in ranges.items()
        if most < newest
    ]
    can_rise = any(row["feature"] == FEATURE and row["level"] < newest for row in rows)
    return old or [f"all nodes support level {newest} of {FEATURE}: quorumlog features upgrade"] * can_rise


def highest(ranges: Ranges) -> int:
    """The highest level that all nodes support; 0 if there is none."""
    return min((most for _, most in ranges.values()), default=0)


def _level(rows: Sequence[Mapping[str, Any]]) -> int:
    """Raises ClickException if no node has the feature."""
    for row in rows:
        if row["feature"] == FEATURE:
            return int(row["level"])
    raise click.ClickException(f"no node has the feature {FEATURE}: they run version 0.1, or another program than quorumlog")


def _described(servers: Servers) -> tuple[list[dict[str, Any]], Ranges]:
    """A row for each feature, and what each node in service supports."""

    def read(client: Any) -> dict[int, dict[str, tuple[int, int, int]]]:
        return {
            node: _features_of(client, node) for node in sorted(one["broker_id"] for one in client.describe_cluster()["brokers"])
        }

    nodes = with_retries(servers, read)
    newest = max(nodes.values(), key=len, default={})  # version 0.1 does not list its level, which is the first
    rows = [
        {"feature": name, "level": level, "supported": f"{least} to {most}"}
        for name, (least, most, level) in sorted(newest.items())
    ]
    return rows, {node: found.get(FEATURE, (1, 1))[:2] for node, found in nodes.items()}


def _features_of(client: Any, node: int) -> dict[str, tuple[int, int, int]]:
    """By name: the least and the greatest level that the node supports, and the cluster's."""
    from kafka.protocol.metadata import ApiVersionsRequest

    request = ApiVersionsRequest(client_software_name="quorumlog-cli", client_software_version="1", min_version=3)
    answer = client._manager.run(client._manager.send, request, node)
    levels = {one.name: one.max_version_level for one in answer.finalized_features or []}
    return {one.name: (one.min_version, one.max_version, levels.get(one.name, 0)) for one in answer.supported_features or []}


def _change(servers: Servers, held: int, wanted: int, kind: int, *, dry_run: bool, yes: bool) -> None:
    """Change the level if the controller agrees and the operator confirms."""
    _update(servers, wanted, kind, validate_only=True)
    click.echo(f"{FEATURE}: level {held} now, {wanted} then", err=True)
    if dry_run:
        click.echo("the controller agrees; nothing was changed")
        return
    if not yes:
        click.confirm("Change the formats?", abort=True, err=True)
    _update(servers, wanted, kind, validate_only=False)
    click.echo(f"{FEATURE} has level {wanted}")


def _update(servers: Servers, level: int, kind: int, *, validate_only: bool) -> None:
    from kio.schema.update_features.v2.request import FeatureUpdateKey, UpdateFeaturesRequest
    from kio.schema.update_features.v2.response import UpdateFeaturesResponse
    from kio.static.primitive import i8, i16, i32Timedelta

    request = UpdateFeaturesRequest(
        timeout=i32Timedelta.parse(timedelta(seconds=TIMEOUT_S)),
        feature_updates=(FeatureUpdateKey(feature=FEATURE, max_version_level=i16(level), upgrade_type=i8(kind)),),
        validate_only=validate_only,
    )
    answer = send(servers, request, UpdateFeaturesResponse)
    if answer.error_code:
        raise click.ClickException(answer.error_message or answer.error_code.name)
