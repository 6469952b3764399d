"""Tests that a node collects the findings of its parts into one report and one metric."""

import asyncio
import json
from dataclasses import asdict
from types import SimpleNamespace

from quorumlog.node.leading.reports import ReportRequest
from quorumlog.node.reports.findings import FINDINGS_MAX, NodeFindings
from quorumlog.wire.cursor import TEXT_BYTES_MAX
from quorumlog.wire.findings import ITEMS, PARTITION_COUNT, Check, sentences
from tests.node.asking import UNCHECKED
from tests.node.cluster import on_nodes
from tests.node.reports.broker_reports import findings_of
from tests.partitions.delays.stage import record


async def report_of(sources):
    return await NodeFindings(1, SimpleNamespace(), sources, {}).reporter().read(ReportRequest(None, UNCHECKED, ""))


async def counts_of(machine):
    findings = machine.node.findings
    await findings.measure()
    return {labels["check"]: value for value, labels in findings.observe() if value}


@on_nodes(1)
async def test_the_report_and_the_metric_have_the_same_findings(cluster):
    assert (await findings_of(cluster[1]), await counts_of(cluster[1])) == ([], {})
    cluster[1].leave_free(0)
    (finding,) = await findings_of(cluster[1])
    assert (finding.check, finding.severity) == ("full-disk", "critical")
    assert finding.text.startswith("node 1 refuses records")
    assert await counts_of(cluster[1]) == {"full-disk": 1}


@on_nodes(1)
async def test_a_part_that_fails_or_hangs_is_named_beside_the_findings_of_the_others(_cluster):
    sources = {
        "its clock": lambda: [Check.WRONG_CLOCK.finding("it is wrong")],
        "its logs": lambda: 1 / 0,
        "its queues": asyncio.Event().wait,
    }
    assert [(finding.severity, finding.text) for finding in await report_of(sources)] == [
        ("critical", "node 1 has not checked its logs: its log has the error"),
        ("critical", "node 1 has not checked its queues: that takes more than 4 s"),
        ("critical", "it is wrong"),
    ]


@on_nodes(1)
async def test_many_findings_with_long_names_fit_into_a_report(_cluster):
    name = "\N{PACKAGE}" * 30_000
    findings = await report_of({"its queues": lambda: [Check.DELETED_JOBS.finding(name, item=name, group=name)] * 1_001})
    assert len(findings) == FINDINGS_MAX
    assert len(json.dumps([asdict(findings[0])])) <= TEXT_BYTES_MAX


@on_nodes(1)
async def test_large_stray_logs_are_a_warning_until_they_are_deleted(cluster):
    machine = cluster[1]
    await cluster.create("t", [1])
    await machine.produce("t", [record(b"value")])
    machine.leave_free(1 << 30)
    disk = machine.node.host.disk
    directory = machine.partition("t").log.directory.replace("logs/t-", "stray/gone-")
    disk.make_directory(directory)
    disk.write_atomic(f"{directory}/{0:020}.log", bytes(1 << 20))
    assert await findings_of(machine) == []

    (finding,) = await machine.node.strays.size_findings(20 << 20)
    assert finding.severity == "warning" and "keeps 1 MiB of logs under stray/" in finding.text
    disk.delete(directory)
    assert await machine.node.strays.size_findings(20 << 20) == []


def test_findings_with_the_same_text_become_one_sentence():
    text = f"{PARTITION_COUNT} are full: {ITEMS}"
    findings = [Check.FULL_DELAYS.finding(text, item=item) for item in ("a-0", "b-1", "a-0")]
    assert sentences([*findings, Check.WRONG_CLOCK.finding("another")]) == ["2 partitions are full: a-0, b-1", "another"]
