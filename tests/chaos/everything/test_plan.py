"""Tests that the random plans cover every permitted pair of topic features."""

from itertools import combinations

import pytest

from .drills import DRILLS
from .plan import FORBIDDEN, Feature, random_drill, random_topics


@pytest.mark.parametrize("drill", DRILLS)
def test_exactly_the_permitted_pairs_occur(drill: str) -> None:
    topics = [topic for seed in range(50) if random_drill(seed) == drill for topic in random_topics(seed)]
    for pair in map(set, combinations(Feature, 2)):
        assert any(pair <= topic.features for topic in topics) == (pair not in FORBIDDEN), pair
