"""Chooses each topic's features and the recovery drill at random from a seed."""

import random
from dataclasses import dataclass
from enum import StrEnum

from quorumlog.metadata import features
from quorumlog.metadata.features.conflicts import CONFLICTS

TOPIC_COUNT = 6
PREFIX = "everything-"  # of topics and groups


class Feature(StrEnum):
    TRANSACTIONS = "transactions"
    COMPACTION = features.COMPACTION.name
    DEDUPLICATION = features.DEDUPLICATION.name
    DELAYS = features.DELAYS.name
    TIERS = features.TIERS.name
    GROWTH = features.ORDERED_GROWTH.name
    VALIDATION = features.VALIDATION.name
    CONSUMER_GROUPS = "consumer groups"
    SHARE_GROUPS = features.SHARE_GROUPS.name


FORBIDDEN = [{one.feature.name, one.other.name} for one in CONFLICTS]


@dataclass(frozen=True, slots=True)
class Topic:
    name: str
    features: frozenset[Feature]

    def __contains__(self, feature: Feature) -> bool:
        return feature in self.features

    def __str__(self) -> str:
        return f"{self.name}: {', '.join(sorted(self.features)) or 'no feature'}"


def random_topics(seed: int) -> list[Topic]:
    rng = random.Random(f"topics {seed}")
    return [Topic(f"{PREFIX}{index}", _random_features(rng)) for index in range(TOPIC_COUNT)]


def random_drill(seed: int) -> str:
    return random.Random(f"drill {seed}").choice(["promotion", "restore"])


def _random_features(rng: random.Random) -> frozenset[Feature]:
    while True:
        chosen = frozenset(feature for feature in Feature if rng.random() < 0.5)
        if not any(pair <= chosen for pair in FORBIDDEN):
            return chosen
