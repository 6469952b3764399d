"""Tokens of an identity provider for clients with OAUTHBEARER, by the client credentials grant (RFC 6749, section 4.4)."""

import base64
import json
import threading
import time
from typing import NamedTuple
from urllib.parse import quote, urlencode

TIMEOUT_S = 10.0
RENEWAL_S = 30.0  # before its end a token is renewed
RETRY_S = 5.0  # after a failed renewal
REFUSALS = (400, 401, 403)  # other statuses say nothing about the credentials
LIFETIME_S = 300.0  # if the provider does not say
GIVEN_MAX = 8  # tokens of one user
ANSWER_BYTES_MAX = 1 << 20
HEADERS = {"User-Agent": "quorumlog", "Accept": "application/json"}  # web firewalls refuse the default agent of urllib


class TokenError(Exception):
    """The identity provider did not issue a token. The message contains no secret."""


class ProviderUnavailable(TokenError):
    """The identity provider could not be reached or has failed, so the credentials may still be valid."""


class BearerToken(NamedTuple):
    text: str
    expires_at: float  # Unix time in seconds


class TokenSource:
    """Requests access tokens from an identity provider, and caches the current one.

    A token is kept until shortly before it expires, or until it expires if the provider is unavailable. Several threads may use
    the source.
    """

    def __init__(self, url: str, client_id: str, client_secret: str, scope: str, audience: str = "") -> None:
        self._url = url
        self._credentials = f"{quote(client_id, safe='')}:{quote(client_secret, safe='')}"
        optional = {"scope": scope, "audience": audience}
        self._form = {"grant_type": "client_credentials"} | {name: value for name, value in optional.items() if value}
        self._secrets = (client_secret, quote(client_secret, safe=""), base64.b64encode(self._credentials.encode()).decode())
        self._lock = threading.Lock()
        self.held: BearerToken | None = None
        self._renews_at = 0.0

    def token(self) -> BearerToken:
        """Return the cached token, or request a new one if its renewal is due. Raises TokenError."""
        with self._lock:
            if self.held is None or time.time() > self._renews_at:
                try:
                    self.held = self._request()
                    self._renews_at = self.held.expires_at - RENEWAL_S
                except ProviderUnavailable:
                    if self.held is None or time.time() >= self.held.expires_at:
                        raise
                    self._renews_at = min(time.time() + RETRY_S, self.held.expires_at)
            return self.held

    def _request(self) -> BearerToken:
        from http.client import HTTPException

        try:
            status, body = self._post()
        except (OSError, HTTPException, ValueError) as error:
            raise ProviderUnavailable(f"no token from {self._url}: {getattr(error, 'reason', error)}") from error
        try:
            answer = json.loads(body)
            if status == 200 and isinstance(answer["access_token"], str):
                return BearerToken(answer["access_token"], time.time() + float(answer.get("expires_in") or LIFETIME_S))
        except ValueError, KeyError, TypeError:
            pass
        kind = TokenError if status in REFUSALS else ProviderUnavailable
        raise kind(f"no token from {self._url}: status {status}, {self._reason_in(body)}")

    def _post(self) -> tuple[int, bytes]:
        """Send the token request to the provider, and return the HTTP status and the body."""
        import urllib.error
        import urllib.request  # most clients need no token, and it costs a tenth of the start of a command

        from quorumlog.host.trust import client_context

        request = urllib.request.Request(self._url, urlencode(self._form).encode(), HEADERS)
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(self._credentials.encode()).decode()}")
        try:
            response = urllib.request.urlopen(request, timeout=TIMEOUT_S, context=client_context())
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            return response.status, response.read(ANSWER_BYTES_MAX)

    def _reason_in(self, body: bytes) -> str:
        """Extract the error of RFC 6749, section 5.2, from a response, with secrets masked.

        Nothing else of a response is shown, because it might contain a token.
        """
        try:
            answer = json.loads(body)
            reason = ": ".join(str(answer[name]) for name in ("error", "error_description") if answer.get(name))
        except ValueError, AttributeError:
            return "and the response is not a JSON object"
        for secret in filter(None, self._secrets):
            reason = reason.replace(secret, "***")
        return repr(reason[:500]) if reason else "and the response has no valid access_token"


class GivenTokens:
    """The latest tokens that one user has presented. Clients log in with the one that expires last."""

    def __init__(self, first: BearerToken) -> None:
        self.held = first
        self._given = {first.text: first}  # the one that came last is last
        self._lock = threading.Lock()

    def add(self, token: BearerToken) -> None:
        """Remember a token. Beyond GIVEN_MAX tokens, forget the one that was presented least recently."""
        with self._lock:
            self._given[token.text] = self._given.pop(token.text, token)
            if len(self._given) > GIVEN_MAX:
                del self._given[next(iter(self._given))]
            self._choose()

    def discard(self, refused: BearerToken) -> bool:
        """Forget a refused token and all expired ones, and return whether another token is left."""
        with self._lock:
            self._given = {
                text: token for text, token in self._given.items() if text != refused.text and token.expires_at > time.time()
            }
            self._choose()
            return bool(self._given)

    def _choose(self) -> None:
        self.held = max(self._given.values(), key=lambda token: token.expires_at, default=self.held)

    def token(self) -> BearerToken:
        return self.held
