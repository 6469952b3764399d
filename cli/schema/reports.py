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
            return json_text([_fields(one, directory) for one in outcomes], indent=2)
        case "sarif":
            return json.dumps(_sarif(outcomes, directory), indent=2)
        case "junit":
            return _junit(outcomes, directory)
    return "\n".join(printable(line) for one in outcomes for line in _lines(one, directory))


def summary(outcomes: Sequence[Outcome]) -> str:
    """Count the outcomes by status in one line, such as "3 schemas: 1 incompatible, 1 new, 1 unchanged"."""
    counts = Counter(one.status for one in outcomes)
    parts = ", ".join(f"{count} {status}" for status, count in sorted(counts.items()))
    return f"{counted(len(outcomes), 'schema')}{f': {parts}' if parts else ''}"


def is_bad(outcome: Outcome) -> bool:
    """Return whether a schema's outcome fails the check."""
    return outcome.status in BAD


def _lines(one: Outcome, directory: Path) -> Iterator[str]:
    for problem in one.problems:
        place = _path(one, directory) + (f":{problem.line}" if problem.line else "")
        yield f"{place}: {one.subject}: {'warning: ' * problem.is_warning}{problem.text} [{problem.rule}]"


def _path(one: Outcome, directory: Path) -> str:
    return (directory / one.path).as_posix()


def _fields(one: Outcome, directory: Path) -> dict[str, Any]:
    problems = [
        {"rule": problem.rule, "level": _level(problem), "line": problem.line, "text": problem.text} for problem in one.problems
    ]
    return {"subject": one.subject, "file": _path(one, directory), "status": one.status, "problems": problems}


def _level(problem: Problem) -> str:
    return "warning" if problem.is_warning else "error"


def _sarif(outcomes: Sequence[Outcome], directory: Path) -> dict[str, Any]:
    rules = sorted({problem.rule for one in outcomes for problem in one.problems})
    results = [
        {
            "ruleId": problem.rule,
            "level": _level(problem),
            "message": {"text": f"{one.subject}: {problem.text}"},
            "locations": [
                {
                    "physicalLocation": {
                        "artifactLocation": {"uri": quote(_path(one, directory))},
                        "region": {"startLine": problem.line or 1},
                    }
                }
            ],
        }
        for one in outcomes
        for problem in one.problems
    ]
    driver = {"name": "quorumlog", "version": version("quorumlog"), "rules": [_rule(rule) for rule in rules]}
    return {"$schema": SARIF_SCHEMA, "version": "2.1.0", "runs": [{"tool": {"driver": driver}, "results": results}]}


def _rule(rule: str) -> dict[str, Any]:
    return {"id": rule, "shortDescription": {"text": RULES.get(rule) or rule.replace("_", " ").capitalize()}}


def _junit(outcomes: Sequence[Outcome], directory: Path) -> str:
    failed = [one for one in outcomes if is_bad(one)]
    counts = {"tests": str(len(outcomes)), "failures": str(len(failed)), "errors": "0"}
    root = ElementTree.Element("testsuites", counts)
    suite = ElementTree.SubElement(root, "testsuite", {"name": "schemas", **counts})
    for one in outcomes:
        case = ElementTree.SubElement(
            suite, "testcase", {"classname": "schemas", "name": one.subject, "file": _path(one, directory)}
        )
        lines = "\n".join(printable(line) for line in _lines(one, directory))
        if is_bad(one):
            made = ElementTree.SubElement(
                case, "failure", {"message": printable(one.problems[0].text), "type": one.problems[0].rule}
            )
            made.text = lines
        elif lines:
            ElementTree.SubElement(case, "system-out").text = lines
    ElementTree.indent(root)
    return ElementTree.tostring(root, encoding="unicode", xml_declaration=True)
