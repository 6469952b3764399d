"""Tests that a planned copy of ACLs never allows more than its source."""

import ipaddress
from dataclasses import replace
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.access.acls import applies_to
from quorumlog.metadata.access.entries import Acl
from quorumlog.security.acl_copies import plan_copy, with_their_denials
from quorumlog.security.authorizer import AccessPolicy, decide
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType

GRANT = Acl(ResourceType.TOPIC, PatternType.LITERAL, "salaries", "User:ann", "10.1.2.3", Operation.READ, Permission.ALLOW)
DENIAL = replace(GRANT, host="10.0.0.0/8", permission=Permission.DENY)
PATTERNS = [(PatternType.LITERAL, name) for name in ("*", "a", "ab", "b")] + [
    (PatternType.PREFIXED, name) for name in ("a", "ab")
]
ACLS = st.builds(
    lambda pattern, *rest: Acl(ResourceType.TOPIC, *pattern, *rest),
    st.sampled_from(PATTERNS),
    st.sampled_from(["User:ann", "User:bob", "User:*", "Group:interns"]),
    st.sampled_from(["*", "10.0.0.1", "10.0.0.0/8", "192.168.0.1"]),
    st.sampled_from([Operation.ALL, Operation.READ, Operation.DESCRIBE]),
    st.sampled_from([Permission.ALLOW, Permission.DENY]),
)


def as_the_source_reads(acl, host):
    """Resolve a range of addresses, and the group to which ann belongs."""
    is_in_range = "/" in acl.host and ipaddress.ip_address(host) in ipaddress.ip_network(acl.host)
    return replace(acl, host=host if is_in_range else acl.host, principal=acl.principal.replace("Group:interns", "User:ann"))


@given(st.sets(ACLS, max_size=8), st.booleans(), st.data())
def test_a_copy_allows_no_request_that_the_source_refuses(source, is_open, data):
    selected = source if is_open else {acl for acl in sorted(source) if data.draw(st.booleans())}
    refused = {acl: "a limit" for acl in sorted(source) if data.draw(st.integers(0, 4)) == 4}
    copy = plan_copy(with_their_denials(selected, source), is_open=is_open, refused=refused)
    policy = AccessPolicy(is_enforced=True, allow_without_acl=is_open)
    requests = product(["User:ann", "User:bob"], ["10.0.0.1", "192.168.0.1"], [Operation.READ, Operation.DESCRIBE])
    for (user, host, operation), name in product(requests, ["a", "ab", "abc", "b", "c"]):
        question = (user, host, operation, ResourceType.TOPIC, name)
        there = decide([as_the_source_reads(acl, host) for acl in source if applies_to(acl, name)], policy, question)
        here = decide([acl for acl in copy.acls if applies_to(acl, name)], policy, question)
        assert there.is_allowed or not here.is_allowed, question


@pytest.mark.parametrize(
    ("changes", "is_withheld"),
    [
        ({}, True),
        ({"operation": Operation.DESCRIBE}, True),  # READ implies it
        ({"principal": "User:*"}, True),
        ({"principal": "Group:interns", "host": "*"}, True),
        ({"resource_name": "*"}, True),
        ({"resource_name": "sal", "pattern_type": PatternType.PREFIXED}, True),
        ({"host": "::ffff:10.0.0.0/104"}, True),
        ({"host": "192.168.0.0/16"}, False),
        ({"operation": Operation.WRITE}, False),
        ({"principal": "User:bob"}, False),
        ({"resource_name": "sal"}, False),
        ({"resource_type": ResourceType.GROUP}, False),
    ],
)
def test_only_a_grant_that_the_missing_denial_limits_is_withheld(changes, is_withheld):
    assert plan_copy([GRANT, replace(DENIAL, **changes)], is_open=False).acls == (set() if is_withheld else {GRANT})
