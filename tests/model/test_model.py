"""The small scopes have no violation, and the search finds planted bugs in them."""

import re
from pathlib import Path

import pytest

from tests.sim.mutants import find
from tests.sorting import slow_except

from .properties import SENTENCES
from .scopes import SCOPES, SMALL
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
]


@pytest.mark.parametrize("scope", slow_except(QUICK_SCOPES, [scope.name for scope in SMALL]))
def test_all_states_of_a_small_scope_are_correct(scope: str) -> None:
    result = check(SCOPES[scope])
    assert result.violated is None, result.trace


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
