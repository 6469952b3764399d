"""Tests of a leader that lacks CPU time. One partition has all the traffic, so only its leader can notice."""

import random

import pytest

from tests.sim.clients.steady_plan import draw_steady
from tests.sim.plan import OVERLOAD, STARVATION, Fault, Options, Plan
from tests.sim.run import run_plan

AT_S, LASTS_S = 2.0, 5.5


@pytest.mark.slow
@pytest.mark.parametrize("kind", [STARVATION, OVERLOAD])
def test_a_leader_hands_over_if_it_starves_alone_and_not_if_all_nodes_do(kind):
    workload = draw_steady(random.Random(0), 3, AT_S + LASTS_S, is_spread=False)
    fault = Fault(AT_S, kind, "leader", LASTS_S, 0.0)
    result = run_plan(Plan(0, Options(nodes=3), (fault,), AT_S + LASTS_S, workload, bounds_delays=True))
    assert result.failure is None, result
