"""Scenarios for Kafka's ACL, credential, quota and token tools, on a cluster that authenticates its clients."""

import re
from collections.abc import Callable
from functools import partial

from tests.clients.access import Access
from tests.clients.stage import WAIT_S
from tests.clients.tools import ToolRunner, assert_matches
from tests.cluster.group_settings import configure_group
from tests.cluster.libraries import Confluent, Message, Refused
from tests.support.waiting import wait_until

CONFIGS = "ConfigCommand"
TOKENS = "DelegationTokenCommand"
PASSWORD = "the tool's secret"
CREDENTIAL = f"SCRAM-SHA-512=[iterations=4096,password={PASSWORD}]"
REFUSED_TOPIC = 29


def permissions(at: ToolRunner) -> None:
    """Add, list and remove literal and prefixed ACLs with kafka-acls, and check that each change takes effect."""
    topic = at.topic("tool-acls")
    alice = _user(at, "alice")
    assert not _may_write(alice, topic)
    acls = partial(at.ask, "AclCommand")
    prefixed = ("--topic", "tool-a", "--resource-pattern-type", "prefixed")
    added = acls("--add", "--allow-principal", "User:alice", "--producer", *prefixed)
    assert_matches(
        added, r"name=tool-a, patternType=PREFIXED", r"principal=User:alice, host=\*, operation=WRITE, permissionType=ALLOW"
    )
    wait_until(lambda: _may_write(alice, topic), "alice may write", timeout_s=WAIT_S)
    acls("--add", "--deny-principal", "User:alice", "--deny-host", "127.0.0.1", "--operation", "Write", "--topic", topic)
    wait_until(lambda: not _may_write(alice, topic), "alice may not write", timeout_s=WAIT_S)
    listed = acls("--list", "--topic", topic, "--resource-pattern-type", "match", "--principal", "User:alice")
    assert_matches(
        listed, r"patternType=PREFIXED", rf"name={topic}, patternType=LITERAL", r"operation=WRITE, permissionType=DENY"
    )
    acls("--remove", "--force", "--topic", topic)
    wait_until(lambda: _may_write(alice, topic), "alice may write again", timeout_s=WAIT_S)
    acls("--remove", "--force", *prefixed)
    assert "principal=User:alice" not in acls(
        "--list", "--principal", "User:alice", "--topic", topic, "--resource-pattern-type", "match"
    )
    assert not _may_write(alice, topic)


def share_permissions(at: ToolRunner) -> None:
    """Check that a share consumer's error names the missing permission, and that READ on group and topic suffices."""
    topic, group = at.topic("tool-share-acls"), "tool-share-acls"
    configure_group(at.peer.bootstrap_servers, group, {"share.auto.offset.reset": "earliest"})
    at.reference.produce(topic, [Message(b"the job")])
    how = ("--topic", topic, "--group", group, "--max-messages", "1", "--timeout-ms", "60000")
    read = partial(at.ask, "consumer.ConsoleShareConsumer", *how, access=_user(at, "erin"), status=None)
    allow = partial(at.ask, "AclCommand", "--add", "--allow-principal", "User:erin", "--operation")
    allow("Describe", "--topic", topic)
    assert_matches(read(), r"GroupAuthorizationException")
    allow("Read", "--group", group)
    assert_matches(read(), r"TopicAuthorizationException")
    allow("Read", "--topic", topic)
    assert_matches(read(), r"the job")


def _user(at: ToolRunner, name: str) -> Access:
    """Create a SCRAM user without permissions, and return its connection settings."""
    at.ask(CONFIGS, "--entity-type", "users", "--entity-name", name, "--alter", "--add-config", CREDENTIAL)
    return at.peer.access.as_user(name, PASSWORD)


def _may_write(access: Access, topic: str) -> bool:
    try:
        Confluent(access.bootstrap_servers, access.librdkafka).produce(topic, [Message(b"x")])
    except Refused as error:
        assert error.code == REFUSED_TOPIC, error
        return False
    return True


def credentials(at: ToolRunner) -> None:
    """Create, describe and delete a SCRAM user with kafka-configs, and check that the password is not shown."""
    bob = _user(at, "bob")
    assert at.ask("TopicCommand", "--list", access=bob) is not None
    user = ("--entity-type", "users", "--entity-name", "bob")
    described = at.ask(CONFIGS, *user, "--describe")
    assert_matches(described, r"SCRAM credential configs for user-principal 'bob' are SCRAM-SHA-512=iterations=4096")
    assert PASSWORD not in described
    at.ask(CONFIGS, *user, "--alter", "--delete-config", "SCRAM-SHA-512")
    assert_matches(at.ask("TopicCommand", "--list", access=bob, status=1), r"SaslAuthenticationException")
    assert "SCRAM-SHA-512" not in at.ask(CONFIGS, *user, "--describe")


def quotas(at: ToolRunner) -> None:
    """Set and describe quotas for a user, the default client id, an IP address and the default address.

    The quotas are high, because other scenarios use the cluster at the same time.
    """
    entities = [
        ("users", "--entity-name", "carol", "user-principal 'carol'", "consumer_byte_rate=2.0E9"),
        ("clients", "--entity-default", "", "the default client-id", "producer_byte_rate=2.0E9"),
        ("ips", "--entity-name", "10.1.2.3", "ip '10.1.2.3'", "connection_creation_rate=12345"),
        ("ips", "--entity-default", "", "the default ip", "connection_creation_rate=23456"),
    ]
    for kind, *entity, _, quota in entities:
        at.ask(CONFIGS, "--entity-type", kind, *filter(None, entity), "--alter", "--add-config", quota)
    shown = {kind: at.ask(CONFIGS, "--entity-type", kind, "--describe") for kind in ("users", "clients", "ips")}
    for kind, _, _, name, quota in entities:
        assert_matches(shown[kind], rf"Quota configs for {name} are {quota}")
    address = ("--entity-type", "ips", "--entity-name", "10.1.2.3")
    at.ask(CONFIGS, *address, "--alter", "--delete-config", "connection_creation_rate")
    assert "12345" not in at.ask(CONFIGS, *address, "--describe")


def tokens(at: ToolRunner) -> None:
    """Create a delegation token, log in with it, renew it and expire it, using Kafka's tools."""
    created = at.ask(TOKENS, "--create", "--max-life-time-period", "-1", "--renewer-principal", "User:dave")
    token_match = re.search(r"^(\S+)\s+(\S+)\s+User:matrix\s+User:matrix\s+\[User:dave\]", created, re.MULTILINE)
    assert token_match is not None, created[-800:]
    token_id, password = token_match.groups()
    holder = at.peer.access.as_user(token_id, password, is_token=True)
    at.ask("TopicCommand", "--list", access=holder)
    refused = at.ask(TOKENS, "--create", "--max-life-time-period", "-1", access=holder, status=1)
    assert_matches(refused, r"DelegationTokenAuthorizationException|UnsupportedByAuthenticationException|not allowed")
    assert_matches(at.ask(TOKENS, "--renew", "--renew-time-period", "-1", "--hmac", password), r"expiry date")
    assert_matches(at.ask(TOKENS, "--describe", "--owner-principal", "User:matrix"), re.escape(token_id))
    at.ask(TOKENS, "--expire", "--expiry-time-period", "-1", "--hmac", password)
    assert_matches(at.ask("TopicCommand", "--list", access=holder, status=1), r"SaslAuthenticationException")


WORKS: dict[str, Callable[[ToolRunner], None]] = {
    "kafka-acls": permissions,
    "kafka-acls: a member of a share group": share_permissions,
    "kafka-configs: credentials of users": credentials,
    "kafka-configs: quotas of users, clients and addresses": quotas,
    "kafka-delegation-tokens": tokens,
}
