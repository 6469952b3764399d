"""The settings with which a node starts. `metadata/configs/` has those that Kafka clients can see.

Change here: a setting with which a node starts.
"""

from .address import Address, ConfigError, parse_address, parse_voters
from .listeners import ListenerConfig, SecurityProtocol
from .loading import ENVIRONMENT_PREFIX, LoadedConfig, load, load_config, parse_settings, sends_passwords_openly
from .node_config import LEADER_SELECTOR, RACK_AWARE_SELECTOR, NodeConfig

__all__ = [
    "ENVIRONMENT_PREFIX",
    "LEADER_SELECTOR",
    "RACK_AWARE_SELECTOR",
    "Address",
    "ConfigError",
    "ListenerConfig",
    "LoadedConfig",
    "NodeConfig",
    "SecurityProtocol",
    "load",
    "load_config",
    "parse_address",
    "parse_settings",
    "parse_voters",
    "sends_passwords_openly",
]
