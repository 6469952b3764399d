"""Dangerous settings that an earlier version accepted.

An upgrade must not keep a node from starting. A risk is therefore refused only if the node's data directory was formatted by a
version that refuses it (`raft/identity.py` numbers the generations of directories). On an older directory it is a warning.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from .address import ConfigError
from .listeners import unguarded, unreachable
from .node_config import NodeConfig


@dataclass(frozen=True, slots=True)
class Risk:
    refused_since: int  # the first generation of data directories on which it is refused
    message: str  # names the setting, and what to do


def check_risks(config: NodeConfig, generation: int) -> list[str]:
    """The warnings for a data directory of this generation. Raises ConfigError for a risk that is refused on it."""
    risks = list(_risks(config))
    for risk in risks:
        if generation >= risk.refused_since:
            raise ConfigError(risk.message)
    return [
        f"UNSAFE SETTING: {risk.message}. The node starts only because an earlier version formatted {config.data_dir}; "
        f"on a new disk it would be refused"
        for risk in risks
    ]


def _risks(config: NodeConfig) -> Iterator[Risk]:
    for listener in config.listeners:
        if message := unreachable(listener):
            yield Risk(2, message)
        if not config.allow_anonymous_network_access and (message := unguarded(listener, config.tls_client_auth == "required")):
            yield Risk(2, message)
