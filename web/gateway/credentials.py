"""The header Authorization: a user with a password (RFC 7617), or a bearer token (RFC 6750), which the cluster verifies."""

import base64
import json
import re
import time
from dataclasses import dataclass, field

from quorumlog.admin.settings.oauth import BearerToken
from quorumlog.security.basic import user_and_password

from .failures import GatewayError, GatewayErrorCode

JWT = re.compile(r"[\w-]+\.([\w-]+)\.[\w-]+", re.ASCII)
LIFETIME_S_MAX = 365 * 86_400  # librdkafka counts microseconds in 64 bits


@dataclass(frozen=True, slots=True)
class CallerCredentials:
    """A user name and its password. Without a password, they represent all verified tokens of the user."""

    user: str
    password: str | None = field(default=None, repr=False)


def read_authorization(header: str) -> CallerCredentials | BearerToken:
    """Parse an Authorization header into Basic credentials or a bearer token. Raises GatewayError."""
    scheme, _, encoded = header.partition(" ")
    if scheme.lower() == "bearer":
        return _token(encoded.strip())
    try:
        user, password = user_and_password(encoded)
    except ValueError:
        user = password = ""
    if scheme.lower() != "basic" or not user or not password or "\0" in user + password:
        raise GatewayError(
            GatewayErrorCode.LOGIN, "send your user and password for the cluster as HTTP Basic authentication, or a bearer token"
        )
    return CallerCredentials(user, password)


def _token(text: str) -> BearerToken:
    """Read the expiry of a JWT, without verifying its signature. Raises GatewayError if it is malformed or expired."""
    claims = match[1] if (match := JWT.fullmatch(text)) else ""
    try:
        expires_at = float(json.loads(base64.urlsafe_b64decode(claims + "=="))["exp"])
    except ValueError, KeyError, TypeError, OverflowError, RecursionError:
        raise GatewayError(GatewayErrorCode.LOGIN, "the bearer token is not a signed JWT with the claim 'exp'") from None
    check_unexpired(token := BearerToken(text, min(expires_at, time.time() + LIFETIME_S_MAX)))
    return token


def check_unexpired(token: BearerToken) -> None:
    if not time.time() < token.expires_at:
        raise GatewayError(GatewayErrorCode.LOGIN, "the bearer token has expired")
