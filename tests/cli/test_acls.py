"""Tests of `quorumlog acls`: parsing resources, refusing ineffective rules, and explaining access decisions."""

import click
import pytest

from quorumlog.admin.acls import Acl, AclFilter, Acls, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.diagnosis import access
from quorumlog.admin.tenants import Tenants
from quorumlog.cli.access import acls
from quorumlog.metadata.access.acls import matching_acls
from quorumlog.security.authorizer import AccessPolicy
from tests.cli.conftest import Run

ENFORCED = AccessPolicy(is_enforced=True, super_users=frozenset({"User:root"}))
READ = Acl(ResourceType.TOPIC, PatternType.PREFIXED, "ord", "User:alice", "*", Operation.READ, Permission.ALLOW)
DENIED = Acl(ResourceType.TOPIC, PatternType.LITERAL, "orders", "User:*", "10.0.0.9", Operation.ALL, Permission.DENY)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("topic:orders", (ResourceType.TOPIC, "orders")),
        ("group:a:b", (ResourceType.GROUP, "a:b")),
        ("transactional-id:*", (ResourceType.TRANSACTIONAL_ID, "*")),
        ("cluster", (ResourceType.CLUSTER, "kafka-cluster")),
    ],
)
def test_resources_have_a_type_and_a_name(text: str, expected: tuple[ResourceType, str]) -> None:
    """A resource argument is parsed as TYPE:NAME, except for `cluster`, which needs no name."""
    assert acls.resource(text) == expected


@pytest.mark.parametrize("text", ["orders", "topics:orders", "topic:", "any:x"])
def test_a_malformed_resource_is_a_usage_error(text: str) -> None:
    """A resource argument with an unknown type or no name is refused during argument parsing."""
    with pytest.raises(click.BadParameter):
        acls.resource(text)


def test_an_operation_without_meaning_is_refused(run: Run) -> None:
    """`acls create` refuses an operation that does not apply to the resource type, such as writing to a group."""
    result = run("acls", "create", "--user", "alice", "--operation", "write", "--resource", "group:g")
    assert result.exit_code == 2
    assert "write has no meaning for a group" in result.output


@pytest.mark.parametrize(
    ("user", "host", "policy", "rules", "expected"),
    [
        ("alice", "1.2.3.4", ENFORCED, [READ, DENIED], "allowed: User:alice may read topic:ord..."),
        ("alice", "10.0.0.9", ENFORCED, [READ, DENIED], "denied: User:* may not do anything with topic:orders from 10.0.0.9"),
        ("bob", "1.2.3.4", ENFORCED, [READ], "denied: no ACL for this resource applies"),
        ("bob", "1.2.3.4", ENFORCED, [], "denied: there is no ACL for this resource"),
        ("root", "10.0.0.9", ENFORCED, [DENIED], "allowed: User:root is a super user"),
        ("bob", "1.2.3.4", AccessPolicy(), [], "allowed: the cluster does not enforce ACLs"),
        ("bob", "1.2.3.4", None, [], "denied: there is no ACL for this resource, unless the user is a super user"),
    ],
)
def test_explain_gives_the_reason_for_an_access_decision(
    run: Run,
    monkeypatch: pytest.MonkeyPatch,
    user: str,
    host: str,
    policy: AccessPolicy | None,
    rules: list[Acl],
    expected: str,
) -> None:
    """`acls explain` names the deciding rule or says why none applies, and exits with 1 if access is denied."""
    asked: list[AclFilter] = []

    def described(_self: object, wanted: AclFilter) -> list[Acl]:
        asked.append(wanted)
        return rules

    monkeypatch.setattr(access, "read_policy", lambda _admin: policy)
    monkeypatch.setattr(Acls, "describe", described)
    monkeypatch.setattr(Tenants, "all", lambda _self: [])
    words = ("--user", user, "--host", host, "--operation", "read", "--resource", "topic:orders")
    result = run("acls", "explain", *words)
    assert result.output.startswith(expected)
    assert result.exit_code == (0 if expected.startswith("allowed") else 1)
    assert asked == [AclFilter(ResourceType.TOPIC, PatternType.MATCH, "orders")]


@pytest.fixture
def held(monkeypatch: pytest.MonkeyPatch) -> list[Acl]:
    """The mutable list of ACLs of a fake cluster that enforces them."""
    rules: list[Acl] = []
    for module in (acls, access):
        monkeypatch.setattr(module, "read_policy", lambda _admin: ENFORCED)
    monkeypatch.setattr(Acls, "describe", lambda _self, wanted: matching_acls(rules, wanted))
    monkeypatch.setattr(Acls, "create", lambda _self, wanted: rules.extend(wanted))
    monkeypatch.setattr(Tenants, "all", lambda _self: [])
    return rules


@pytest.mark.parametrize(
    "words",
    [
        ("--resource", "topic:a", "--host", "localhost"),
        ("--resource", "topic:a", "--host", "0.0.0.0"),
        ("--resource", "topic:pay*"),
        ("--resource", "topic:*", "--prefix"),
        ("--resource", "topic:a,b"),
        ("--resource", "group:a "),
        ("--resource", "user:alice"),
        *(("--resource", "topic:a", "--user", user) for user in ("user:bob", "Group:dev", "b*", "a,b", "CN=a, O=b")),
    ],
)
def test_a_rule_that_would_not_apply_is_refused(run: Run, held: list[Acl], words: tuple[str, ...]) -> None:
    """`acls create` refuses a rule that would probably never match, unless `--as-written` is given; `acls list` flags it."""
    command = ("acls", "create", "--user", "ann", "--deny", "--operation", "all", *words)
    assert (run(*command).exit_code, held) == (2, [])
    assert run(*command, "--as-written").exit_code == 0
    assert "may never apply" in run("acls", "list").output


def test_explain_knows_the_other_permissions_that_are_enough(run: Run, held: list[Acl]) -> None:
    for user, operation, resource, *more in (
        ("CN=ops,O=b", "all", "cluster"),
        ("CN=ops,O=b", "delete", "topic:pay", "--deny"),
        ("ann", "all", "topic:*"),
        ("ann", "read", "topic:pay", "--deny", "--host", "2001:db8:0:0:0:0:0:7"),
    ):
        assert run("acls", "create", "--user", user, "--operation", operation, "--resource", resource, *more).exit_code == 0
    for expected, user, operation, resource, *more in (
        ("enough to delete any topic", "CN=ops,O=b", "delete", "topic:pay"),
        ("enough to create any topic", "CN=ops,O=b", "create", "topic:new"),
        ("allowed: User:ann may write to a topic", "ann", "idempotent-write", "cluster"),
        ("but denied from 2001:db8:0:0:0:0:0:7", "ann", "read", "topic:pay"),
        ("denied: User:ann may not read", "ann", "all", "topic:pay", "--host", "2001:db8::7"),
    ):
        assert expected in run("acls", "explain", "--user", user, "--operation", operation, "--resource", resource, *more).output
    warned = run("acls", "create", "--user", "root", "--deny", "--operation", "all", "--resource", "cluster")
    assert "User:root is a super user" in warned.output
