"""PLAIN (RFC 4616): the client sends its password.

client   [authorization id] NUL user name NUL password
server   an empty reply
"""

import hashlib
import hmac
from collections.abc import Mapping
from dataclasses import dataclass, field

from ..principal import Principal
from .accounts import Accounts
from .exchange import Authenticated, AuthenticationFailed, SaslStep, check_authorization_id, text_of

WRONG_LOGIN = "wrong user name or password"


@dataclass(slots=True)
class PlainExchange:
    """The server's side of one PLAIN authentication, which checks the password against the user's SCRAM credentials.

    A user may have one SCRAM credential or both. `Accounts.with_password` decides which of them count.
    """

    accounts: Accounts
    user: str = ""

    def step(self, message: bytes) -> SaslStep:
        authorization_id, self.user, password = _parse(message)
        check_authorization_id(authorization_id, self.user)
        account = self.accounts.with_password(self.user, password)
        if account is None:
            raise AuthenticationFailed(WRONG_LOGIN)
        return SaslStep(b"", account.authenticated)


@dataclass(slots=True)
class ConfiguredPlainExchange:
    """The server's side of one PLAIN authentication, which checks the password against those of the node's configuration."""

    passwords: Mapping[str, str] = field(repr=False)  # by user name
    user: str = ""

    def step(self, message: bytes) -> SaslStep:
        authorization_id, self.user, password = _parse(message)
        check_authorization_id(authorization_id, self.user)
        # Digests have one length, so the time reveals neither the length of the password nor whether the user exists.
        is_equal = hmac.compare_digest(_digest(password), _digest(self.passwords.get(self.user, "")))
        if not is_equal or self.user not in self.passwords:
            raise AuthenticationFailed(WRONG_LOGIN)
        return SaslStep(b"", Authenticated(Principal(self.user)))


def _parse(message: bytes) -> tuple[str, str, str]:
    """Return the authorization id, the user name and the password. Raises AuthenticationFailed."""
    parts = text_of(message).split("\0")
    if len(parts) != 3 or not parts[1] or not parts[2]:
        raise AuthenticationFailed("the message is not an authorization id, a user name and a password")
    return parts[0], parts[1], parts[2]


def _digest(password: str) -> bytes:
    return hashlib.sha256(password.encode(errors="surrogateescape")).digest()
