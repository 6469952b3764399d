"""Tests that a change of a setting or quota reaches all nodes before the client gets the response."""

import time
from typing import Any

import pytest

from quorumlog.testing import Cluster
from tests.local.memory.client import Client

DELAY_S = 0.1
SETTING = {"resource_type": 2, "resource_name": "orders", "configs": [{"name": "retention.ms", "value": "5000"}]}
QUOTA = {"entity": [{"entity_type": "client-id", "entity_name": "a"}], "ops": [{"key": "producer_byte_rate", "value": 9.0}]}
CHANGES = {
    "AlterConfigs": ((33, 2), {"resources": [SETTING]}),
    "IncrementalAlterConfigs": ((44, 1), {"resources": [SETTING]}),
    "AlterClientQuotas": ((49, 1), {"entries": [QUOTA]}),
}


@pytest.mark.parametrize(("api", "body"), CHANGES.values(), ids=list(CHANGES))
def test_the_response_waits_for_a_distant_node(cluster: Cluster, api: tuple[int, int], body: dict[str, Any]) -> None:
    """The response to a config or quota change waits for a slow node, although the commit does not need that node."""
    controller = cluster.controller()
    cluster.slow_link(controller, controller % 3 + 1, seconds=DELAY_S)
    with Client(cluster, controller) as client:
        began = time.monotonic()
        client.send(api, **body).response()
        assert time.monotonic() - began >= DELAY_S
