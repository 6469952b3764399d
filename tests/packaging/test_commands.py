"""Tests that each `quorumlog` command in the docs, help texts and messages is valid and complete."""

import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import yaml

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from tests.packaging.commands import commands_in, commands_of, usage_error_in, usage_errors_in_prose
from tests.packaging.messages import printed_by_python, printed_by_script

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_the_commands_of_a_page_exist(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    wrong = {
        shlex.join(["quorumlog", *words]): usage_error_in(words, page=text) for words in commands_in(text)
    } | usage_errors_in_prose(text)
    assert {command: error for command, error in wrong.items() if error} == {}


def commands_of_group(group: click.Group, *path: str) -> Iterator[tuple[str, str]]:
    """Yield the full name and the help text of each command under a click group."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands_of_group(command, *path, name)
        elif command is not None and name not in USERS_NAMES.values():  # those have help texts of their own
            yield " ".join((*path, name)), command.help or ""


def test_each_help_text_has_an_example() -> None:
    """The help text of every command contains an example invocation of that command."""
    texts = dict(commands_of_group(quorumlog))
    assert len(texts) > 60
    assert [name for name, text in texts.items() if f"quorumlog {name}" not in text] == []


def test_the_examples_of_help_texts_exist() -> None:
    """Every `quorumlog` command in a help text is valid, both in examples and in sentences."""
    lines = [line.rpartition("Example: ")[2].strip() for _, text in commands_of_group(quorumlog) for line in text.splitlines()]
    lines = [line for line in lines if line.startswith(("quorumlog ", "echo "))]
    wrong = {line: usage_error_in(words) for line in lines for words in commands_in(f"    {line}\n")}
    wrong |= usage_errors_in_prose("\n".join(text for _, text in commands_of_group(quorumlog)))
    assert len(wrong) > 60 and {line: error for line, error in wrong.items() if error} == {}


@pytest.mark.slow
def test_the_commands_of_messages_and_of_the_console_are_complete() -> None:
    names = set(quorumlog.list_commands(click.Context(quorumlog)))
    printed = []
    for package in (marker.parent for marker in ROOT.glob("*/py.typed")):
        printed += [(file, line) for file in package.rglob("*.py") for line in printed_by_python(file.read_text("utf-8"), names)]
        printed += [(file, line) for file in package.rglob("*.js") for line in printed_by_script(file.read_text("utf-8"))]
    wrong = [
        f"{file.relative_to(ROOT)}: {line}: {fault}"
        for file, line in printed
        for fault in map(usage_error_in, commands_of(f"quorumlog {line}"))
        if fault
    ]
    assert len(printed) > 100 and not wrong, "\n".join(wrong)


def test_the_commands_of_hooks_and_workflows_are_valid() -> None:
    """The `quorumlog` commands in the pre-commit hooks and in the GitHub workflow are valid."""
    hooks = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text())
    jobs = yaml.safe_load((ROOT / "deploy" / "github" / "schemas.yml").read_text())["jobs"].values()
    lines = [shlex.join([*hook["entry"].split(), *hook["args"]]) for hook in hooks]
    lines += [step["run"] for job in jobs for step in job["steps"] if step.get("run", "").startswith("quorumlog ")]
    wrong = {line: usage_error_in(words) for line in lines for words in commands_in(f"    {line}\n")}
    assert len(wrong) == 4 and {line: error for line, error in wrong.items() if error} == {}


def test_wrong_commands_are_found() -> None:
    lines = ["kubectl exec a -- quorumlog topics list --bad   # comment", "systemctl stop quorumlog", "x && quorumlog nodse list"]
    option, command = [usage_error_in(words) for line in lines for words in commands_in(f"    {line}\n")]
    assert "--bad" in option and "nodse" in command
    sentences = "`quorumlog health`, `quorumlog tail --format`, `quorumlog produce` reads. Run `quorumlog cdc run`."
    assert list(usage_errors_in_prose(sentences)) == ["`quorumlog health`", "`quorumlog cdc run`"]


def test_incomplete_messages_are_found() -> None:
    source = 'f"see `quorumlog groups reset {group}`, or run quorumlog topics list all"'
    faults = [usage_error_in(line.split()) for line in printed_by_python(source, {"topics"})]
    assert faults == ["missing: --to", "unexpected: all"]
