"""The node program: `python -m quorumlog.node COMMAND`, with the commands that are listed below.
The `quorumlog` command hands over to it.

A node imports what its configuration needs while it starts, and nothing later: an upgrade may replace the files under it.
"""

import gc
import os
from importlib import import_module

import click

# What a user calls these commands: `quorumlog` turns into this program, whose help must not name another one.
USERS_NAMES = {"run": "node", "restore": "recover"} | {name: name for name in ("format", "rebuild", "voters", "log", "doctor")}

# The objects of imports and of batches are hardly ever garbage in cycles: search for cycles seldom. See host/garbage.py.
GC_THRESHOLDS = (20_000, 5, 200)

# Formatting three nodes must not wait for three gRPC stacks to load.
COMMANDS = {
    "combinations": ("commands", "combinations_command"),
    "doctor": ("offline.doctor", "doctor"),
    "format": ("offline.formatting", "format_command"),
    "kafka-settings": ("commands", "kafka_settings_command"),
    "log": ("offline.log_files.command", "log"),
    "metrics": ("commands", "metrics_command"),
    "rebuild": ("offline.store_rebuild.command", "rebuild_command"),
    "restore": ("offline.bucket_restore.command", "restore_command"),
    "run": ("commands", "run_command"),
    "settings": ("commands", "settings_command"),
    "voters": ("offline.voters", "voters_command"),
}


class _NodeProgram(click.Group):
    """The command group of the node program, which imports the module of a command only when it is needed."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        module, name = COMMANDS[cmd_name]
        command: click.Command = getattr(import_module(f"quorumlog.node.{module}"), name)
        return command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if name not in USERS_NAMES:
            return name, command, rest
        ctx.info_name = "quorumlog"
        return USERS_NAMES[name], command, rest


@click.group(cls=_NodeProgram, context_settings={"help_option_names": ["-h", "--help"]})
@click.pass_context
def main(ctx: click.Context) -> None:
    """Run or prepare one quorumlog node."""
    if not gc.isenabled():  # the command is imported by now
        gc.freeze()
        gc.enable()
    umask = os.umask(0o077)  # also for the files of RocksDB, which has no setting for their mode
    ctx.call_on_close(lambda: os.umask(umask))


if __name__ == "__main__":
    gc.set_threshold(*GC_THRESHOLDS)
    gc.disable()  # until the imports are done
    main()
