"""How this node's object store works, as a setting of the node that is returned only if it is requested by name."""

import json
from collections.abc import Sequence
from typing import Any

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.configs.topic import REMOTE_ENABLE
from quorumlog.metadata.image import Image

from ...tiering.tiering import Tiering
from .states import state_named

NAME = "quorumlog.remote.store"


def store_state(tiering: Tiering | None, image: Image, names: Sequence[str]) -> list[ConfigDescription]:
    """Its `state` is off, starting, ok, failing or refused."""
    if NAME not in names:
        return []
    state: dict[str, Any] = {"state": "off", "error": None, "failing_ms": 0, "lag_bytes": 0, "lag_ms": 0, "cache_bytes": 0}
    if tiering is not None:
        state = {
            "state": tiering.state,
            "error": tiering.health.error,
            "failing_ms": round(1000 * tiering.health.failing_s),
            "lag_bytes": tiering.lag_bytes,
            "lag_ms": round(1000 * tiering.lag_s),
            "cache_bytes": tiering.cache.size,
        }
    elif image.bucket is not None and any(values.get(REMOTE_ENABLE) == "true" for values in image.topic_configs.values()):
        state["error"] = "it has no remote_storage_url, so it neither uploads nor deletes the records of tiered topics"
    return [state_named(NAME, json.dumps(state))]
