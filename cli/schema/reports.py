"""What a check has found, for people and for the programs that show it beside the code.

text     file:line: subject: reason
json     a list of the schemas with their problems
sarif    SARIF 2.1.0 (OASIS), for GitHub's code scanning and editors
junit    JUnit's XML, for the tests of a CI
"""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import Any
from urllib.parse import quote
from xml.etree import ElementTree

from quorumlog.admin.schemas.checking import BAD, Outcome, Problem
from quorumlog.admin.schemas.rules import RULES
from quorumlog.admin.wording import counted
from quorumlog.cli.output import json_text, printable

SARIF_SCHEMA = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/errata01/os/schemas/sarif-schema-2.1.0.json"


def report(outcomes: Sequence[Outcome], directory: Path, output: str) -> str:
    """Format the outcomes of a schema check as text, JSON, SARIF or JUnit XML, as `output` selects.

    File paths begin with `directory`, as the user wrote it.
    """
    match output:
        case "json":
            return json_text([_fields(outcome, directory) for outcome in outcomes], indent=2)
        case "sarif":
            return json.dumps(_sarif(outcomes, directory), indent=2)
        case "junit":
            return _junit(outcomes, directory)
    return "\n".join(printable(line) for outcome in outcomes for line in _lines(outcome, directory))


def summary(outcomes: Sequence[Outcome]) -> str:
    """Count the outcomes by status in one line, such as "3 schemas: 1 incompatible, 1 new, 1 unchanged"."""
    counts = Counter(outcome.status for outcome in outcomes)
    parts = ", ".join(f"{count} {status}" for status, count in sorted(counts.items()))
    return f"{counted(len(outcomes), 'schema')}{f': {parts}' if parts else ''}"


def is_bad(outcome: Outcome) -> bool:
    """Return whether a schema's outcome fails the check."""
    return outcome.status in BAD


def _lines(outcome: Outcome, directory: Path) -> Iterator[str]:
    for problem in outcome.problems:
        location = _path(outcome, directory) + (f":{problem.line}" if problem.line else "")
        yield f"{location}: {outcome.subject}: {'warning: ' * problem.is_warning}{problem.text} [{problem.rule}]"


def _path(outcome: Outcome, directory: Path) -> str:
    return (directory / outcome.path).as_posix()


def _fields(outcome: Outcome, directory: Path) -> dict[str, Any]:
    problems = [
        {"rule": problem.rule, "level": _level(problem), "line": problem.line, "text": problem.text}
        for problem in outcome.problems
    ]
    return {"subject": outcome.subject, "file": _path(outcome, directory), "status": outcome.status, "problems": problems}


def _level(problem: Problem) -> str:
    return "warning" if problem.is_warning else "error"


def _sarif(outcomes: Sequence[Outcome], directory: Path) -> dict[str, Any]:
    rules = sorted({problem.rule for outcome in outcomes for problem in outcome.problems})
    results = [
        {
            "ruleId": problem.rule,
            "level": _level(problem),
            "message": {"text": f"{outcome.subject}: {problem.text}"},
            "locations": [
                {
                    "physicalLocation": {
                        "artifactLocation": {"uri": quote(_path(outcome, directory))},
                        "region": {"startLine": problem.line or 1},
                    }
                }
            ],
        }
        for outcome in outcomes
        for problem in outcome.problems
    ]
    driver = {"name": "quorumlog", "version": version("quorumlog"), "rules": [_rule(rule) for rule in rules]}
    return {"$schema": SARIF_SCHEMA, "version": "2.1.0", "runs": [{"tool": {"driver": driver}, "results": results}]}


def _rule(rule: str) -> dict[str, Any]:
    return {"id": rule, "shortDescription": {"text": RULES.get(rule) or rule.replace("_", " ").capitalize()}}


def _junit(outcomes: Sequence[Outcome], directory: Path) -> str:
    failed = [outcome for outcome in outcomes if is_bad(outcome)]
    counts = {"tests": str(len(outcomes)), "failures": str(len(failed)), "errors": "0"}
    root = ElementTree.Element("testsuites", counts)
    suite = ElementTree.SubElement(root, "testsuite", {"name": "schemas", **counts})
    for outcome in outcomes:
        case = ElementTree.SubElement(
            suite, "testcase", {"classname": "schemas", "name": outcome.subject, "file": _path(outcome, directory)}
        )
        lines = "\n".join(printable(line) for line in _lines(outcome, directory))
        if is_bad(outcome):
            failure = ElementTree.SubElement(
                case, "failure", {"message": printable(outcome.problems[0].text), "type": outcome.problems[0].rule}
            )
            failure.text = lines
        elif lines:
            ElementTree.SubElement(case, "system-out").text = lines
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=True)
