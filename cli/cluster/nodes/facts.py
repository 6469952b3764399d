"""What each node says about itself: its version, and when its certificates expire."""

import json
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.connection.request import send

FACTS = "quorumlog.node.facts"
BROKER = 4  # a kind of resource
ANSWER_TIMEOUT_S = 3.0
AT_ONCE_MAX = 50
DAY_S = 86_400
WARNING_DAYS = 14


@dataclass(frozen=True, slots=True)
class Facts:
    """Empty for nodes that do not respond, and for those that do not know the setting."""

    version: str | None = None
    certificates: Mapping[str, int] = field(default_factory=dict)  # by use: the Unix time at which it expires
    http_port: int | None = None
    http_tls: bool = False

    def days_left(self, now: float) -> dict[str, int]:
        """By use. Negative for a certificate that has expired."""
        return {use: int((at - now) // DAY_S) for use, at in self.certificates.items()}


def read_facts(servers: Servers, addresses: Sequence[str]) -> dict[str, Facts]:
    """By address. All nodes are requested at once, and none of them for longer than a few seconds."""
    if not addresses:
        return {}
    with ThreadPoolExecutor(min(len(addresses), AT_ONCE_MAX), "facts") as pool:
        return dict(zip(addresses, pool.map(lambda address: _facts_of(servers.at([address])), addresses), strict=True))


def warnings(node_id: int, facts: Facts, now: float) -> list[str]:
    """A sentence for each certificate of a node that expires soon."""
    found = []
    for use, days in facts.days_left(now).items():
        if days < WARNING_DAYS:
            verb = "expires" if days >= 0 else "expired"
            date = time.strftime("%Y-%m-%d", time.gmtime(facts.certificates[use]))
            found.append(f"the certificate of node {node_id} for {use} {verb} on {date}")
    return found


def _facts_of(server: Servers) -> Facts:
    from kio.schema.describe_configs.v4.request import DescribeConfigsRequest, DescribeConfigsResource
    from kio.schema.describe_configs.v4.response import DescribeConfigsResponse
    from kio.serial.errors import SerialError
    from kio.static.primitive import i8

    every = DescribeConfigsResource(resource_type=i8(BROKER), resource_name="", configuration_keys=(FACTS,))
    request = DescribeConfigsRequest(resources=(every,))
    try:
        answer = send(server, request, DescribeConfigsResponse, begins_with_code=False, timeout_s=ANSWER_TIMEOUT_S)
    except (click.ClickException, SerialError):
        return Facts()
    values = {entry.name: entry.value for result in answer.results for entry in result.configs}
    found: dict[str, Any] = json.loads(values.get(FACTS) or "{}")
    http = found.get("http", {})
    return Facts(found.get("version"), found.get("certificates", {}), http.get("port"), http.get("tls", False))
