"""Creates a topic and changes its settings in a draft of the metadata."""

from quorumlog.metadata import requests
from quorumlog.metadata.configs.alter import alter_configs
from quorumlog.metadata.draft import ControllerConfig, Draft
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import ConfigChange, ConfigEntry, ConfigOperation, NewTopic, ResourceChanges
from quorumlog.metadata.topics import create_topics
from tests.metadata.given import image_of, uuid


def create(name, settings=()):
    draft = Draft(image_of(), ControllerConfig(broker_defaults={"quorumlog.audit.topic": "audit"}))
    new = NewTopic(name, configs=tuple(ConfigEntry(*one.split("=")) for one in settings))
    return draft, create_topics(draft, requests.CreateTopics((new,)), lambda: uuid(77)).topics[0].error_code


def alter(draft, name, *settings):
    """Apply `key=value` settings to a topic, and return the error code. An empty value deletes the setting."""
    pairs = (one.partition("=")[::2] for one in settings)
    changes = tuple(
        ConfigChange(key, ConfigOperation.SET if text else ConfigOperation.DELETE, text or None) for key, text in pairs
    )
    return (
        alter_configs(draft, requests.AlterConfigs((ResourceChanges(ResourceKind.TOPIC, name, changes),))).resources[0].error_code
    )
