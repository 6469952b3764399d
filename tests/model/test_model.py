"""The small scopes have no violation, and the search finds planted bugs in them."""

import re
from pathlib import Path

import pytest

from quorumlog.partitions.replication.stream.leader_stream import LeaderStream
from tests.sim.mutants import find
from tests.sorting import slow_except

from .properties import SENTENCES
from .scopes import ONE_WRITE, SCOPES, SMALL, Budget, Scope
from .search import check

DOCS = Path(__file__).resolve().parents[2] / "docs"
QUICK_SCOPES = (
    "two-failures",
    "slow-leader",
    "slow-disks",
    "empty-disk",
    "compaction",
    "deletion-slow-disks",
    "shared-slow-disks",
    "shared-rejected-copy",
)

# A bug of tests/sim/mutants/, the scope that finds it, and the property that it violates there.
PLANTED = [
    ("commits-on-a-majority", "slow-leader", "isr-is-complete"),
    ("commits-its-unflushed-end", "slow-disks", "isr-is-complete"),
    ("ignores-silent-members", "slow-leader", "isr-is-complete"),
    ("commits-below-min-insync", "two-failures", "isr-is-complete"),
    ("joins-too-early", "slow-leader", "isr-is-complete"),
    ("keeps-the-eligible", "two-failures", "isr-is-complete"),
    ("forgets-a-proposal", "lost-request", "isr-is-complete"),
    ("takes-an-old-proposal", "lost-request", "isr-is-complete"),
    ("keeps-a-lost-disk-in-sync", "empty-disk", "isr-is-complete"),
    ("never-cuts", "two-failures", "makes-progress"),
    ("the-shorter-log-leads", "old-disks", "loss-is-reported"),
    ("elects-anyone", "lagging-replica", "committed-is-served"),
    ("forgets-an-uncompared-epoch", "lagging-replica", "loss-is-reported"),
    ("destroys-a-tail-after-an-outage", "old-disks", "last-copy-stays"),
    ("keeps-a-log-that-missed-deletions", "compaction", "replicas-agree"),
    ("acknowledges-an-unsynced-round", "shared-slow-disks", "isr-is-complete"),
    ("copies-past-a-purge", "slow-copy", "replicas-agree"),
    ("deletes-on-the-leader-alone", "deletion-slow-disks", "deleted-stays"),
    ("follows-without-the-earlier-producers", "deletion", "retry-is-recognized"),
    ("deletes-all-that-is-committed", "deletion", "replicas-agree"),
    ("never-ends-a-backoff", "slow-metadata", "makes-progress"),
    ("requests-no-sync", "slow-disks", "makes-progress"),
    ("reuses-a-handle", "shared-rejected-copy", "isr-is-complete"),
    ("forgets-to-end-a-handle", "shared-rejection", "isr-is-complete"),
    ("counts-a-dropped-round", "shared-rejection", "isr-is-complete"),
]


@pytest.mark.parametrize("scope", slow_except(QUICK_SCOPES, [scope.name for scope in SMALL]))
def test_all_states_of_a_small_scope_are_correct(scope: str) -> None:
    result = check(SCOPES[scope])
    assert result.violated is None, result.trace


@pytest.mark.parametrize("method", ["take_lone_round", "take_round"])
def test_rounds_leave_the_leader_on_both_paths(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    take = getattr(LeaderStream, method)
    taken = []

    def take_and_record(stream: LeaderStream, now: float) -> object:
        message = take(stream, now)
        taken.append(message)
        return message

    monkeypatch.setattr(LeaderStream, method, take_and_record)
    check(Scope("no-faults", ONE_WRITE, Budget(), shares_streams=True))
    assert any(message is not None and message.records for message in taken)


@pytest.mark.planted
@pytest.mark.parametrize(("bug", "scope", "violated"), PLANTED)
def test_a_planted_bug_is_found(bug: str, scope: str, violated: str) -> None:
    with find(bug).planted():
        result = check(SCOPES[scope])
    assert result.violated == violated, result.trace


@pytest.mark.planted
def test_the_manual_shows_the_shortest_trace_of_a_bug() -> None:
    with find("keeps-the-eligible").planted():
        result = check(SCOPES["two-failures"])
    assert result.trace in (DOCS / "development" / "model-check.md").read_text()


def test_the_manual_lists_each_scope() -> None:
    page = (DOCS / "development" / "model-check.md").read_text()
    assert [name for name in SCOPES if f"| `{name}` |" not in page] == []


@pytest.mark.parametrize("sentence", SENTENCES)
def test_each_exception_quotes_the_guarantees(sentence: str) -> None:
    assert sentence in re.sub(r"\s+", " ", (DOCS / "guarantees.md").read_text())
