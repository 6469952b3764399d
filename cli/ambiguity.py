"""What a command does if it has chosen its cluster by itself: it names the cluster, and it destroys nothing on a guess."""

import os
import re
import shlex
import sys

import click

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.settings.choice import PropertySource, choose
from quorumlog.cli.names import GroupArgument, TopicArgument
from quorumlog.cli.progress import notify
from quorumlog.local.default_cluster import Candidate, DefaultCluster

# By top-level command: the parameters that name its target in place of an address.
OWN_TARGETS = {"chaos": ("local", "compose", "helm"), "schema": ("url",)}
MISTAKEN_VARIABLE = re.compile(r"QUORUMLOG_(BOOTSTRAP|BOOTSTRAP_SERVERS|BROKERS?|BROKER_LIST|SERVERS?)")
DESTRUCTIVE_FLAGS = ("deny", "replace", "truncate")  # of the commands `create`, which otherwise only add something


def check_choice(context: click.Context, default: DefaultCluster) -> None:
    """Say which cluster the command uses, and raise UsageError if it could destroy something in either of two."""
    if _has_own_target(context):
        return
    chosen, other = default.chosen, default.other
    for variable in filter(MISTAKEN_VARIABLE.fullmatch, os.environ):
        notify(f"warning: {variable} is ignored, so this command uses {chosen}; did you mean QUORUMLOG_BOOTSTRAP_SERVER?")
    if other is None:
        if chosen.is_development and sys.stderr is not None and not sys.stderr.isatty():  # a script may expect the other one
            notify(f"using {chosen}")
        return
    if _is_destructive(context) and _applies_to(other, context):
        raise click.UsageError(_refusal(chosen, other), context)
    notify(f"using {chosen}, not {other}")


def source_of(cluster: Candidate) -> PropertySource | None:
    """Return the file with the login of a cluster on this machine, or None if it has none."""
    return PropertySource(str(cluster.properties), is_option=False) if cluster.properties else None


def _has_own_target(context: click.Context) -> bool:
    top_level = context.find_root().invoked_subcommand or ""
    if top_level == "schema" and context.params["bootstrap_servers"].registry:
        return True
    return any(context.params.get(name) is not None for name in OWN_TARGETS.get(top_level, ()))


def _is_destructive(context: click.Context) -> bool:
    """Return whether the command is about to delete, move or revoke something. Such commands have the option --yes."""
    if context.params.get("dry_run") or not any("--yes" in parameter.opts for parameter in context.command.params):
        return False
    return context.command.name != "create" or any(context.params.get(flag) for flag in DESTRUCTIVE_FLAGS)


def _applies_to(cluster: Candidate, context: click.Context) -> bool:
    """Return whether the command could be meant for a cluster. It cannot if that lacks the topics or groups that it names."""
    kind, names = _named_objects(context)
    if not names:
        return True
    try:
        servers = choose(cluster.addresses, are_given=True, source=source_of(cluster))
        with Admin(servers, timeout_s=0, client_id="quorumlog-cli") as admin:
            existing = set(admin.topics.all() if kind == "topic" else admin.groups.all())
    except AdminError:
        return True
    topics_of_partitions = {name.rpartition("-")[0] for name in names if name.rpartition("-")[2].isdecimal()}  # orders-3
    return bool(existing & {*names, *topics_of_partitions})


def _named_objects(context: click.Context) -> tuple[str, list[str]]:
    """Return "topic" or "group", and the names that the command line gives. There are no names for any other command."""
    if context.params.get("kind") in ("topic", "group") and context.params.get("name"):  # `configs alter`
        return context.params["kind"], [context.params["name"]]
    for parameter in context.command.params:
        given = context.params.get(parameter.name or "")
        if given and isinstance(parameter, TopicArgument | GroupArgument):
            values = [given] if parameter.nargs == 1 else given
            names = [value if isinstance(value, str) else value[0] for value in values]  # TOPIC:0,3 is parsed into a pair
            return "topic" if isinstance(parameter, TopicArgument) else "group", names
    return "", []


def _refusal(chosen: Candidate, other: Candidate) -> str:
    """Return the message that asks the user to name one of two clusters."""
    lines = ["two clusters could be meant, so nothing was changed. Repeat the command with one of these options:"]
    for cluster in (chosen, other):
        login = f" --command-config {shlex.quote(str(cluster.properties))}" if cluster.properties else ""
        options = f"--profile {shlex.quote(cluster.profile)}" if cluster.profile else f"-b {cluster.addresses}{login}"
        lines.append(f"  for {cluster}: {options}")
    if chosen.is_development:
        lines.append(f"No node of {other} is running. If it is gone for good, run `quorumlog local up --detach` to forget it.")
    elif other.is_development:
        lines.append("Or stop the development cluster with `quorumlog local down`.")
    return "\n".join(lines)
