"""The command `quorumlog`: its groups and where their commands live.

A command's module is imported only when the command runs, so that completion and --help answer at once.
"""

import atexit
import errno
import gc
import importlib
import os
import sys
from itertools import takewhile
from typing import Any, NoReturn

import click

from quorumlog.cli.aliases import AliasedGroup
from quorumlog.cli.hints import VERBS
from quorumlog.cli.output import printable
from quorumlog.cli.stopping import TimeIsUp
from quorumlog.host.support import why_node_unsupported
from quorumlog.host.terminal import is_closed_pipe, prepare_output

NODE_MODULE = "quorumlog.node"
NEW_OBJECTS_MAX = 50_000  # between two garbage collections
PASS_ON = {"ignore_unknown_options": True, "help_option_names": []}

# Command -> (the module with a function of this name, what the list of commands says about it).
COMMANDS = {
    "acls": ("quorumlog.cli.access.acls", "List, create and delete ACLs, and explain what a user may do."),
    "apply": ("quorumlog.cli.manifest", "Create and change topics, queues, ACLs, quotas and schemas from a file."),
    "backup": ("quorumlog.cli.backup", "Back up topics to a directory or a bucket, and restore them."),
    "balance": ("quorumlog.cli.balance", "Even out replicas, leaders, disk space and traffic between the nodes."),
    "capacity": ("quorumlog.cli.machine.capacity", "Compute the cores, memory and disks that a load needs."),
    "cdc": ("quorumlog.cli.connect.cdc", "Change data capture: publish a database's rows and their changes."),
    "certs": ("quorumlog.cli.access.certs", "Create a CA, and certificates of nodes, listeners and clients."),
    "chaos": ("quorumlog.cli.chaos", "Run a load while nodes fail, and check that nothing is lost."),
    "check": ("quorumlog.cli.check", "Check a history of client operations for lost, repeated or reordered records."),
    "cluster": ("quorumlog.cli.cluster.commands", "Show the status, the health and the events of a cluster."),
    "configs": ("quorumlog.cli.configs", "Show and change the settings of topics, brokers and groups."),
    "console": ("quorumlog.cli.console", "Serve the web console, which shows and explains a cluster."),
    "consume": ("quorumlog.cli.consume", "Print the records of a topic."),
    "copy": ("quorumlog.cli.copy", "Copy the records of a topic to another topic, in the same or another cluster."),
    "delays": ("quorumlog.cli.delays", "Count, list and cancel delayed records."),
    "demo": ("quorumlog.cli.demo", "Run three nodes, stream orders through them, and kill one node."),
    "diff": ("quorumlog.cli.manifest", "Show how the cluster differs from a file for `apply`."),
    "disk": ("quorumlog.cli.disk", "Show what fills the disks, and when they will be full."),
    "dlq": ("quorumlog.cli.dlq", "Show dead-letter records and their causes, and replay or discard them."),
    "export": ("quorumlog.cli.manifest", "Print what the cluster has as a file for `apply`."),
    "features": ("quorumlog.cli.features", "Show and raise the feature level of the cluster."),
    "gateway": ("quorumlog.cli.gateway", "Produce and consume over HTTP."),
    "groups": ("quorumlog.cli.groups", "List, describe and delete consumer groups, and reset their offsets."),
    "host": ("quorumlog.cli.machine.host", "Run several nodes on this machine as one service."),
    "lake": ("quorumlog.cli.lake", "Write topics to Parquet files or Iceberg tables."),
    "local": ("quorumlog.cli.machine.local", "Run a cluster of node processes on this machine."),
    "mirror": ("quorumlog.cli.mirror", "Copy topics from another cluster with their offsets, and take over from it."),
    "nodes": ("quorumlog.cli.nodes", "List nodes, and take them out of service."),
    "outbox": ("quorumlog.cli.connect.outbox", "Publish the events that a service stores in its own database."),
    "partitions": ("quorumlog.cli.partitions.commands", "Find hot partitions, verify logs, or give up corrupt records."),
    "produce": ("quorumlog.cli.produce", "Send the lines of the standard input to a topic as records."),
    "profile": ("quorumlog.cli.access.profile", "Save a cluster's address and credentials under a name."),
    "projections": (
        "quorumlog.cli.connect.projections",
        "Show and switch the versions of tables that services derive from topics.",
    ),
    "queues": ("quorumlog.cli.queues", "Create job queues, show their jobs, and release locks."),
    "quorum": ("quorumlog.cli.quorum", "Show and change the voters of the metadata quorum."),
    "quotas": ("quorumlog.cli.access.quotas", "Show and change how much users, clients and addresses may use."),
    "schema": ("quorumlog.cli.schema.commands", "Register, compare and check schemas."),
    "stray": ("quorumlog.cli.stray", "List the logs that a node has set aside, and salvage their records."),
    "subscriptions": ("quorumlog.cli.subscriptions", "Push topics to URLs, as signed webhooks."),
    "support-bundle": ("quorumlog.cli.support_bundle", "Write a file for a bug report."),
    "tail": ("quorumlog.cli.tail", "Print the last records of a topic, and follow it."),
    "tenants": ("quorumlog.cli.tenants", "Give teams their own prefix, users and limits."),
    "tokens": ("quorumlog.cli.access.tokens", "Create, renew and delete delegation tokens."),
    "topics": ("quorumlog.cli.topics.commands", "List, describe, create, alter, delete and reassign topics."),
    "transactions": ("quorumlog.cli.transactions", "List transactions, and abort hanging ones."),
    "users": ("quorumlog.cli.access.users", "Create, list and delete users that log in with a password."),
}
# The sections of --help.
SECTIONS = {
    "Daily work": "topics produce consume tail groups cluster console schema",
    "Try it and set it up": "demo local profile completion",
    "Topics in git": "apply diff export",
    "Queues and HTTP": "queues dlq delays subscriptions gateway",
    "Databases and data lakes": "cdc outbox projections lake",
    "Copies and disaster recovery": "backup copy mirror recover",
    "Access and limits": "users acls tokens quotas tenants certs",
    "Operate a cluster": "configs nodes balance quorum features capacity chaos",
    "Find a problem": "disk partitions transactions check support-bundle",
    "Run and repair a node, on its machine": "format node host doctor log rebuild stray voters",
}


class LazyGroup(AliasedGroup):
    """The top-level command group, which imports a command's module only when that command is used."""

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand, and turn an AdminError or an expired --timeout into a ClickException with printable text."""
        try:
            return super().invoke(ctx)
        except TimeIsUp as error:
            raise click.ClickException(str(error)) from None
        except click.ClickException as error:
            if type(error) is not click.ClickException:  # a subclass, such as a usage error
                raise
            raise click.ClickException("\n".join(map(printable, error.message.split("\n")))) from error
        except Exception as error:
            from quorumlog.admin import AdminError  # not needed by --help

            if isinstance(error, AdminError):
                raise click.ClickException("\n".join(map(printable, [str(error), *error.details]))) from error
            raise

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted([*super().list_commands(ctx), *COMMANDS])

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = self.main_spelling(ctx, cmd_name)
        if name not in COMMANDS:
            return super().get_command(ctx, name)
        module, _ = COMMANDS[name]
        command = getattr(importlib.import_module(module), name.replace("-", "_"))
        assert isinstance(command, click.Command), cmd_name
        return command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the subcommand for the arguments, also if they are `help topics`, `node list` or `create topic`."""
        if args[0] == "help" and not ctx.resilient_parsing:
            if not args[1:]:
                click.echo(ctx.get_help())
                ctx.exit()
            args = [*takewhile(lambda word: not word.startswith("-"), args[1:]), "--help"]
        if args[1:] and not args[1].startswith("-"):
            first, second, *rest = args
            if first == "node":  # it takes only options
                args = ["nodes", second, *rest]
            elif noun := self._noun_after_verb(ctx, verb=first, noun=second):
                args = [noun, first, *rest]
        return super().resolve_command(ctx, args)

    def _noun_after_verb(self, ctx: click.Context, *, verb: str, noun: str) -> str | None:
        """Return the name of the group `noun` if `verb` is meant as one of its commands, and otherwise None."""
        if self.get_command(ctx, verb) is not None:
            return None
        noun = "nodes" if noun == "node" else noun
        group = self.get_command(ctx, noun)
        return noun if isinstance(group, click.Group) and (verb in VERBS or group.get_command(ctx, verb)) else None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list of commands for --help, grouped by SECTIONS, without importing them."""
        own = {name: command.get_short_help_str(limit=100) for name, command in self.commands.items()}
        texts = own | {name: text for name, (_, text) in COMMANDS.items()}
        width = max(map(len, texts))
        for title, names in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), texts[name]) for name in names.split()])


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110})
@click.version_option(package_name="quorumlog")
def quorumlog() -> None:
    """A replicated, durable event log that any Kafka client can use.

    `quorumlog COMMAND --help` shows options and examples. --dry-run previews a command that deletes, moves or revokes something.
    """


@quorumlog.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print the completion script of SHELL, for example: eval "$(quorumlog completion bash)"."""
    from click.shell_completion import get_completion_class

    shell_class = get_completion_class(shell)
    assert shell_class is not None, shell
    click.echo(shell_class(context.find_root().command, {}, "quorumlog", "_QUORUMLOG_COMPLETE").source())


@quorumlog.command(hidden=True)
def version() -> None:
    """Print the version, as --version does."""
    quorumlog.make_context("quorumlog", ["--version"])


@quorumlog.command("format", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def format_storage(arguments: tuple[str, ...]) -> None:
    """Format the data directory of a new node."""
    become_node_program("format", *arguments)


@quorumlog.command("node", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def run_node(arguments: tuple[str, ...]) -> None:
    """Run one node until SIGTERM or Ctrl-C."""
    become_node_program("run", *arguments)


@quorumlog.command("recover", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def restore_storage(arguments: tuple[str, ...]) -> None:
    """Recover a lost cluster from its tiered storage, node by node."""
    become_node_program("restore", *arguments)


@quorumlog.command("rebuild", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def rebuild_storage(arguments: tuple[str, ...]) -> None:
    """Rebuild a stopped node's indexes from its segment files."""
    become_node_program("rebuild", *arguments)


@quorumlog.command("doctor", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def examine_storage(arguments: tuple[str, ...]) -> None:
    """Examine the data directory of a stopped node, and say what to do."""
    become_node_program("doctor", *arguments)


@quorumlog.command("log", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def segment_files(arguments: tuple[str, ...]) -> None:
    """Show or check segment files without a running node."""
    become_node_program("log", *arguments)


@quorumlog.command("voters", context_settings=PASS_ON)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def stored_voters(arguments: tuple[str, ...]) -> None:
    """Repair the metadata quorum after a majority of its disks was lost."""
    become_node_program("voters", *arguments)


def become_node_program(*arguments: str) -> NoReturn:
    """Replace this process with the node program. The pid stays the same, so signals and supervisors reach the node itself."""
    if reason := why_node_unsupported():
        raise click.ClickException(reason)
    os.execv(sys.executable, [sys.executable, "-P", "-m", NODE_MODULE, *arguments])


def main() -> None:
    """Run the command `quorumlog`. A known failure prints one line on stderr and exits with status 1; wrong usage with 2."""
    # Imports make many objects and no garbage. By default they are searched for cycles again and again, also at the exit.
    gc.set_threshold(NEW_OBJECTS_MAX)
    atexit.register(gc.freeze)
    prepare_output()
    try:
        quorumlog(prog_name="quorumlog", windows_expand_args=False)  # `orders-*` selects topics, not files
    except SystemExit as end:
        # click handles EPIPE itself, but on Windows the next write to that pipe fails with another error.
        if end.code and not _flush_output():
            _discard_output()
        raise
    except OSError as error:
        is_full = error.filename is None and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO)
        if is_closed_pipe(error) and not _is_from_echo(error) and _flush_output():  # on Windows, this error also has other causes
            click.echo(f"Error: a system call failed: {error.strerror}", err=True)
        if is_full or is_closed_pipe(error):
            _discard_output()
            if is_full:
                click.echo(f"Error: cannot write the output: {error.strerror}", err=True)
            sys.exit(1)
        if error.filename is None:
            raise
        click.echo(f"Error: cannot use {error.filename}: {error.strerror}", err=True)
        sys.exit(1)
    except Exception as error:
        from quorumlog.local.layout import LocalClusterError  # only the commands that raise it need its module

        if not isinstance(error, LocalClusterError):
            raise
        click.echo("\n".join(map(printable, f"Error: {error}".expandtabs().split("\n"))), err=True)
        sys.exit(1)


def _is_from_echo(error: OSError) -> bool:
    """Return whether the error was raised inside `click.echo`, that is, while output was written."""
    from traceback import walk_tb  # not needed by --help

    return any(frame.f_code is click.echo.__code__ for frame, _ in walk_tb(error.__traceback__))


def _discard_output() -> None:
    """Redirect the standard output to the null device, so that the interpreter's flush at exit does not fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


def _flush_output() -> bool:
    """Flush the standard output, and return False if it cannot be written."""
    try:
        if sys.stdout is not None:
            sys.stdout.flush()
    except OSError:
        return False
    return True


if __name__ == "__main__":
    main()
