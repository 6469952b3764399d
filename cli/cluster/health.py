"""`quorumlog cluster health`: whether the cluster is healthy, with the reasons, for people and scripts."""

import contextlib
import time

import click

from quorumlog.admin import Admin, Servers
from quorumlog.admin.diagnosis.health import Health, check_health
from quorumlog.admin.json_values import plain
from quorumlog.admin.retry import poll
from quorumlog.admin.wording import counted
from quorumlog.cli.options import admin_of, bootstrap_option, wait_option
from quorumlog.cli.output import output_option, print_item, print_result, say

CHECK_S = 1.0


@click.command()
@wait_option(help="Wait for a healthy cluster, at most for DURATION.")
@click.option("--watch", is_flag=True, help="Print each change, until Ctrl-C.")
@click.option("--nodes", "nodes_min", type=click.IntRange(min=1), default=None, help="The number of nodes that must be up.")
@click.option("--allow-unchecked", is_flag=True, help="Succeed also if permissions or old nodes prevent some checks.")
@bootstrap_option
@output_option
def health(
    wait_s: float | None, watch: bool, nodes_min: int | None, allow_unchecked: bool, bootstrap_servers: Servers, output: str
) -> None:
    """Say whether the cluster is healthy, and if not, why. The exit status is 0 or 1.

    A cluster is healthy if it has a quorum, all known nodes are up and reach each other, none is slow, and each partition has
    a leader and all its replicas in sync. With tiered storage, the object store must work. No partition of a mirror may have
    stopped, and no former primary may have records that the new one lacks. No log may be damaged, no transaction may hang,
    and no records may be refused for lack of space or at a limit. A cluster that could not be checked in full is not healthy.
    Partitions that move to other nodes, and the lag of mirrors, are shown; they do not make the cluster unhealthy.

    \b
    Start three nodes, and continue when everything is in sync:
        quorumlog cluster health --wait 60 --nodes 3 && ./next-step
    """
    if watch and wait_s is not None:
        raise click.UsageError("give --wait or --watch, not both")
    admin = admin_of(bootstrap_servers, needs_quorum=False)
    if watch:
        with contextlib.suppress(KeyboardInterrupt):
            _watch(admin, nodes_min or 0, output)
        return

    def passes(result: Health) -> bool:
        return result.healthy or (allow_unchecked and not result.reasons)

    result = poll(lambda: check_health(admin, nodes_min or 0), passes, timeout_s=wait_s or 0, pause_s=CHECK_S)
    print_result(output, plain(result), *_lines(result))
    if not passes(result):
        click.get_current_context().exit(1)


def _watch(admin: Admin, nodes_min: int, output: str) -> None:
    """Check the health every CHECK_S seconds until interrupted, and print it with the time whenever it changes."""
    last = None
    while True:
        current = check_health(admin, nodes_min)
        now = time.strftime("%Y-%m-%dT%H:%M:%S%z")
        if current != last and output != "table":
            print_item(output, {"time": now, **plain(current)})
        elif current != last:
            verdict, *rest = _lines(current)
            say(f"{now} {verdict}", *(f"  {line}" for line in rest))
        last = current
        time.sleep(CHECK_S)


def _lines(result: Health) -> list[str]:
    """Return the health as lines of text: the verdict, then each reason, omitted check, warning, move and mirror."""
    size = f"{counted(len(result.nodes), 'node')}, {counted(result.partitions or 0, 'partition')}"
    if result.healthy:
        verdict = f"healthy: {size}, all in sync"
    elif result.reasons:
        verdict = "not healthy:"
    else:
        verdict = f"not fully checked: {size}, no fault found; --allow-unchecked accepts this"
    moving = [f"moving: {partition} to {','.join(map(str, nodes))}" for partition, nodes in result.moving.items()]
    lags = []
    for name, lag in result.mirrors.items():
        readiness = f"{'ready' if lag.can_take_over else 'not ready'} to take over{' what it copies' if lag.omissions else ''}"
        lags.append(f"mirror {name}: lag of {counted(lag.records, 'record')}, {lag.seconds:.1f} s; {readiness}")
        lags += (f"mirror {name} does not copy {omission}" for omission in lag.omissions)
    return [
        verdict,
        *(f"- {reason}" for reason in result.reasons),
        *(f"not checked: {subject}" for subject in result.unchecked),
        *(f"warning: {warning}" for warning in result.warnings),
        *moving,
        *lags,
    ]
