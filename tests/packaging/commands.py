"""The `quorumlog` commands of a page, and whether they exist."""

import re
import shlex
from collections.abc import Iterator

import click

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from quorumlog.node.__main__ import main as node_program

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$|((?:^ {4}[^\n]*\n)+)", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"`quorumlog ([a-z][^`]*)`")
STARTERS = {"exec", "run", "sudo"}  # words of other programs that start a command: docker, kubectl, sudo


def commands_in(text: str) -> Iterator[list[str]]:
    """The words after `quorumlog`, of each command in a code block."""
    for language, fenced, indented in BLOCK.findall(text):
        if language in ("", "sh"):
            for line in (fenced + indented).replace("\\\n", " ").splitlines():
                if "quorumlog " in line:
                    yield from commands_of(line)


def commands_in_sentences(text: str) -> Iterator[list[str]]:
    """A sentence can name an option without its value, so the last option gets one."""
    for span in SPAN.findall(text):
        for words in commands_of(f"quorumlog {span}"):
            yield [*words, "VALUE"] if words[-1].startswith("-") else words


def commands_of(line: str) -> Iterator[list[str]]:
    lexer = shlex.shlex(line, posix=True, punctuation_chars="|&;()<>")
    lexer.whitespace_split = True
    words: list[str] = []
    for word in [*lexer, ";"]:
        if set(word) <= set("|&;()<>"):
            places = [index for index, one in enumerate(words) if one.rpartition("/")[2] == "quorumlog"]
            place = next((index for index in places if index == 0 or words[index - 1] != "-u"), None)
            if place == 0 or (place is not None and STARTERS & set(words[:place])):
                yield words[place + 1 :]
            words = []
        else:
            words.append(word)


def wrong_in(words: list[str]) -> str:
    """What click says about a word or an option that does not exist; empty if all are known."""
    node_names = {name: command for command, name in USERS_NAMES.items()}
    command: click.Command = quorumlog
    if words and words[0] in node_names:
        command, words = node_program, [node_names[words[0]], *words[1:]]
    context = click.Context(command, info_name="quorumlog")
    try:
        while isinstance(command, click.Group) and words and words[0] not in ("--help", "--version"):
            _, found, words = command.resolve_command(context, words)
            assert found is not None
            command, context = found, click.Context(found, parent=context)
        command.make_parser(context).parse_args(list(words))
    except click.UsageError as error:
        return error.format_message()
    return ""
