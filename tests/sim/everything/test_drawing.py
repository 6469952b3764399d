"""Tests that the random plans of the `everything` simulation combine all features."""

from itertools import combinations

from quorumlog.metadata import features as declared
from tests.sim.everything.drawing import DRILLS
from tests.sim.everything.topics import SETTINGS, is_permitted
from tests.sim.run import draw_everything_plan


def test_plans_cover_each_permitted_pair_of_features_and_each_feature_in_each_drill() -> None:
    plans = [draw_everything_plan(seed).everything for seed in range(200)]
    pairs = {pair for plan in plans for topic in plan.topics for pair in combinations(topic.features, 2)}
    assert pairs == set(filter(is_permitted, combinations(sorted(SETTINGS), 2)))
    for drill in DRILLS:
        assert {one for plan in plans if plan.drill == drill for topic in plan.topics for one in topic.features} == {*SETTINGS}


def test_each_declared_feature_is_simulated_or_explicitly_excluded() -> None:
    others = (
        declared.INTERNAL,
        declared.LOST_REPLICAS,  # only a restore to fewer nodes sets it
        declared.MIRRORS,
        declared.FENCES,  # the workload `switch` has them
        declared.SUBSCRIPTIONS,
        declared.CANCELLATIONS_BY_KEY,  # a growth switches it on
        declared.STREAMS_GROUPS,  # no setting of a topic; the workloads of groups, growth and compaction have them
    )
    assert {one.name for one in declared.FEATURES} - SETTINGS.keys() == {one.name for one in others}
