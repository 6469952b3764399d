"""Tests of the roles that a primary stores, of its fences, and of the truncation or replacement of a topic in a reversal."""

from dataclasses import replace

import pytest

from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.pairs import STANDBYS_MAX, own_role
from quorumlog.metadata.read_only import ReadOnlyTopics
from quorumlog.metadata.records import LevelRecord, ResourceKind
from quorumlog.metadata.replay import replay
from quorumlog.metadata.requests import AnnounceStandby, ReplaceTopic, TruncateTopic, Unpair
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.identity import ClusterIdentity
from quorumlog.wire.pairs import Standby, StandbyState, Surplus
from tests.metadata.given import TOPIC_ID, uuid
from tests.metadata.mirror_settings import EVENTS, WEST, alter, controller_of

FOLLOWING, SWITCHING, TAKEN_OVER, UNFENCED, UNPAIRED = StandbyState
STANDBY_OF_WEST = {**WEST, "standby": "true", "topics.pattern": ".*", "source.identity": ClusterIdentity("", "west").as_text()}


@pytest.fixture
def controller():
    return controller_of()


def announce(controller, state, index, standby_id="west", **more):
    """Announce a role, and return whether the topic is fenced afterwards."""
    controller.decide(AnnounceStandby(Standby(standby_id, "shop", state, index, **more)), 0.0)
    return ReadOnlyTopics(controller.image).reason("events") is not None


def test_each_role_of_a_standby_that_has_followed_decides_the_fence(controller):
    states = (FOLLOWING, SWITCHING, FOLLOWING, TAKEN_OVER, UNFENCED)
    assert [announce(controller, state, index) for index, state in enumerate(states)] == [False, True, False, True, False]


def test_a_delayed_announcement_does_not_lift_a_fence(controller):
    announce(controller, FOLLOWING, 1)
    announce(controller, SWITCHING, 5)
    assert announce(controller, FOLLOWING, 4)


def test_a_cluster_that_has_never_followed_cannot_fence(controller):
    assert not announce(controller, TAKEN_OVER, 9)
    assert not controller.image.standbys


def test_an_earlier_takeover_does_not_fence_a_cluster_that_has_followed_and_taken_over_since(controller):
    announce(controller, FOLLOWING, 1)
    announce(controller, TAKEN_OVER, 2)
    assert alter(controller, STANDBY_OF_WEST) is None
    assert controller.image.standbys["west"].state is UNPAIRED
    assert "mirror west" in ReadOnlyTopics(controller.image).reason("events")
    assert alter(controller, {"state": "ended", "fence": "true"}) is None
    assert not announce(controller, TAKEN_OVER, 3)
    announce(controller, FOLLOWING, 4)
    assert announce(controller, TAKEN_OVER, 5)


def test_an_operator_lifts_a_fence_for_good(controller):
    announce(controller, FOLLOWING, 1)
    announce(controller, TAKEN_OVER, 2)
    controller.decide(Unpair("shop"), 0.0)
    assert not announce(controller, TAKEN_OVER, 3)
    with pytest.raises(ClusterError, match="no standby"):
        controller.decide(Unpair("other"), 0.0)


def test_a_fence_leaves_the_topics_alone_that_the_standby_does_not_copy(controller):
    announce(controller, FOLLOWING, 1)
    announce(controller, SWITCHING, 2, topics=("_named",))
    fenced = [
        topic
        for topic in ("new", "_named", "_schemas", "_own", "__consumer_offsets")
        if ReadOnlyTopics(controller.image).reason(topic)
    ]
    assert fenced == ["new", "_named", "_schemas"]


def test_a_standby_that_begins_again_does_not_fence(controller):
    alter(controller, STANDBY_OF_WEST)
    alter(controller, {"state": "ended", "fence": "true"})
    assert own_role(controller.image, "west").state is TAKEN_OVER
    assert alter(controller, {**STANDBY_OF_WEST, "state": "running"}) is None
    assert own_role(controller.image, "west").state is FOLLOWING


@pytest.mark.parametrize("odd", [{"standby_id": ""}, {"topics": ("x" * 5000,)}, {"surplus": Surplus(1, "\x1b[2J")}])
def test_an_odd_announcement_is_refused(controller, odd):
    with pytest.raises(ClusterError, match="standby"):
        announce(controller, FOLLOWING, 1, **odd)


def test_the_number_of_standbys_is_limited(controller):
    for number in range(STANDBYS_MAX):
        announce(controller, FOLLOWING, 1, f"standby {number}")
    with pytest.raises(ClusterError, match="at most"):
        announce(controller, FOLLOWING, 1)
    controller.decide(Unpair("shop"), 0.0)
    announce(controller, FOLLOWING, 1)
    assert len(controller.image.standbys) == STANDBYS_MAX


def test_a_truncation_needs_a_paused_mirror_and_begins_an_epoch_and_a_fork(controller):
    request = TruncateTopic(TOPIC_ID, EVENTS.source_id, (7,))
    alter(controller, STANDBY_OF_WEST)
    with pytest.raises(ClusterError, match="no paused mirror"):
        controller.decide(request, 0.0)
    alter(controller, {"state": "paused"})
    with pytest.raises(ClusterError, match="each of its 1 partitions"):
        controller.decide(TruncateTopic(TOPIC_ID, EVENTS.source_id, (7, 7)), 0.0)
    controller.decide(request, 0.0)
    assert not controller.decide(request, 0.0).records
    alter(controller, {"state": "running"})
    controller.decide(EVENTS, 0.0)
    image = controller.image
    assert image.partition("events", 0).leader_epoch == 5
    assert [(fork.topic_id, fork.is_restore, fork.ends[0]) for fork in image.lineages["events"]] == [
        (TOPIC_ID, True, 7),
        (EVENTS.source_id, False, -1),
    ]


def test_a_compacted_topic_is_replaced_with_its_replicas_and_own_settings(controller):
    alter(controller, {"cleanup.policy": "compact", "min.insync.replicas": "3"}, "events", ResourceKind.TOPIC)
    alter(controller, {**STANDBY_OF_WEST, "state": "paused"})
    with pytest.raises(ClusterError, match="replace it"):
        controller.decide(TruncateTopic(TOPIC_ID, uuid(5), (7,)), 0.0)
    controller.decide(ReplaceTopic(TOPIC_ID, 2), 0.0)
    image = controller.image
    assert image.topics["events"].topic_id != TOPIC_ID and ReadOnlyTopics(image).reason("events")
    assert (image.partition("events", 0).replicas, image.topic_configs["events"]["min.insync.replicas"]) == ((1, 2, 3), "3")


def test_a_snapshot_has_the_roles_and_truncations_and_a_stored_downgrade_drops_them(controller):
    announce(controller, FOLLOWING, 1, "east", surplus=Surplus(2, "events-0"))
    alter(controller, {**STANDBY_OF_WEST, "state": "paused", "fence": "true"})
    controller.decide(TruncateTopic(TOPIC_ID, uuid(5), (7,)), 0.0)
    image = controller.image
    assert replace(load_image(dump_image(image)), index=image.index) == image
    lower = replay(image, LevelRecord(5))
    assert not (lower.standbys or lower.truncations or "fence" in lower.mirror_configs["west"])
