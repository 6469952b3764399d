"""Tests that SASL OAUTHBEARER accepts a token only if its signature and all its claims are valid."""

import base64
import hmac
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet, OctKey, RSAKey
from joserfc.jws import JWSRegistry

from quorumlog.security.principal import Principal
from quorumlog.security.sasl.exchange import Authenticated, AuthenticationFailed, UnknownKey
from quorumlog.security.sasl.oauthbearer import BearerExchange, public_keys, verify_jwt
from quorumlog.security.sasl.token_rules import TokenRules

NOW_S = 1_700_000_000
CLAIMS = {"iss": "https://id.example", "aud": ["logs", "other"], "sub": "alice", "exp": NOW_S + 60, "scope": "read write"}
RULES = TokenRules(issuer="https://id.example", audience="logs", scopes=("write",))
RSA, EC, STRANGER = (RSAKey.generate_key(2048), ECKey.generate_key("P-256"), RSAKey.generate_key(2048, auto_kid=True))
KEYS = public_keys(KeySet([RSA, EC]).as_dict())


def signed(key: Any = RSA, algorithm: str = "RS256", header: dict[str, Any] | None = None, **claims: Any) -> str:
    wanted = {name: value for name, value in {**CLAIMS, **claims}.items() if value is not None}
    registry = JWSRegistry(None, [algorithm], strict_check_header=False)
    return str(jwt.encode({"alg": algorithm, "kid": key.kid, **(header or {})}, wanted, key, registry=registry))


def encoded(part: bytes) -> str:
    return base64.urlsafe_b64encode(part).decode().rstrip("=")


def check(token: str, rules: TokenRules = RULES) -> Authenticated:
    return verify_jwt(token, KEYS, rules, now_ms=NOW_S * 1000)


def test_a_token_names_its_user_until_it_expires() -> None:
    """A token signed with any of the provider's keys authenticates its subject, allowing for 30 s of clock skew."""
    alice = Authenticated(Principal("alice"), expires_ms=(NOW_S + 60 + 30) * 1000)
    assert check(signed()) == check(signed(EC, "ES256", {"nonce": "of a provider"})) == alice
    assert check(signed(exp=NOW_S - 29, nbf=NOW_S + 29)).principal == Principal("alice")
    other = TokenRules(principal_claim="email", scope_claim="scp", scopes=("a",))
    assert check(signed(email="a@b", scp=["a", "b"], iss=None, aud=None), other).principal == Principal("a@b")


@pytest.mark.parametrize(
    "claims",
    [
        {"exp": NOW_S - 31}, {"exp": None}, {"exp": "tomorrow"}, {"exp": True}, {"nbf": NOW_S + 31},
        {"iss": "https://id.example/other"}, {"iss": None}, {"aud": "other"}, {"aud": None}, {"aud": []},
        {"scope": "read"}, {"scope": None}, {"scope": {"write": 1}}, {"sub": None}, {"sub": ""}, {"sub": 5},
        {"more": "x" * 40_000},
    ],
)  # fmt: skip
def test_each_claim_must_be_right(claims: dict[str, Any]) -> None:
    """A token is refused if it is oversized, or if any required claim is missing or wrong."""
    with pytest.raises(AuthenticationFailed):
        check(signed(**claims))


def test_only_the_provider_can_sign() -> None:
    """A token is refused if it is unsigned, altered, signed by another key, or HMAC-signed with the public key."""
    with pytest.raises(UnknownKey):
        check(signed(STRANGER))
    header, claims, signature = signed().split(".")
    with_secret = f"{encoded(json.dumps({'alg': 'HS256', 'kid': RSA.kid}).encode())}.{claims}"
    unsigned = encoded(b'{"alg":"none"}')
    forged = [
        signed(STRANGER, header={"kid": RSA.kid}),
        f"{unsigned}.{claims}.",
        f"{header}.{claims}.",
        f"{header}.{signed(sub='bob').split('.')[1]}.{signature}",
        f"{with_secret}.{encoded(hmac.digest(RSA.as_pem(private=False), with_secret.encode(), 'sha256'))}",
        signed(EC, "ES256", {"kid": RSA.kid}),
    ]
    for token in forged:
        with pytest.raises(AuthenticationFailed):
            check(token)


def test_shared_secrets_are_not_among_the_keys() -> None:
    """Loading a key set skips shared secrets, encryption keys and unknown key types, and fails if none is left."""
    usable = RSA.as_dict(private=False)
    others = [{"kty": "oct", "k": "c2VjcmV0"}, {"kty": "new"}, {"kty": "RSA"}, {**usable, "use": "enc"}, 7]
    assert len(public_keys({"keys": [*others, usable]}).keys) == 1
    documents: list[Any] = [{"keys": others}, {"keys": 5}, {}, []]
    for document in documents:
        with pytest.raises(ValueError, match="no public key"):
            public_keys(document)


def test_the_message_of_the_client_holds_the_token() -> None:
    """An OAUTHBEARER message may have extensions, and may give only the token's own user as authorization id."""
    for start, end in (("n,,", ""), ("n,a=alice,", "traceId=1\x01")):
        exchange = BearerExchange(KEYS, RULES, NOW_S * 1000)
        step = exchange.step(f"{start}\x01auth=Bearer {signed()}\x01{end}\x01".encode())
        assert step.authenticated is not None and exchange.user == "alice"
    other_user, other_scheme = f"n,a=bob,\x01auth=Bearer {signed()}\x01\x01", f"n,,\x01auth=Basic {signed()}\x01\x01"
    for text in (other_user, other_scheme, signed(), "", "n,,\x01\x01"):
        with pytest.raises(AuthenticationFailed):
            BearerExchange(KEYS, RULES, NOW_S * 1000).step(text.encode())


NAMES = st.sampled_from(["alg", "kid", "crit", "b64"])
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=4),
    max_leaves=6,
)
ODD = [b"[" * 3_000, b'{"alg":["RS256"]}', b'{"alg":"RS256","kid":["a"]}', b'{"alg":"ES256","b64":false,"crit":["b64"]}']
PIECES = st.binary(max_size=20) | JSON.map(lambda value: json.dumps(value).encode()) | st.sampled_from(ODD)


@given(st.lists(PIECES, max_size=5))
def test_hostile_tokens_only_fail(pieces: list[bytes]) -> None:
    """A token made of arbitrary parts raises AuthenticationFailed, and no other exception."""
    token = ".".join(map(encoded, pieces))
    with pytest.raises(AuthenticationFailed):
        check(token)


@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"aud": "account"}, "claim 'aud' is 'account'; expected 'logs'"),
        ({"iss": "https://id.example/"}, "claim 'iss' is 'https://id.example/'; expected 'https://id.example'"),
        ({"aud": None}, "no claim 'aud'"),
        ({"nbf": NOW_S + 99}, f"claim 'nbf' is {NOW_S + 99}; expected a Unix time that fits the node's time, {NOW_S}"),
        ({"iat": NOW_S + 99}, "claim 'iat' is"),
        ({"exp": NOW_S - 99}, f"has expired: 'exp' is {NOW_S - 99}"),
    ],
)
def test_a_refusal_names_the_claim(claims: dict[str, Any], reason: str) -> None:
    with pytest.raises(AuthenticationFailed, match=reason):
        check(signed(**claims))


def test_a_refusal_names_what_is_wrong_with_the_signature() -> None:
    for token, reason in (("opaque", "not a signed JWT"), (signed(STRANGER, header={"kid": RSA.kid}), "signature of the token")):
        with pytest.raises(AuthenticationFailed, match=reason):
            check(token)
    with pytest.raises(UnknownKey, match="no keys of the identity provider"):
        verify_jwt(signed(), KeySet([]), RULES, now_ms=0)


def test_each_public_key_algorithm_is_accepted_and_no_shared_secret() -> None:
    """A PS512 token is accepted, but an HS256 token is refused even if its secret is in the key set."""
    assert check(signed(algorithm="PS512")).principal == Principal("alice")
    secret = OctKey.generate_key(256, auto_kid=True)
    with pytest.raises(AuthenticationFailed, match="not signed with one of"):
        verify_jwt(signed(secret, "HS256"), KeySet([secret]), RULES, now_ms=NOW_S * 1000)


def test_the_message_needs_its_header_and_its_end_and_may_have_extensions_first() -> None:
    step = BearerExchange(KEYS, RULES, NOW_S * 1000).step(f"n,,\x01a=1\x01b=2\x01auth=Bearer  {signed()}\x01\x01".encode())
    assert (step.reply, step.authenticated.principal) == (b"", Principal("alice"))  # any other reply reports a failure
    for text in (f"p=tls-unique,,\x01auth=Bearer {signed()}\x01\x01", f"n,,\x01auth=Bearer {signed()}\x01a=1\x01b=2"):
        with pytest.raises(AuthenticationFailed, match="no bearer token"):
            BearerExchange(KEYS, RULES, NOW_S * 1000).step(text.encode())
