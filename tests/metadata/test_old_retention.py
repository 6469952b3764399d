"""Tests that the controller removes the default limits of age that version 0.6 has stored, and no chosen limit."""

from dataclasses import replace

import pytest

from quorumlog.metadata.controller import CONVERSION_PAUSE_S, CONVERSIONS_MAX, Controller, ControllerConfig
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.image import Mirrored
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import ConfigEntry, CreateTopics, NewTopic
from tests.metadata.given import image_of, uuid
from tests.metadata.mirror_settings import alter

WEEK, TWO_WEEKS, FOUR_WEEKS, MONTH = (str(days * 86_400_000) for days in (7, 14, 28, 30))
STATED = {"cleanup.policy": "delete", "retention.bytes": "-1"}
JOBS = STATED | {"retention.ms": TWO_WEEKS, "quorumlog.dedup.window.ms": "86400000"}
LETTERS = STATED | {"retention.ms": FOUR_WEEKS, "errors.deadletterqueue.group.enable": "true"}
QUEUE = {"share.assignor": "all", "share.member.max.record.locks": "1"}
CONFIG = ControllerConfig(broker_defaults={"authorizer.class.name": "acl"}, session_timeout_s=1e9)


def controller_of(image):
    return Controller(image, now=0.0, config=CONFIG, new_uuid=map(uuid, range(100, 1_000)).__next__)


def create(controller, topics):
    new = [NewTopic(name, 1, 1, configs=tuple(ConfigEntry(*pair) for pair in own.items())) for name, own in topics.items()]
    assert not any(result.error_code for result in controller.decide(CreateTopics(tuple(new)), 0.0).reply.topics)


def with_queue(jobs=JOBS, group=QUEUE, *, prefix="", level=7, limits=None):
    """Return a controller that has done its first tick, and has then got the queue `mails` as version 0.6 creates it."""
    controller = controller_of(replace(image_of(), level=level))
    controller.tick(0.0)
    if limits:
        assert alter(controller, {"prefix": prefix, **limits}, "acme", ResourceKind.TENANT) is None
    create(controller, {f"{prefix}mails": jobs, f"{prefix}dlq.mails": LETTERS})
    group = group | {"errors.deadletterqueue.topic.name": f"{prefix}dlq.mails"}
    assert alter(controller, group, f"{prefix}mails", ResourceKind.GROUP) is None
    return controller


def limits_of(controller, prefix=""):
    """Return the limits of all jobs, of finished jobs, and of dead-letter records, after the controller's next search."""
    controller.tick(CONVERSION_PAUSE_S)
    jobs, letters = (controller.image.topic_configs[prefix + name] for name in ("mails", "dlq.mails"))
    return jobs["retention.ms"], jobs.get(FINISHED_RETENTION), letters["retention.ms"]


@pytest.mark.parametrize("level", [6, 7])
def test_an_old_queue_is_converted_once(level):
    controller = with_queue(level=level)
    assert controller.next_job_at() <= CONVERSION_PAUSE_S
    assert limits_of(controller) == ("-1", TWO_WEEKS, "-1")
    assert alter(controller, {"retention.ms": TWO_WEEKS}, "mails", ResourceKind.TOPIC) is None
    assert alter(controller, {"retention.ms": FOUR_WEEKS}, "dlq.mails", ResourceKind.TOPIC) is None
    assert limits_of(controller) == (TWO_WEEKS, TWO_WEEKS, FOUR_WEEKS)


@pytest.mark.parametrize("chosen", [WEEK, "-1"])
def test_a_chosen_retention_stays_and_applies_to_finished_jobs(chosen):
    assert limits_of(with_queue(JOBS | {"retention.ms": chosen})) == (chosen, "-1", "-1")


def test_the_limit_of_letters_that_was_derived_from_a_long_retention_goes():
    controller = with_queue(JOBS | {"retention.ms": MONTH})
    assert alter(controller, {"retention.ms": str(2 * int(MONTH))}, "dlq.mails", ResourceKind.TOPIC) is None
    assert limits_of(controller) == (MONTH, "-1", "-1")


def test_a_tenant_keeps_its_limit():
    controller = with_queue(prefix="acme.", limits={"retention.ms.max": MONTH})
    assert limits_of(controller, "acme.") == (MONTH, TWO_WEEKS, MONTH)


def test_a_reader_cannot_lift_the_retention_of_an_ordinary_topic():
    assert limits_of(with_queue(STATED | {"retention.ms": TWO_WEEKS})) == (TWO_WEEKS, None, FOUR_WEEKS)
    assert limits_of(with_queue(group={})) == (TWO_WEEKS, None, FOUR_WEEKS)


def test_a_queue_without_a_window_is_converted_before_the_level_rises():
    assert limits_of(with_queue(STATED | {"retention.ms": TWO_WEEKS}, level=6)) == ("-1", TWO_WEEKS, "-1")


def test_a_mirrored_queue_keeps_the_settings_of_its_source():
    image = replace(with_queue().image, mirrored=PersistentMap({"mails": Mirrored("west", uuid(5))}))
    assert limits_of(controller_of(image)) == (TWO_WEEKS, None, FOUR_WEEKS)


def test_a_new_controller_converts_all_retry_topics_in_parts():
    earlier = controller_of(image_of())
    old = [f"billing.orders.retry.{number}" for number in range(CONVERSIONS_MAX + 1)]
    kept = {"billing.orders.retry.999": {"retention.ms": MONTH}, "spring.orders.retry.1": {"retention.ms": WEEK}}
    kept |= {"shop.orders.retry.1": {"retention.ms": WEEK}, "shop.orders.dlq": {"retention.ms": MONTH}}
    create(earlier, {name: {"retention.ms": WEEK} for name in old} | kept | {"billing.orders.dlq": {"retention.ms": "-1"}})
    controller = controller_of(earlier.image)
    for left in (1, 0):
        controller.tick(0.0)
        assert sum(controller.image.topic_configs[name]["retention.ms"] != "-1" for name in old) == left
    assert {name: dict(controller.image.topic_configs[name]) for name in kept} == kept
    assert alter(controller, {"retention.ms": WEEK}, old[0], ResourceKind.TOPIC) is None
    controller.tick(CONVERSION_PAUSE_S)
    assert controller.image.topic_configs[old[0]]["retention.ms"] == WEEK
