"""Tests of the alerts and dashboards in deploy/monitoring/, and of their documentation."""

import json
import re
import subprocess
from collections.abc import Iterator

import pytest
import yaml

from quorumlog.node.measures.metrics import MetricType
from quorumlog.node.telemetry.declared import METRICS
from quorumlog.node.telemetry.page import render
from quorumlog.wire.findings import Check
from tests.node.telemetry.alert_rules import MONITORING, ROOT, RULES

ALERTS = [rule["alert"] for rule in RULES]
OF_PROMETHEUS = {"job", "instance", "le"}
OF_PROCESS = {"up", "process_open_fds", "process_max_fds", "process_cpu_seconds_total", "process_resident_memory_bytes"}


def series() -> dict[str, set[str]]:
    """Return the label names of each Prometheus series that a node exports."""
    labels_by_series = {name: set(OF_PROMETHEUS) for name in OF_PROCESS}
    for metric in METRICS.values():
        endings = ("_bucket", "_sum", "_count") if metric.kind is MetricType.HISTOGRAM else ("",)
        labels_by_series |= {metric.prometheus_name + ending: OF_PROMETHEUS | set(metric.labels) for ending in endings}
    return labels_by_series


def expressions() -> Iterator[str]:
    yield from (rule["expr"] for rule in RULES)
    dashboard = json.loads((MONITORING / "grafana" / "dashboards" / "quorumlog.json").read_text())
    yield from (target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ()))
    yield from (variable["query"]["query"] for variable in dashboard["templating"]["list"])


def test_the_metrics_page_is_up_to_date() -> None:
    """The metrics reference page matches the metric definitions in the code.

    `python -m quorumlog.node metrics > docs/reference/metrics.md` renews it.
    """
    assert (ROOT / "docs" / "reference" / "metrics.md").read_text(encoding="utf-8") == render()


@pytest.mark.parametrize("expression", list(expressions()))
def test_expressions_use_only_existing_series_and_labels(expression: str) -> None:
    """Alert and dashboard expressions use only existing series and labels, or they would silently never match."""
    known = series()
    names = re.findall(r"\b(?:quorumlog|process)_\w+|\bup\b", expression)
    assert names
    assert [name for name in names if name not in known] == []
    allowed = set.union(*(known[name] for name in names))
    grouped = [label for labels in re.findall(r"\bby \(([^)]*)\)", expression) for label in labels.split(", ")]
    assert {*grouped, *re.findall(r'(\w+)(?:=|=~|!~)"', expression)} <= allowed


def test_alerts_name_only_existing_checks() -> None:
    selectors = re.findall(r'check(?:=|!~)"(.+?)"', "".join(expressions()))
    named = set("|".join(selectors).split("|"))
    assert named and named <= {check.label for check in Check}


def test_each_alert_is_in_the_runbook_and_is_raised() -> None:
    """The runbook and the promtool test file list all alerts, in the order of the rules file."""
    runbook = re.findall(r"^### (\w+)$", (ROOT / "docs" / "runbook.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert runbook == ALERTS
    tests = yaml.safe_load((MONITORING / "alerts_test.yml").read_text())["tests"]
    assert [test["name"] for test in tests[1:]] == ALERTS


@pytest.mark.needs("promtool")
def test_prometheus_raises_each_alert() -> None:
    """`promtool` accepts the configuration, fires each alert in its test case, and fires none for a healthy node."""
    for command in (["check", "config", "prometheus.yml"], ["test", "rules", "alerts_test.yml"]):
        done = subprocess.run(["promtool", *command], cwd=MONITORING, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_links_to_its_entry_and_formats_its_number() -> None:
    for rule in RULES:
        assert rule["annotations"]["runbook_url"] == f"docs/runbook.md#{rule['alert'].lower()}"
        assert not re.search(r"\$value *}}", rule["annotations"]["summary"])
