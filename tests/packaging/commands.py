"""Helpers that extract the `quorumlog` commands from documentation and validate them against the CLI."""

import re
import shlex
from collections.abc import Iterator

import click

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from quorumlog.node.__main__ import main as node_program

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$|((?:^ {4}[^\n]*\n)+)", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"`quorumlog ([a-z][^`]*)`")
ORDER = re.compile(r"\b(run|type|try|repeat|begin with)\s+$", re.IGNORECASE)
COMPUTED = "COMPUTED"  # stands for a part of a message that is known only when it is printed
STARTERS = {"exec", "run", "sudo"}  # words of other programs that start a command: docker, kubectl, sudo


def commands_in(text: str) -> Iterator[list[str]]:
    """Yield the arguments of each `quorumlog` command in the code blocks of a Markdown text."""
    for language, fenced, indented in BLOCK.findall(text):
        if language in ("", "sh"):
            for line in (fenced + indented).replace("\\\n", " ").splitlines():
                if "quorumlog " in line:
                    yield from commands_of(line)


def usage_errors_in_prose(text: str) -> dict[str, str]:
    """Return the usage error of each invalid `quorumlog` command that appears in backticks.

    If the sentence instructs the reader to run a command, that command must be complete.
    """
    faults = {}
    for span in SPAN.finditer(text):
        is_order = bool(ORDER.search(text[max(0, span.start() - 20) : span.start()]))
        for words in commands_of(f"quorumlog {span[1]}"):
            fault = usage_error_in(words, may_be_name=not is_order)
            if fault and not is_order and words[-1].startswith("-"):  # a sentence can name an option without its value
                fault = usage_error_in([*words, "VALUE"], may_be_name=True)
            if fault:
                faults[span[0]] = fault
    return faults


def commands_of(line: str) -> Iterator[list[str]]:
    line = line.replace('"$@"', COMPUTED).removeprefix("quorumlog() {")  # a shell function that passes on its arguments
    lexer = shlex.shlex(
        re.sub(r"\$\((?!quorumlog)[^()]*\)", "VALUE", line).replace(" 2>", " >"), posix=True, punctuation_chars="|&;()<>"
    )
    lexer.whitespace_split = True
    words: list[str] = []
    for word in [*lexer, ";"]:
        if set(word) <= set("|&;()<>"):
            places = [index for index, token in enumerate(words) if token.rpartition("/")[2] == "quorumlog"]
            place = next((index for index in places if index == 0 or not is_other_name(words, index)), None)
            if place == 0 or (place is not None and STARTERS & set(words[:place])):
                yield words[place + 1 :]
            words = []
        else:
            words.append(word)


def is_other_name(words: list[str], index: int) -> bool:
    """Return whether the word `quorumlog` at `index` names a user or a container rather than the program."""
    return words[index - 1] in ("-u", "--name") or words[index + 1 : index + 2] == ["quorumlog"]


def usage_error_in(words: list[str], *, may_be_name: bool = False, page: str = "") -> str:
    """Return the reason why click would reject these arguments, or an empty string if they are valid.

    With `may_be_name`, the words may also be only a command's name, or lack all its arguments, as the subject of a sentence can.
    A required value can also come from a variable that the `page` names.
    """
    node_names = {name: command for command, name in USERS_NAMES.items()}
    command: click.Command = quorumlog
    if words and words[0] in node_names:
        command, words = node_program, [node_names[words[0]], *words[1:]]
    context = click.Context(command, info_name="quorumlog")
    try:
        while isinstance(command, click.Group) and words and words[0] not in ("--help", "--version"):
            if words[0] == COMPUTED:
                return ""
            _, subcommand, words = command.resolve_command(context, words)
            assert subcommand is not None
            command, context = subcommand, click.Context(subcommand, parent=context)
        values, extra, _ = command.make_parser(context).parse_args(list(words))
    except click.UsageError as error:
        return error.format_message()
    given = {name for name, value in values.items() if isinstance(value, str | bool | list | tuple) and value != ()}
    has_arguments = any(isinstance(parameter, click.Argument) and parameter.name in given for parameter in command.params)
    if "--help" in words or {COMPUTED, "..."} & set(extra) or (may_be_name and not words):
        return ""
    if extra:
        return f"unexpected: {shlex.join(extra)}"
    if may_be_name and not has_arguments:
        given |= {parameter.name for parameter in command.params if isinstance(parameter, click.Argument)}
    if context.find_root().command is node_program and "config" in given:
        given |= {"data_dir", "cluster_id", "node_id"}  # the file has them
    given |= {parameter.name for parameter in command.params if parameter.envvar and str(parameter.envvar) in page}
    missing = [parameter.opts[-1] for parameter in command.params if parameter.required and parameter.name not in given]
    return f"missing: {', '.join(missing)}" if missing else ""
