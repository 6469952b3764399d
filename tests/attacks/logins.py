"""Attacks by clients that try to authenticate without valid credentials."""

import base64
import hmac
import itertools
import json
import random
import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from joserfc import jwt
from joserfc.jwk import RSAKey

from quorumlog.wire.errors import ErrorCode
from tests.wire.mutations import mutate

from .attack import Attack, run_attempts
from .stage import AUDIENCE, AttackedNode

REFUSED, CLOSED, LET_IN = "refused", "closed", "authenticated"
HARMLESS = frozenset({REFUSED, CLOSED})
CONTINUES = b"r="  # the server's first message of SCRAM
ALLOWED_BYTES = 64 << 10  # of a request before authentication


def attempt_login(stage: AttackedNode, mechanism: str, messages: Sequence[bytes]) -> str:
    """Send the SASL messages on a new connection, and return the outcome, such as "refused" or "authenticated"."""
    with stage.connect_securely() as connection:
        try:
            connection.ask("sasl_handshake", 1, mechanism=mechanism)
            for message in messages:
                answer = connection.ask("sasl_authenticate", 2, auth_bytes=message)
                if answer.error_code == ErrorCode.sasl_authentication_failed:
                    return REFUSED
                if answer.error_code != ErrorCode.none:
                    return f"refused with {ErrorCode(answer.error_code).name}"
                if not answer.auth_bytes.startswith(CONTINUES):
                    return LET_IN
        except TimeoutError:
            return "no response"
        except OSError:
            return CLOSED
    return "not finished"


# --- malformed messages


def malformed(stage: AttackedNode, count: int) -> Counter[str]:
    return run_attempts(partial(_send_malformed, stage), count)


def _send_malformed(stage: AttackedNode, chance: random.Random) -> str:
    mechanism = chance.choice(("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"))
    user = stage.insider.user.encode()
    first = b"n,,n=" + user + b",r=" + base64.b64encode(chance.randbytes(12))
    good = {"PLAIN": b"\0" + user + b"\0wrong", "OAUTHBEARER": b"n,,\x01auth=Bearer a.b.c\x01\x01"}.get(mechanism, first)
    ends = (b"", b"c=biws,r=x,p=x", b"\xff" * 20, b"c=biws,r=" + b"x" * 50_000 + b",p=", chance.randbytes(100))
    messages = (
        mutate(chance, good),
        chance.randbytes(chance.randrange(300)),
        good + b"," * chance.randrange(50_000),
        b"\0" * chance.randrange(50_000),
        b"n" * (ALLOWED_BYTES + 1),
        good,
    )
    return attempt_login(stage, mechanism, [chance.choice(messages), chance.choice(ends)])


# --- tokens


def tokens(stage: AttackedNode, count: int) -> Counter[str]:
    """Try to log in with `count` invalid OAuth tokens, and count the outcomes.

    A valid token is tried first, to show that the node does not simply refuse all tokens.
    """
    good = _signed(stage.provider_key, stage.provider_key.kid, _claims())
    if attempt_login(stage, "OAUTHBEARER", [_bearer(good)]) != LET_IN:
        return Counter({"a good token was refused": 1})
    forgeries = itertools.cycle(forged_tokens(stage.provider_key))
    return run_attempts(lambda _: attempt_login(stage, "OAUTHBEARER", [_bearer(next(forgeries))]), count)


def forged_tokens(key: RSAKey) -> list[str]:
    """Return JWTs that the node must refuse, each with one defect. `key` is the identity provider's signing key."""
    kid, claims, stranger = key.kid, _claims(), RSAKey.generate_key(2048)
    good = _signed(key, kid, claims)
    header, payload, signature = good.split(".")
    return [
        f"{_part({'alg': 'none', 'kid': kid})}.{payload}.",
        f"{_part({'alg': 'none'})}.{payload}.{signature}",
        f"{_part({'alg': 'nOnE', 'kid': kid})}.{payload}.",
        _with_shared_secret(key, kid, claims),
        _signed(stranger, kid, claims),
        f"{_part({'alg': 'RS256', 'kid': kid, 'jwk': stranger.as_dict(private=False)})}.{payload}.{signature}",
        f"{_part({'alg': 'RS256', 'kid': kid, 'crit': ['exp'], 'exp': 1})}.{payload}.{signature}",
        f"{header}.{_part(claims | {'sub': 'admin'})}.{signature}",
        f"{header}.{payload}.",
        _signed(key, kid, claims | {"exp": int(time.time()) - 3600}),
        _signed(key, kid, {name: value for name, value in claims.items() if name != "exp"}),
        _signed(key, kid, claims | {"nbf": int(time.time()) + 3600}),
        _signed(key, kid, claims | {"aud": "another service"}),
        _signed(key, kid, claims | {"sub": ["matrix"]}),
        _signed(key, kid, claims | {"more": "x" * 30_000}),
        f"{header}.{_text(b'[' * 20_000)}.{signature}",
        f"{_part({'alg': 'RS256', 'kid': 'k' * 8_000})}.{payload}.{signature}",
        "." * 30_000,
    ]


def _claims() -> dict[str, Any]:
    return {"sub": "matrix", "aud": AUDIENCE, "exp": int(time.time()) + 3600}


def _signed(key: RSAKey, kid: str | None, claims: dict[str, Any]) -> str:
    return jwt.encode({"alg": "RS256", "kid": kid}, claims, key)


def _with_shared_secret(key: RSAKey, kid: str | None, claims: dict[str, Any]) -> str:
    """Return a JWT signed with the public key as an HMAC secret, which a correct server must refuse."""
    signed = f"{_part({'alg': 'HS256', 'kid': kid})}.{_part(claims)}"
    return f"{signed}.{_text(hmac.digest(key.as_pem(private=False), signed.encode(), 'sha256'))}"


def _part(content: dict[str, Any]) -> str:
    return _text(json.dumps(content).encode())


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _bearer(token: str) -> bytes:
    return f"n,,\x01auth=Bearer {token}\x01\x01".encode()


# --- guessed passwords


def guesses(stage: AttackedNode, count: int) -> Counter[str]:
    """Try `count` wrong passwords for one user, and count the outcomes.

    The user must still be able to log in from the same address afterwards.
    """

    def attempt(chance: random.Random) -> str:
        return attempt_login(stage, "PLAIN", [f"\0{stage.insider.user}\0{chance.getrandbits(64)}".encode()])

    outcomes = run_attempts(attempt, count)
    stage.log_in(stage.insider).close()
    return outcomes


def _attack(what: str, run: Callable[[AttackedNode, int], Counter[str]], count: int, count_quick: int) -> Attack:
    return Attack(what, run, HARMLESS, count, count_quick)


ATTACKS = {
    "sasl": _attack("malformed SASL messages of each mechanism", malformed, 3_000, 40),
    "tokens": _attack("tokens that are forged, unsigned, expired or huge", tokens, 1_000, 18),
    "guesses": _attack("many passwords for one user", guesses, 1_000, 10),
}
