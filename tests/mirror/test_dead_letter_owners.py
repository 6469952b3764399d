"""The owner of a group's dead-letter settings moves to another cluster with these settings."""

import pytest

from quorumlog.admin.backup.settings import apply_settings, plan_settings, read_settings
from quorumlog.admin.configs import Resource
from quorumlog.metadata.configs.share import DEAD_LETTER_OWNER, DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS
from tests.mirror.operating import create, data

GROUP = Resource.group("workers")
OWNER = "User:alice 10.0.0.3"


def give_dead_letter_topic(cluster):
    cluster.client.topics.create("dlq.orders", partitions=1, configs={TAKES_DEAD_LETTERS: True})
    cluster.client.configs.alter(GROUP, {DEAD_LETTER_TOPIC: "dlq.orders", DEAD_LETTER_OWNER: OWNER})


def topic_and_owner(cluster):
    settings = cluster.client.configs.describe(GROUP)
    return settings[DEAD_LETTER_TOPIC].value, settings[DEAD_LETTER_OWNER].value


def test_a_mirror_copies_the_owner(old, new):
    give_dead_letter_topic(old)
    create(new, "move", old, "--topics", ".*", "--groups", ".*")
    differences = data(new, "mirror", "promote", "move")["differences"]
    assert topic_and_owner(new) == ("dlq.orders", OWNER)
    assert DEAD_LETTER_OWNER not in str(differences)


def test_a_restore_of_settings_keeps_the_owner(old, new):
    give_dead_letter_topic(old)
    saved = {"group": read_settings(old.client, [], [], pytest.fail)["group"]}
    changes, notes = plan_settings(new.client, saved, brokers=[1], other_topics=[], may_replace=False, topics=["dlq.orders"])
    new.client.topics.create("dlq.orders", partitions=1, configs={TAKES_DEAD_LETTERS: True})
    apply_settings(new.client, changes)
    assert (topic_and_owner(new), notes) == (("dlq.orders", OWNER), [])
