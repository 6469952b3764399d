"""The requirements on OAuth tokens. They are separate from `oauthbearer.py`, whose libraries are slow to import."""

from quorumlog.wire.values import Value


class TokenRules(Value, frozen=True):
    """The requirements on the claims of an OAuth token. An empty `issuer` or `audience` is not checked."""

    issuer: str = ""
    audience: str = ""
    clock_skew_s: int = 30
    principal_claim: str = "sub"
    scopes: tuple[str, ...] = ()  # all of them are necessary
    scope_claim: str = "scope"
