"""The seeds cover the combinations of features."""

from itertools import combinations

import pytest

from .drills import DRILLS
from .plan import FORBIDDEN, Feature, draw_drill, draw_topics


@pytest.mark.parametrize("drill", DRILLS)
def test_exactly_the_permitted_pairs_occur(drill: str) -> None:
    topics = [topic for seed in range(50) if draw_drill(seed) == drill for topic in draw_topics(seed)]
    for pair in map(set, combinations(Feature, 2)):
        assert any(pair <= topic.features for topic in topics) == (pair not in FORBIDDEN), pair
