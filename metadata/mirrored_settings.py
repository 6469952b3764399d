"""Decides which settings a mirrored topic can inherit from this cluster, as it does at its source.

While a topic is mirrored, it has the source's defaults as its own settings. So no change of this cluster's defaults can compact
or shorten a copy, even if the mirror is paused or its source is lost. The end of the mirror removes those that make no
difference.
"""

from collections.abc import Iterable, Mapping

from quorumlog.wire.ids import NodeId

from .configs.setting import layers
from .configs.tenant import RETENTION_MAX, tenants_of
from .configs.topic import TOPIC_SETTINGS
from .draft import Draft
from .features.compaction import CLEANUP_POLICY
from .image import Image
from .records import ConfigRecord, ResourceKind
from .tenants import PROLONGING, RETENTION

StaticDefaults = Mapping[NodeId, Mapping[str, str]]
"""The broker settings in each node's configuration, by node id. The metadata does not have them."""


def is_default_everywhere(image: Image, key: str, value: str, static_defaults: StaticDefaults) -> bool:
    """Return whether a topic without this setting of its own would have this value on each of the nodes."""
    setting = TOPIC_SETTINGS[key]
    defaults = (next(layers(setting, image, static, topic=None, node_id=node_id)) for node_id, static in static_defaults.items())
    return all(setting.value_of(default.value) == setting.value_of(value) for default in defaults)


def is_set_by_tenant(image: Image, topic: str, key: str) -> bool:
    """Return whether the topic's tenant has a default or a limit for this setting, so that the topic cannot inherit it."""
    if (tenant := tenants_of(image).owner(topic)) is None:
        return False
    return key in tenant.topic_defaults or (RETENTION_MAX in tenant.numbers and key in (CLEANUP_POLICY, RETENTION, *PROLONGING))


def remove_inherited(draft: Draft, topic: str, keys: Iterable[str]) -> None:
    """Remove these settings from a topic whose mirror has ended, unless that would change a value.

    The mirror has compared the static defaults of all nodes. Dynamic defaults and tenants may have changed since its last cycle.
    """
    static_defaults = dict.fromkeys(sorted(draft.image.brokers), draft.config.broker_defaults)
    own: Mapping[str, str] = draft.image.topic_configs.get(topic, {})
    for key in keys:
        if key not in own or is_set_by_tenant(draft.image, topic, key):
            continue
        if is_default_everywhere(draft.image, key, own[key], static_defaults):
            draft.add(ConfigRecord(ResourceKind.TOPIC, topic, key, None))
