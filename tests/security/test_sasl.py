"""Tests of SASL SCRAM and PLAIN with the RFC's test vectors, aiokafka's client, and hostile messages."""

import base64
import hashlib
import hmac
from dataclasses import replace
from functools import partial

import pytest
from aiokafka.conn import ScramAuthenticator
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.access.entries import DelegationToken, ScramCredential, ScramMechanism
from quorumlog.security.principal import Principal
from quorumlog.security.sasl.accounts import Accounts, credential_of, parameters_of, salted
from quorumlog.security.sasl.exchange import Authenticated, AuthenticationFailed
from quorumlog.security.sasl.plain import PlainExchange
from quorumlog.security.sasl.scram import ScramExchange
from quorumlog.security.sasl.session import SaslSession
from quorumlog.security.sasl.tokens import account_of_token
from quorumlog.security.tokens import hmac_of, password_of, token_id_of

SHA_256, SHA_512 = ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512
MECHANISMS = pytest.mark.parametrize("mechanism", list(ScramMechanism))
SALT, ITERATIONS = b"pepper and salt", 16  # few, for the sake of time


def credential(mechanism: ScramMechanism, password: str, salt: bytes = SALT, iterations: int = ITERATIONS) -> ScramCredential:
    salted_password = salted(mechanism, password, salt=salt, iterations=iterations)
    return credential_of(mechanism, salted_password, salt=salt, iterations=iterations)


def accounts(*users: tuple[str, ScramMechanism, str]) -> Accounts:
    credentials = {(name, mechanism): credential(mechanism, password) for name, mechanism, password in users}
    return Accounts(credentials, b"secret", parameters=parameters_of(credentials))


def log_in(exchange: ScramExchange, name: str, password: str, extension: str = "") -> Authenticated | None:
    """Complete a SCRAM exchange with aiokafka's client, which also verifies the server, and return the result."""
    client = ScramAuthenticator(
        loop=None, sasl_plain_username=name, sasl_plain_password=password, sasl_mechanism=exchange.mechanism.sasl_name
    )
    first = client.first_message() + extension
    client._auth_message += extension
    client.process_server_first_message(exchange.step(first.encode()).reply.decode())
    step = exchange.step(client.final_message().encode())
    client.process_server_final_message(step.reply.decode())
    return step.authenticated


def test_scram_answers_as_the_rfc_says() -> None:
    """The SCRAM server reproduces the example exchange of RFC 7677, section 3, byte for byte."""
    salt = base64.b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
    users = Accounts({("user", SHA_256): credential(SHA_256, "pencil", salt, 4096)}, b"secret")
    exchange = ScramExchange(SHA_256, users, nonce="%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
    first = exchange.step(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO")
    assert first.reply == b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    last = exchange.step(
        b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    )
    assert last.reply == b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
    assert last.authenticated == Authenticated(Principal("user"), mechanism=SHA_256)


@MECHANISMS
def test_a_client_logs_in_with_its_password_only(mechanism: ScramMechanism) -> None:
    """SCRAM accepts the right password, and gives the same error for a wrong password and an unknown user."""
    users = accounts(("a=b,c", mechanism, "right"))
    assert log_in(ScramExchange(mechanism, users, "n"), "a=b,c", "right") == Authenticated(
        Principal("a=b,c"), mechanism=mechanism
    )
    refusals = set()
    for name, password in (("a=b,c", "wrong"), ("nobody", "right")):
        with pytest.raises(AuthenticationFailed) as caught:
            log_in(ScramExchange(mechanism, users, "n"), name, password)
        refusals.add(str(caught.value))
    assert len(refusals) == 1


@pytest.mark.parametrize(("nonce", "is_right"), [("clientclientserver", True), ("client", False), ("otherclientserver", False)])
def test_scram_tolerates_a_doubled_client_nonce(nonce: str, is_right: bool) -> None:
    """SCRAM accepts a final nonce with the client's part doubled, as librdkafka before 2.6.1 sends it.

    Other mismatching nonces are refused.
    """
    exchange = ScramExchange(SHA_256, accounts(("user", SHA_256, "right")), nonce="server")
    first = exchange.step(b"n,,n=user,r=client").reply
    last = f"c=biws,r={nonce}".encode()
    key = hmac.digest(salted(SHA_256, "right", salt=SALT, iterations=ITERATIONS), b"Client Key", "sha256")
    signature = hmac.digest(hashlib.sha256(key).digest(), b",".join((b"n=user,r=client", first, last)), "sha256")
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))
    if is_right:
        assert exchange.step(last + b",p=" + proof).authenticated == Authenticated(Principal("user"), mechanism=SHA_256)
    else:
        with pytest.raises(AuthenticationFailed):
            exchange.step(last + b",p=" + proof)


def test_a_delegation_token_works_without_the_tokenauth_extension() -> None:
    """A delegation token works with SCRAM and PLAIN without `tokenauth=true`, which librdkafka cannot send."""
    token_id, secret = token_id_of(bytes(16)), "s" * 32
    tokens = {token_id: DelegationToken("User:alice", "User:alice", (), issued_ms=0, expires_ms=7, max_ms=9)}
    users, password = Accounts({}, b"s", partial(account_of_token, tokens, secret, 6)), password_of(hmac_of(secret, token_id))
    owner = Authenticated(Principal("alice"), expires_ms=7, token_id=token_id)
    assert log_in(ScramExchange(SHA_512, users, "n"), token_id, password) == owner
    assert PlainExchange(users).step(f"\0{token_id}\0{password}".encode()).authenticated == owner


def test_a_token_is_verified_by_its_own_credential() -> None:
    """With `tokenauth=true`, the user name is a token id, and logs in as the token's owner until expiry (KIP-48)."""
    token_id, secret = token_id_of(bytes(16)), "s" * 32
    tokens = {token_id: DelegationToken("User:alice", "User:alice", (), issued_ms=0, expires_ms=7, max_ms=9)}
    password = password_of(hmac_of(secret, token_id))

    def exchange(now_ms: int) -> ScramExchange:
        account_of = partial(account_of_token, tokens, secret, now_ms)
        return ScramExchange(SHA_256, Accounts({(token_id, SHA_256): credential(SHA_256, "a user's")}, b"s", account_of), "n")

    owner = Authenticated(Principal("alice"), expires_ms=7, token_id=token_id)
    assert log_in(exchange(6), token_id, password, ",tokenauth=true") == owner
    assert log_in(exchange(6), token_id, "a user's") == Authenticated(Principal(token_id), mechanism=SHA_256)
    for now_ms, wrong in ((7, password), (6, "a user's")):
        with pytest.raises(AuthenticationFailed):
            log_in(exchange(now_ms), token_id, wrong, ",tokenauth=true")


def test_an_unknown_user_has_a_salt_like_everybody() -> None:
    """An unknown user gets a stable, distinct fake salt with a real user's length and iteration count."""
    users = accounts(("alice", SHA_256, "right"))
    alice, bob, carol = (users.of_user(name, SHA_256).credential for name in ("alice", "bob", "carol"))
    assert bob == users.of_user("bob", SHA_256).credential
    assert len({alice.salt, bob.salt, carol.salt}) == 3
    assert len(alice.salt) == len(bob.salt)
    assert alice.iterations == bob.iterations


@MECHANISMS
def test_no_user_has_a_salt_length_or_iterations_that_unknown_users_lack(mechanism: ScramMechanism) -> None:
    """The fake credentials of unknown users cover every salt length and iteration count that real users have.

    These parameters differ between mechanisms, and between the tools that create users.
    """
    credentials = {
        ("admin", SHA_256): credential(SHA_256, "a", bytes(32), 16),
        ("alice", SHA_256): credential(SHA_256, "b", bytes(25), 32),
        ("alice", SHA_512): credential(SHA_512, "b", bytes(25), 64),
    }
    users = Accounts(credentials, b"secret", parameters=parameters_of(credentials))
    dummies = [users.of_user(f"unknown-{number}", mechanism).credential for number in range(50)]
    real = [stored for (_, stored_mechanism), stored in credentials.items() if stored_mechanism is mechanism]
    assert {(len(dummy.salt), dummy.iterations) for dummy in dummies} == {(len(user.salt), user.iterations) for user in real}


@pytest.mark.parametrize(
    ("message", "is_right"),
    [
        (b"\0alice\0right", True),
        (b"alice\0alice\0right", True),
        (b"\0bob\0other", True),
        (b"bob\0alice\0right", False),
        (b"\0alice\0other", False),
        (b"\0carol\0right", False),
        (b"\0alice\0", False),
        (b"\0\0right", False),
        (b"alice\0right", False),
        (b"\0alice\0right\0", False),
        (b"\0alice\0\xff", False),
    ],
)
def test_plain_takes_the_password_of_any_credential(message: bytes, is_right: bool) -> None:
    """PLAIN checks the password against a SCRAM credential of either mechanism, and refuses impersonation."""
    exchange = PlainExchange(accounts(("alice", SHA_256, "right"), ("bob", SHA_512, "other")))
    if is_right:
        assert exchange.step(message).authenticated is not None
    else:
        with pytest.raises(AuthenticationFailed):
            exchange.step(message)


def test_a_verified_password_is_not_hashed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """PLAIN caches a verified password, and hashes again only for a failed login or a changed credential."""
    users = accounts(("alice", SHA_512, "right"))
    PlainExchange(users).step(b"\0alice\0right")
    hashed: list[str] = []
    monkeypatch.setattr("quorumlog.security.sasl.accounts.is_password_of", lambda *seen: hashed.append(seen[2]))
    assert PlainExchange(users).step(b"\0alice\0right").authenticated is not None and hashed == []
    changed = replace(users, credentials=accounts(("alice", SHA_512, "other")).credentials)
    for known, message in ((users, b"\0alice\0wrong"), (users, b"\0bob\0right"), (changed, b"\0alice\0right")):
        with pytest.raises(AuthenticationFailed):
            PlainExchange(known).step(message)
    assert hashed == ["wrong", "wrong", "right", "right", "right", "right"]


PIECES = st.sampled_from(
    [b"n,,", b"y,,", b"p=tls-unique,,", b"n,a=bob,", b"n=alice", b"n=", b",", b"r=", b"r=abcn", b"m=1,", b"c=biws", b",p="]
)
HOSTILE = st.lists(PIECES | st.binary(max_size=8), max_size=8).map(b"".join)


@given(st.lists(HOSTILE, min_size=1, max_size=2))
def test_no_message_without_the_password_does_more_than_fail(messages: list[bytes]) -> None:
    """Arbitrary SCRAM messages never authenticate, and raise no exception other than AuthenticationFailed."""
    exchange = ScramExchange(SHA_256, accounts(("alice", SHA_256, "right")), "n")
    try:
        for message in messages:
            assert exchange.step(message).authenticated is None
    except AuthenticationFailed:
        pass


def test_a_password_of_a_mechanism_that_is_not_offered_counts_only_if_the_user_has_no_other() -> None:
    """A credential of a disabled SCRAM mechanism verifies a password only if the user has no other credential.

    Kafka's tools replace the credential of one mechanism, and leave the other with the old password.
    """
    held = {
        ("ann", SHA_256): credential(SHA_256, "old"),
        ("ann", SHA_512): credential(SHA_512, "new"),
        ("bob", SHA_256): credential(SHA_256, "only"),
    }
    users = Accounts(held, b"secret", offered=frozenset({SHA_512}))
    logins = (("ann", "old"), ("ann", "new"), ("bob", "only"))
    assert [users.with_password(*login) is not None for login in logins] == [False, True, True]


def test_a_scram_client_can_name_only_itself_as_the_authorization_id() -> None:
    users = accounts(("alice", SHA_256, "right"))
    ScramExchange(SHA_256, users, "n").step(b"n,a=alice,n=alice,r=c")
    with pytest.raises(AuthenticationFailed, match="authorization id"):
        ScramExchange(SHA_256, users, "n").step(b"n,a=bob,n=alice,r=c")


@pytest.mark.parametrize("last", [b"", b"c=eSws,r=cn,p=AAAA"], ids=["no message of SCRAM", "another header"])
def test_the_last_message_must_continue_the_first_one(last: bytes) -> None:
    exchange = ScramExchange(SHA_256, accounts(("alice", SHA_256, "right")), "n")
    exchange.step(b"n,,n=alice,r=c")
    with pytest.raises(AuthenticationFailed, match="does not continue"):
        exchange.step(last)


@pytest.mark.parametrize(
    ("expires_ms", "lifetime_max_ms", "lifetime_ms"),
    [(None, 0, 0), (None, 500, 500), (3_000, 0, 2_000), (3_000, 500, 500), (1_001, 500, 1)],
)
def test_a_session_ends_with_its_credential_or_at_the_limit_of_the_node(
    expires_ms: int | None, lifetime_max_ms: int, lifetime_ms: int
) -> None:
    """A SASL session ends at the earlier of the credential's expiry and the node's limit, where 0 means no limit."""
    session, alice = SaslSession(), Authenticated(Principal("alice"), expires_ms)
    assert session.complete(alice, now=5.0, wall_ms=1_000, lifetime_max_ms=lifetime_max_ms) == lifetime_ms
    assert session.ends_at == (5.0 + lifetime_ms / 1000 if lifetime_ms else float("inf"))


def test_a_credential_that_expires_now_begins_no_session() -> None:
    """A credential that expires exactly now is refused, because a lifetime of 0 would mean an unlimited session."""
    with pytest.raises(AuthenticationFailed, match="has expired"):
        SaslSession().complete(Authenticated(Principal("alice"), 1_000), now=5.0, wall_ms=1_000, lifetime_max_ms=0)


def test_a_node_without_a_secret_accepts_no_token() -> None:
    """With an empty secret, delegation tokens are refused, because their passwords would follow from their ids."""
    token_id = token_id_of(bytes(16))
    tokens = {token_id: DelegationToken("User:alice", "User:alice", (), issued_ms=0, expires_ms=7, max_ms=9)}
    assert account_of_token(tokens, "", 6, token_id, SHA_256) is None
