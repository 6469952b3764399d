"""Delegation tokens, credentials that expire (KIP-48): `Admin.tokens`."""

import base64
from collections.abc import Iterable
from dataclasses import dataclass, field

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.encoding import Body

from .errors import NotFound, Refused
from .suggest import unknown
from .transport import Transport

__all__ = ["Token", "Tokens"]

USER = "User"
LONGEST = NOW = -1  # in place of a period
MEANINGS = {
    ErrorCode.delegation_token_auth_disabled: "there are no delegation tokens: delegation_token_secret is not set on the nodes",
    ErrorCode.delegation_token_request_not_allowed: "tokens are for clients that authenticate as a user: see --command-config",
    ErrorCode.delegation_token_authorization_failed: "creating tokens of another user needs the permission CREATE_TOKENS for it",
    ErrorCode.delegation_token_owner_mismatch: "only the owner and the renewers of a token can change it",
    ErrorCode.delegation_token_expired: "the token has expired",
}


@dataclass(frozen=True, slots=True)
class Token:
    """A delegation token.

    A client logs in with `id` and `password`, which is empty if the user may not see it. Times are Unix milliseconds.
    """

    id: str
    password: str = field(repr=False)
    owner: str
    requester: str
    renewers: tuple[str, ...]
    expires_ms: int  # unless it is renewed
    ends_ms: int


class Tokens:
    """Creates, lists, renews and revokes delegation tokens. Each method raises AdminError."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def all(self) -> list[Token]:
        """Return the tokens that the user may describe."""
        return [
            _token(entry, [renewer.principal_name for renewer in entry.renewers], entry.expiry_timestamp, entry.max_timestamp)
            for entry in self._request(ApiKey.DESCRIBE_DELEGATION_TOKEN, {"owners": None}).tokens
        ]

    def create(self, *, owner: str | None = None, renewers: Iterable[str] = (), lifetime_ms: int | None = None) -> Token:
        """Create a delegation token.

        By default it belongs to the user of this client, and has the longest lifetime that the cluster allows.
        """
        names = list(renewers)
        body = {
            "owner_principal_type": USER if owner else None,
            "owner_principal_name": owner,
            "renewers": [{"principal_type": USER, "principal_name": name} for name in names],
            "max_lifetime_ms": lifetime_ms or LONGEST,
        }
        response = self._request(ApiKey.CREATE_DELEGATION_TOKEN, body, oldest=3 if owner else 1)
        return _token(response, names, response.expiry_timestamp_ms, response.max_timestamp_ms)

    def renew(self, token_id: str, period_ms: int | None = None) -> int:
        """Keep a token valid for a period from now on, by default the longest. Returns when it expires."""
        body = {"hmac": self._hmac_of(token_id), "renew_period_ms": period_ms or LONGEST}
        return int(self._request(ApiKey.RENEW_DELEGATION_TOKEN, body).expiry_timestamp_ms)

    def expire(self, token_id: str, *, validate_only: bool = False) -> None:
        """Revoke a token now."""
        body = {"hmac": self._hmac_of(token_id), "expiry_time_period_ms": NOW}
        if not validate_only:
            self._request(ApiKey.EXPIRE_DELEGATION_TOKEN, body)

    def _hmac_of(self, token_id: str) -> bytes:
        """Look up the HMAC of a token, by which requests identify it."""
        passwords = {token.id: token.password for token in self.all()}
        if token_id not in passwords:
            raise NotFound(unknown("token", token_id, passwords))
        if not passwords[token_id]:
            raise Refused(ErrorCode.delegation_token_owner_mismatch, MEANINGS[ErrorCode.delegation_token_owner_mismatch])
        return base64.b64decode(passwords[token_id])

    def _request(self, api: ApiKey, body: Body, oldest: int = 1) -> Struct:
        try:
            return self._transport.request(api, body, versions=range(oldest, 100))
        except Refused as error:
            raise Refused(error.code, MEANINGS.get(error.code, error.message)) from None


def _token(entry: Struct, renewers: list[str], expires_ms: int, ends_ms: int) -> Token:
    password = base64.b64encode(entry.hmac).decode()
    requester = getattr(entry, "token_requester_principal_name", entry.principal_name)
    return Token(entry.token_id, password, entry.principal_name, requester, tuple(renewers), expires_ms, ends_ms)
