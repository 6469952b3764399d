"""OAUTHBEARER (RFC 7628, KIP-255): the client sends a signed token of an identity provider, a JWT.

client   n,[a=authorization id],^Aauth=Bearer TOKEN^A[key=value^A]^A     ^A is the byte 1
server   an empty reply

The provider's public keys, the time and the rules are arguments. Tokens without a signature, or with one that is made with a
shared secret, are refused whatever the keys are.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from joserfc import jwt
from joserfc.errors import BadSignatureError, ExpiredTokenError, InvalidKeyIdError, JoseError, UnsupportedAlgorithmError
from joserfc.jwk import JWKRegistry, KeySet
from joserfc.jws import JWSRegistry

from ..principal import Principal
from .exchange import Authenticated, AuthenticationFailed, SaslStep, UnknownKey, check_authorization_id, text_of
from .token_rules import TokenRules

TOKEN_LENGTH_MAX, HEADER_BYTES_MAX = 32 << 10, 4 << 10
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519")
PUBLIC_KEY_TYPES = ("RSA", "EC", "OKP")
LIFETIME_S_MAX = 10 * 365 * 86_400  # of a session: larger numbers do not fit into the response
HEADER = re.compile(r"[ny],(?:a=([^,]*))?,")


def public_keys(document: Any) -> KeySet:
    """Return the public signature keys of a JWKS document. Raise ValueError if it has none."""
    listed = document.get("keys") if isinstance(document, Mapping) else None
    keys = []
    for jwk in listed if isinstance(listed, list) else ():
        if isinstance(jwk, dict) and jwk.get("kty") in PUBLIC_KEY_TYPES and jwk.get("use", "sig") == "sig":
            try:
                keys.append(JWKRegistry.import_key(jwk))
            except JoseError, ValueError, TypeError, KeyError:
                continue  # of a kind that we do not know; the others may be fine
    if not keys:
        raise ValueError("there is no public key for signatures in it")
    return KeySet(keys)


def verify_jwt(token: str, keys: KeySet, rules: TokenRules, *, now_ms: int) -> Authenticated:
    """Verify a JWT's signature, claims and scopes, and return its principal and expiry. Raise AuthenticationFailed if invalid."""
    if len(token) > TOKEN_LENGTH_MAX:
        raise AuthenticationFailed(f"the token has {len(token)} characters; allowed are {TOKEN_LENGTH_MAX}")
    claims = _signed_claims(token, keys)
    _check_claims(claims, rules, now_ms // 1000)
    _check_scopes(claims.get(rules.scope_claim), rules.scopes)
    name = claims.get(rules.principal_claim)
    if not isinstance(name, str) or not name:
        raise AuthenticationFailed(f"the token has no claim {rules.principal_claim!r} with a name")
    ends_s = int(min(now_ms // 1000 + LIFETIME_S_MAX, claims["exp"] + rules.clock_skew_s))
    return Authenticated(Principal(name), expires_ms=ends_s * 1000)


def _registry() -> JWSRegistry:
    """Build the settings for verifying signatures. Unknown header parameters are allowed, because providers add their own."""
    registry = JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
    registry.max_header_length = HEADER_BYTES_MAX
    return registry


def _signed_claims(token: str, keys: KeySet) -> dict[str, Any]:
    """Verify the token's signature and return its claims. Raise UnknownKey or AuthenticationFailed if that fails."""
    if token.count(".") != 2:
        raise AuthenticationFailed("the token is not a signed JWT; some providers issue one only if the client names an audience")
    if not keys:
        raise UnknownKey("the node has no keys of the identity provider; its log says why")
    try:
        claims = jwt.decode(token, keys, registry=_registry()).claims
    except InvalidKeyIdError as error:
        raise UnknownKey("the token is signed with a key that the node does not know") from error
    except BadSignatureError as error:
        raise AuthenticationFailed("the signature of the token does not match the key of the identity provider") from error
    except UnsupportedAlgorithmError as error:
        raise AuthenticationFailed(f"the token is not signed with one of {', '.join(ALGORITHMS)}") from error
    except (JoseError, ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        # The library raises the others for headers and keys that do not fit.
        raise AuthenticationFailed(f"the token is not valid ({getattr(error, 'error', 'malformed')})") from error
    if not isinstance(claims, dict):
        raise AuthenticationFailed("the token has no claims")
    return claims


def _check_claims(claims: dict[str, Any], rules: TokenRules, now_s: int) -> None:
    """Raise AuthenticationFailed unless the token's times, issuer and audience are valid.

    The signature is already verified, so the error may quote the claims.
    """
    registry = jwt.JWTClaimsRegistry(now=now_s, leeway=rules.clock_skew_s, exp={"essential": True})
    expected = {claim: value for claim, value in (("iss", rules.issuer), ("aud", rules.audience)) if value}
    for claim, value in expected.items():
        registry.options[claim] = {"essential": True, "value": value}
    for claim in registry.options:
        if claims.get(claim) is None:
            raise AuthenticationFailed(f"the token has no claim {claim!r}")
    try:
        registry.validate(claims)
    except ExpiredTokenError as error:
        raise AuthenticationFailed(f"the token has expired: 'exp' is {claims['exp']}, and the node's time is {now_s}") from error
    except (JoseError, ValueError, TypeError) as error:
        claim = getattr(error, "claim", "")
        wanted = repr(expected[claim]) if claim in expected else f"a Unix time that fits the node's time, {now_s}"
        raise AuthenticationFailed(f"the token's claim {claim!r} is {claims.get(claim)!r:.200}; expected {wanted}") from error


def _check_scopes(claim: object, required: Sequence[str]) -> None:
    """Raise AuthenticationFailed if the claim, a list or a space-separated string, lacks a required scope."""
    granted = claim.split() if isinstance(claim, str) else claim if isinstance(claim, list) else []
    for scope in required:
        if scope not in granted:
            raise AuthenticationFailed(f"the token lacks the scope {scope!r}")


@dataclass(slots=True)
class BearerExchange:
    """The server's side of one OAUTHBEARER authentication. `user` stays empty until the token is verified."""

    keys: KeySet
    rules: TokenRules
    now_ms: int
    user: str = ""

    def step(self, message: bytes) -> SaslStep:
        header, *pairs = text_of(message).split("\x01")
        header_match = HEADER.fullmatch(header)
        values = dict(pair.partition("=")[::2] for pair in pairs[:-2])
        scheme, _, token = values.get("auth", "").partition(" ")
        if header_match is None or pairs[-2:] != ["", ""] or scheme.lower() != "bearer":
            raise AuthenticationFailed("the message has no bearer token")
        authenticated = verify_jwt(token.strip(), self.keys, self.rules, now_ms=self.now_ms)
        check_authorization_id(header_match[1] or "", authenticated.principal.name)
        self.user = authenticated.principal.name
        return SaslStep(b"", authenticated)
