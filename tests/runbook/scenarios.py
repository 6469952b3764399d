"""Helpers that find the runbook scenarios, and the commands that they run, by parsing the test files.

A scenario is a test with the block `with follow("ENTRY", cluster) as operator`. Each command is a literal in `operator.run`.
"""

import ast
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

# The entries whose fault no scenario plants, with the reason.
NOT_PLANTED: Mapping[str, str] = {
    "Another program slows a disk": "the load that congests a disk depends on the machine, and would slow all other tests; "
    "tests/admin/test_disk_contention.py imitates the counters",
}
# The causes and remedies that the scenarios of an entry leave out, with the reason.
LEFT_OUT: Mapping[str, str] = {
    "NoActiveController": "voters that have lost their disks: that remedy is a page of its own",
    "ControllerChangesOften": "more CPU time: a test cannot take it from a shared machine reliably, so it freezes the nodes",
    "NodeStarved": "a core of its own: as for ControllerChangesOften",
    "InSyncSetsFlap": "more nodes for too much traffic: the load that is too much depends on the machine",
    "ProduceSlow": "an overloaded node and a slow client: as for InSyncSetsFlap, so only the phase `wait` is planted",
    "CommittedRecordsSetAside": "a disk that has gone back in time, and a node without room for the copy: no scenario yet",
    "ObjectStoreFails": "credentials and a slow network: the store is a directory; uploads that wait need half an hour",
    "RecordsMissingInBucket": "an older copy with other keys: no scenario yet",
    "MirrorBehind": "the credentials, the permissions and the throttle: no scenario yet",
    "AuditLogLost": "permissions, which do not stop root; `audit_topic`: no scenario yet",
    "A clock is wrong": "`timedatectl`: a test must not set the machine's clock, so it steps that of a node in memory",
}


@dataclass(frozen=True)
class Scenario:
    """A runbook test: its name, the runbook entry that it follows, and the commands that it runs."""

    test: str
    entry: str
    commands: frozenset[str]


def find_scenarios() -> list[Scenario]:
    """Return the scenarios of all test files in this folder."""
    return [
        scenario for path in sorted(Path(__file__).parent.glob("test_*.py")) for scenario in scenarios_in(path.read_text("utf-8"))
    ]


def scenarios_in(source: str) -> list[Scenario]:
    """Return the scenarios in the source of a test file."""
    return [
        Scenario(function.name, entry, frozenset(_first_arguments(function, "operator.run")))
        for function in ast.parse(source).body
        if isinstance(function, ast.FunctionDef) and function.name.startswith("test_")
        for entry in _first_arguments(function, "follow")
    ]


def _first_arguments(function: ast.FunctionDef, callee: str) -> list[str]:
    calls = (node for node in ast.walk(function) if isinstance(node, ast.Call) and ast.unparse(node.func) == callee)
    return [ast.literal_eval(call.args[0]) for call in calls]
