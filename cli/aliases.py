"""Groups and commands that understand plurals and the habits of other tools, and give a hint after a mistake."""

from typing import Any

import click

from quorumlog.cli.habits import COMMANDS, with_action_first, with_our_options
from quorumlog.cli.hints import KAFKAS_OPTIONS, command_hint, option_hint


class AliasedGroup(click.Group):
    """A command group that accepts both the singular and plural of its commands, and suggests one after a typo."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(name for name, command in self.commands.items() if not command.hidden)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return self.commands.get(self.main_spelling(ctx, cmd_name))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the words after the group. If they begin with an option of one of its commands, say where that belongs."""
        try:
            return super().parse_args(ctx, with_action_first(self, list(args)))
        except click.NoSuchOption as error:
            path = _path_of(ctx)
            option = next((word for word in args if " ".join([*path, word]) in KAFKAS_OPTIONS), error.option_name)
            hint = option_hint(path, option, _options_of(ctx))
            hint = hint or "Options follow the whole command, as in `quorumlog topics list --bootstrap-server HOST:PORT`."
            raise click.UsageError(f"No such option: {option}. {hint}", ctx) from None

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand. After an unknown option, replace click's suggestion, which can have another meaning."""
        try:
            return super().invoke(ctx)
        except click.NoSuchOption as error:
            context = error.ctx or ctx
            hint = option_hint(_path_of(context), error.option_name, _options_of(context))
            raise click.UsageError(f"No such option: {error.option_name}. {hint}".rstrip(), context) from None

    def main_spelling(self, ctx: click.Context, name: str) -> str:
        """Return the name of the command that a singular, a plural or a habit refers to. An unknown name is unchanged."""
        names = {*self.list_commands(ctx), *self.commands}
        name = COMMANDS.get((str(self.name), name), name)
        return next((spelling for spelling in (name, f"{name}s", name.removesuffix("s")) if spelling in names), name)

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        name = self.main_spelling(ctx, args[0])
        if self.get_command(ctx, name) is None and not name.startswith("-") and not ctx.resilient_parsing:
            ctx.fail(f"No such command {name!r}. {command_hint(_path_of(ctx), name, self.list_commands(ctx), args[1:])}")
        resolved_name, command, words = super().resolve_command(ctx, [name, *args[1:]])
        return resolved_name, command, with_our_options(self, command, words) if command else words


def _path_of(context: click.Context) -> list[str]:
    """Return the words of a context's command, without the name of the program."""
    return [*_path_of(context.parent), str(context.info_name)] if context.parent else []


def _options_of(context: click.Context) -> list[str]:
    """Return the options that the help of a context's command shows."""
    options = [option for option in context.command.get_params(context) if isinstance(option, click.Option) and not option.hidden]
    return [name for option in options for name in (*option.opts, *option.secondary_opts)]


class OneNameCommand(click.Command):
    """A command with one argument, which adds a hint to the error if it gets several names or none."""

    allow_extra_args = True

    def __init__(self, *args: Any, if_several: str, if_none: str = "", **others: Any) -> None:
        super().__init__(*args, **others)
        self.if_several = if_several
        self.if_none = if_none

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            extra = super().parse_args(ctx, args)
        except click.MissingParameter as error:
            ctx.fail(f"{error.format_message()} {self.if_none}".rstrip())
        if extra and not ctx.resilient_parsing:
            ctx.fail(f"Got unexpected extra argument {extra[0]!r}. {self.if_several}")
        return extra
