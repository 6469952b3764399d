"""Tests of the benchmark against NATS that do not need a Go toolchain."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from tools.bench import targets
from tools.bench.__main__ import main
from tools.bench.figures import OURS, Figure, Figures, S


def test_without_go_the_error_says_what_to_install(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORUMLOG_CLIENTS_CACHE", str(tmp_path))
    monkeypatch.setattr("shutil.which", lambda _: None)
    monkeypatch.setattr("tools.bench.contestants.networks.offered", lambda: False)
    done = CliRunner().invoke(main, ["--peer", "nats"])
    assert done.exit_code == 1
    assert "NATS cannot be built: there is no go (https://go.dev/doc/install)" in done.output


def test_nats_is_refused_a_workload_in_kafkas_protocol() -> None:
    done = CliRunner().invoke(main, ["transactions", "--peer", "nats"])
    assert done.exit_code == 2
    assert "NATS runs only the workloads publish, crash, restart" in done.output


def test_targets_apply_only_to_the_configuration_that_syncs() -> None:
    figures = Figures()
    for name, value in ((OURS, 2.0), (targets.NATS_SYNC, 4.0), (targets.NATS, 1.0)):
        figures.add("crash", name, 1, [Figure("kill -9 of a leader", targets.ACKNOWLEDGED, S, value)])
    assert [(verdict.seen, verdict.met) for verdict in targets.judged(figures)] == [(0.5, True)]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_each_target_of_publish_has_a_figure(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("PEER", raising=False)
    monkeypatch.setattr("tools.bench.report.KEPT", tmp_path)
    done = CliRunner().invoke(main, ["publish", "--quick", "--size", "seconds=0.1", "--size", "warm_up_s=0.1"])
    assert done.exit_code == 0, done.output
    [path] = tmp_path.glob("*.json")
    measured = {figure["what"] for figure in json.loads(path.read_text())["figures"]}
    assert {target.what for target in targets.TARGETS if target.workload == "publish"} <= measured
