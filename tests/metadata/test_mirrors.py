"""Tests of how the controller configures mirrors and tracks mirrored topics."""

from dataclasses import replace

import pytest
from msgspec import structs

from quorumlog.metadata.configs.mirror import with_ended_mirrors
from quorumlog.metadata.image import DeferredSetting, MirrorStop
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.mirrors import followed_value
from quorumlog.metadata.records import LevelRecord, ResourceKind
from quorumlog.metadata.replay import replay
from quorumlog.metadata.requests import (
    AlterConfigs,
    ConfigChange,
    ConfigOperation,
    MirrorReport,
    PinSource,
    ReportMirrored,
    ResourceChanges,
)
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.identity import ClusterIdentity
from quorumlog.wire.ids import NO_TOPIC_ID
from tests.metadata.given import TOPIC_ID, uuid
from tests.metadata.mirror_settings import EVENTS, WEST, alter, controller_of


def report(controller, *reports):
    controller.decide(ReportMirrored(TOPIC_ID, tuple(MirrorReport(*one) for one in reports)), 0.0)
    return controller.image.mirrored.get("events")


@pytest.fixture
def controller():
    controller = controller_of()
    assert alter(controller, WEST) is None
    controller.decide(EVENTS, 0.0)
    return controller


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"bootstrap.servers": ""}, "needs bootstrap.servers"),
        ({"bootstrap.servers": "127.0.0.1"}, "HOST:PORT"),
        ({"bootstrap.servers": "127.0.0.1:70000"}, "between 1 and 65535"),
        ({"security.protocol": "SASL_SSL"}, "needs sasl.username"),
        ({"ssl.key.pem": "key"}, "need each other"),
        ({"topics.pattern": "("}, "not a valid regular expression"),
        ({"topics": "__consumer_offsets"}, "belongs to its cluster"),
    ],
)
def test_unusable_settings_are_refused(settings, reason):
    controller = controller_of()
    assert reason in alter(controller, WEST | settings)
    assert not controller.image.mirror_configs


def test_a_secret_keeps_its_blanks_and_no_image_prints_it(controller):
    assert alter(controller, {"sasl.password": " secret "}) is None
    assert controller.image.mirror_configs["west"]["sasl.password"] == " secret "
    assert "secret" not in repr(controller.image)
    assert b"secret" not in dump_image(with_ended_mirrors(controller.image))


def test_limits_that_redpanda_has_switched_off_have_counterparts():
    keys = ("delete.retention.ms", "retention.ms", "min.cleanable.dirty.ratio")
    assert [followed_value(key, "-1") for key in keys] == [str(2**63 - 1), "-1", None]


def test_a_source_may_begin_to_have_topic_ids():
    controller = controller_of()
    alter(controller, WEST)
    for source_id in (NO_TOPIC_ID, uuid(5), NO_TOPIC_ID):
        controller.decide(structs.replace(EVENTS, source_id=source_id), 0.0)
    assert controller.image.mirrored["events"].source_id == uuid(5)


def test_the_next_leader_learns_when_the_copy_had_everything(controller):
    report(controller, (1, 0, None, 5000))
    assert report(controller, (1, 0, "diverged")).caught_up_ms == (0, 5000)


@pytest.mark.parametrize(
    ("change", "reason"),
    [({"partitions": 1}, "2 partitions here"), ({"source_id": uuid(6)}, "created it again"), ({"mirror": "east"}, "mirror west")],
)
def test_a_topic_follows_one_topic_of_one_source(controller, change, reason):
    assert alter(controller, WEST, "east") is None
    with pytest.raises(ClusterError, match=reason):
        controller.decide(structs.replace(EVENTS, **change), 0.0)


def test_a_stop_of_the_present_leader_is_kept_until_the_mirror_is_resumed(controller):
    assert report(controller, (0, 3, "of a former leader"), (0, 4, "diverged")).stops == (MirrorStop(0, "diverged"),)
    restored = load_image(dump_image(controller.image))
    assert (restored.mirrored, restored.mirror_configs) == (controller.image.mirrored, controller.image.mirror_configs)
    alter(controller, {"state": "paused"})
    alter(controller, {"state": "running"})
    assert controller.image.mirrored["events"].stops == ()


def test_partitions_end_one_by_one_and_only_after_their_mirror(controller):
    assert report(controller, (0, 4, None, 0, True)).ended == ()
    alter(controller, {"state": "ended"})
    report(controller, (0, 4, None, 0, True))
    assert [controller.image.mirror_of("events", partition) for partition in (0, 1)] == [None, "west"]
    assert report(controller, (1, 0, None, 0, True)) is None
    with pytest.raises(ClusterError, match="not running"):
        controller.decide(EVENTS, 0.0)


@pytest.mark.parametrize(
    ("kind", "key", "table"),
    [(ResourceKind.MIRROR, "topics", "mirror_configs"), (ResourceKind.CLIENT_METRICS, "metrics", "client_metrics_configs")],
)
def test_append_and_subtract_start_from_the_list_that_a_resource_has(controller, kind, key, table):
    assert alter(controller, {key: "a,b"}, kind=kind) is None
    for operation, value in ((ConfigOperation.APPEND, "c"), (ConfigOperation.SUBTRACT, "a")):
        controller.decide(AlterConfigs((ResourceChanges(kind, "west", (ConfigChange(key, operation, value),)),)), 0.0)
    assert getattr(controller.image, table)["west"][key] == "b,c"


def test_a_late_request_does_not_create_a_topic_that_was_dropped():
    controller = controller_of()
    alter(controller, WEST)
    with pytest.raises(ClusterError, match="dropped"):
        controller.decide(structs.replace(EVENTS, name="unwanted"), 0.0)


def test_the_first_pin_holds_against_a_node_that_has_reached_another_cluster():
    controller = controller_of()
    alter(controller, WEST)
    controller.decide(PinSource("west", ClusterIdentity("prod", "formatted-1").as_text()), 0.0)
    with pytest.raises(ClusterError, match="formatted again"):
        controller.decide(PinSource("west", ClusterIdentity("prod", "formatted-2").as_text()), 0.0)
    assert "not the identity" in alter(controller, {"source.identity": "prod"})


def test_a_snapshot_has_the_state_of_a_standby_and_level_4_has_none():
    settings = WEST | {"standby": "true", "source.identity": "{}", "final.report": "x"}
    controller = controller_of()
    alter(controller, settings)
    controller.decide(structs.replace(EVENTS, deferred=(DeferredSetting("remote.storage.enable", "true"),)), 0.0)
    image = load_image(dump_image(replace(controller.image, incarnation="formatted-1")))
    assert image.mirrored["events"].deferred and image.incarnation == "formatted-1"
    image = replay(image, LevelRecord(4))
    assert (dict(image.mirror_configs["west"]), image.mirrored["events"].deferred, image.incarnation) == (WEST, (), "")


def test_a_snapshot_has_the_inherited_settings_and_level_5_has_none():
    controller = controller_of()
    alter(controller, WEST)
    controller.decide(structs.replace(EVENTS, inherited=("retention.ms",)), 0.0)
    image = load_image(dump_image(controller.image))
    assert image.mirrored["events"].inherited == ("retention.ms",)
    assert replay(image, LevelRecord(5)).mirrored["events"].inherited == ()
