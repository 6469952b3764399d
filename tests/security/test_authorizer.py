"""Tests of ACL authorization, compared with a naive implementation of Kafka's rules."""

from dataclasses import replace
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.access.entries import AccessImage, Acl
from quorumlog.metadata.access.records import AclRecord, replay_access
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.security.authorizer import NAME_REMEMBERED_MAX, AccessPolicy, AclIndex, Authorizer, Question, decide
from quorumlog.security.client import Client, host_of
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ClusterError

ENFORCED = AccessPolicy(is_enforced=True, super_users=frozenset({"User:root"}))
NAMES = st.sampled_from(["a", "ab", "abc", "b"])
PRINCIPALS = st.sampled_from(["User:alice", "User:bob", "User:root"])
HOSTS = st.sampled_from(["10.0.0.1", "10.0.0.2"])
TYPES = st.sampled_from([ResourceType.TOPIC, ResourceType.GROUP])
OPERATIONS = st.sampled_from([one for one in Operation if one is not Operation.ANY])
ACLS = st.builds(
    Acl,
    resource_type=TYPES,
    pattern_type=st.sampled_from([PatternType.LITERAL, PatternType.PREFIXED]),
    resource_name=NAMES | st.just("*"),
    principal=PRINCIPALS | st.just("User:*"),
    host=HOSTS | st.just("*"),
    operation=OPERATIONS,
    permission=st.sampled_from([Permission.ALLOW, Permission.DENY]),
)


def naive(acls: set[Acl], policy: AccessPolicy, question: Question) -> bool:
    """Return whether the ACLs allow the request, by scanning every ACL without an index or a cache."""
    principal, host, operation, resource_type, name = question
    if principal in policy.super_users:
        return True

    def is_about(acl: Acl) -> bool:
        if acl.resource_type is not resource_type:
            return False
        if acl.pattern_type is PatternType.PREFIXED:
            return name[: len(acl.resource_name)] == acl.resource_name
        return acl.resource_name == "*" or acl.resource_name == name

    about = [acl for acl in acls if is_about(acl)]
    mine = [acl for acl in about if acl.principal in (principal, "User:*") and acl.host in (host, "*")]
    if any(acl.permission is Permission.DENY and acl.operation in (operation, Operation.ALL) for acl in mine):
        return False
    enough = {operation, Operation.ALL}
    if operation is Operation.DESCRIBE:
        enough |= {Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER}
    if operation is Operation.DESCRIBE_CONFIGS:
        enough |= {Operation.ALTER_CONFIGS}
    if any(acl.permission is Permission.ALLOW and acl.operation in enough for acl in mine):
        return True
    return policy.allow_without_acl and not about


@given(st.sets(ACLS, max_size=8), st.tuples(PRINCIPALS, HOSTS, OPERATIONS, TYPES, NAMES), st.booleans())
def test_decisions_are_those_of_the_naive_twin(acls: set[Acl], question: Question, allow_without_acl: bool) -> None:
    """For random ACLs and requests, the indexed authorizer decides as the naive implementation does."""
    policy = AccessPolicy(True, ENFORCED.super_users, allow_without_acl)
    assert decide(AclIndex(acls).for_resource(*question[3:]), policy, question).is_allowed is naive(acls, policy, question)


def rule(
    principal: str,
    operation: Operation,
    name: str = "orders",
    *,
    permission: Permission = Permission.ALLOW,
    pattern: PatternType = PatternType.LITERAL,
) -> Acl:
    return Acl(ResourceType.TOPIC, pattern, name, principal, "*", operation, permission)


def authorizer(*acls: Acl, policy: AccessPolicy = ENFORCED) -> Authorizer:
    image = Image("c", access=AccessImage(acls=PersistentMap(dict.fromkeys(acls, True))))
    return Authorizer(lambda: image, policy)


ALICE = Client("10.0.0.1", principal=Principal("alice"))


def test_a_change_of_the_rules_counts_at_once() -> None:
    """Creating or deleting an ACL invalidates the authorizer's cached decisions immediately."""
    images = [Image("c")]
    judge = Authorizer(lambda: images[-1], ENFORCED)
    assert not judge.allows(ALICE, Operation.READ, ResourceType.TOPIC, "orders")
    images.append(Image("c", access=AccessImage(acls=PersistentMap({rule("User:alice", Operation.READ): True}))))
    assert judge.allows(ALICE, Operation.READ, ResourceType.TOPIC, "orders")
    images.append(Image("c"))
    assert not judge.allows(ALICE, Operation.READ, ResourceType.TOPIC, "orders")


@given(st.lists(st.tuples(ACLS, st.booleans()), max_size=12), st.tuples(PRINCIPALS, HOSTS, OPERATIONS, TYPES, NAMES))
def test_rules_that_change_one_by_one_are_those_of_the_image(changes: list[tuple[Acl, bool]], question: Question) -> None:
    """An authorizer that applies ACL changes incrementally decides like one built from the final image.

    The changes may create an ACL twice, or delete one that does not exist.
    """
    images = [Image("c")]
    judge = Authorizer(lambda: images[-1], ENFORCED)
    for acl, is_in_force in changes:
        judge.explain(question)
        old, record = images[-1], AclRecord(acl, is_in_force)
        images.append(replace(old, access=replay_access(old.access, record)))
        judge.on_image(old, images[-1], (record,))
    expected = Authorizer(lambda: images[-1], ENFORCED)
    assert judge.explain(question) == expected.explain(question)
    assert judge.allows_any(ALICE, *question[2:4]) is expected.allows_any(ALICE, *question[2:4])


def test_long_names_are_not_remembered() -> None:
    """Decisions about very long resource names are not cached, so that a client cannot exhaust the memory."""
    judge = authorizer(rule("User:alice", Operation.READ, "o", pattern=PatternType.PREFIXED))
    for number in range(10):
        assert judge.allows(ALICE, Operation.READ, ResourceType.TOPIC, f"o{'x' * NAME_REMEMBERED_MAX}{number}")
    assert not judge._remembered


def test_without_enforcement_everybody_may_do_everything() -> None:
    """If authorization is not enforced, a request is allowed without any ACL."""
    assert authorizer(policy=AccessPolicy()).allows(ALICE, Operation.DELETE, ResourceType.TOPIC, "orders")


def test_the_deciding_rule_is_named() -> None:
    """`explain` returns the ACL that denied a request."""
    denial = rule("User:*", Operation.ALL, permission=Permission.DENY)
    judge = authorizer(rule("User:alice", Operation.READ), denial)
    question = ("User:alice", "10.0.0.1", Operation.READ, ResourceType.TOPIC, "orders")
    assert judge.explain(question).acl == denial


@given(st.sets(ACLS, max_size=6), OPERATIONS, TYPES)
def test_allows_any_matches_a_check_of_each_name(acls: set[Acl], operation: Operation, resource_type: ResourceType) -> None:
    """`allows_any` is true exactly if the ACLs allow the operation for at least one resource name."""
    judge = authorizer(*acls)
    names = {acl.resource_name for acl in acls if (acl.pattern_type, acl.resource_name) != (PatternType.LITERAL, "*")} | {"zzz"}
    names |= {name + "zzz" for name in names}
    one_by_one = any(judge.allows(ALICE, operation, resource_type, name) for name in names)
    assert judge.allows_any(ALICE, operation, resource_type) is one_by_one


# --- examples: few of the rules that Hypothesis draws match the question that it draws

READ, WRITE, TOPIC = Operation.READ, Operation.WRITE, ResourceType.TOPIC
OPEN_WITHOUT_ACL = replace(ENFORCED, allow_without_acl=True)


def allow(name: str, principal: str = "User:alice", operation: Operation = READ) -> Acl:
    """Return an ALLOW ACL for a topic, or for a topic prefix if `name` ends in `...`."""
    pattern = PatternType.PREFIXED if name.endswith("...") else PatternType.LITERAL
    return rule(principal, operation, name.removesuffix("..."), pattern=pattern)


def deny(name: str, principal: str = "User:alice", operation: Operation = READ) -> Acl:
    return replace(allow(name, principal, operation), permission=Permission.DENY)


@pytest.mark.parametrize(
    ("acls", "if_closed", "if_open"),
    [
        ([], False, True),
        ([allow("orders")], True, True),
        ([allow("other")], False, True),
        ([allow("orders", "User:bob")], False, False),
        ([allow("orders", "User:*")], True, True),
        ([allow("orders", operation=WRITE)], False, False),
        ([allow("orders", operation=Operation.ALL)], True, True),
        ([allow("*")], True, True),
        ([allow("ord...")], True, True),
        ([allow("orders...")], True, True),
        ([allow("orders2...")], False, True),
        ([allow("orders"), deny("*", "User:*")], False, False),
        ([allow("*"), deny("orders...")], False, False),
        ([allow("*"), deny("orders", "User:bob"), deny("orders", operation=WRITE)], True, True),
    ],
)
def test_a_denial_wins_and_only_a_resource_without_any_rule_can_be_open(acls: list[Acl], if_closed: bool, if_open: bool) -> None:
    for policy, is_allowed in ((ENFORCED, if_closed), (OPEN_WITHOUT_ACL, if_open)):
        judge = authorizer(*acls, policy=policy)
        assert judge.allows(ALICE, READ, TOPIC, "orders") is is_allowed
        assert judge.explain(("User:alice", ALICE.host, READ, TOPIC, "orders")).is_allowed is is_allowed
        assert judge.allows(Client(ALICE.host, principal=Principal("root")), READ, TOPIC, "orders")


def test_a_permission_implies_describe_but_its_denial_does_not() -> None:
    assert authorizer(allow("orders")).allows(ALICE, Operation.DESCRIBE, TOPIC, "orders")
    assert authorizer(allow("*", operation=Operation.ALL), deny("orders")).allows(ALICE, Operation.DESCRIBE, TOPIC, "orders")


@pytest.mark.parametrize(
    ("of_rule", "of_client", "matches"),
    [
        ("10.0.0.1", "10.0.0.1", True),
        ("10.0.0.1", "10.0.0.2", False),
        ("2001:db8:0:0:0:0:0:7", "2001:db8::7", True),
        ("[2001:DB8::7]", "2001:db8::7", True),
        ("2001:db8::7", "2001:db8::8", False),
        ("fe80::1", "fe80::1%eth0", True),
        ("::ffff:10.0.0.1", "10.0.0.1", True),
        ("a name", "?", False),
    ],
)
def test_a_rule_for_a_host_applies_to_each_spelling_of_that_address_only(of_rule: str, of_client: str, matches: bool) -> None:
    judge, client = authorizer(replace(allow("orders"), host=of_rule)), Client(of_client, principal=ALICE.principal)
    assert judge.allows(client, READ, TOPIC, "orders") is judge.allows_any(client, READ, TOPIC) is matches


def test_a_client_of_ipv4_has_the_same_address_on_a_socket_of_ipv6() -> None:
    assert [host_of(peer) for peer in (("::ffff:10.0.0.5", 1), ("10.0.0.5", 1), None)] == ["10.0.0.5", "10.0.0.5", "?"]


@pytest.mark.parametrize(
    ("acls", "if_closed", "if_open"),
    [
        ([], False, True),
        ([allow("a")], True, True),
        ([allow("a", "User:*")], True, True),
        ([allow("a", "User:bob"), allow("a", operation=WRITE)], False, True),
        ([deny("a")], False, True),
        ([allow("a"), deny("a")], False, True),
        ([allow("a"), deny("b")], True, True),
        ([allow("a"), deny("*")], False, False),
        ([allow("a"), deny("*...")], True, True),
        ([allow("*"), deny("*..."), deny("a")], True, True),
        ([allow("a..."), deny("a")], True, True),
        ([allow("ab..."), allow("ac"), deny("a...")], False, True),
        ([allow("a..."), deny("ab...")], True, True),
    ],
)
def test_some_resource_is_allowed_unless_denials_cover_all_permissions(acls: list[Acl], if_closed: bool, if_open: bool) -> None:
    assert authorizer(*acls).allows_any(ALICE, READ, TOPIC) is if_closed
    assert authorizer(*acls, policy=OPEN_WITHOUT_ACL).allows_any(ALICE, READ, TOPIC) is if_open
    assert authorizer(*acls).allows_any(Client(ALICE.host, principal=Principal("root")), READ, TOPIC)


def test_a_deleted_rule_ends_at_once_and_leaves_similar_rules_in_force() -> None:
    """Creating or deleting an ACL does not affect other ACLs for the same resource or an equally long prefix."""
    acls = [allow("a..."), allow("b..."), allow("c"), allow("c", "User:bob"), allow("c", operation=WRITE), deny("ab")]
    images = [Image("c")]
    judge = Authorizer(lambda: images[-1], ENFORCED)
    judge.allows(ALICE, READ, TOPIC, "a")
    for is_in_force in (True, False):
        for acl in acls:
            old, record = images[-1], AclRecord(acl, is_in_force)
            images.append(replace(old, access=replay_access(old.access, record)))
            judge.on_image(old, images[-1], (record,))
            for name, operation in product(("ax", "ab", "bx", "c"), (READ, WRITE)):
                expected = naive(set(images[-1].access.acls), ENFORCED, ("User:alice", ALICE.host, operation, TOPIC, name))
                assert judge.allows(ALICE, operation, TOPIC, name) is expected, (record, name, operation)
    assert not judge.allows_any(ALICE, READ, TOPIC)


@pytest.mark.parametrize("records", [None, ()], ids=["a snapshot", "a missed change"])
def test_a_rule_ends_also_if_the_node_does_not_see_its_deletion(records: tuple[()] | None) -> None:
    images = [Image("c", access=AccessImage(acls=PersistentMap({allow("orders"): True})))]
    judge = Authorizer(lambda: images[-1], ENFORCED)
    assert judge.allows(ALICE, READ, TOPIC, "orders")
    images += [
        Image("c", access=replace(images[0].access, acls=PersistentMap({allow(name): True}))) for name in ("other", "third")
    ]
    judge.on_image(images[0 if records is None else 1], images[-1], records)
    assert not judge.allows(ALICE, READ, TOPIC, "orders")


def test_a_refusal_is_reported_with_its_resource_and_a_permission_is_not() -> None:
    judge, denials = authorizer(allow("orders")), []
    judge.on_denied = lambda *denial: denials.append(denial)
    judge.require(ALICE, READ, TOPIC, "orders")
    with pytest.raises(ClusterError, match="User:alice needs the permission READ for this TOPIC"):
        judge.require(ALICE, READ, TOPIC, "other")
    assert denials == [(ALICE, READ, TOPIC, "other")]


TENANTS = PersistentMap(
    {
        "acme": PersistentMap({"prefix": "acme.", "user.alice": "true", "user.urn:a": "true"}),
        "beta": PersistentMap({"prefix": "beta."}),
    }
)


def among_tenants(*acls: Acl) -> Authorizer:
    image = Image("c", access=AccessImage(acls=PersistentMap(dict.fromkeys(acls, True)), tenants=TENANTS))
    return Authorizer(lambda: image, OPEN_WITHOUT_ACL)


@pytest.mark.parametrize(
    ("user", "operation", "name", "acls", "is_allowed"),
    [
        ("alice", WRITE, "acme.t", [], True),
        ("alice", READ, "acme.t", [deny("acme.t", "User:*")], False),
        ("alice", READ, "beta.t", [], False),
        ("alice", READ, "shared", [], False),
        ("alice", READ, "beta.t", [allow("beta.t")], True),
        ("alice", READ, "beta.t", [allow("*")], False),
        ("alice", READ, "beta.t", [allow("beta.t", "User:*")], False),
        ("alice", WRITE, "beta.t", [allow("beta.t", operation=WRITE)], False),
        ("urn:a", READ, "shared", [], False),
        ("carol", WRITE, "shared", [], True),
        ("carol", READ, "acme.t", [], False),
        ("carol", READ, "acme.t", [allow("*", "User:*")], False),
        ("carol", WRITE, "acme.t", [allow("*", "User:carol", WRITE)], True),
    ],
)
def test_only_a_rule_that_names_the_user_crosses_the_border_of_a_tenant(
    user: str, operation: Operation, name: str, acls: list[Acl], is_allowed: bool
) -> None:
    assert among_tenants(*acls).allows(Client(ALICE.host, principal=Principal(user)), operation, TOPIC, name) is is_allowed


def test_a_tenant_owns_the_transactions_of_its_connect_cluster_and_nothing_of_the_cluster() -> None:
    judge = among_tenants(replace(allow("beta.g"), resource_type=ResourceType.GROUP))
    assert judge.allows(ALICE, WRITE, ResourceType.TRANSACTIONAL_ID, "connect-cluster-acme.g")
    assert not judge.allows(ALICE, WRITE, TOPIC, "connect-cluster-acme.g")
    assert not judge.allows(ALICE, READ, ResourceType.GROUP, "beta.g")
    assert not judge.allows(ALICE, Operation.CREATE_TOKENS, ResourceType.USER, "acme.x")
    assert judge.allows_any(ALICE, WRITE, TOPIC) and not judge.allows_any(ALICE, Operation.ALTER, ResourceType.CLUSTER)
    assert not among_tenants(deny("acme...", operation=WRITE)).allows_any(ALICE, WRITE, TOPIC)
    assert not judge.allows(Client(ALICE.host, principal=Principal("alice", "Group")), WRITE, TOPIC, "acme.t")


def test_a_super_user_is_confined_to_no_tenant() -> None:
    judge = among_tenants()
    assert judge.tenant_of(ALICE).name == "acme"
    for policy in (replace(ENFORCED, super_users=frozenset({"User:alice"})), AccessPolicy()):
        assert replace(judge, policy=policy).tenant_of(ALICE) is None


def test_a_new_tenant_closes_what_was_open_although_no_rule_has_changed() -> None:
    images = [Image("c")]
    judge = Authorizer(lambda: images[-1], OPEN_WITHOUT_ACL)
    assert judge.allows(ALICE, READ, TOPIC, "beta.t")
    images.append(replace(images[0], access=replace(images[0].access, tenants=TENANTS)))
    assert not judge.allows(ALICE, READ, TOPIC, "beta.t")


def test_a_principal_has_a_type_and_a_name_that_may_have_colons() -> None:
    assert Principal.parse(" Group:urn:shop:1 ") == Principal("urn:shop:1", "Group")
    for text in ("alice", "User:", ":alice"):
        with pytest.raises(ValueError, match="is not TYPE:NAME"):
            Principal.parse(text)
