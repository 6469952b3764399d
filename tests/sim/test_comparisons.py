"""Tests that comparisons of replicas raise no false alarm in the workloads that do not scrub by themselves."""

from dataclasses import replace

import pytest

from quorumlog.partitions.repair.differences import Comparison
from tests.sim.run import DRAWINGS, run_plan


@pytest.mark.sampled(every=4)
@pytest.mark.slow
@pytest.mark.parametrize("workload", ["compaction", "transactions", "delays", "tiering"])
def test_replicas_agree_under_faults(workload, monkeypatch):
    """The replicas' digests are equal in every iteration of a comparison, while faults occur.

    The invariant alone would miss a false difference that the next iteration does not confirm.
    """
    iterations = []
    on_digests = Comparison.on_digests

    def count_digests(comparison, part, digests):
        iterations.append(len(set(digests.values())))
        on_digests(comparison, part, digests)

    monkeypatch.setattr(Comparison, "on_digests", count_digests)
    plan = DRAWINGS[workload](101)
    options = replace(plan.options, settings=plan.options.settings | {"scrub_interval_s": 2})
    assert run_plan(replace(plan, options=options)).failure is None
    assert set(iterations) == {1}
