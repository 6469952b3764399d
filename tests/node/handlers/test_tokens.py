"""Tests of the delegation token handlers, and of which clients can see a token's HMAC."""

import inspect
from dataclasses import replace
from typing import Any

import pytest

from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.api import Call
from quorumlog.security.authorizer import AccessPolicy
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.complete import missing_fields
from tests.node.handlers.acls import acl_for, permit
from tests.node.handlers.stage import NodeHarness

CREATE, RENEW, EXPIRE, DESCRIBE = 38, 39, 40, 41
LISTENER = "SASL_PLAINTEXT"


def client(name: str, token_id: str | None = None) -> Client:
    return Client("10.0.0.1", LISTENER, Principal(name), token_id)


async def ask(stage: NodeHarness, asker: Client, key: int, **body: Any) -> Any:
    version = API_TABLE[key].versions[-1]
    message = decode_request(key, version, encode_request(key, version, body))
    answer = API_TABLE[key].handle(stage.node.services, Call(version, message, None, asker))
    found = await answer if inspect.isawaitable(answer) else answer
    assert missing_fields(key, version, found) == []
    return found


async def with_tokens() -> NodeHarness:
    stage = NodeHarness()
    await stage.start()
    services = stage.node.services
    services.config = replace(services.config, kafka_listen=f"{LISTENER}://127.0.0.1:9092", delegation_token_secret="s" * 32)
    services.authorizer.policy = AccessPolicy(is_enforced=True, super_users=frozenset({"User:admin"}))
    return stage


def test_a_token_is_created_described_renewed_and_expired() -> None:
    """A token's owner and renewer can see and manage it, while an administrator sees it without its HMAC."""

    async def main() -> None:
        stage = await with_tokens()
        renewers = [{"principal_type": "User", "principal_name": "bob"}]
        made = await ask(stage, client("alice"), CREATE, renewers=renewers, max_lifetime_ms=-1)
        assert made["error_code"] == ErrorCode.none and made["principal_name"] == "alice"
        for name, codes in {"alice": [made["hmac"]], "bob": [made["hmac"]], "admin": [b""], "eve": []}.items():
            seen = await ask(stage, client(name), DESCRIBE, owners=None)
            assert [one["hmac"] for one in seen["tokens"]] == codes, name
        assert (await ask(stage, client("alice"), DESCRIBE, owners=[]))["tokens"] == []
        renewed = await ask(stage, client("bob"), RENEW, hmac=made["hmac"], renew_period_ms=1_000)
        assert renewed["error_code"] == ErrorCode.none and renewed["expiry_timestamp_ms"] < made["expiry_timestamp_ms"]
        stolen = await ask(stage, client("eve"), EXPIRE, hmac=made["hmac"], expiry_time_period_ms=-1)
        assert stolen["error_code"] == ErrorCode.delegation_token_owner_mismatch
        ended = await ask(stage, client("alice"), EXPIRE, hmac=made["hmac"], expiry_time_period_ms=-1)
        assert ended["error_code"] == ErrorCode.none and not stage.node.cluster.image.access.tokens
        await stage.node.stop()

    run(main())


def test_token_creation_needs_a_secret_a_login_and_permission() -> None:
    """Token creation needs a configured secret, a login other than by token, and permission for any other owner."""

    async def main() -> None:
        stage = await with_tokens()
        codes = {
            "token": (await ask(stage, client("alice", "t"), CREATE))["error_code"],
            "open": (await ask(stage, Client("10.0.0.1", "PLAINTEXT", Principal("alice")), CREATE))["error_code"],
            "other": (await ask(stage, client("alice"), CREATE, owner_principal_type="User", owner_principal_name="x"))[
                "error_code"
            ],
            "admin": (await ask(stage, client("admin"), CREATE, owner_principal_type="User", owner_principal_name="x"))[
                "error_code"
            ],
        }
        stage.node.services.config = replace(stage.node.services.config, delegation_token_secret="")
        codes["secret"] = (await ask(stage, client("alice"), CREATE))["error_code"]
        assert codes == {
            "token": ErrorCode.delegation_token_request_not_allowed,
            "open": ErrorCode.delegation_token_request_not_allowed,
            "other": ErrorCode.delegation_token_authorization_failed,
            "admin": ErrorCode.none,
            "secret": ErrorCode.delegation_token_auth_disabled,
        }
        await stage.node.stop()

    run(main())


def test_the_permission_to_create_tokens_applies_only_to_the_user_that_it_names() -> None:
    """CREATE_TOKENS lets a client create tokens only for the user named in the ACL, besides its own tokens."""

    async def main() -> None:
        stage = await with_tokens()
        for named, allowed in (("bob", ["alice", "bob"]), ("alice", ["alice"])):
            permit(stage, [acl_for(Operation.CREATE_TOKENS, ResourceType.USER, f"User:{named}")])
            for owner in ("alice", "bob", "admin"):
                made = await ask(stage, client("alice"), CREATE, owner_principal_type="User", owner_principal_name=owner)
                if owner in allowed:
                    assert (made["principal_name"], made["token_requester_principal_name"]) == (owner, "alice")
                else:
                    assert made["error_code"] == ErrorCode.delegation_token_authorization_failed
        await stage.node.stop()

    run(main())


def test_a_token_is_shown_to_a_client_that_may_describe_it_or_the_tokens_of_its_owner() -> None:
    """A describe permission shows a token without its HMAC, while the token's requester also sees the HMAC."""

    async def main() -> None:
        stage = await with_tokens()
        made = await ask(stage, client("admin"), CREATE, owner_principal_type="User", owner_principal_name="urn:bob")
        for operation, resource_type, name, codes in (
            (Operation.DESCRIBE, ResourceType.DELEGATION_TOKEN, made["token_id"], [b""]),
            (Operation.DESCRIBE, ResourceType.DELEGATION_TOKEN, "another", []),
            (Operation.DESCRIBE_TOKENS, ResourceType.USER, "User:urn:bob", [b""]),
            (Operation.DESCRIBE_TOKENS, ResourceType.USER, "User:admin", []),
        ):
            permit(stage, [acl_for(operation, resource_type, name)])
            assert [token["hmac"] for token in (await ask(stage, client("alice"), DESCRIBE, owners=None))["tokens"]] == codes
        [token] = (await ask(stage, client("admin"), DESCRIBE, owners=None))["tokens"]
        assert (token["hmac"], token["principal_name"], token["token_requester_principal_name"]) == (
            made["hmac"],
            "urn:bob",
            "admin",
        )
        ending = await ask(stage, client("admin"), EXPIRE, hmac=made["hmac"], expiry_time_period_ms=1_000)
        assert ending["expiry_timestamp_ms"] == pytest.approx(made["issue_timestamp_ms"] + 1_000, abs=500)
        await stage.node.stop()

    run(main())


def test_an_anonymous_client_gets_no_token_on_a_listener_with_logins() -> None:
    async def main() -> None:
        stage = await with_tokens()
        made = await ask(stage, Client("10.0.0.1", LISTENER), CREATE)
        assert made["error_code"] == ErrorCode.delegation_token_request_not_allowed
        await stage.node.stop()

    run(main())
