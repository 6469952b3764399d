"""A controller and sample settings for the tests that declare mirrors."""

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import AlterConfigs, ConfigChange, ConfigEntry, ConfigOperation, MirrorTopic, ResourceChanges
from tests.metadata.given import image_of, state, uuid

WEST = {"bootstrap.servers": "127.0.0.1:9092", "topics.existing": "events"}
EVENTS = MirrorTopic("west", "events", uuid(5), 2, (ConfigEntry("retention.ms", "-1"),))


def controller_of():
    image = image_of(partitions=[state((1, 2, 3), leader_epoch=4)])
    return Controller(image, now=0.0, config=ControllerConfig(), new_uuid=lambda: uuid(9))


def alter(controller, settings, name="west", kind=ResourceKind.MIRROR):
    """Set settings of a mirror or another resource, and return the error message, or None on success."""
    changes = tuple(ConfigChange(key, ConfigOperation.SET, value) for key, value in settings.items())
    reply = controller.decide(AlterConfigs((ResourceChanges(kind, name, changes),)), 0.0).reply
    return reply.resources[0].error_message
