"""Tests that ApiVersions v5 makes a client rebootstrap if it has reached the wrong node or cluster (KIP-1242)."""

from types import SimpleNamespace

import pytest

from quorumlog.metadata.image import Image
from quorumlog.node.handlers.api_versions import handle_api_versions
from quorumlog.node.kafka.api import Call
from quorumlog.security.client import Client


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "code"),
    [
        (None, -1, "none"),
        ("ours", 1, "none"),
        ("ours", 2, "rebootstrap_required"),
        ("theirs", 1, "rebootstrap_required"),
        ("ours", -1, "invalid_request"),
        (None, 1, "invalid_request"),
    ],
)
def test_the_expected_node_is_checked(cluster_id, node_id, code):
    services = SimpleNamespace(api_versions={}, image=Image("ours"), config=SimpleNamespace(cluster_id="ours", node_id=1))
    message = SimpleNamespace(client_software_name="a", client_software_version="1", cluster_id=cluster_id, node_id=node_id)
    assert handle_api_versions(services, Call(5, message, None, Client("10.0.0.1")))[0].name == code
