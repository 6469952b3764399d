"""What a node says about itself, as a setting of its own that is returned only if it is requested by name.

Nothing is stored, so it needs no level: a client requests it from each node.

    {"version": "0.2.0",
     "certificates": {"clients": 1830297600, "other nodes": 1830297600},    Unix times of their expiry
     "http": {"port": 9292, "tls": false}}                                  where the schema registry is
"""

import json
from collections.abc import Sequence
from importlib.metadata import version

from quorumlog.metadata.configs.setting import ConfigDescription

from ...config import NodeConfig, parse_address
from ...kafka.tls.certificates import certificate_files, read_expiries
from .states import state_named

FACTS = "quorumlog.node.facts"


def node_facts(config: NodeConfig, names: Sequence[str]) -> list[ConfigDescription]:
    if FACTS not in names:
        return []
    expiries = {use: int(at) for use, at in read_expiries(certificate_files(config)).items()}
    http = {"port": parse_address("http_listen", config.http_listen).port, "tls": config.http_tls}
    return [state_named(FACTS, json.dumps({"version": version("quorumlog"), "certificates": expiries, "http": http}))]
