"""Tests that non-voting brokers stay in service when a voter fails without closing its connections."""

import pytest

from tests.sim.clients.plan import ClientPlan, TopicPlan, WorkloadPlan
from tests.sim.plan import Fault, Options, Plan
from tests.sim.world import SimulatedCluster
from tests.sorting import slow_except

VOTERS, OBSERVER, KILLED = (1, 2, 3), 4, 5


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.slow)])
@pytest.mark.parametrize("voter", slow_except([1], VOTERS))
@pytest.mark.parametrize("unreachable", [VOTERS, (*VOTERS, OBSERVER)], ids=["cut from the quorum", "cut from all"])
def test_an_observer_outlives_each_voter(unreachable, voter, seed):
    fencings = []

    class ClusterWithIsolatedVoter(SimulatedCluster):
        def _make_fault(self, _fault):
            for other in set(unreachable) - {voter}:
                self.network.cut_both(voter, other)
            self.machines[KILLED].kill()  # a change of the metadata
            self.machines[voter % len(VOTERS) + 1].node.cluster.subscribe(self._note_fencings)
            return f"node {voter} is cut off", self.network.heal

        def _note_fencings(self, old, new, _records):
            if not self._is_healed:  # the run ends with a stop of all nodes
                fencings.extend(node for node in new.brokers if old.is_live(node) and not new.is_live(node))

    workload = WorkloadPlan((TopicPlan("t", 1, 3),), (ClientPlan("reader", topics=("t",)), ClientPlan("admin")), ())
    fault = Fault(2.0 + seed * 0.37 % 1, "isolate", "any", 7.0, 0.0)  # at various points between two heartbeats
    ClusterWithIsolatedVoter(Plan(seed, Options(nodes=5, voters=3), (fault,), 10.0, workload)).run()
    assert sorted(fencings) == [voter, KILLED]
