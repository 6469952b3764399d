"""Tests of SASL on a Kafka connection: what is served before authentication, and how sessions end."""

import asyncio
import base64
import json
import random
import struct
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from quorumlog.node.config import load_config
from quorumlog.node.kafka.authentication import Authenticator
from quorumlog.security.principal import ANONYMOUS, Principal
from quorumlog.security.sasl.accounts import salted
from quorumlog.security.sasl.exchange import AuthenticationFailed
from quorumlog.security.sasl.session import SaslSession
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from tests.fakes.virtual_time import InlineWorker, LoopClock, run
from tests.node.handlers.stage import NodeHarness
from tests.node.kafka.sasl_dialogue import (
    ALTER_CREDENTIALS,
    API_VERSIONS,
    METADATA,
    OTHER,
    RIGHT,
    SASL_AUTHENTICATE,
    SASL_HANDSHAKE,
    SETTINGS,
    SHA_256,
    WRONG,
    SaslTestClient,
)

CREATE_TOKEN, EXPIRE_TOKEN = 38, 40


def run_with_sasl(play: Callable[[NodeHarness], Awaitable[None]], **settings: str) -> None:
    """Run a scenario on a node with a SASL listener and the users alice and bob, whose password is `right`."""

    async def main() -> None:
        stage = NodeHarness(**{**SETTINGS, **settings})
        await stage.start()
        password = salted(SHA_256, "right", salt=b"s", iterations=4096)
        wanted = {"mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": password}
        users = [{**wanted, "name": name} for name in ("alice", "bob")]
        await stage.ask(ALTER_CREDENTIALS, 0, {"upsertions": users, "deletions": []})
        await play(stage)
        await stage.node.stop()
        assert stage.fatal == []

    run(main())


def test_a_client_is_served_after_it_has_authenticated() -> None:
    """A client can list the API versions and SASL mechanisms before login, and send other requests after it."""

    async def play(stage: NodeHarness) -> None:
        client = SaslTestClient(stage)
        assert (await client.ask(API_VERSIONS, 0)).error_code == ErrorCode.none
        refused = await client.ask(SASL_HANDSHAKE, 1, mechanism="GSSAPI")
        assert (refused.error_code, list(refused.mechanisms)) == (
            ErrorCode.unsupported_sasl_mechanism,
            ["PLAIN", "SCRAM-SHA-256"],
        )
        accepted = await client.log_in()
        assert (accepted.error_code, accepted.session_lifetime_ms) == (ErrorCode.none, 60_000)
        assert client.connection.client.principal == Principal("alice")
        assert (await client.ask(METADATA, 1, topics=None)).controller_id == 1
        await asyncio.sleep(45)  # longer than the time limit for authentication
        assert not client.transport.closed

    run_with_sasl(play)


def test_a_client_that_does_not_authenticate_is_disconnected() -> None:
    """A connection is closed for a request before login, a wrong password, an oversized frame, or a login timeout."""

    async def play(stage: NodeHarness) -> None:
        hasty, wrong, slow, large = (SaslTestClient(stage) for _ in range(4))
        assert await hasty.ask(METADATA, 1, topics=None) is None
        assert hasty.transport.closed
        refused = await wrong.log_in(WRONG)
        assert refused.error_code == ErrorCode.sasl_authentication_failed
        assert wrong.transport.closed
        assert stage.node.services.authenticator.results == {("PLAIN", False): 1}
        assert await large.send(bytes(100_000)) is None
        assert large.transport.closed
        await asyncio.sleep(20)
        assert not slow.transport.closed
        await asyncio.sleep(20)
        assert slow.transport.closed

    run_with_sasl(play)


def test_requests_behind_an_authentication_wait_for_it() -> None:
    """A request pipelined behind SaslAuthenticate is not handled if the password is wrong."""

    async def play(stage: NodeHarness) -> None:
        client = SaslTestClient(stage)
        await client.ask(SASL_HANDSHAKE, 1, mechanism="PLAIN")
        metadata = encode_request_header(RequestHeader(METADATA, 1, 8, "c")) + encode_request(METADATA, 1, {"topics": None})
        both = encode_request_header(RequestHeader(SASL_AUTHENTICATE, 0, 7, "c"))
        both += encode_request(SASL_AUTHENTICATE, 0, {"auth_bytes": WRONG})
        client.connection.data_received(struct.pack(">i", len(both)) + both + struct.pack(">i", len(metadata)) + metadata)
        await asyncio.sleep(1)
        assert len(client.transport.answers) == 2
        assert client.transport.closed

    run_with_sasl(play)


@pytest.mark.parametrize(("message", "reply"), [(RIGHT, b""), (WRONG, None)])
def test_old_clients_send_their_messages_without_a_header(message: bytes, reply: bytes | None) -> None:
    """After SaslHandshake v0, SASL messages have no Kafka header, and a failure closes the connection (KIP-43)."""

    async def play(stage: NodeHarness) -> None:
        client = SaslTestClient(stage)
        await client.ask(SASL_HANDSHAKE, 0, mechanism="PLAIN")
        assert await client.send(message) == reply
        assert client.transport.closed is (reply is None)
        if reply is not None:
            assert (await client.ask(METADATA, 1, topics=None)).controller_id == 1

    run_with_sasl(play)


def test_a_session_ends_unless_the_client_authenticates_again() -> None:
    """A SASL session ends unless the client reauthenticates in time and as the same user (KIP-368)."""

    async def play(stage: NodeHarness) -> None:
        faithful, idle, traitor = (SaslTestClient(stage) for _ in range(3))
        for client in (faithful, idle, traitor):
            await client.log_in()
        await asyncio.sleep(40)
        assert (await faithful.log_in()).error_code == ErrorCode.none
        assert (await traitor.log_in(OTHER)).error_code == ErrorCode.sasl_authentication_failed
        assert traitor.transport.closed
        await asyncio.sleep(20)
        assert (await faithful.ask(METADATA, 1, topics=None)).controller_id == 1
        assert await idle.ask(METADATA, 1, topics=None) is None
        assert idle.transport.closed

    run_with_sasl(play)


def test_a_request_that_arrived_in_time_is_served_after_the_end_of_the_session():
    """A request that arrives before the session expires is served, even if a long fetch delays it past the expiry."""

    async def play(stage):
        await stage.ask(19, 7, {"topics": [{"name": "t", "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 1000})
        client = SaslTestClient(stage)
        await client.log_in()
        await asyncio.sleep(50)
        topics = [{"topic": "t", "partitions": [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}]}]
        assert await client.ask(1, 4, max_wait_ms=20_000, min_bytes=1, max_bytes=1000, topics=topics) is None
        assert await client.ask(METADATA, 1, topics=None) is None
        answered = len(client.transport.answers)
        await asyncio.sleep(20)
        assert (len(client.transport.answers), client.transport.closed) == (answered + 2, False)
        assert await client.ask(METADATA, 1, topics=None) is None
        assert client.transport.closed

    run_with_sasl(play)


def test_all_nodes_invent_the_same_salt_for_an_unknown_user() -> None:
    """All nodes send the same fake SCRAM salt for an unknown user, so comparing them cannot reveal which users exist."""

    async def play(stage: NodeHarness) -> None:
        node = stage.node
        other = Authenticator(node.config, LoopClock(), InlineWorker(), image=lambda: node.cluster.image)
        salts = set()
        for authenticator in (node.services.authenticator, other):
            session = SaslSession()
            authenticator.begin(session, "SCRAM-SHA-256", is_bare=False)
            salts.add(session.step(b"n,,n=nobody,r=x").reply.partition(b",")[2])
        assert len(salts) == 1

    run_with_sasl(play, delegation_token_secret="")


def test_deleting_a_user_ends_its_sessions() -> None:
    """Deleting a user closes its connections. A password change does not, since clients adopt it gradually."""

    async def play(stage: NodeHarness) -> None:
        client = SaslTestClient(stage)
        await client.log_in()
        changed = {"name": "alice", "mechanism": 1, "iterations": 4096, "salt": b"t", "salted_password": bytes(32)}
        await stage.ask(ALTER_CREDENTIALS, 0, {"upsertions": [changed], "deletions": []})
        assert await client.ask(METADATA, 9, topics=[]) is not None
        await stage.ask(ALTER_CREDENTIALS, 0, {"upsertions": [], "deletions": [{"name": "alice", "mechanism": 1}]})
        assert not client.transport.is_closing()  # it could have been its own request
        await asyncio.sleep(1)
        assert client.transport.is_closing()  # without a further request: one could wait for records

    run_with_sasl(play)


def test_expiring_a_token_ends_its_sessions() -> None:
    """Expiring a delegation token immediately closes the connections that use it, since it may be stolen."""

    async def play(stage: NodeHarness) -> None:
        owner, worker = SaslTestClient(stage), SaslTestClient(stage)
        await owner.log_in()
        token = await owner.ask(CREATE_TOKEN, 3, renewers=[], max_lifetime_ms=-1)
        await worker.log_in(f"\0{token.token_id}\0{base64.b64encode(token.hmac).decode()}".encode())
        assert await worker.ask(METADATA, 9, topics=[]) is not None
        ended = await owner.ask(EXPIRE_TOKEN, 2, hmac=token.hmac, expiry_time_period_ms=-1)
        assert ended.error_code == ErrorCode.none
        assert worker.transport.is_closing()
        assert await owner.ask(METADATA, 9, topics=[]) is not None

    run_with_sasl(play)


def test_tokens_of_an_identity_provider_are_accepted(tmp_path: Path) -> None:
    """OAuth tokens are accepted, also after the provider rotates its keys, and the session ends with the token."""
    path = tmp_path / "keys.json"

    def provide() -> RSAKey:
        key = RSAKey.generate_key(2048, auto_kid=True)
        path.write_text(json.dumps(KeySet([key]).as_dict()))
        return key

    def message(key: RSAKey) -> bytes:
        claims = {"sub": "carol", "exp": LoopClock().wall_ms() // 1000 + 10}
        return f"n,,\x01auth=Bearer {jwt.encode({'alg': 'RS256', 'kid': key.kid}, claims, key)}\x01\x01".encode()

    async def log_in(stage: NodeHarness, key: RSAKey) -> Any:
        client = SaslTestClient(stage)
        await client.ask(SASL_HANDSHAKE, 1, mechanism="OAUTHBEARER")
        frame = encode_request_header(RequestHeader(SASL_AUTHENTICATE, 1, 7, "c"))
        await client.send(frame + encode_request(SASL_AUTHENTICATE, 1, {"auth_bytes": message(key)}))
        await asyncio.sleep(10)
        reply = client.transport.answers[-1]
        return client, decode_response(SASL_AUTHENTICATE, 1, reply, read_response_header(reply, SASL_AUTHENTICATE, 1)[1])

    async def play(stage: NodeHarness) -> None:
        for key in (old, None):
            client, accepted = await log_in(stage, key or provide())
            assert accepted.error_code == ErrorCode.none, accepted.error_message
            assert 30_000 < accepted.session_lifetime_ms <= 40_000  # with the tolerated difference of the clocks
            assert client.connection.client.principal == Principal("carol")
        _, refused = await log_in(stage, old)
        assert refused.error_code == ErrorCode.sasl_authentication_failed

    old = provide()
    run_with_sasl(play, sasl_mechanisms="PLAIN,OAUTHBEARER", oauth_keys=str(path))


@pytest.mark.slow
def test_fuzzed_frames_never_authenticate(caplog: pytest.LogCaptureFixture) -> None:
    """Fuzzed SASL frames never authenticate a client, and cause no internal error in the node."""
    rng = random.Random(5)

    def frame() -> bytes:
        key, version = rng.choice(
            [(SASL_HANDSHAKE, 0), (SASL_HANDSHAKE, 1), (SASL_AUTHENTICATE, 2), (API_VERSIONS, 3), (METADATA, 9)]
        )
        message = rng.choice([WRONG, b"n,,n=alice,r=x", b"c=biws,r=x,p=AAAA", rng.randbytes(9)])
        fields: dict[str, Any] = {"mechanism": rng.choice(["PLAIN", "SCRAM-SHA-256", ""])} if key == SASL_HANDSHAKE else {}
        if key == SASL_AUTHENTICATE:
            fields = {"auth_bytes": message}
        whole = bytearray(encode_request_header(RequestHeader(key, version, 7, "c")) + encode_request(key, version, fields))
        if rng.random() < 0.3:
            whole[rng.randrange(len(whole))] = rng.randrange(256)
        return rng.choice([bytes(whole)] * 4 + [message])

    async def play(stage: NodeHarness) -> None:
        for _ in range(300):
            client = SaslTestClient(stage)
            while not client.transport.closed and rng.random() < 0.9:
                data = b"".join(struct.pack(">i", len(one)) + one for one in (frame() for _ in range(rng.choice([1, 1, 3]))))
                client.connection.data_received(data)
                await asyncio.sleep(1)
            assert client.connection.client.principal == ANONYMOUS
        assert sum(stage.node.services.authenticator.results.values()) > 30
        assert all(is_right is False for _, is_right in stage.node.services.authenticator.results)

    run_with_sasl(play)
    assert "a bug" not in caplog.text


@pytest.mark.parametrize(
    ("message", "is_accepted"),
    [(b"\0carol\0a:b ", True), (b"\0dave\0d", True), (b"\0carol\0a:b", False), (b"\0nobody\0x", False), (RIGHT, False)],
)
def test_plain_accepts_only_the_configured_users_if_there_are_any(message, is_accepted):
    async def play(stage):
        client = SaslTestClient(stage)
        assert ((await client.log_in(message)).error_code == ErrorCode.none) == is_accepted
        assert (await client.ask(METADATA, 1, topics=None) is not None) == is_accepted

    run_with_sasl(play, sasl_plain_users="carol:a:b \nsasl_plaintext://dave:d")


def test_the_configured_user_of_one_listener_cannot_log_in_at_another():
    config = load_config(
        environment={},
        overrides={"node_id": "1", "cluster_id": "c", "data_dir": "/d", "voters": "1@127.0.0.1:1", "sasl_mechanisms": "PLAIN"}
        | {"kafka_listen": "A://127.0.0.1:2,B://127.0.0.1:3", "kafka_protocols": "A:SASL_PLAINTEXT,B:SASL_PLAINTEXT"}
        | {"sasl_plain_users": "A://admin:secret"},
    )
    session = SaslSession()
    Authenticator(config, LoopClock(), InlineWorker(), image=list).begin(session, "PLAIN", is_bare=False, listener="B")
    with pytest.raises(AuthenticationFailed):
        session.step(b"\0admin\0secret")
