"""Random combinations of topic features, and the settings that enable them."""

import random
from collections.abc import Collection
from dataclasses import dataclass

from quorumlog.metadata import features as declared
from quorumlog.metadata.features.conflicts import CONFLICTS

TRANSACTIONS, RETENTION, GROUPS = "transactions", "retention", "consumer groups"
COMPACTION, DEDUPLICATION, DELAYS = declared.COMPACTION.name, declared.DEDUPLICATION.name, declared.DELAYS.name
TIERS, GROWTH, VALIDATION = declared.TIERS.name, declared.ORDERED_GROWTH.name, declared.VALIDATION.name
SHARES, DEAD_LETTERS, TENANTS = declared.SHARE_GROUPS.name, declared.DEAD_LETTERS.name, declared.TENANTS.name
TENANT = "shop"
SETTINGS: dict[str, dict[str, str]] = {
    TRANSACTIONS: {},
    GROUPS: {},
    SHARES: {},
    TENANTS: {},
    RETENTION: {"retention.bytes": "1500"},
    COMPACTION: {"min.cleanable.dirty.ratio": "0.01"},
    DEDUPLICATION: {"quorumlog.dedup.window.ms": "604800000"},
    DELAYS: {"quorumlog.delay.enable": "true"},
    TIERS: {"remote.storage.enable": "true", "local.retention.bytes": "0"},
    GROWTH: {"quorumlog.growth.wait.ms": "3600000"},
    VALIDATION: {"quorumlog.schema.validation": "payload"},
    DEAD_LETTERS: {"errors.deadletterqueue.group.enable": "true"},
}


@dataclass(frozen=True, slots=True)
class Topic:
    """A simulated topic and its features. It has one partition, or two after it has grown."""

    number: int
    features: tuple[str, ...]

    def has(self, *features: str) -> bool:
        """Return whether the topic has any of `features`."""
        return any(feature in self.features for feature in features)

    @property
    def prefix(self) -> str:
        return f"{TENANT}." * self.has(TENANTS)

    @property
    def name(self) -> str:
        return f"{self.prefix}{'dlq.' * self.has(DEAD_LETTERS)}t{self.number}"

    @property
    def settings(self) -> dict[str, str]:
        policy = "compact" + ",delete" * self.has(RETENTION) if self.has(COMPACTION) else "delete"
        return {"cleanup.policy": policy} | {key: value for feature in self.features for key, value in SETTINGS[feature].items()}


def draw_topics(rng: random.Random) -> tuple[Topic, ...]:
    """Return three topics with random features. The last is a dead-letter topic if another has share groups."""
    topics = [_draw_topic(rng, number, []) for number in range(2)]
    return (*topics, _draw_topic(rng, 2, [DEAD_LETTERS] * any(topic.has(SHARES) for topic in topics)))


def is_permitted(features: Collection[str]) -> bool:
    return not any(conflict.feature.name in features and conflict.other.name in features for conflict in CONFLICTS)


def _draw_topic(rng: random.Random, number: int, features: list[str]) -> Topic:
    """Return a topic with `features` and a random set of other compatible features.

    They are tried in random order, so that each side of a conflict is left out equally often.
    """
    for feature in rng.sample(list(SETTINGS), len(SETTINGS)):
        if feature != DEAD_LETTERS and rng.random() < 0.5 and is_permitted([*features, feature]):
            features.append(feature)
    return Topic(number, tuple(sorted(features)))
