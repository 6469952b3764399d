"""`quorumlog cluster`: the state of a running cluster.

A command imports its part of the diagnosis when it runs, so that `cluster status` starts quickly.
"""

import contextlib
from collections import Counter
from typing import Any

import click

from quorumlog.admin import Admin, AdminError, Servers
from quorumlog.admin.diagnosis.by_host import grouped_by_host, known_hosts
from quorumlog.admin.diagnosis.health import NODE_STATES
from quorumlog.admin.diagnosis.state import Summary, read_state
from quorumlog.admin.json_values import plain
from quorumlog.admin.nodes import Host, name_of
from quorumlog.admin.retry import poll
from quorumlog.admin.wording import counted, ranges_text
from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.cluster.health import health
from quorumlog.cli.cluster.top import top
from quorumlog.cli.names import topic_names
from quorumlog.cli.node_or_host import node_or_host_parameters, subject_fields, subject_of
from quorumlog.cli.options import (
    Target,
    admin_of,
    admin_option,
    bootstrap_option,
    one_partition,
    parse_topic_partitions,
    wait_option,
)
from quorumlog.cli.output import output_option, print_data, print_item, print_result, print_rows, say
from quorumlog.cli.progress import TERMINAL, notify
from quorumlog.cli.stopping import interruptible

SHOWN_MAX = 20  # partitions in the table
CHECK_S = 1.0
NODE_COLUMNS = ("id", "address", "state", "leads", "replicas", "in_sync")
HOST_COLUMNS = ("host", "nodes", "state", "leads", "replicas", "in_sync")
PARTITION_COLUMNS = ("partition", "leader", "replicas", "in_sync")


@click.group(cls=AliasedGroup)
def cluster() -> None:
    """Show the state of a running cluster."""


cluster.add_command(health)
cluster.add_command(top)


@cluster.command()
@bootstrap_option
@output_option
def status(bootstrap_servers: Servers, output: str) -> None:
    """Show the nodes with their partitions, and the partitions that are under-replicated or have no leader.

    \b
    up          in service
    fenced      it responds, but the controller has not admitted it (yet)
    down        out of service, and does not respond
    no answer   in service for the controller, but it does not respond to this command

    Hosts with several nodes get a second table. If there is no quorum, the exit status is 1, and the last known state is shown.

    \b
    quorumlog cluster status
    """
    admin = admin_of(bootstrap_servers, needs_quorum=False)
    state = read_state(admin)
    hosts = known_hosts(admin) if output == "table" else []
    if output != "table":
        print_data(output, plain(state.summary) | {"problem": state.complaint})
    else:
        _print(state.summary, hosts)
    if state.complaint:
        raise AdminError(state.complaint)
    silent = [node for node in state.summary.nodes if node.state == "no answer" and output == "table"]
    for note in grouped_by_host((f"node {node.id} ({node.address}) {NODE_STATES[node.state]}" for node in silent), hosts):
        notify(note)


def _host_row(summary: Summary, host: Host) -> dict[str, Any]:
    """Return the state of a host's nodes, such as "up" or "15 up, 1 down", and the sums of their partitions."""
    nodes = [node for node in summary.nodes if node.id in host.nodes]
    states = Counter(node.state for node in nodes)
    return {
        "host": host.name,
        "nodes": ranges_text(host.nodes),
        "state": ", ".join(f"{count} {state}" if len(states) > 1 else state for state, count in states.items()),
        "leads": sum(node.leads for node in nodes),
        "replicas": sum(node.replicas for node in nodes),
        "in_sync": sum(node.in_sync for node in nodes),
    }


def _print(summary: Summary, hosts: list[Host]) -> None:
    """Print the status of a cluster as text: its nodes, and the partitions that are under-replicated or have no leader."""
    controller = "none" if summary.controller is None else summary.controller
    say(f"cluster {summary.cluster_id}, controller {controller}, {counted(summary.topics, 'topic')}")
    print_rows(plain(summary.nodes), "table", columns=NODE_COLUMNS)
    if any(len(host.nodes) > 1 for host in hosts):
        print_rows([_host_row(summary, host) for host in hosts], "table", columns=HOST_COLUMNS)
    say(
        f"partitions: {summary.partitions}, of these under-replicated {summary.under_replicated}, "
        f"without a leader {summary.leaderless}"
    )
    unhealthy = summary.not_whole
    if unhealthy:
        print_rows(plain(unhealthy[:SHOWN_MAX]), "table", columns=PARTITION_COLUMNS)
    if len(unhealthy) > SHOWN_MAX:
        say(f"and {len(unhealthy) - SHOWN_MAX} more; --output json shows them")
    for voter in summary.uncounted_voters:
        say(f"voter {voter} does not count: its disk was replaced. The others admit it when it has copied the metadata log")


@cluster.command()
@click.argument("target", type=parse_topic_partitions, metavar="TOPIC-PARTITION")
@bootstrap_option
@output_option
def explain(target: Target, bootstrap_servers: Servers, output: str) -> None:
    """Say why a partition has no leader, is under-replicated or does not move, and what to do.

    \b
    If `cluster health` reports a problem with orders-3:
        quorumlog cluster explain orders-3
    """
    from quorumlog.admin.diagnosis.causes import partition_findings
    from quorumlog.admin.diagnosis.explain import read_facts

    partition = one_partition(target)
    facts = read_facts(admin_of(bootstrap_servers, needs_quorum=False), partition)
    findings = partition_findings(facts)
    texts = [finding.text for finding in findings]
    replication = {"partition": facts.name, "leader": facts.leader, "replicas": facts.replicas, "in_sync": facts.in_sync}
    report = replication | {"moving_to": facts.move.to if facts.move else None, "causes": texts, "details": plain(findings)}
    print_result(output, report, *texts)


@cluster.command()
@click.option(
    "--from",
    "since",
    metavar="AGE|TIME",
    help="Only events since this age or time, such as 15m or 2026-01-31T12:00Z.",
)
@click.option("--topic", shell_complete=topic_names, help="Only events of this topic.")
@click.option("-f", "--follow", is_flag=True, help="Continue with new events until Ctrl-C.")
@admin_option
@output_option
def events(since: str | None, topic: str | None, follow: bool, admin: Admin, output: str) -> None:
    """Show what the controller decided, and why: leaders, ISRs, nodes, topics, settings, reassignments, voters.

    \b
        quorumlog cluster events --from 1h
        quorumlog cluster events --topic orders --follow

    Each node remembers about 5,000 changes, at most since its start. With --follow, JSON has one event per line. Nodes that
    do not keep the metadata log have no events of voters.
    """
    from quorumlog.admin.diagnosis.events import read_events

    all_events = read_events(admin, _time_ms(since) if since else 0, follow=follow, observer=TERMINAL)
    shown = (event for event in all_events if topic in (None, event.topic))
    if output != "table" and not follow:
        print_data(output, plain(list(shown)))
        return
    with interruptible(has_end=not follow):
        for event in shown:
            if output == "table":
                say(str(event))
            else:
                print_item(output, plain(event))


def _time_ms(text: str) -> int:
    """Parse the age or time of --from into Unix milliseconds. Raises BadParameter."""
    from quorumlog.admin.records.positions import Ago, At, goal

    with contextlib.suppress(ValueError):
        if isinstance(since := goal(text), At | Ago):
            return since.timestamp_ms
    raise click.BadParameter("expected is an age like 2h, or a time like 2026-01-31T12:00Z", param_hint="--from")


@cluster.command()
@wait_option(default=300, help="Give up after DURATION. Default: 5 minutes.")
@bootstrap_option
@output_option
def flush(wait_s: float, bootstrap_servers: Servers, output: str) -> None:
    """Upload everything to the object store now, and wait until it is there.

    The exit status is 0 only if the bucket has the metadata, the offsets of groups, and all records that tiered and compacted
    topics had at the start of the command. It waits for open transactions.

    \b
    quorumlog cluster flush
    """
    flushed = admin_of(bootstrap_servers).logs.flush(TERMINAL, wait_s)
    others = (f"topic {name} is neither tiered nor compacted: the bucket has only its settings" for name in flushed.other_topics)
    print_result(output, plain(flushed), f"the bucket has the metadata and {counted(flushed.partitions, 'partition')}", *others)


@cluster.command("safe-to-stop")
@node_or_host_parameters
@wait_option(default=0, help="Wait until it is safe, at most for DURATION.")
@click.option("--strict", is_flag=True, help="Also fail for the topics and jobs of tenants.")
@bootstrap_option
@output_option
def safe_to_stop(named: int | str, wait_s: float, strict: bool, bootstrap_servers: Servers, output: str) -> None:
    """Say whether a node or a host can be stopped now, and if not, why. The exit status is 0 or 1.

    A node can be stopped if each partition keeps a leader and enough in-sync replicas to commit, and the metadata quorum keeps
    its majority. A drained node must also wait for the running jobs of queues. A tenant's topic that needs each of its replicas
    is only a warning, and so are the jobs of tenants that outlast --wait, unless you give --strict.

    With --host, the check is for all nodes of that host stopping at the same time.

    \b
    Stop node 2 as soon as the others can do without it:
        quorumlog cluster safe-to-stop 2 --wait 300 && docker-compose stop node-2
    """
    from quorumlog.admin.diagnosis.departure import find_verdict

    admin = admin_of(bootstrap_servers, needs_quorum=False)
    subject = subject_of(admin, named)
    reasons, warnings, _ = poll(
        lambda: find_verdict(admin, subject, is_strict=strict),
        lambda verdict: verdict.is_final,
        timeout_s=wait_s,
        pause_s=CHECK_S,
    )
    verdict = f"{name_of(subject)} is needed:" if reasons else f"{name_of(subject)} can be stopped"
    result: dict[str, Any] = {"safe": not reasons, "reasons": reasons} | ({"warnings": warnings} if warnings else {})
    result |= subject_fields(subject) if isinstance(subject, Host) else {}
    print_result(output, result, verdict, *(f"- {line}" for line in reasons + warnings))
    if reasons:
        click.get_current_context().exit(1)
