"""Tests of the matching and validation of client metrics subscriptions (KIP-714)."""

import pytest

from quorumlog.metadata.configs.client_metrics import NOTHING, SELECTORS, describe_client_metrics, subscribed_metrics
from quorumlog.metadata.configs.setting import SettingSource
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.errors import ErrorCode

from ..conftest import ControllerOf
from ..given import image_of

SHOP = dict(zip(SELECTORS, ("id", "shop-7", "apache-kafka-java", "4.0.0", "10.0.0.9"), strict=True))


def subscribed(name: str, **settings: str | None) -> AlterConfigs:
    """Build a request that alters a metrics subscription. In setting names `_` stands for `.`, and None deletes."""
    changes = [
        ConfigChange(key.replace("_", "."), ConfigOperation.DELETE if value is None else ConfigOperation.SET, value)
        for key, value in settings.items()
    ]
    return AlterConfigs((ResourceChanges(ResourceKind.CLIENT_METRICS, name, tuple(changes)),))


def test_a_client_pushes_what_all_its_subscriptions_want(controller_of: ControllerOf) -> None:
    """A client pushes the metrics of all matching subscriptions, at the shortest of their intervals.

    A subscription without metrics is ignored.
    """
    controller = controller_of(image_of())
    for request in (
        subscribed("a", metrics="producer.,consumer.", interval_ms="60000", match="client_id=shop-.*,client_source_address=10.*"),
        subscribed("b", metrics="producer.,node."),
        subscribed("others", metrics="*", interval_ms="100", match="client_id=shop"),
        subscribed("nothing", interval_ms="100"),
    ):
        controller.decide(request, 0.0)
    image = controller.image
    wanted = subscribed_metrics(image, SHOP)
    assert (wanted.metrics, wanted.interval_ms) == (("consumer.", "node.", "producer."), 60_000)
    assert subscribed_metrics(image, SHOP | {"client_id": "shop"}).metrics == ("*",)
    assert subscribed_metrics(Image("test"), SHOP) == NOTHING
    assert load_image(dump_image(image)).client_metrics_configs == image.client_metrics_configs

    controller.decide(subscribed("a", match="client_id=x"), 0.0)
    changed = subscribed_metrics(controller.image, SHOP)
    assert (changed.metrics, changed.interval_ms) == (("node.", "producer."), 300_000)
    assert 0 < changed.id != wanted.id > 0


def test_a_subscription_is_described_while_it_exists(controller_of: ControllerOf) -> None:
    """A subscription is described with its own settings, and with only defaults once its last setting is deleted."""
    controller = controller_of(image_of())
    controller.decide(subscribed("a", metrics="*"), 0.0)
    found = {one.name: (one.value, one.source) for one in describe_client_metrics(controller.image, "a")}
    assert found == {
        "interval.ms": ("300000", SettingSource.DEFAULT),
        "match": ("", SettingSource.DEFAULT),
        "metrics": ("*", SettingSource.CLIENT_METRICS),
    }
    controller.decide(subscribed("a", metrics=None), 0.0)
    assert {setting.source for setting in describe_client_metrics(controller.image, "a")} == {SettingSource.DEFAULT}


@pytest.mark.parametrize(
    ("name", "settings", "code", "message"),
    [
        ("", {"metrics": "*"}, ErrorCode.invalid_request, "name of a client metrics subscription must not be empty"),
        ("a", {"interval_ms": "99"}, ErrorCode.invalid_config, "expected a whole number from 100 to 3600000"),
        ("a", {"match": "client_source_port=1"}, ErrorCode.invalid_config, "selectors are client_instance_id, client_id"),
        ("a", {"match": "client_id=("}, ErrorCode.invalid_config, "match `(` is not a valid regular expression"),
        ("a", {"metrics": "a b"}, ErrorCode.invalid_config, "expected prefixes of names"),
        ("a", {"what": "1"}, ErrorCode.invalid_config, "config name: what; known are interval.ms, match, metrics"),
    ],
)
def test_a_wrong_subscription_is_refused(
    controller_of: ControllerOf, name: str, settings: dict[str, str], code: ErrorCode, message: str
) -> None:
    """An invalid metrics subscription is refused with a message that explains the mistake."""
    reply = controller_of(image_of()).decide(subscribed(name, **settings), 0.0).reply
    assert isinstance(reply, AlterConfigsReply)
    (result,) = reply.resources
    assert result.error_code is code
    assert result.error_message is not None and message in result.error_message
