"""Tests of how `quorumlog balance` displays the controller's plan. test_nodes.py has the end-to-end test."""

import json
from typing import Any

import pytest

from quorumlog.admin.configs import Configs
from quorumlog.admin.moves import Moves
from quorumlog.admin.transport import Transport
from tests.cli.conftest import Run


def load(node: int, replicas: int) -> dict[str, int]:
    return {"node_id": node, "replicas": replicas, "leaders": 1, "disk_bytes": replicas << 20, "traffic_bytes_per_s": 0}


def described(moves: int = 0, **others: Any) -> dict[str, Any]:
    """Return a balancer report for two nodes, with a plan of `moves` reassignments of 1 MiB each."""
    move = {"topic": "orders", "replicas": [1], "target": [2], "copied_bytes": 1 << 20, "reason": "replicas: because"}
    return {
        "is_continuous": False,
        "is_running": False,
        "waits_for": "",
        "moving": [],
        "before": [load(1, 30), load(2, 0)],
        "after": [load(1, 30 - moves), load(2, moves)],
        "moves": [move | {"partition": number} for number in range(moves)],
        "is_complete": True,
    } | others


@pytest.fixture
def answer(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The balancer report that the fake cluster returns, to be filled by the test. Empty means there is no balancer."""
    state: dict[str, Any] = {}
    monkeypatch.setattr(Transport, "persist", lambda _self, attempt: attempt())
    monkeypatch.setattr(Configs, "state", lambda *_: json.loads(json.dumps(state)) or None)
    return state


def test_a_long_plan_is_shortened(run: Run, answer: dict[str, Any]) -> None:
    """`balance plan` prints the node loads, the first 20 moves and the bytes to copy; its JSON output has all moves."""
    answer |= described(25, is_complete=False)
    shown = run("balance", "plan").output
    assert "30 -> 5" in shown and "orders-19" in shown and "orders-20" not in shown
    assert "and 5 more; --output json shows them" in shown
    assert "at least 25 reassignments, which copy 25.0 MiB; begin them with: quorumlog balance run" in shown
    assert json.loads(run("balance", "plan", "--output", "json").output) == answer
    answer |= described()
    assert "the load is even: there is nothing to move" in run("balance", "plan").output


def test_the_reason_for_waiting_is_given(run: Run, answer: dict[str, Any]) -> None:
    answer |= described(waits_for="node 3 is down", moving=["orders-1:2"], is_running=True)
    refused = run("balance", "plan")
    assert refused.exit_code == 1 and "nothing can be planned now: node 3 is down" in refused.output
    assert "waiting: node 3 is down; moves in progress: orders-1:2" in run("balance", "status").output
    answer |= described(2, moving=["orders-1:2"], is_running=True)
    assert "moving orders-1:2; 2 reassignments follow" in run("balance", "status").output


def test_a_cluster_without_a_balancer_is_an_error(run: Run, answer: dict[str, Any]) -> None:
    """`balance status` fails with an explanation on a cluster without a balancer, such as Apache Kafka."""
    assert not answer
    refused = run("balance", "status")
    assert refused.exit_code == 1 and "this cluster does not describe its balance" in refused.output


def test_a_wait_without_progress_ends_with_the_reason(run: Run, answer: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    answer |= described(2, waits_for="node 3 is down", moving=["orders-1:2"], is_running=True)
    monkeypatch.setattr(Configs, "alter", lambda *_, **_how: None)
    monkeypatch.setattr(Moves, "copies", lambda _: {})
    monkeypatch.setattr("quorumlog.cli.balance.STALLED_S", 0.01)
    monkeypatch.setattr("quorumlog.admin.balance.CHECK_S", 0.01)
    ended = run("balance", "run", "--wait")
    assert ended.exit_code == 1 and "nothing has moved for 0.01 s: node 3 is down" in ended.output
    assert "no result within 0.2 s" in run("balance", "run", "--wait", "--timeout", 0.2).output
