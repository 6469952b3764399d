"""Generates `docs/reference/metrics.md` from the declared metrics. A test compares the two."""

from ..measures.metrics import Metric, MetricType
from .declared import SECTIONS

HEAD = """# Metrics

<!-- `python -m quorumlog.node metrics > docs/reference/metrics.md` generates this page. Do not edit it. -->

`/metrics` of each node returns these metrics for Prometheus, and those of its process (`process_*`, `python_*`). `target_info`
contains the version of the node. Histograms have series with the endings `_bucket`, `_sum` and `_count`. Kafka's names are those
of its JMX metrics: the meaning is the same, but a rate per second is a counter here.

[Monitoring](../operations/monitoring.md) shows how to collect them,
and the [runbook](../runbook.md) what to do if an alert fires.
"""

SECTION = """
## {name}

| Metric | Kind | Labels | Meaning | Kafka |
|---|---|---|---|---|
"""


def render() -> str:
    """Return the metrics reference page, in Markdown."""
    return HEAD + "".join(SECTION.format(name=name) + "".join(map(_row, metrics)) for name, metrics in SECTIONS.items())


def _row(metric: Metric) -> str:
    labels = ", ".join(f"`{label}`" for label in metric.labels)
    kind = "histogram, seconds" if metric.kind is MetricType.HISTOGRAM else metric.kind.value
    return f"| `{metric.prometheus_name}` | {kind} | {labels} | {metric.meaning} | {metric.kafka} |\n"
