"""Tests of when `quorumlog chaos` may inject a fault, how it detects an outage, and that its results hide secrets."""

import io
import json
from dataclasses import replace
from unittest.mock import MagicMock, Mock

import msgspec
import pytest
from click.testing import CliRunner

from quorumlog.chaos import run
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.load.ledger import Counts
from quorumlog.chaos.messages import LoadStatus, Outage
from quorumlog.chaos.outages import OutageLog
from quorumlog.chaos.result import Injected
from quorumlog.chaos.targets import helm
from quorumlog.chaos.targets.commands import commands_target
from quorumlog.cli.chaos import chaos
from quorumlog.local.kubernetes.release import External, Release

from .sample_plan import CLUSTER, PLAN, TARGET


@pytest.mark.parametrize(
    ("host", "revision", "reason"),
    [
        ("log-{}.log-nodes.live.svc:9092", "a", ""),
        ("live-{}.invalid:9094", "a", ""),
        ("log-{}.log-nodes.staging.svc:9092", "a", "not the cluster under load"),
        ("live-{}.invalid:9094", "b", "is restarting its nodes"),
    ],
)
def test_a_helm_release_must_be_the_cluster_under_load_and_at_rest(monkeypatch, host, revision, reason):
    release = Release("log", "live", "ours", 1, "", False, {}, External("live-{id}.invalid"))
    pod = {"containers": [{"env": [{"name": "RELEASE", "value": msgspec.json.encode(release).decode()}]}]}
    nodes = {
        "metadata": {"name": "log", "namespace": "live", "labels": {"app.kubernetes.io/component": "node"}},
        "spec": {"replicas": 3, "template": {"spec": pod}},
        "status": {"currentRevision": "a", "updateRevision": revision},
    }
    monkeypatch.setattr(helm, "run_program", Mock(side_effect=["context", json.dumps({"items": [nodes]})]))
    cluster = replace(CLUSTER, addresses={node: host.format(node) for node in (1, 2, 3)})
    plan = replace(PLAN, cluster=cluster, target=helm.helm_target("log", "live", needs_servers=False))
    if reason:
        with pytest.raises(ChaosError, match=reason):
            plan.require_safe()
    else:
        plan.require_safe()


@pytest.mark.parametrize(
    ("probes", "is_seen", "is_certain"),
    [
        ([".xxxx.", "......"], True, True),
        ([".    .", "......"], True, False),
        ([".    .", ".    ."], False, False),
        ([".xxxxxxx.", "..xx....."], False, False),
        ([".xxxx.", ".xxx1."], True, True),
        ([".xx."], True, True),
    ],
)
def test_a_failure_of_the_probing_worker_is_not_taken_for_a_node_outage(probes, is_seen, is_certain):
    """Failed probes count as an outage of node 1 only if a failure of the probing worker cannot explain them.

    `probes` has a string per node and a character per second: a response (.), an error (x), silence (a space), or an ISR without
    node 1 (1).
    """
    log = OutageLog(range(1, len(probes) + 1), 0)
    for second, results in enumerate(zip(*probes, strict=True)):
        for node, result in enumerate(results, 1):
            if result != " ":
                log.add_probe(node, {".": set(), "x": None, "1": {1}}[result], second)
        outages = log.outages(second)
    assert Injected("stop", (1,), 0, 9).is_seen_in(outages) == is_seen
    assert any(outage.is_certain for outage in outages) == is_certain
    assert Injected("stop", (1,), 0, 9, stops_cluster=True).is_seen_in(outages)


@pytest.mark.parametrize(("faults", "survey_count"), [("stop", 3), ("none", 2)])
def test_faults_wait_until_a_node_that_has_just_started_is_in_sync(monkeypatch, faults, survey_count):
    down = replace(CLUSTER, addresses={node: CLUSTER.addresses[node] for node in (2, 3)}, problems=["node 1 is down"])
    behind = replace(CLUSTER, problems=["1 partition with a replica that is not in sync: orders-0"])
    load = Mock(connect=Mock(side_effect=[down, behind, CLUSTER]))
    sleeps = []
    monkeypatch.setattr("quorumlog.host.waiting.time", Mock(monotonic=lambda: sum(sleeps), sleep=sleeps.append))
    monkeypatch.setattr("quorumlog.cli.chaos.RemoteLoad", lambda inside: load)
    monkeypatch.setattr("quorumlog.cli.chaos.local_target", lambda directory: replace(TARGET, cluster_id=CLUSTER.cluster_id))
    result = CliRunner().invoke(chaos, ["--local", "cluster", "--faults", faults, "--dry-run"])
    assert result.exit_code == 0, result.output
    assert load.connect.call_count == survey_count


def perform(monkeypatch, plan, recovered_at):
    """Run a chaos plan on a fake clock, and return the `Course` of events and the printed messages.

    Node 2 is down from second 1 until `recovered_at`.
    """
    sleeps, messages = [], []
    monkeypatch.setattr("quorumlog.host.waiting.time", Mock(monotonic=lambda: sum(sleeps), sleep=sleeps.append))

    def status():
        now = sum(sleeps)
        outages = [Outage(2, 1, recovered_at if now >= recovered_at else None)] if now >= 1 else []
        return LoadStatus(now, Counts(), outages, "", "", [])

    load = Mock(status=status, survey=lambda: CLUSTER, is_lost=False)
    return run.Run(plan, load, io.StringIO(), MagicMock(notify=messages.append), lambda: False).perform(), messages


@pytest.mark.parametrize("recovered_at", [2, 20])
def test_the_wait_before_a_fault_restarts_after_an_outage(monkeypatch, recovered_at):
    monkeypatch.setattr(run, "Guard", lambda *_: Mock(wait_injected=str, wait_undone=str))
    course, _ = perform(monkeypatch, PLAN, recovered_at)
    assert course.injected[0].begin >= recovered_at + next(PLAN.faults()).calm_s


@pytest.mark.parametrize(("duration_s", "reason"), [(5, "needs a longer --duration"), (600, "the run ended early")])
def test_a_run_names_the_faults_that_it_has_left_out(monkeypatch, duration_s, reason):
    course, _ = perform(monkeypatch, replace(PLAN, duration_s=duration_s), recovered_at=1000)
    impossible = dict.fromkeys(["kill", "pause", "isolate"], "not possible with this target")
    assert course.left_out == impossible | {"fill": "this target needs --fill and --free", "stop": reason}


@pytest.mark.slow
def test_user_commands_appear_on_the_terminal_but_not_in_the_result(monkeypatch):
    target = commands_target(CLUSTER.addresses, stop="false secret {node}", start="false secret {node}")
    course, messages = perform(monkeypatch, replace(PLAN, target=target), 2)
    assert "--stop command" in course.gaps[0] and "--start command" in course.repairs[0]
    assert "secret" not in repr(course) and "false secret" in repr(messages)
