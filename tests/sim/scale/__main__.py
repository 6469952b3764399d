"""Prints the tables on large clusters and idle nodes in docs/development/simulator.md.

python -m tests.sim.scale traffic     messages and bytes between 3, 10 and 30 nodes
python -m tests.sim.scale idling      wake-ups and Python calls of three idle nodes
"""

from collections import Counter

import click

from . import events, idling


@click.group()
def main() -> None:
    """Measure the traffic and CPU work of simulated clusters of different sizes."""


@main.command()
@click.option("--nodes", "sizes", type=click.IntRange(min=3), multiple=True, default=(3, 10, 30), show_default=True)
@click.option("--partitions-per-node", type=click.IntRange(min=1), default=1_000, show_default=True)
@click.option("--services", is_flag=True, help="Add a row for each kind of stream or call.")
def traffic(sizes: tuple[int, ...], partitions_per_node: int, services: bool) -> None:
    """Print the messages and bytes per node in an idle second, and in the two seconds after each event."""
    click.echo("| Nodes | Event | Messages: average node | busiest node | Bytes: average node | busiest node |")
    click.echo("|--:|---|--:|--:|--:|--:|")
    for nodes in sizes:
        for event, counts in events.count_events(nodes, nodes * partitions_per_node).items():
            periods = events.IDLE_S if event == events.IDLE else 1
            for name, row in [(event, counts.traffic), *(sorted(counts.services.items()) if services else ())]:
                click.echo(f"| {nodes} | {name} | {_cells(row.messages, nodes, periods)} | {_cells(row.bytes, nodes, periods)} |")


@main.command("idling")
@click.option("--size", "sizes", type=click.IntRange(min=1), multiple=True, default=(10, 1_000), show_default=True)
def idling_command(sizes: tuple[int, ...]) -> None:
    """Print the total wake-ups and Python calls per second of three idle nodes."""
    click.echo("| Partitions, groups and connections, each | Wake-ups | Python calls |\n|--:|--:|--:|")
    for size in sizes:
        counts = idling.count_idling(size)
        click.echo(f"| {size:,} | {counts.wake_ups / idling.IDLE_S:,.0f} | {counts.calls.total() / idling.IDLE_S:,.0f} |")


def _cells(by_node: Counter[int], nodes: int, periods: float) -> str:
    return f"{by_node.total() / nodes / periods:,.0f} | {max(by_node.values()) / periods:,.0f}"


if __name__ == "__main__":
    main(prog_name="python -m tests.sim.scale")
