"""Pages and help texts show commands that exist: each `quorumlog ...` in them has known words and options."""

import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import yaml

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from tests.packaging.commands import commands_in, commands_in_sentences, wrong_in

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_the_commands_of_a_page_exist(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    commands = [*commands_in(text), *commands_in_sentences(text)]
    wrong = {shlex.join(["quorumlog", *words]): wrong_in(words) for words in commands}
    assert {command: error for command, error in wrong.items() if error} == {}


def commands_of_group(group: click.Group, *path: str) -> Iterator[tuple[str, str]]:
    """Each command with its help text."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands_of_group(command, *path, name)
        elif command is not None and name not in USERS_NAMES.values():  # those have help texts of their own
            yield " ".join((*path, name)), command.help or ""


def test_each_help_text_has_an_example() -> None:
    """An example shows more than a list of options."""
    texts = dict(commands_of_group(quorumlog))
    assert len(texts) > 60
    assert [name for name, text in texts.items() if f"quorumlog {name}" not in text] == []


def test_the_examples_of_help_texts_exist() -> None:
    """Those on lines of their own, as an operator copies them."""
    lines = [line.strip() for _, text in commands_of_group(quorumlog) for line in text.splitlines()]
    lines = [line for line in lines if line.startswith(("quorumlog ", "echo "))]
    wrong = {line: wrong_in(words) for line in lines for words in commands_in(f"    {line}\n")}
    assert len(wrong) > 60 and {line: error for line, error in wrong.items() if error} == {}


def test_the_commands_for_other_programs_exist() -> None:
    """Those of the hooks for pre-commit, and of the workflow for GitHub."""
    hooks = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text())
    jobs = yaml.safe_load((ROOT / "deploy" / "github" / "schemas.yml").read_text())["jobs"].values()
    lines = [shlex.join([*hook["entry"].split(), *hook["args"]]) for hook in hooks]
    lines += [step["run"] for job in jobs for step in job["steps"] if step.get("run", "").startswith("quorumlog ")]
    wrong = {line: wrong_in(words) for line in lines for words in commands_in(f"    {line}\n")}
    assert len(wrong) == 4 and {line: error for line, error in wrong.items() if error} == {}


def test_wrong_commands_are_found() -> None:
    lines = ["kubectl exec a -- quorumlog topics list --bad   # comment", "systemctl stop quorumlog", "x && quorumlog nodse list"]
    option, command = [wrong_in(words) for line in lines for words in commands_in(f"    {line}\n")]
    assert "--bad" in option and "nodse" in command
    assert [bool(wrong_in(words)) for words in commands_in_sentences("`quorumlog health`, `quorumlog tail --format`")] == [
        True,
        False,
    ]
