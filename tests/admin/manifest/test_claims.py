"""Tests which ACLs and quotas the comparison would delete within the names that a manifest claims."""

import pytest

from quorumlog.admin.manifest.comparison import compare
from quorumlog.admin.manifest.reading.file import parse_manifest
from quorumlog.admin.manifest.state import ClusterState

OTHERS = parse_manifest(
    """
acls:
  - {user: a, allow: read, resource: "topic:shop.orders"}
  - {user: b, allow: read, resource: "topic:shop.", prefix: true}
  - {user: c, allow: read, resource: "topic:sho", prefix: true}
  - {user: d, allow: read, resource: "topic:shop.orders", prefix: true}
  - {user: e, allow: read, resource: "topic:*"}
  - {user: f, allow: describe, resource: cluster}
  - {user: shop.web, allow: read, resource: "topic:billing"}
quotas:
  - {user: shop.web, request_percentage: 1}
  - {user: shop.web, client_id: other, request_percentage: 1}
  - {user_default: true, request_percentage: 1}
""",
    "others.yaml",
)
STATE = ClusterState(acls=OTHERS.acls.keys(), quotas={entity: quotas.limits for entity, quotas in OTHERS.quotas.items()})


def deleted(text):
    steps = compare(parse_manifest(text, "own.yaml"), STATE)
    assert all(step.action == "delete" for step in steps)
    return sorted(step.name.split()[0].removeprefix("User:") if step.kind == "acl" else step.name for step in steps)


@pytest.mark.parametrize(
    ("claim", "expected"),
    [
        ("shop.orders", ["a"]),
        ("shop.*", ["a", "b", "d", "user shop.web"]),
        ("kafka*", []),
        ("*", ["a", "b", "c", "d", "e", "f", "shop.web", "user (each)", "user shop.web", "user shop.web, client-id other"]),
    ],
)
def test_only_what_lies_wholly_within_a_claim_is_deleted(claim, expected):
    assert deleted(f"claims: ['{claim}']\nacls:\nquotas:") == expected


def test_nothing_is_deleted_without_a_claim_or_without_the_section():
    assert deleted("acls:\nquotas:") == []
    assert deleted("claims: ['*']\ntopics:") == []
