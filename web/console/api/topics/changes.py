"""The settings of a topic, and its creation, change and deletion. Each change has a preview, which the cluster validates."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter
from pydantic import AfterValidator, Field

from quorumlog.admin import previews
from quorumlog.admin.configs import Resource
from quorumlog.admin.consent import require_consent
from quorumlog.admin.diagnosis import consequences
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.units import setting_value
from quorumlog.web.console.api.common import Body, Int64, Pinned, Viewing, changes_nothing
from quorumlog.web.console.api.polled import Name

router = APIRouter()

Count = Annotated[int, Field(ge=1, le=2**31 - 1)]
Value = Annotated[str, Field(max_length=8000)]
SETTINGS_MAX = 200


def _without_units(settings: dict[str, str | None]) -> dict[str, str | None]:
    """Convert values such as 7d and 1GiB to the numbers that their settings take."""
    return {name: value and setting_value(name, value) for name, value in settings.items()}


class NewTopic(Body):
    """A topic to create. Without `partitions` or `replication_factor`, the cluster's defaults apply."""

    name: Name
    partitions: Count | None = None
    replication_factor: Annotated[int, Field(ge=1, le=2**15 - 1)] | None = None
    settings: Annotated[dict[Name, Value], AfterValidator(_without_units)] = Field(default_factory=dict, max_length=SETTINGS_MAX)


class SettingChanges(Body):
    """Changes to the settings of a topic. Null resets a setting to its default. Other settings do not change."""

    settings: Annotated[dict[Name, Value | None], Field(min_length=1, max_length=SETTINGS_MAX), AfterValidator(_without_units)]


class MorePartitions(Body):
    """A request to add partitions. `count` is the new total."""

    count: Count


@dataclass(frozen=True, slots=True)
class TopicSetting:
    """One setting of a topic or a node, with its source.

    `inherited` is the value that applies without one of the topic's or node's own, if the cluster reports it.
    """

    name: str
    value: str | None
    source: str
    inherited: str | None
    is_read_only: bool
    documentation: str


@dataclass(frozen=True, slots=True)
class TopicShape:
    """The partition count and replication factor of a topic after its creation or growth, with warnings."""

    partitions: int | None
    replication_factor: int | None
    warnings: Sequence[str] = ()
    pin: str | None = None


@dataclass(frozen=True, slots=True)
class SettingChange:
    name: str
    old: str | None
    new: str | None


@dataclass(frozen=True, slots=True)
class SettingsPreview:
    changes: Sequence[SettingChange]
    warnings: Sequence[str]
    pin: str


@dataclass(frozen=True, slots=True)
class TopicRemoval:
    """What the deletion of a topic would delete. `records` counts the offsets of the partitions whose leader responds."""

    id: str
    partitions: int
    leaderless: int
    records: Int64


@router.post("/topics/preview")
@changes_nothing
def preview_topic(viewer: Viewing, new: NewTopic) -> TopicShape:
    """Check whether a topic can be created."""
    shape = viewer.admin.topics.check_create(
        new.name, partitions=new.partitions, replication_factor=new.replication_factor, configs=new.settings
    )
    return TopicShape(*shape, consequences.of_creation(shape.replication_factor, new.settings))


@router.post("/topics")
def create_topic(viewer: Viewing, new: NewTopic) -> TopicShape:
    """Create a topic, and wait until each partition has a leader."""
    topic = viewer.admin.topics.create(
        new.name, partitions=new.partitions, replication_factor=new.replication_factor, configs=new.settings
    )
    return TopicShape(len(topic.partitions), topic.replication_factor)


@router.get("/topic/settings")
def list_topic_settings(viewer: Viewing, name: Name) -> list[TopicSetting]:
    """List the settings of a topic with their sources, defaults included."""
    return shown_settings(viewer, Resource.topic(name))


def shown_settings(viewer: Viewing, resource: Resource) -> list[TopicSetting]:
    settings = viewer.cache(("settings", resource), 1.0, lambda: viewer.admin.configs.documented(resource))
    return [
        TopicSetting(
            key, entry.setting.shown, entry.setting.source, entry.inherited, entry.setting.is_read_only, entry.documentation
        )
        for key, entry in settings.items()
    ]


@router.post("/topic/settings/preview")
@changes_nothing
def preview_topic_settings(viewer: Viewing, name: Name, wanted: SettingChanges) -> SettingsPreview:
    """Check changes of the settings of a topic, and say what follows from them."""
    admin = viewer.admin
    resource = Resource.topic(name)
    topic = admin.topics.describe(name)
    admin.configs.alter(resource, wanted.settings, validate_only=True)
    pin = previews.of_settings(admin, resource)
    old, new = consequences.before_and_after(admin, name, wanted.settings)
    changes = [SettingChange(key, old.get(key), new[key]) for key in wanted.settings]
    return SettingsPreview(changes, consequences.of_settings(admin, topic, old, new), pin.state)


@router.patch("/topic/settings")
def change_topic_settings(viewer: Viewing, name: Name, wanted: SettingChanges, pin: Pinned = None) -> None:
    """Change settings of a topic. A change that can lose records needs the `pin` of its preview."""
    admin = viewer.admin
    resource = Resource.topic(admin.topics.describe(name).name)
    if pin is None:
        risks = consequences.of_alteration(admin, resource, wanted.settings)
        require_consent(risks, is_given=False, option="the parameter `pin` from a preview")
    previews.of_settings(admin, resource).require(pin)
    admin.configs.alter(resource, wanted.settings)


@router.post("/topic/partitions/preview")
@changes_nothing
def preview_partitions(viewer: Viewing, name: Name, wanted: MorePartitions) -> TopicShape:
    """Check an increase of the number of partitions, and say what follows from it."""
    topic = viewer.admin.topics.describe(name)
    viewer.admin.topics.check_partitions(name, wanted.count)
    settings = if_permitted(lambda: viewer.admin.configs.of_topic(name)) or {}
    warnings = consequences.of_more_partitions(settings)
    return TopicShape(wanted.count, topic.replication_factor, warnings, previews.of_growth(viewer.admin, name).state)


@router.post("/topic/partitions")
def add_partitions(viewer: Viewing, name: Name, wanted: MorePartitions, pin: Pinned = None) -> TopicShape:
    """Increase the number of partitions of a topic."""
    previews.of_growth(viewer.admin, name).require(pin)
    topic = viewer.admin.topics.add_partitions(name, wanted.count)
    return TopicShape(len(topic.partitions), topic.replication_factor)


@router.get("/topic/removal")
def preview_topic_removal(viewer: Viewing, name: Name) -> TopicRemoval:
    """Say what the deletion of a topic would delete."""
    topic = viewer.admin.topics.describe(name)
    count = viewer.admin.topics.count_offsets(topic)
    return TopicRemoval(str(topic.id), len(topic.partitions), len(count.uncounted), count.offsets)


@router.delete("/topic")
def delete_topic(viewer: Viewing, name: Name, topic_id: Pinned = None) -> None:
    """Delete a topic and all its records; with the id from a preview, only if it is still the same topic."""
    previews.of_topic(viewer.admin, name).require(topic_id)
    viewer.admin.topics.delete(name)
