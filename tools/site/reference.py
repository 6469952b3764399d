"""The pages of the reference that come from the code. Short ones are in the repository, and long ones only in the site."""

import ast
import inspect
import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from importlib import import_module

import click

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from quorumlog.node.__main__ import main as node_program
from quorumlog.node.api_table import API_TABLE
from quorumlog.wire.catalogue import api_name, known_apis
from tests.docs.blocks import ROOT
from tools.public_api import PUBLIC_MODULES

HELP_WIDTH, PAGE_WIDTH = 90, 130


APIS_HEAD = """# Kafka APIs

<!-- `python -m tools.site.reference` generates this page. Do not edit it. -->

A node serves these versions. [Client compatibility](../compatibility.md) shows what is tested.

As in Kafka 4, the response to ApiVersions also lists Produce 0 to 2, because librdkafka before 2.11.1 would otherwise not
compress with gzip, snappy or lz4. A request in one of these versions closes the connection.
"""


PUBLIC_API_HEAD = """# Public Python API

<!-- `python -m tools.site.reference` generates this page. Do not edit it. -->

These names are public: later versions keep them, with their methods, attributes and arguments. **All other modules and names
are private**, also those without a leading underscore, and may change in any version. Do not construct classes such as `Topics`;
use the attributes of `Admin`. `help()` and the site that is built from these pages describe each name.
"""


def pages_of_the_repository() -> dict[str, str]:
    """Return the Markdown of the generated pages that are committed, by their paths."""
    return {"docs/reference/apis.md": apis_page() + "\n", "docs/reference/public-api.md": public_api_page() + "\n"}


def pages_of_the_site() -> dict[str, str]:
    """The Markdown of each, by its name."""
    pages = {"commands": _commands, "python": _python, "messages": _errors}
    return {f"docs/reference/{name}.md": "\n".join(lines()) for name, lines in pages.items()}


def apis_page() -> str:
    names = {key: api_name(key).title().replace("_", "") for key in known_apis()}
    lines = [APIS_HEAD, "| API (key) | Versions |\n|---|---|"]
    for key, api in API_TABLE.items():
        first, last = api.versions[0], api.versions[-1]
        lines.append(f"| {names[key]} ({key}) | {first if first == last else f'{first}-{last}'} |")
    lines.append(
        "\n## Not offered\n\nNodes use gRPC between them, also for the state of share groups. There are no streams groups.\n"
    )
    lines.append(textwrap.fill(", ".join(name for key, name in names.items() if key not in API_TABLE), PAGE_WIDTH))
    return "\n".join(lines)


def public_api_page() -> str:
    lines = [PUBLIC_API_HEAD, "| Module | Names |\n|---|---|"]
    for module in map(import_module, PUBLIC_MODULES):
        names = ", ".join(f"`{name}`" for name in module.__all__)
        lines.append(f"| `{module.__name__}` | {names} |")
    return "\n".join(lines)


def _commands() -> Iterator[str]:
    yield "# Commands\n"
    context = click.Context(quorumlog, info_name="quorumlog", terminal_width=HELP_WIDTH)
    of_node = {name: node_program.get_command(context, own_name) for own_name, name in USERS_NAMES.items()}
    for name in quorumlog.list_commands(context):
        yield from _help_texts(of_node.get(name) or quorumlog.get_command(context, name), name, context)


def _help_texts(command: click.Command | None, name: str, parent: click.Context) -> Iterator[str]:
    assert command is not None, name
    context = click.Context(command, info_name=name, parent=parent)
    words = context.command_path.split()
    yield f"{'#' * len(words)} {' '.join(words[1:])}\n\n```text\n{command.get_help(context)}\n```\n"
    if isinstance(command, click.Group):
        for child in command.list_commands(context):
            yield from _help_texts(command.get_command(context, child), child, context)


def _errors() -> Iterator[str]:
    yield "# Error messages\n\n`…` stands for names and numbers. Messages that the code assembles in several steps are missing."
    messages: defaultdict[str, set[str]] = defaultdict(set)
    sources = (path.read_text(encoding="utf-8") for marker in ROOT.glob("*/py.typed") for path in marker.parent.rglob("*.py"))
    for node in (node for source in sources if "ClusterError(" in source for node in ast.walk(ast.parse(source))):
        match node:
            case ast.Call(ast.Name("ClusterError"), [ast.Attribute(ast.Name("ErrorCode"), code), message]):
                if re.search(r"\w", text := _text_of(message)):
                    messages[code.upper()].add(text)
    for code, texts in sorted(messages.items()):
        yield f"\n## {code}\n"
        yield from (f"- `` {text} ``" for text in sorted(texts))


def _text_of(message: ast.expr) -> str:
    """With an ellipsis for each part that is computed."""
    if isinstance(message, ast.JoinedStr):
        return "".join(_text_of(part) for part in message.values)
    return str(message.value) if isinstance(message, ast.Constant) else "…"


def _python() -> Iterator[str]:
    """Instructions for mkdocstrings."""
    yield "# Python API\n\nOnly the names on this page are [public](public-api.md).\n"
    for module in map(import_module, PUBLIC_MODULES):
        yield f"## {module.__name__}\n"
        for name in module.__all__:
            value = getattr(module, name)
            is_definition = inspect.isclass(value) or inspect.isfunction(value)
            yield f"::: {value.__module__ if is_definition else module.__name__}.{name}\n"


if __name__ == "__main__":
    for path, text in pages_of_the_repository().items():
        (ROOT / path).write_text(text, encoding="utf-8")
