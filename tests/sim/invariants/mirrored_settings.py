"""Checks what the end of a mirror does to the settings of its topics."""

from collections.abc import Mapping

from quorumlog.metadata.configs.topic import TOPIC_SETTINGS, topic_value
from quorumlog.metadata.image import Image
from tests.sim.invariants.sight import Violation


def check_ended_settings(before: Image, after: Image, broker_defaults: Mapping[str, str]) -> None:
    """Raise Violation if the end of the mirror has changed a value, or has left a setting that its topic could inherit."""
    for topic, mirrored in sorted(before.mirrored.items()):
        if remaining := [key for key in mirrored.inherited if key in after.topic_configs.get(topic, ())]:
            raise Violation("ended-topics-inherit", f"{topic} still has {remaining}")
        for key in sorted(before.topic_configs.get(topic, ())):
            old, new = (topic_value(TOPIC_SETTINGS[key], image, topic, broker_defaults) for image in (before, after))
            if old != new:
                raise Violation("ended-topics-inherit", f"{key} of {topic} was {old}, and is {new}")
