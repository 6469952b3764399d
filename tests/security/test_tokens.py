"""Tests of the creation, renewal, expiry and HMAC verification of delegation tokens."""

from dataclasses import replace
from functools import partial

import pytest

from quorumlog.metadata.access.entries import DelegationToken
from quorumlog.security.tokens import (
    RENEWERS_MAX,
    TokenLifetimes,
    expired,
    expiring,
    find,
    hmac_of,
    new_token,
    new_token_id,
    renewed,
    token_id_of,
)
from quorumlog.wire.errors import ClusterError, ErrorCode

SECRET = "s" * 32
LIMITS = TokenLifetimes(total_ms=1_000, renewal_ms=100)
TOKEN = DelegationToken("User:alice", "User:alice", ("User:bob",), issued_ms=0, expires_ms=100, max_ms=1_000)


def refused(code: ErrorCode) -> pytest.RaisesExc[ClusterError]:
    return pytest.raises(ClusterError, check=lambda error: error.code is code)


def test_only_the_secret_makes_a_valid_hmac() -> None:
    """A delegation token is found by its exact HMAC, but not by an altered HMAC or one from another secret."""
    token_id = token_id_of(b"\xff" * 16)
    code = hmac_of(SECRET, token_id)
    assert find({token_id: TOKEN}, SECRET, code) == (token_id, TOKEN)
    for wrong in (b"", code[:-1], code + b"x", code[:-1] + bytes([code[-1] ^ 1]), hmac_of("t" * 32, token_id)):
        with refused(ErrorCode.delegation_token_not_found):
            find({token_id: TOKEN}, SECRET, wrong)


@pytest.mark.parametrize(
    ("lifetime_ms", "ends"),
    [(-1, (100, 1_000)), (0, (100, 1_000)), (1, (1, 1)), (500, (100, 500)), (50, (50, 50)), (5_000, (100, 1_000))],
)
def test_a_requested_lifetime_can_only_shorten_a_token(lifetime_ms: int, ends: tuple[int, int]) -> None:
    """A requested lifetime can shorten a delegation token's life, but cannot exceed the node's limits."""
    token = new_token(owner="User:a", requester="User:a", renewers=(), lifetime_ms=lifetime_ms, limits=LIMITS, now_ms=0)
    assert (token.expires_ms, token.max_ms) == ends


def test_only_users_have_tokens() -> None:
    """A token renewer must be a named `User` principal, as in Kafka."""
    for renewer in ("Group:g", "User:"):
        with refused(ErrorCode.invalid_principal_type):
            new_token(owner="User:a", requester="User:a", renewers=(renewer,), lifetime_ms=0, limits=LIMITS, now_ms=0)


def test_the_owner_or_a_renewer_can_renew_an_unexpired_token() -> None:
    """The owner or a renewer can extend an unexpired token, up to its maximum lifetime."""
    assert renewed(TOKEN, by="User:bob", period_ms=50, limits=LIMITS, now_ms=90).expires_ms == 140
    late = replace(TOKEN, expires_ms=990)
    assert renewed(late, by="User:alice", period_ms=-1, limits=LIMITS, now_ms=980).expires_ms == 1_000
    with refused(ErrorCode.delegation_token_owner_mismatch):
        renewed(TOKEN, by="User:eve", period_ms=50, limits=LIMITS, now_ms=90)
    with refused(ErrorCode.delegation_token_expired):
        renewed(TOKEN, by="User:alice", period_ms=50, limits=LIMITS, now_ms=100)


def test_the_owner_can_expire_a_token_early() -> None:
    """The owner can expire a token at once or after a period, but an unrelated user cannot."""
    assert expiring(TOKEN, by="User:alice", period_ms=-1, now_ms=500) is None
    assert expiring(TOKEN, by="User:alice", period_ms=5, now_ms=10) == replace(TOKEN, expires_ms=15)
    with refused(ErrorCode.delegation_token_owner_mismatch):
        expiring(TOKEN, by="User:eve", period_ms=-1, now_ms=10)


def test_expired_tokens_are_found() -> None:
    """`expired` returns the ids of the expired tokens in sorted order, so that all nodes agree."""
    assert expired({"b": TOKEN, "a": TOKEN, "c": replace(TOKEN, expires_ms=101)}, 100) == ["a", "b"]


def test_no_new_id_looks_like_an_option():
    assert all(new_token_id(bytes([first]) * 16)[0].isalpha() for first in range(256))


def test_a_period_of_zero_renews_for_the_longest_time_but_expires_now() -> None:
    ends = [renewed(TOKEN, by="User:bob", period_ms=period_ms, limits=LIMITS, now_ms=10).expires_ms for period_ms in (0, 1, 500)]
    assert ends == [110, 11, 110]
    assert expiring(TOKEN, by="User:alice", period_ms=0, now_ms=10) == replace(TOKEN, expires_ms=10)


def test_the_number_of_renewers_is_limited() -> None:
    create = partial(new_token, owner="User:urn:a", requester="User:a", lifetime_ms=0, limits=LIMITS, now_ms=0)
    create(renewers=("User:b",) * RENEWERS_MAX)
    with refused(ErrorCode.policy_violation):
        create(renewers=("User:b",) * (RENEWERS_MAX + 1))
