"""SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677): the password never leaves the client.

client   n,,n=alice,r=CLIENTNONCE                       KIP-48 adds: ,tokenauth=true
server   r=CLIENTNONCESERVERNONCE,s=SALT,i=4096
client   c=biws,r=CLIENTNONCESERVERNONCE,p=PROOF
server   v=SIGNATURE                                    proves that the server knows the credential
"""

import base64
import hashlib
import hmac
import re
from dataclasses import dataclass

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.wire.values import Value

from .accounts import DIGESTS, Account, Accounts
from .exchange import AuthenticationFailed, SaslStep, check_authorization_id, text_of

SASL_NAME = r"(?:[^=,\0]|=2C|=3D)+"
NONCE = r"[\x21-\x2b\x2d-\x7e]+"
FIRST = re.compile(
    rf"(?P<header>[ny],(?:a=(?P<wanted>{SASL_NAME}))?,)(?P<bare>n=(?P<name>{SASL_NAME}),r=(?P<nonce>{NONCE})(?P<more>,.*)?)", re.S
)
FINAL = re.compile(rf"(?P<bare>c=(?P<header>[^,]+),r=(?P<nonce>{NONCE})(?:,.*)?),p=(?P<proof>[^,]+)", re.S)
OF_TOKEN = "tokenauth=true"


@dataclass(slots=True)
class ScramExchange:
    """The server's side of one SCRAM authentication, which takes two round trips.

    `nonce` must be random and new for each exchange. Otherwise a recorded proof could be replayed.
    """

    mechanism: ScramMechanism
    accounts: Accounts
    nonce: str
    user: str = ""
    _first: _First | None = None

    def step(self, message: bytes) -> SaslStep:
        text = text_of(message)
        if self._first is None:
            self._first = self._begin(text)
            return SaslStep(self._first.reply.encode())
        return self._end(self._first, text)

    def _begin(self, text: str) -> _First:
        """Parse the client's first message, look up the account, and prepare the challenge."""
        match = FIRST.fullmatch(text)
        if match is None:
            raise AuthenticationFailed("the first message is not one of SCRAM without channel binding")
        self.user = name = _unescaped(match["name"])
        check_authorization_id(_unescaped(match["wanted"] or ""), name)
        is_token = OF_TOKEN in (match["more"] or "").split(",")
        account = (self.accounts.of_token if is_token else self.accounts.of_user)(name, self.mechanism)
        nonce = match["nonce"] + self.nonce
        salt = base64.b64encode(account.credential.salt).decode()
        return _First(match["header"], match["bare"], nonce, f"r={nonce},s={salt},i={account.credential.iterations}", account)

    def _end(self, first: _First, text: str) -> SaslStep:
        """Verify the proof in the client's final message, and reply with the server's signature."""
        match = FINAL.fullmatch(text)
        # librdkafka before 2.6.1 repeats its own nonce (its issue 4895): Kafka 3 accepts that, Kafka 4 does not.
        nonces = (first.nonce, first.nonce.removesuffix(self.nonce) + first.nonce)
        if match is None or _decoded(match["header"]) != first.header.encode() or match["nonce"] not in nonces:
            raise AuthenticationFailed("the last message does not continue the first one")
        digest = DIGESTS[self.mechanism]
        credential = first.account.credential
        auth_message = ",".join((first.bare, first.reply, match["bare"])).encode()
        client_signature = hmac.digest(credential.stored_key, auth_message, digest)
        client_key = _xor(_decoded(match["proof"]), client_signature)
        is_proof_valid = hmac.compare_digest(hashlib.new(digest, client_key).digest(), credential.stored_key)
        if not is_proof_valid or first.account.authenticated is None:
            raise AuthenticationFailed("wrong user name or password")
        server_signature = base64.b64encode(hmac.digest(credential.server_key, auth_message, digest))
        return SaslStep(b"v=" + server_signature, first.account.authenticated)


class _First(Value, frozen=True):
    """The state from the first round trip of SCRAM, against which the client's final message is verified."""

    header: str  # the GS2 header, such as `n,,`
    bare: str  # the client's first message without that header
    nonce: str
    reply: str  # the server's first message
    account: Account


def _unescaped(name: str) -> str:
    return name.replace("=2C", ",").replace("=3D", "=")


def _decoded(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise AuthenticationFailed("the last message is not base64") from None


def _xor(left: bytes, right: bytes) -> bytes:
    """Return the bytewise XOR of two byte strings. Raise AuthenticationFailed if their lengths differ."""
    if len(left) != len(right):
        raise AuthenticationFailed("the proof does not have the length of the mechanism")
    return bytes(a ^ b for a, b in zip(left, right, strict=True))
