"""Sorts the settings that a topic inherits at the source: those that it can inherit here too, and those that it must keep."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import suppress

from quorumlog.host.ports import PeerGone
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.metadata.image import Image
from quorumlog.metadata.mirrored_settings import StaticDefaults, is_default_everywhere, is_set_by_tenant
from quorumlog.metadata.tenants import RETENTION
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.wording import join_limited

from ...peers.parsing import parsed
from ..feature import NodeParts

METHOD = "ReadTopicDefaults"
CALL_TIMEOUT_S = 3.0
BROKER_NAMES = frozenset(setting.broker_name for setting in TOPIC_SETTINGS.values())


def encode_topic_defaults(broker_defaults: Mapping[str, str]) -> bytes:
    """Return a node's response to METHOD: those of its static broker settings that are defaults of topics."""
    names = sorted(BROKER_NAMES.intersection(broker_defaults))
    settings = [pb.TopicDefaults.Setting(name=name, value=broker_defaults[name]) for name in names]
    return pb.TopicDefaults(settings=settings).SerializeToString()


async def read_static_defaults(parts: NodeParts) -> StaticDefaults:
    """Request the static defaults of topics from each node in service. A node that does not respond is left out."""
    defaults = {parts.config.node_id: parts.config.broker_defaults}
    for node_id, broker in sorted(parts.leading.cluster.image.brokers.items()):
        if node_id not in defaults and not broker.fenced:
            with suppress(PeerGone):
                response = parsed(pb.TopicDefaults, await parts.peers.call(node_id, METHOD, b"", CALL_TIMEOUT_S))
                defaults[node_id] = {setting.name: setting.value for setting in response.settings}
    return defaults


class Inheritance:
    """The comparison of the source's defaults with those of this cluster, during one cycle of a mirror's sync."""

    def __init__(self, image: Image, static_defaults: StaticDefaults) -> None:
        self._image = image
        self._static_defaults = static_defaults
        self._silent_nodes = sorted(set(image.brokers) - set(static_defaults))
        self._is_default: dict[tuple[str, str], bool] = {}  # by key and value, which most topics have in common
        self._kept: defaultdict[tuple[str, str], dict[str, None]] = defaultdict(dict)  # the topics, by setting and explanation

    def inheritable(self, topic: str, inherited: Mapping[str, str]) -> list[str]:
        """Return the keys of those settings that the topic can do without, and note the others for `kept_settings`.

        `inherited` has the values that the topic does not have as its own at the source.
        """
        mirrored = self._image.mirrored.get(topic)
        keys = []
        for key, value in sorted(inherited.items()):
            if (kept := self._why_kept(topic, key, value, mirrored.inherited if mirrored else ())) is None:
                keys.append(key)
            else:
                self._kept[kept][topic] = None
        return keys

    def keeps_forever(self, topic: str) -> bool:
        """Return whether the topic would have no limit of age here, without a setting of its own."""
        return not is_set_by_tenant(self._image, topic, RETENTION) and self._is_default_here(RETENTION, "-1")

    def kept_settings(self) -> list[str]:
        """Return a sentence for each setting that topics keep as their own although they inherit it at the source."""
        return [f"{setting} of {join_limited(list(topics))}: {why}" for (setting, why), topics in sorted(self._kept.items())]

    def _is_default_here(self, key: str, value: str) -> bool:
        if (key, value) not in self._is_default:
            self._is_default[key, value] = is_default_everywhere(self._image, key, value, self._static_defaults)
        return self._is_default[key, value]

    def _why_kept(self, topic: str, key: str, value: str, compared_before: Collection[str]) -> tuple[str, str] | None:
        """Return the setting and an explanation with the remedy if the topic must keep it, or None."""
        broker_name = TOPIC_SETTINGS[key].broker_name
        removal = f"`quorumlog configs alter topic TOPIC --delete {key}`"
        if is_set_by_tenant(self._image, topic, key):
            return f"{key}={value}", f"the tenant has a default or a limit for it. After the promotion, {removal} applies that"
        if not self._is_default_here(key, value):
            if not broker_name:
                return f"{key}={value}", f"it is the default only at the source. After the promotion, {removal} removes it"
            return f"{key}={value}", (
                "it is the default at the source, but not on all nodes here. "
                f"Run `quorumlog configs alter broker --all-brokers --set {broker_name}={value}`, and the promotion removes it. "
                f"After the promotion, also run {removal}"
            )
        if broker_name and self._silent_nodes and key not in compared_before:
            return "the inherited settings", (
                f"the defaults of the nodes {join_limited(self._silent_nodes)} are unknown until they respond. "
                "After the promotion, `quorumlog configs alter topic TOPIC --delete KEY` removes a setting"
            )
        return None
