"""Tests of how the controller records remote logs and validates tiered storage settings."""

from dataclasses import replace

import pytest

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.image import Bucket, RemoteLog
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.requests import (
    ClaimBucket,
    DeleteTopics,
    ExtendRemote,
    TopicReference,
    TrimRemote,
)
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import TOPIC_ID, alteration, image_of, state, uuid

WITH_STORE = {"remote.log.storage.system.enable": "true"}
TIERED = {"remote.storage.enable": "true"}
FIRST, SECOND = RemoteLog(0, 10, 4, 100, 4, 1), RemoteLog(0, 20, 4, 200, 4, 2)


def controller_of(configs: dict[str, str] = TIERED, *, defaults: dict[str, str] = WITH_STORE) -> Controller:
    image = image_of(partitions=[state((1, 2, 3), leader_epoch=4)], topic_configs=configs)
    return Controller(image, now=0.0, config=ControllerConfig(broker_defaults=defaults), new_uuid=lambda: uuid(9))


def extend(controller: Controller, remote: RemoteLog, after: RemoteLog | None = None, *, epoch: int = 4) -> RemoteLog | None:
    controller.decide(ExtendRemote(TOPIC_ID, 0, epoch, *(after or RemoteLog()).manifest, remote), 0.0)
    return controller.image.remote(TOPIC_ID, 0)


def test_a_former_leader_records_nothing() -> None:
    controller = controller_of()
    for request in (ExtendRemote(TOPIC_ID, 0, 3, -1, -1, FIRST), TrimRemote(TOPIC_ID, 0, 3, 5)):
        with pytest.raises(ClusterError, match="sent in leader epoch 3, but the current one is 4"):
            controller.decide(request, 0.0)
    assert not controller.image.remotes


def test_a_manifest_must_continue_the_recorded_one() -> None:
    controller = controller_of()
    assert extend(controller, FIRST) == extend(controller, FIRST) == FIRST
    with pytest.raises(ClusterError, match="does not continue"):
        extend(controller, SECOND)
    assert extend(controller, SECOND, FIRST) == SECOND


@pytest.mark.parametrize(("offset", "end"), [(5, 10), (15, 15)])
def test_records_that_were_deleted_during_their_upload_do_not_return(offset: int, end: int) -> None:
    controller = controller_of()
    controller.decide(TrimRemote(TOPIC_ID, 0, 4, offset), 0.0)
    assert extend(controller, FIRST) == replace(FIRST, start_offset=offset, end_offset=end)


@pytest.mark.parametrize(
    ("configs", "reason"),
    [
        ({"cleanup.policy": "compact,delete"}, "cannot be compacted"),
        ({"retention.ms": "5", "local.retention.ms": "-1"}, "local.retention.ms is -1, which keeps more than retention.ms, 5"),
        ({"retention.bytes": "5", "local.retention.bytes": "6"}, "keeps more than retention.bytes"),
        ({"local.retention.ms": "5", "remote.log.copy.disable": "true"}, "must be -2 or equal to retention.ms"),
        ({"remote.storage.enable": "false"}, "needs remote.log.delete.on.disable=true"),
    ],
)
def test_settings_are_refused_as_in_kafka(configs: dict[str, str], reason: str) -> None:
    (result,) = controller_of().decide(alteration("events", configs), 0.0).reply.resources
    assert result.error_code == ErrorCode.invalid_config
    assert reason in result.error_message


def test_tiered_storage_needs_an_object_store() -> None:
    (result,) = controller_of({}, defaults={}).decide(alteration("events", TIERED), 0.0).reply.resources
    assert "set remote_storage_url" in result.error_message


def test_disabling_tiering_drops_the_remote_log_and_raises_the_leader_epoch() -> None:
    controller = controller_of()
    extend(controller, FIRST)
    controller.decide(alteration("events", {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}), 0.0)
    assert not controller.image.remotes
    assert controller.image.partition("events", 0).leader_epoch == 5


def test_a_remote_log_survives_a_snapshot_but_not_the_deletion_of_its_topic() -> None:
    controller = controller_of()
    extend(controller, FIRST)
    for bucket in (Bucket(uuid(1), False), Bucket(uuid(2), True), Bucket(uuid(1), True), Bucket(uuid(1), False)):
        controller.decide(ClaimBucket(bucket), 0.0)
    assert controller.image.bucket == Bucket(uuid(1), True)
    assert load_image(dump_image(controller.image)) == controller.image
    controller.decide(DeleteTopics((TopicReference(None, TOPIC_ID),)), 0.0)
    assert not controller.image.remotes
