"""Delegation tokens (KIP-48): credentials that a user creates for its workers, and that expire.

    token id    the name with which a worker authenticates by SCRAM: 16 random bytes, in base64
    HMAC        the password, in base64: the 16 bytes, and 48 of HMAC-SHA512(secret, token id)

The cluster keeps no HMAC: each node derives it from the secret, which is in the configuration of all nodes.
"""

import base64
import hmac
from collections.abc import Mapping
from dataclasses import replace

from quorumlog.metadata.access.entries import DelegationToken
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.values import Value

from .principal import USER

ID_BYTES, SIGNATURE_BYTES = 16, 48
RENEWERS_MAX = 100
SECRET_LENGTH_MIN = 32  # the owner of one token could brute-force a shorter secret, and forge the tokens of others


class TokenLifetimes(Value, frozen=True):
    """The upper limits on the lifetime of a delegation token, in milliseconds."""

    total_ms: int  # total lifetime, however often the token is renewed
    renewal_ms: int  # time from its creation or last renewal until it expires


def new_token_id(random: bytes) -> str:
    """Make a token id from 16 random bytes. It begins with a letter, because a command line would take a dash for an option."""
    return token_id_of(bytes([random[0] & 0x7F]) + random[1:])


def token_id_of(identity: bytes) -> str:
    """Encode the 16 bytes of a token's identity as its id, in URL-safe base64 without padding."""
    assert len(identity) == ID_BYTES, identity
    return base64.urlsafe_b64encode(identity).decode().rstrip("=")


def hmac_of(secret: str, token_id: str) -> bytes:
    """Derive a token's HMAC from the cluster's secret. A client that has the HMAC can authenticate as the token's owner."""
    identity = base64.urlsafe_b64decode(token_id + "==")
    return identity + hmac.digest(secret.encode(), token_id.encode(), "sha512")[:SIGNATURE_BYTES]


def find(tokens: Mapping[str, DelegationToken], secret: str, code: bytes) -> tuple[str, DelegationToken]:
    """Return the id and the token whose HMAC is `code`. Raise DELEGATION_TOKEN_NOT_FOUND if there is none."""
    token_id = token_id_of(code[:ID_BYTES]) if len(code) == ID_BYTES + SIGNATURE_BYTES else ""
    if token_id not in tokens or not hmac.compare_digest(hmac_of(secret, token_id), code):
        raise ClusterError(ErrorCode.delegation_token_not_found, "there is no delegation token with this HMAC")
    return token_id, tokens[token_id]


def password_of(code: bytes) -> str:
    """Encode a token's HMAC in base64, as the password for SCRAM."""
    return base64.b64encode(code).decode()


def may_manage_token(token: DelegationToken, principal: str) -> bool:
    """Return whether the principal is the token's owner, requester or a renewer.

    These may renew and expire the token, and read its HMAC.
    """
    return principal in (token.owner, token.requester, *token.renewers)


def is_valid(token: DelegationToken, now_ms: int) -> bool:
    return now_ms < min(token.expires_ms, token.max_ms)


def expired(tokens: Mapping[str, DelegationToken], now_ms: int) -> list[str]:
    """Return the sorted ids of the tokens that have expired."""
    return sorted(token_id for token_id, token in tokens.items() if not is_valid(token, now_ms))


def new_token(
    *, owner: str, requester: str, renewers: tuple[str, ...], lifetime_ms: int, limits: TokenLifetimes, now_ms: int
) -> DelegationToken:
    """Create a delegation token whose lifetime is capped by `limits`. A `lifetime_ms` of 0 or less means the maximum.

    Raise INVALID_PRINCIPAL_TYPE if the owner or a renewer is not a user, and POLICY_VIOLATION for too many renewers.
    """
    if len(renewers) > RENEWERS_MAX:
        raise ClusterError(
            ErrorCode.policy_violation, f"the token has {len(renewers)} renewers; at most {RENEWERS_MAX} are allowed"
        )
    for principal in (owner, *renewers):
        kind, _, name = principal.partition(":")
        if kind != USER or not name:
            raise ClusterError(ErrorCode.invalid_principal_type, f"{principal!r} is no user")
    max_ms = now_ms + (min(lifetime_ms, limits.total_ms) if lifetime_ms > 0 else limits.total_ms)
    return DelegationToken(owner, requester, renewers, now_ms, min(max_ms, now_ms + limits.renewal_ms), max_ms)


def renewed(token: DelegationToken, *, by: str, period_ms: int, limits: TokenLifetimes, now_ms: int) -> DelegationToken:
    """Return a copy of the token that expires `period_ms` from now, within its limits. 0 or less means the longest period.

    Raise ClusterError if the principal `by` may not renew the token, or if it has expired.
    """
    _check_change(token, by, now_ms)
    period_ms = min(period_ms, limits.renewal_ms) if period_ms > 0 else limits.renewal_ms
    return replace(token, expires_ms=min(token.max_ms, now_ms + period_ms))


def expiring(token: DelegationToken, *, by: str, period_ms: int, now_ms: int) -> DelegationToken | None:
    """Return a copy of the token that expires `period_ms` from now, at the latest at the end of its maximum lifetime.

    Return None for a negative period: the token ends now. Raise ClusterError if the principal `by` may not change the token, or
    if the period is not negative and the token has expired.
    """
    if period_ms < 0 and may_manage_token(token, by):
        return None
    _check_change(token, by, now_ms)
    return replace(token, expires_ms=min(token.max_ms, now_ms + period_ms))


def _check_change(token: DelegationToken, principal: str, now_ms: int) -> None:
    """Raise ClusterError if the principal may not renew or expire the token, or if the token has expired."""
    if not may_manage_token(token, principal):
        raise ClusterError(
            ErrorCode.delegation_token_owner_mismatch, f"{principal} neither owns nor renews this delegation token"
        )
    if not is_valid(token, now_ms):
        raise ClusterError(ErrorCode.delegation_token_expired, "the delegation token has expired")
