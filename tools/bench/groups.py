"""Consumer groups, measured: `python -m tools.bench groups failover | rebalance | load | shard | memory | idle | many`."""

import click

from tools.bench import groups_failover, groups_idle, groups_load, groups_many, groups_memory, groups_rebalance, groups_shard


@click.group("groups")
def command() -> None:
    """Measure consumer groups and their coordinators."""


for measured in (groups_failover, groups_rebalance, groups_load, groups_shard, groups_memory, groups_idle, groups_many):
    command.add_command(measured.command)
