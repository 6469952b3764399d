"""What this node knows of a mirror, as a setting of the mirror that is returned only if it is requested by name."""

from collections.abc import Sequence

from quorumlog.metadata.configs.setting import ConfigDescription

from ...mirroring.mirrors import Mirrors
from .states import object_state

NAME = "quorumlog.mirror.state"


def mirror_state(mirrors: Mirrors, mirror: str, names: Sequence[str]) -> list[ConfigDescription]:
    if NAME not in names or mirror not in mirrors.names:
        return []
    return object_state(NAME, mirrors.described(mirror), lambda _: {})
