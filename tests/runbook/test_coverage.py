"""Tests that each runbook entry has a scenario, and that the scenarios run the entry's current commands."""

import re

import pytest

from tests.runbook.pages import ROOT, commands_in, read_entries, read_procedures
from tests.runbook.scenarios import LEFT_OUT, NOT_PLANTED, find_scenarios

ENTRIES = read_entries()
SCENARIOS = find_scenarios()


def test_each_entry_has_a_scenario_or_a_reason():
    followed = {scenario.entry for scenario in SCENARIOS}
    assert sorted([*followed, *NOT_PLANTED]) == sorted(ENTRIES)
    assert LEFT_OUT.keys() <= followed


@pytest.mark.parametrize("name", [name for name in ENTRIES if name not in NOT_PLANTED])
def test_the_scenarios_run_each_command_of_their_entry_and_invent_none(name):
    commands_run = {command for scenario in SCENARIOS if scenario.entry == name for command in scenario.commands}
    assert ENTRIES[name].commands - commands_run == set(), "no scenario runs these commands"
    assert commands_run - commands_in(ENTRIES[name].reachable_text) == set(), "the pages do not have these commands"


def test_the_long_job_follows_each_procedure_for_kubernetes():
    followed = re.findall(r'follow\(release, "(.+)"\)', (ROOT / "tests/kubernetes/runbook.py").read_text())
    assert sorted(followed) == sorted(read_procedures())
    for commands in read_procedures().values():
        assert commands and {command.split()[0] for command in commands} <= {"kubectl", "helm"}


def test_commands_are_found_across_lines_and_in_blocks():
    text = "Run `quorumlog topics\ndelete TOPIC`, see `quorumlog_disk_low`:\n\n    quorumlog disk usage    # a comment\n"
    assert commands_in(text) == {"quorumlog topics delete TOPIC", "quorumlog disk usage"}
