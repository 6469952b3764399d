"""Authentication by a delegation token (KIP-48): SCRAM with the token's id as the name and its HMAC as the password."""

import hmac
from collections.abc import Mapping

from quorumlog.metadata.access.entries import DelegationToken, ScramMechanism

from ..principal import Principal
from ..tokens import hmac_of, is_valid, password_of
from .accounts import ITERATIONS, SALT_BYTES, Account, credential_of, salted
from .exchange import Authenticated


def account_of_token(
    tokens: Mapping[str, DelegationToken], secret: str, now_ms: int, token_id: str, mechanism: ScramMechanism
) -> Account | None:
    """Derive the SCRAM account of a delegation token, with which a client acts as the token's owner until it expires.

    Return None if the token is unknown or expired, or if `secret` is empty. The derivation takes milliseconds of CPU time.
    """
    token = tokens.get(token_id)
    if token is None or not secret or not is_valid(token, now_ms):
        return None
    salt = hmac.digest(secret.encode(), f"salt of {token_id}".encode(), "sha512")[:SALT_BYTES]
    salted_password = salted(mechanism, password_of(hmac_of(secret, token_id)), salt=salt, iterations=ITERATIONS)
    credential = credential_of(mechanism, salted_password, salt=salt, iterations=ITERATIONS)
    return Account(credential, Authenticated(Principal.parse(token.owner), min(token.expires_ms, token.max_ms), token_id))
