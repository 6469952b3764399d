"""Tests of how `quorumlog acls` changes what clients may do on a real node."""

import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.error import SchemaRegistryError

from quorumlog.cli.main import quorumlog
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.cluster.raw import bugs_in
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.process

Acls = Callable[..., Result]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ListenersCluster]:
    """A node that enforces ACLs, with a SASL listener for the user alice and a plaintext one for the administrator."""
    settings = {"authorization": "acl", "super_users": "User:ANONYMOUS"}
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, **settings) as cluster:
        create_topic(cluster.bootstrap_servers, "orders", partitions=1, replicas=1)
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        change = UserScramCredentialUpsertion("alice", info, b"secret")
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        admin.alter_user_scram_credentials([change])["alice"].result(30)
        yield cluster


@pytest.fixture
def acls(cluster: ListenersCluster) -> Acls:
    def run(*words: str) -> Result:
        return CliRunner().invoke(quorumlog, ["acls", *words, "--bootstrap-server", cluster.bootstrap_servers])

    return run


def alice(cluster: ListenersCluster) -> dict[str, Any]:
    return {
        "bootstrap.servers": cluster.bootstrap("SASL"),
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "alice",
        "sasl.password": "secret",
    }


def produce_error(cluster: ListenersCluster) -> str:
    """Produce one record as alice, and return the name of the error, or an empty string on success."""
    errors: list[KafkaError | None] = []
    producer = Producer(alice(cluster))
    producer.produce("orders", b"x", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(20) == 0
    return "" if errors[0] is None else str(errors[0].name())


def consumed(consumer: Consumer) -> str:
    """Poll one message, and return its value, the name of its error, or "nothing" after a timeout."""
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline:
        message = consumer.poll(0.5)
        if message is not None:
            error = message.error()
            return str(error.name()) if error is not None else str((message.value() or b"").decode())
    return "nothing"


def test_creating_and_deleting_acls_grants_and_revokes_access(cluster: ListenersCluster, acls: Acls) -> None:
    """A user can produce and consume after `acls create`, and `acls delete` stops even a connected consumer."""
    asked = ("explain", "--user", "alice", "--operation", "write", "--resource", "topic:orders")
    assert produce_error(cluster) == "TOPIC_AUTHORIZATION_FAILED"
    assert acls(*asked).exit_code == 1

    both = ("--operation", "read", "--resource", "topic:orders", "--resource", "group:billing")
    assert acls("create", "--user", "alice", *both).exit_code == 0
    assert acls("create", "--user", "alice", "--operation", "write", "--resource", "topic:ord", "--prefix").exit_code == 0
    assert produce_error(cluster) == ""
    assert json.loads(acls(*asked, "--output", "json").output)["acl"]["resource"] == "topic:ord..."

    consumer = Consumer({**alice(cluster), "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumed(consumer) == "x"
    deleted = acls("delete", "--user", "alice", "--yes", "--output", "json")
    assert deleted.exit_code == 0, deleted.output
    assert consumed(consumer) in ("TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED")
    consumer.close()
    assert json.loads(acls("list", "--output", "json").output) == []
    assert bugs_in(cluster) == []


def test_write_permission_on_a_topic_allows_registering_its_schemas(cluster: ListenersCluster, acls: Acls) -> None:
    """A user who may write to a topic can register its schemas, logging in with the Kafka password.

    In this cluster, a client without a password is the administrator.
    """
    address = cluster.nodes[0].http
    administrator, client = (SchemaRegistryClient({"url": f"http://{login}{address}"}) for login in ("", "alice:secret@"))
    schema = Schema('"string"', "AVRO")
    assert administrator.register_schema("accounts-value", schema) == 1
    assert client.get_subjects() == []
    with pytest.raises(SchemaRegistryError) as refused:
        client.register_schema("accounts-value", schema)
    assert (refused.value.http_status_code, refused.value.error_code) == (403, 40301)
    assert acls("create", "--user", "alice", "--operation", "write", "--resource", "topic:accounts").exit_code == 0
    wait_until(lambda: client.get_subjects() == ["accounts-value"])
    assert client.register_schema("accounts-value", schema) == 1
    with pytest.raises(SchemaRegistryError) as refused:
        SchemaRegistryClient({"url": f"http://alice:wrong@{address}"}).get_subjects()
    assert refused.value.http_status_code == 401
    assert acls("delete", "--user", "alice", "--yes").exit_code == 0


@pytest.mark.extended
def test_other_tools_see_the_same_acls(cluster: ListenersCluster, acls: Acls) -> None:
    """librdkafka's admin client lists an ACL from `quorumlog acls` for the administrator, but not for other users."""
    assert acls("create", "--user", "*", "--operation", "describe", "--resource", "cluster", "--deny").exit_code == 0
    anything: Any = None
    everything = AclBindingFilter(
        ResourceType.ANY, anything, ResourcePatternType.ANY, anything, anything, AclOperation.ANY, AclPermissionType.ANY
    )
    admin, other = AdminClient({"bootstrap.servers": cluster.bootstrap_servers}), AdminClient(alice(cluster))
    (found,) = admin.describe_acls(everything).result(20)
    assert (found.principal, found.operation, found.permission_type) == ("User:*", AclOperation.DESCRIBE, AclPermissionType.DENY)
    assert other.describe_acls(everything).result(20) == []  # librdkafka does not report CLUSTER_AUTHORIZATION_FAILED here
    assert acls("delete", "--all", "--yes").exit_code == 0


@pytest.mark.extended
def test_read_permission_suffices_to_list_describe_and_consume_a_topic(
    cluster: ListenersCluster, acls: Acls, tmp_path: Path
) -> None:
    """A user with only READ on one topic can list, describe and consume it with the CLI, and sees no other topic."""
    settings = tmp_path / "alice.properties"
    settings.write_text("".join(f"{name}={value}\n" for name, value in alice(cluster).items() if name != "bootstrap.servers"))
    create_topic(cluster.bootstrap_servers, "letters", partitions=1, replicas=1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce("letters", b"a")
    assert producer.flush(20) == 0
    assert acls("create", "--user", "alice", "--operation", "read", "--resource", "topic:letters").exit_code == 0

    def run(*words: str) -> str:
        at = ("--bootstrap-server", cluster.bootstrap("SASL"), "--command-config", str(settings))
        result = CliRunner().invoke(quorumlog, [*words, *at])
        assert result.exit_code == 0, result.output
        return result.stdout

    assert [topic["name"] for topic in json.loads(run("topics", "list", "--output", "json"))] == ["letters"]
    assert run("consume", "letters", "--until-end").endswith("\ta\n")
    assert len(json.loads(run("topics", "describe", "letters", "--output", "json"))["partitions"]) == 1
    assert acls("delete", "--all", "--yes").exit_code == 0
