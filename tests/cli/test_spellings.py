"""Tests that the command spellings of commit 996e0cd2 still work, that the help hides old ones, and that typos get hints."""

import json
import re
from pathlib import Path
from typing import Any

import click
import pytest

from quorumlog.cli.main import SECTIONS, quorumlog
from tests.cli.conftest import Run
from tests.cli.tree import commands, facts_of, function_of, resolved, values_of

RELEASED = [json.loads(line) for line in Path(__file__).with_name("released.jsonl").read_text(encoding="utf-8").splitlines()]
MOVED = {f"quorumlog.cli.capture.{name}": f"quorumlog.cli.lake.{name}" for name in ("run", "status")}


def parsed(command: click.Command, *words: str) -> dict[str, Any]:
    """Parse the arguments, and return the raw value of each given option, before type conversion."""
    raw_values, _, _ = command.make_parser(click.Context(command)).parse_args(list(words))
    return {
        parameter.name: raw_values[parameter.name]
        for parameter in command.params
        if isinstance(parameter, click.Option) and parameter.name in raw_values
    }


def test_each_released_command_calls_the_same_function() -> None:
    """Each released command still calls the same function, with the same arguments and no new required parameter."""
    old = [one for one in RELEASED if "command" in one]
    assert len(old) > 130
    for one in old:
        command = resolved(one["command"])
        assert function_of(command) == MOVED.get(one["function"], one["function"])
        assert [each.name for each in command.params if isinstance(each, click.Argument)] == one["arguments"], one
        required = {
            each["facts"]["name"] for each in RELEASED if one["command"] in each.get("of", ()) and "required" in each["facts"]
        }
        assert {each.name for each in command.params if each.required} <= required, one


def test_each_released_parameter_parses_as_before() -> None:
    """Each released option spelling still sets the same parameter, with the same default, environment variable and parsing."""
    for old, words in ((one, words) for one in RELEASED for words in one.get("of", ())):
        command, facts = resolved(words), old["facts"]
        [parameter] = [one for one in command.params if one.name == facts["name"]]
        if not parameter.required:  # a required parameter may become optional
            facts = {name: fact for name, fact in facts.items() if name != "required"}
        assert facts_of(parameter) == facts, words
        values = values_of(parameter)
        kept = {text: text for text in values} if old["values"] == "text" else old["values"]
        assert {text: values.get(text) for text in kept} == kept, (words, facts)
        for spelling in old["spellings"]:
            if "is_flag" in facts:
                given, expected = [spelling], spelling not in parameter.secondary_opts
            else:
                given, expected = [spelling, "text"], ["text"] if "multiple" in facts else "text"
            assert parsed(command, *given) == {facts["name"]: expected}, (words, spelling)


def test_the_help_has_each_command_in_one_section(run: Run) -> None:
    """`--help` lists every command exactly once, starting with `topics`, `produce` and `consume`."""
    listed = re.findall(r"^  (\w[\w-]*)  ", run("--help").output, re.MULTILINE)
    assert listed == " ".join(SECTIONS.values()).split() and listed[:3] == ["topics", "produce", "consume"]
    assert sorted(listed) == quorumlog.list_commands(click.Context(quorumlog))


def test_the_help_shows_no_old_spelling() -> None:
    """The help lists no superseded command verbs and no option aliases."""
    for words, command in commands():
        assert words.split()[-1] not in ("show", "get", "set", "drop", "expire", "update", "capture"), words
        text = command.get_help(click.Context(command))
        assert [one for each in command.params for one in getattr(each, "aliases", ()) if one in text] == [], words


def test_completion_offers_no_old_spelling() -> None:
    for words, start, expected in (("dlq", "s", []), ("topics", "p", []), ("cdc run", "--unt", ["--until-end"])):
        command = resolved(words)
        assert [one.value for one in command.shell_complete(click.Context(command), start)] == expected


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("topic list", "topics list"),
        ("schemas list", "schema list"),
        ("node list", "nodes list"),
        ("group delete-offset", "groups delete-offsets"),
        ("mirrors status", "mirror describe"),
        ("capture describe", "lake status"),
    ],
)
def test_singular_plural_and_old_names_lead_to_the_main_spelling(run: Run, typed: str, meant: str) -> None:
    assert run(*typed.split(), "--help").output.startswith(f"Usage: quorumlog {meant} ")


@pytest.mark.parametrize(
    ("typed", "meant"), [("tpoics", "topics"), ("Topics", "topics"), ("topics lsit", "list"), ("captrue", "lake")]
)
def test_a_typo_gets_a_suggestion(run: Run, typed: str, meant: str) -> None:
    result = run(*typed.split())
    assert result.exit_code == 2 and f"Did you mean '{meant}'?" in result.stderr


@pytest.mark.parametrize(
    ("typed", "ours"),
    [
        ("configs alter topic t --add-config a=1", "Use --set"),
        ("topics alter t --partitions 6", "topics grow"),
        ("groups reset-offsets g --to-datetime 2026-01-01", "Use --to"),
    ],
)
def test_an_option_of_kafkas_tools_gets_a_hint_with_our_equivalent(run, typed, ours):
    result = run(*typed.split())
    assert result.exit_code == 2 and ours in result.stderr, result.output
