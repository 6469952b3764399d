"""Tests that the ageing job notices growth, and tolerates a machine that has become busy."""

from tests.ageing.limits import GROWTH_MAX, grown


def test_each_figure_may_grow_by_a_fixed_amount():
    young = dict.fromkeys(GROWTH_MAX, 1_000)
    at_limit = {name: 1_000 + growth for name, growth in GROWTH_MAX.items()}
    assert grown(young, at_limit) == []
    for name in GROWTH_MAX:
        assert grown(young, at_limit | {name: at_limit[name] + 1}) == [name]


def test_times_are_compared_as_a_ratio():
    assert grown({"start_cpu_s": 3.0, "stop_cpu_s": 0.1}, {"start_cpu_s": 5.0, "stop_cpu_s": 2.0}) == ["stop_cpu_s"]
