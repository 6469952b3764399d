"""Runs the cluster of `quorumlog local up --memory`."""

import contextlib
import math
from typing import Any

import click

from quorumlog.admin import Servers
from quorumlog.admin.wording import counted
from quorumlog.cli.machine.local_start import print_container_advice
from quorumlog.cli.progress import notify
from quorumlog.cli.stopping import StopSignals
from quorumlog.local.layout import container_listen_host
from quorumlog.local.memory.cluster import Cluster
from quorumlog.local.memory.objects import MemoryObjects


def run_in_memory(
    node_count: int,
    *,
    faults_port: int | None,
    console_port: int | None,
    listen_host: str,
    container_host: str | None,
    ready_listen: str | None,
    tiered: bool,
    **options: Any,
) -> None:
    """Run a cluster in this process, with its data in memory, until SIGTERM or Ctrl-C."""
    store = MemoryObjects() if tiered else None
    cluster = Cluster(node_count, listen_host=listen_host, container_host=container_host, object_store=store, **options)
    with StopSignals() as signals, cluster, contextlib.ExitStack() as stack:
        for line in cluster.applied:
            notify(line)
        addresses = f"bootstrap servers {cluster.bootstrap_servers}, schema registry http://{cluster.nodes[0].http}"
        if container_host:
            addresses += f", for containers {cluster.container_bootstrap_servers}"
        if faults_port is not None:
            from quorumlog.local.memory.remote import serving_faults

            url = stack.enter_context(serving_faults(cluster, faults_port, listen_host))
            addresses += f", faults {url}"
            if container_host and container_listen_host(listen_host) != listen_host:
                stack.enter_context(serving_faults(cluster, int(url.rpartition(":")[2]), container_listen_host(listen_host)))
        if console_port is not None:
            from quorumlog.web.console import Console, ConsoleSettings

            console = stack.enter_context(Console(ConsoleSettings(Servers(cluster.bootstrap_servers), port=console_port)))
            addresses += f", console {console.url}"
        if ready_listen:
            from quorumlog.local.memory.readiness import serving_readiness

            stack.enter_context(serving_readiness(ready_listen))
        click.echo(f"{counted(node_count, 'node')} ready in memory, {addresses}")
        if container_host:
            print_container_advice(container_host, listen_host)
        signals.wait(math.inf)
