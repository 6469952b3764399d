"""Reads a third-party suite's test results from a JUnit report, and compares them with the known failures."""

import json
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from xml.etree import ElementTree

PASSED, SKIPPED, FAILED, UNEXPLAINED = RESULTS = ("passed", "skipped", "failed", "UNEXPLAINED")
REASON_LENGTH_MAX = 200


@dataclass(frozen=True, slots=True)
class Explanation:
    """The reason for a known failure of the tests whose names match `pattern` and whose traceback contains `error`."""

    pattern: str
    error: str
    reason: str


@dataclass(frozen=True, slots=True)
class Outcome:
    test: str
    result: str
    reason: str = ""


def read(report: str, explanations: Sequence[Explanation], *, with_classes: bool = False) -> list[Outcome]:
    """Parse a `pytest --junitxml` report into outcomes. `with_classes` prefixes each name with its module and class."""
    return [_outcome(case, explanations, with_classes) for case in ElementTree.fromstring(report).iter("testcase")]


def report_of_go(events: str) -> str:
    """Convert the output of `go test -json` to a JUnit XML report. Skipped and unfinished tests count as failed."""
    texts: dict[str, list[str]] = defaultdict(list)
    ends: dict[str, str] = {}
    for event in (json.loads(line) for line in events.splitlines() if line.startswith("{")):
        if test := event.get("Test"):
            texts[test].append(event.get("Output", ""))
            if event["Action"] in ("pass", "skip", "fail"):
                ends[test] = event["Action"]
    report = ElementTree.Element("testsuite")
    for test, lines in texts.items():
        case = ElementTree.SubElement(report, "testcase", name=test)
        message = "".join(line for line in lines if "_test.go:" in line) or "it has not ended"
        if ends.get(test) != "pass":  # these tests skip themselves only if the cluster lacks something
            ElementTree.SubElement(case, "failure", message=message).text = message
    return ElementTree.tostring(report, encoding="unicode")


def _outcome(case: ElementTree.Element, explanations: Sequence[Explanation], with_classes: bool) -> Outcome:
    test = "{classname}.{name}".format_map(case.attrib) if with_classes else case.attrib["name"]
    errors = [each for each in case if each.tag in ("failure", "error")]
    if not errors:
        skipped = case.find("skipped")
        return Outcome(test, PASSED) if skipped is None else Outcome(test, SKIPPED, skipped.get("message", ""))
    for known in explanations:
        if fnmatchcase(test, known.pattern) and all(known.error in (error.text or "") for error in errors):
            return Outcome(test, FAILED, known.reason)
    return Outcome(test, UNEXPLAINED, " ".join(errors[0].get("message", "").split())[:REASON_LENGTH_MAX])


def complaints(outcomes: Sequence[Outcome], explanations: Sequence[Explanation], count: int) -> list[str]:
    """Return the reasons to fail a run: unexplained failures, a wrong number of tests, and unused explanations.

    An unused explanation is out of date, and could hide a later failure.
    """
    problems = [f"{outcome.test} failed: {outcome.reason}" for outcome in outcomes if outcome.result == UNEXPLAINED]
    used = {outcome.reason for outcome in outcomes if outcome.result == FAILED}
    problems += [f"no test {known.pattern} failed with {known.error!r}" for known in explanations if known.reason not in used]
    if len(outcomes) != count:
        problems.append(f"the report has {len(outcomes)} tests, the suite has {count}")
    return problems


def table(outcomes: Sequence[Outcome], *, name_passed: bool) -> str:
    """Format the outcomes as text, with a row for each result and reason, followed by the names of its tests."""
    groups: dict[tuple[str, str], list[str]] = defaultdict(list)
    for each in sorted(outcomes, key=lambda each: RESULTS.index(each.result)):
        groups[each.result, each.reason].append(each.test)
    lines = []
    for (result, reason), tests in groups.items():
        lines.append(f"{len(tests):5}  {result:12} {reason}".rstrip())
        if name_passed or result != PASSED:
            lines += [f"{'':22}{test}" for test in tests]
    return "\n".join(lines)
