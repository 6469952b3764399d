"""Tests of SASL authentication (SCRAM, PLAIN and OAUTHBEARER) with real client libraries."""

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.errors import KafkaError as AiokafkaError
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialAlteration,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey
from kafka import KafkaProducer
from kafka.errors import KafkaError as KafkaPythonError

from quorumlog.local.layout import DEFAULT_BASE_PORT, ClusterLayout, write_layout
from quorumlog.testing import LocalCluster
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.support.events import create_topic

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC, USER, PASSWORD = "events", "alice", "pass=word, \u00e4"
SCRAM = [ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512]
MECHANISMS = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]
LIFETIME_MS = 3_000


@pytest.fixture(scope="module")
def cluster() -> Iterator[ListenersCluster]:
    """A node with a SASL listener, one user who can log in by SCRAM or PLAIN, and a plaintext admin listener."""
    settings = {"sasl_mechanisms": ",".join(MECHANISMS), "authorization": "none", "connections_max_reauth_ms": LIFETIME_MS}
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, **settings) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=1, replicas=1)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        changes: list[UserScramCredentialAlteration] = [
            UserScramCredentialUpsertion(USER, ScramCredentialInfo(mechanism, 4096), PASSWORD.encode()) for mechanism in SCRAM
        ]
        for change in admin.alter_user_scram_credentials(changes).values():
            change.result(timeout=30)
        yield cluster


def record_count(cluster: ListenersCluster) -> int:
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "none"})
    _, end = consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), timeout=10)
    consumer.close()
    return int(end)


def confluent(bootstrap: str, mechanism: str, password: str) -> None:
    errors: list[KafkaError] = []
    security = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism}
    user = {"sasl.username": USER, "sasl.password": password}
    producer = Producer({"bootstrap.servers": bootstrap, **security, **user, "error_cb": errors.append})
    producer.produce(TOPIC, mechanism.encode())
    deadline = time.monotonic() + 20
    while producer.flush(0.1) and time.monotonic() < deadline:
        if any(error.code() == KafkaError._AUTHENTICATION for error in errors):
            producer.purge()
            raise PermissionError(errors[0].str())


def kafka_python(bootstrap: str, mechanism: str, password: str) -> None:
    timeout_ms = 20_000 if password == PASSWORD else 3_000
    user = {"sasl_plain_username": USER, "sasl_plain_password": password, "bootstrap_timeout_ms": timeout_ms}
    try:
        producer = KafkaProducer(
            bootstrap_servers=bootstrap, security_protocol="SASL_PLAINTEXT", sasl_mechanism=mechanism, **user
        )
        producer.send(TOPIC, mechanism.encode()).get(timeout=20)
        producer.close()
    except KafkaPythonError as error:
        raise PermissionError(str(error)) from error


def aiokafka(bootstrap: str, mechanism: str, password: str) -> None:
    async def produce() -> None:
        user = {"sasl_plain_username": USER, "sasl_plain_password": password}
        async with AIOKafkaProducer(
            bootstrap_servers=bootstrap, security_protocol="SASL_PLAINTEXT", sasl_mechanism=mechanism, **user
        ) as producer:
            await producer.send_and_wait(TOPIC, mechanism.encode())

    try:
        asyncio.run(produce())
    except AiokafkaError as error:
        raise PermissionError(str(error)) from error


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("produce", [confluent, kafka_python, aiokafka])
def test_clients_log_in_with_the_right_password(cluster: ListenersCluster, produce: Callable[[str, str, str], None]) -> None:
    """Each client library can log in with every SASL mechanism, and is rejected with a wrong password."""
    before = record_count(cluster)
    for mechanism in MECHANISMS:
        produce(cluster.bootstrap("SASL"), mechanism, PASSWORD)
        with pytest.raises(PermissionError):
            produce(cluster.bootstrap("SASL"), mechanism, "wrong")
    assert record_count(cluster) == before + len(MECHANISMS)


def produce_in_sessions(producer: Producer, *, count: int, session_s: float) -> None:
    """Send one record early in each of `count` SASL sessions, and then close the producer.

    librdkafka renews a session when a tenth is left. A record sent just before would be refused after a stall of 0.3 s.
    """
    due = 0.0
    for _ in range(count):
        while time.monotonic() < due:
            producer.poll(0.05)
        producer.produce(TOPIC, b"again")
        assert producer.flush(20) == 0
        due = time.monotonic() + session_s
    producer.close()


@pytest.mark.extended
def test_a_client_authenticates_again_on_its_connection(cluster: ListenersCluster) -> None:
    """librdkafka reauthenticates before its SASL session expires (KIP-368), and sees no error."""
    logged = len(cluster.log(1))
    errors: list[KafkaError] = []
    security = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
    user = {"sasl.username": USER, "sasl.password": PASSWORD}
    producer = Producer({"bootstrap.servers": cluster.bootstrap("SASL"), **security, **user, "error_cb": errors.append})
    produce_in_sessions(producer, count=3, session_s=LIFETIME_MS / 1000)
    assert errors == []
    assert "has not authenticated again" not in cluster.log(1)[logged:]


@pytest.mark.extended
def test_credentials_are_described_without_their_keys(cluster: ListenersCluster) -> None:
    """An administrator sees a user's SCRAM mechanisms and iterations, and cannot delete a missing credential."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    described = admin.describe_user_scram_credentials([USER])
    assert isinstance(described, dict)
    infos = described[USER].result(timeout=30).scram_credential_infos
    assert {info.mechanism: info.iterations for info in infos} == dict.fromkeys(SCRAM, 4096)
    with pytest.raises(KafkaException):
        admin.alter_user_scram_credentials([UserScramCredentialDeletion("nobody", SCRAM[0])])["nobody"].result(30)


def test_a_new_cluster_is_open_to_its_first_user_only(tmp_path: Path) -> None:
    """The super user from `format --add-scram` can administer a SASL-only cluster, while a new user has no access."""
    write_layout(tmp_path, ClusterLayout("closed", 3, DEFAULT_BASE_PORT))
    for node_id in (1, 2, 3):
        words = ["--data-dir", str(tmp_path / f"node-{node_id}"), "--cluster-id", "closed", "--node-id", str(node_id)]
        first = ["--voters", "1,2,3", "--add-scram", f"SCRAM-SHA-512=[name={USER},password=secret]"]
        subprocess.run([sys.executable, "-m", "quorumlog.node", "format", *words, *first], check=True, timeout=60)
    settings = {"kafka_listen": "SASL_PLAINTEXT://{kafka}", "kafka_advertised": "", "super_users": f"User:{USER}"}
    with LocalCluster(directory=tmp_path, settings=settings) as cluster:
        security = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
        admin = AdminClient(
            {"bootstrap.servers": cluster.bootstrap_servers, **security, "sasl.username": USER, "sasl.password": "secret"}
        )
        admin.create_topics([NewTopic(TOPIC, 1)])[TOPIC].result(30)
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        admin.alter_user_scram_credentials([UserScramCredentialUpsertion("bob", credential, b"other")])["bob"].result(30)
        for node in cluster.nodes:
            bob = AdminClient({"bootstrap.servers": node.kafka, **security, "sasl.username": "bob", "sasl.password": "other"})
            assert TOPIC not in bob.list_topics(timeout=10).topics
        cluster.stop(1)
        cluster.start(1)
        assert TOPIC in admin.list_topics(timeout=10).topics


def test_a_client_logs_in_with_an_oauth_token_and_renews_it(tmp_path: Path) -> None:
    """librdkafka logs in with an OAuth token, renews it before the session expires, and keeps its connection."""
    key = RSAKey.generate_key(2048, auto_kid=True)
    (tmp_path / "keys.json").write_text(json.dumps(KeySet([key]).as_dict()))
    tokens = []

    def new_token(_: str) -> tuple[str, float]:
        expires = time.time() + LIFETIME_MS / 1000
        tokens.append(jwt.encode({"alg": "RS256", "kid": key.kid}, {"sub": USER, "aud": "logs", "exp": int(expires)}, key))
        return tokens[-1], expires

    own = {
        "sasl_mechanisms": "OAUTHBEARER",
        "oauth_keys": tmp_path / "keys.json",
        "oauth_audience": "logs",
        "oauth_clock_skew_s": 1,
    }
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, authorization="none", **own) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=1, replicas=1)
        security = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": new_token}
        producer = Producer({"bootstrap.servers": cluster.bootstrap("SASL"), **security})
        produce_in_sessions(producer, count=2, session_s=LIFETIME_MS / 1000 + 1)  # with the clock skew
        assert len(tokens) > 1
        assert "has not authenticated again" not in cluster.nodes[0].log_tail()
