"""Authenticates the clients of the schema registry, by the same means as the clients of the node's Kafka listeners.

Authorization: Basic    the password of SCRAM or PLAIN, or a delegation token
Authorization: Bearer   a token of the identity provider, if the node offers OAUTHBEARER
a certificate           if an SSL listener requests one; a header has precedence
nothing                 User:ANONYMOUS, if a Kafka listener would accept such a client, too
"""

from dataclasses import dataclass

from starlette.requests import Request

from quorumlog.host.peer_identity import is_loopback
from quorumlog.registry.errors import RegistryError, RegistryErrorCode
from quorumlog.security.basic import user_and_password
from quorumlog.security.client import Client
from quorumlog.security.principal_mapping import MappingRule
from quorumlog.security.sasl.exchange import AuthenticationFailed
from quorumlog.security.sasl.mechanisms import OAUTHBEARER

from ..config import NodeConfig, sends_passwords_openly
from ..kafka.authentication import Authenticator
from ..kafka.tls.contexts import proven_principal

CERTIFICATE = "certificate"  # in the state of a request: that of the client, verified, in DER
BY_CERTIFICATE = "TLS"  # the mechanism, in metrics and in the audit log


@dataclass(frozen=True, slots=True)
class LoginRules:
    """The ways in which clients may log in to the schema registry, derived from the node's configuration."""

    allows_anonymous: bool = True
    takes_passwords: bool = True
    takes_tokens: bool = False
    needs_tls: bool = False  # for passwords and tokens, which others could read on their way
    principal_rules: tuple[MappingRule, ...] = ()

    @classmethod
    def of(cls, config: NodeConfig) -> LoginRules:
        return cls(
            allows_anonymous=_allows_anonymous(config),
            takes_passwords=any(name != OAUTHBEARER for name in config.sasl_mechanism_names),
            takes_tokens=OAUTHBEARER in config.sasl_mechanism_names,
            needs_tls=sends_passwords_openly(config),
            principal_rules=config.principal_rules,
        )

    @property
    def challenge(self) -> str:
        """The value of the WWW-Authenticate header, which lists the accepted schemes. Empty if there are none."""
        schemes = [name for name, is_taken in (("Basic", self.takes_passwords), ("Bearer", self.takes_tokens)) if is_taken]
        return ", ".join(f'{scheme} realm="quorumlog"' for scheme in schemes)

    def login_required_error(self) -> RegistryError:
        """Return the 401 error for a client that has not logged in, which names the accepted credentials."""
        means = [("a user name and a password", self.takes_passwords), ("a bearer token", self.takes_tokens)]
        wanted = ", or ".join(words for words, is_taken in means if is_taken) or "a certificate"
        return RegistryError(RegistryErrorCode.UNAUTHORIZED, f"A login is needed: {wanted}.")


def _allows_anonymous(config: NodeConfig) -> bool:
    """Return whether the registry serves clients that do not log in.

    It does if that is configured, or if a Kafka listener that is at least as exposed accepts them. It also does if no listener
    authenticates, because nobody could log in. `config/risks.py` then demands consent for a port on the network.
    """
    if config.allow_anonymous_registry_access or not config.authenticates_clients:
        return True
    is_local = config.http_network_setting is None
    return any(
        is_local or not is_loopback(listener.listen.host) for listener in config.listeners if config.accepts_anonymous(listener)
    )


async def log_in(client: Client, request: Request, rules: LoginRules, authenticator: Authenticator) -> None:
    """Authenticate an HTTP request by its Authorization header or certificate, and set the client's principal.

    Without credentials the client stays anonymous. Raises RegistryError for wrong ones.
    """
    scheme, _, secret = request.headers.get("authorization", "").partition(" ")
    scheme, secret = scheme.lower(), secret.strip()
    if (scheme == "basic" and rules.takes_passwords) or (scheme == "bearer" and rules.takes_tokens):
        if rules.needs_tls and request.scope["scheme"] != "https":
            raise RegistryError(
                RegistryErrorCode.FORBIDDEN, "This node accepts no passwords or tokens without TLS: use https (see http_tls)."
            )
        await (_by_password if scheme == "basic" else _by_token)(client, secret, authenticator)
    elif (certificate := request.scope.get("state", {}).get(CERTIFICATE)) is not None:
        _by_certificate(client, certificate, rules, authenticator)


async def _by_password(client: Client, secret: str, authenticator: Authenticator) -> None:
    try:
        user, password = user_and_password(secret)
        await authenticator.authenticate_password(client, user, password)
    except ValueError, AuthenticationFailed:
        raise RegistryError(RegistryErrorCode.UNAUTHORIZED, "Wrong user name or password.") from None


async def _by_token(client: Client, token: str, authenticator: Authenticator) -> None:
    try:
        await authenticator.authenticate_token(client, token)
    except AuthenticationFailed as error:
        raise RegistryError(RegistryErrorCode.UNAUTHORIZED, f"The token is refused: {error}.") from None


def _by_certificate(client: Client, certificate: bytes, rules: LoginRules, authenticator: Authenticator) -> None:
    try:
        client.principal = proven_principal(certificate, rules.principal_rules)
    except ValueError as error:
        authenticator.report(client, BY_CERTIFICATE, "", str(error))
        raise RegistryError(RegistryErrorCode.UNAUTHORIZED, f"The certificate is refused: {error}.") from None
    authenticator.report(client, BY_CERTIFICATE, client.principal.name, None)
