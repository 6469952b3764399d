"""The client's side of PLAIN (RFC 4616), SCRAM (RFC 5802, RFC 7677) and OAUTHBEARER (RFC 7628).

As in Kafka, names and passwords are UTF-8 without SASLprep.
"""

import base64
import hashlib
import hmac
import re
from dataclasses import dataclass, field

from .conversation import LoginFailed

DIGESTS = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
ITERATIONS = range(4096, 1_000_001)  # fewer would weaken the password, more would stall the client
BASE64 = r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
CHALLENGE = re.compile(rf"r=(?P<nonce>[^,]+),s=(?P<salt>{BASE64}),i=(?P<count>[0-9]{{1,9}})(?:,.*)?")


@dataclass(slots=True)
class PlainLogin:
    user: str
    password: str = field(repr=False)
    mechanism = "PLAIN"

    def first(self) -> bytes:
        return f"\0{self.user}\0{self.password}".encode()

    def step(self, challenge: bytes) -> bytes | None:
        return None


@dataclass(slots=True)
class BearerLogin:
    token: str = field(repr=False)
    extensions: tuple[tuple[str, str], ...] = ()  # KIP-342
    mechanism = "OAUTHBEARER"

    def first(self) -> bytes:
        pairs = "".join(f"{name}={value}\x01" for name, value in self.extensions)
        return f"n,,\x01auth=Bearer {self.token}\x01{pairs}\x01".encode()

    def step(self, challenge: bytes) -> bytes | None:
        if challenge:  # a refusal, in JSON
            raise LoginFailed(f"it does not accept the token: {challenge[:500].decode(errors='replace')}")
        return None


@dataclass(slots=True)
class ScramLogin:
    """The client's side of one SCRAM authentication.

    `nonce` must be random and contain no comma. With `is_token`, `user` is the id of a delegation token (KIP-48).
    """

    mechanism: str
    user: str
    password: str = field(repr=False)
    nonce: str
    is_token: bool = False
    _signature: bytes = field(default=b"", repr=False)  # that the server must send

    def first(self) -> bytes:
        return f"n,,{self._greeting()}".encode()

    def step(self, challenge: bytes) -> bytes | None:
        if not self._signature:
            return self._proof(challenge.decode(errors="replace"))
        if not hmac.compare_digest(challenge.partition(b",")[0], b"v=" + base64.b64encode(self._signature)):
            raise LoginFailed("it could not prove that it knows the password")
        return None

    def _greeting(self) -> str:
        """Return the client's first message without its GS2 header: `client-first-message-bare` in RFC 5802."""
        name = self.user.replace("=", "=3D").replace(",", "=2C")
        return f"n={name},r={self.nonce}{',tokenauth=true' if self.is_token else ''}"

    def _proof(self, challenge: str) -> bytes:
        """Return the client's final message, which proves the password, and remember the signature expected of the server."""
        parsed = CHALLENGE.fullmatch(challenge)
        digest = DIGESTS[self.mechanism]
        if parsed is None or not parsed["nonce"].startswith(self.nonce):
            raise LoginFailed("its challenge is not one of SCRAM for this exchange")
        if int(parsed["count"]) not in ITERATIONS:
            raise LoginFailed(f"it demands {parsed['count']} iterations; allowed are {ITERATIONS[0]} to {ITERATIONS[-1]}")
        salted = hashlib.pbkdf2_hmac(digest, self.password.encode(), base64.b64decode(parsed["salt"]), int(parsed["count"]))
        final = f"c=biws,r={parsed['nonce']}"
        auth_message = ",".join((self._greeting(), challenge, final)).encode()
        client_key = hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, client_key).digest(), auth_message, digest)
        self._signature = hmac.digest(hmac.digest(salted, b"Server Key", digest), auth_message, digest)
        proof = bytes(left ^ right for left, right in zip(client_key, signature, strict=True))
        return f"{final},p={base64.b64encode(proof).decode()}".encode()
