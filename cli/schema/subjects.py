"""Arguments and options that the `schema` commands for one subject share."""

from collections.abc import Callable
from typing import Any

import click
from click.shell_completion import CompletionItem

from quorumlog.admin import AdminError

COMPLETION_TIMEOUT_S = 2.0


class Subject(click.types.StringParamType):
    """A click parameter type for a subject's name, which the shell completes from the registry if that responds quickly."""

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        from quorumlog.cli.registry import registry_of
        from quorumlog.cli.stopping import TimeIsUp, limit_time

        cancel_limit = limit_time(COMPLETION_TIMEOUT_S)
        try:
            subjects = registry_of(ctx.params.get("url"), ctx.params["bootstrap_servers"]).subjects()
        except AdminError, click.ClickException, TimeIsUp, OSError, KeyError:
            return []
        finally:
            cancel_limit()
        return [CompletionItem(name) for name in subjects if name.startswith(incomplete)]


def subject_argument[Command: Callable[..., Any]](*, required: bool = True) -> Callable[[Command], Command]:
    return click.argument("subject", type=Subject(), required=required, metavar="SUBJECT" if required else "[SUBJECT]")


def _version(text: str) -> str:
    """Validate the argument of --version: a number from 1, or `latest`."""
    if text != "latest" and not (text.isdecimal() and int(text)):
        raise click.BadParameter(f"{text!r} is no version: a number from 1, or latest")
    return text


def _reference(text: str) -> dict[str, Any]:
    """Parse NAME=SUBJECT:VERSION into a schema reference, as the registry's API takes it."""
    name, _, target = text.rpartition("=")
    subject, _, version = target.rpartition(":")
    if not name or not subject or not version.isdecimal():
        raise click.BadParameter(f"{text!r} is not NAME=SUBJECT:VERSION, such as shop.Customer=customers-value:2")
    return {"name": name, "subject": subject, "version": int(version)}


version_option = click.option(
    "--version", type=_version, default="latest", show_default=True, metavar="NUMBER|latest", help="The version of SUBJECT."
)
type_option = click.option(
    "--type",
    "schema_type",
    type=click.Choice(["avro", "protobuf", "json"], case_sensitive=False),
    callback=lambda _context, _option, value: value and value.upper(),
    help="The type of the schema. [default: by the name of the file; otherwise avro]",
)
reference_option = click.option(
    "--reference",
    "references",
    type=_reference,
    multiple=True,
    metavar="NAME=SUBJECT:VERSION",
    help="A registered schema that FILE refers to as NAME. Repeatable.",
)
