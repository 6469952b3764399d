"""Tests of the list of commands in the help, of singulars and plurals, and of hints after typos."""

import re

import click
import pytest

from quorumlog.cli.main import SECTIONS, quorumlog
from tests.cli.conftest import Run


def test_the_help_has_each_command_in_one_section(run: Run) -> None:
    """`--help` lists every command exactly once, starting with `topics`, `produce` and `consume`."""
    listed = re.findall(r"^  (\w[\w-]*)  ", run("--help").output, re.MULTILINE)
    assert listed == " ".join(SECTIONS.values()).split() and listed[:3] == ["topics", "produce", "consume"]
    assert sorted(listed) == quorumlog.list_commands(click.Context(quorumlog))


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("topic list", "topics list"),
        ("schemas list", "schema list"),
        ("node list", "nodes list"),
        ("group delete-offset", "groups delete-offsets"),
        ("mirrors describe", "mirror describe"),
        ("groups reset-offsets", "groups reset"),
    ],
)
def test_singulars_plurals_and_habits_lead_to_the_main_spelling(run: Run, typed: str, meant: str) -> None:
    assert run(*typed.split(), "--help").output.startswith(f"Usage: quorumlog {meant} ")


@pytest.mark.parametrize(
    ("typed", "meant"), [("tpoics", "topics"), ("Topics", "topics"), ("topics lsit", "list"), ("quorum status", "describe")]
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
