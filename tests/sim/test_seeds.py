"""Tests that run seeds of each simulator workload, and check that runs are deterministic."""

import subprocess
import sys
from typing import Any

import pytest

from tests.sim.command import COMMAND_TIMEOUT_S, failures, simulate
from tests.sim.run import DRAWINGS, run_seed
from tests.sorting import slow_except

QUICK_WORKLOADS = ("sick", "transactions")
CHEAP_SEEDS = {"delays": 4, "everything": 7, "transactions": 7}  # their seed 1 draws five nodes, and takes several times as long
pytestmark = pytest.mark.timeout(COMMAND_TIMEOUT_S + 20)


def check(seeds: str, workload: str) -> dict[str, Any]:
    first, last = map(int, seeds.split(".."))
    verdict = simulate("--workload", workload, "--seeds", seeds)
    assert failures(verdict) == []
    assert verdict["runs"] == last - first + 1
    return verdict


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("seed", slow_except([2], [2, 1, 3, 4]))
def test_nothing_is_lost_under_faults(seed: int) -> None:
    result = run_seed(seed)
    assert result.failure is None, result
    assert result.operations > 100


@pytest.mark.parametrize("workload", slow_except(QUICK_WORKLOADS, sorted(set(DRAWINGS) - {"records"})))
def test_each_workload_keeps_its_promises_under_faults(workload: str) -> None:
    result = run_seed(CHEAP_SEEDS.get(workload, 1), workload)
    assert result.failure is None, result


def at_night(workload: str, seeds: str) -> object:
    """Return the parameters for seeds that the nightly job `seeds` runs."""
    return pytest.param(workload, seeds, marks=pytest.mark.nightly)


def split(workload: str, first: int, last: int, *, nightly_to: int) -> list[object]:
    """Return the parameters for the seeds from `first` to `last`, which CI runs, and for those of the nightly job `seeds`."""
    return [(workload, f"{first}..{last}"), at_night(workload, f"{last + 1}..{nightly_to}")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "seeds"),
    [
        *split("records", 5, 6, nightly_to=24),
        at_night("groups", "2..7"),  # members of both protocols, and the responses that they receive
        at_night("growth", "2..4"),  # groups wait for the new partitions of a topic
        ("growth", "6017..6017"),  # a group changes its protocol twice while it waits
        at_night("compaction", "2..6"),  # compacted topics, that of the groups' offsets among them
        at_night("transactions", "1..9"),  # writers, movers and usurpers, of both versions of transactions
        at_night("dedup", "2..6"),  # several producers, idempotent and not, send the same events
        at_night("shares", "2..6"),  # members of share groups accept, release, reject and forget records
        at_night("delays", "1..6"),  # records are delayed and cancelled, while retention and compaction pass them
        at_night("access", "2..6"),  # rules come and go, and each node serves and refuses by those that it has
        at_night("tenants", "2..4"),  # users try to exceed the limits and the prefixes of their tenants
        at_night("scrub", "2..6"),  # closed segments rot, and at the end every replica is intact
        at_night("voters", "2..8"),  # an operator adds and removes voters of the metadata quorum
        at_night("tiering", "2..5"),  # topics are tiered, and the object store fails
        at_night("full-disks", "2..20"),  # disks reach the reserve, the floor, or the limit of compaction
        at_night("sick", "2..9"),  # one node is slow, and commits do not wait for it
        at_night("failover", "2..20"),  # exactly-once services continue at a standby
        at_night("switch", "2..13"),  # the roles of a pair change, and clients stay at both clusters
        *split("outages", 2, 5, nightly_to=60),  # a second fault strikes during an outage of all nodes
        at_night("keyed-outages", "2..40"),  # the same with compaction, transactions, groups and old snapshots
        at_night("everything", "20..20"),  # the old primary has moved waiting records into the tail that a failback removes
        at_night("absences", "655168735..655168735"),  # a snapshot is older than the expiry of a stored producer
        at_night("absences", "2..40"),  # a node is down for days, and the others compact what it has missed
        at_night("mirror", "2..3"),  # one cluster copies another one, and both fail
        at_night("everything", "2..7"),  # each topic draws its features, and each of these seeds has another drill
    ],
)
def test_more_seeds(workload: str, seeds: str) -> None:
    """Every seed in the range passes when the simulator's command runs it with the workload."""
    check(seeds, workload)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "seeds"),
    [
        ("records", "51..51"),
        at_night("records", "52..53"),
        at_night("groups", "13..13"),
        at_night("compaction", "11..11"),
        at_night("transactions", "13..13"),
        at_night("dedup", "11..11"),
        at_night("shares", "11..11"),
        at_night("delays", "11..11"),
        at_night("access", "11..11"),
        at_night("scrub", "11..11"),
        at_night("voters", "13..13"),
        at_night("sick", "11..11"),
        at_night("tiering", "2..2"),
        at_night("failover", "4..4"),
        at_night("switch", "1..1"),
        at_night("outages", "2..2"),
        at_night("keyed-outages", "2..2"),
        at_night("absences", "4..4"),
        at_night("everything", "14..15"),
    ],
)
def test_a_seed_runs_the_same_way_twice(workload: str, seeds: str) -> None:
    assert failures(simulate("meta", "--workload", workload, "--seeds", seeds)) == []


@pytest.mark.planted
def test_a_failing_run_is_shrunk_to_what_it_needs() -> None:
    """Shrinking a run with a planted early-commit bug leaves a plan with no faults and a single send."""
    command = [sys.executable, "-m", "tests.sim", "shrink", "--seed", "0", "--plant", "commits-on-its-own-flush"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False)
    assert done.returncode == 1, done.stderr
    assert "FAILED  in-sync-is-complete" in done.stdout
    assert [line.split("action=")[1][:6] for line in done.stdout.splitlines() if "Op(" in line] == ["'send'"]
    assert " for " not in done.stdout.split("FAILED")[0].split("seed 0:")[1], "no fault is left"
