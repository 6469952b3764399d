"""The settings that say how clients reach a node, who they are, and what they may do."""

import ssl
from dataclasses import dataclass

from quorumlog.security.authorizer import AccessPolicy
from quorumlog.security.principal import USER, Principal
from quorumlog.security.principal_mapping import MappingRule, parse_rules
from quorumlog.security.sasl.mechanisms import OAUTHBEARER, PLAIN

from .address import Address, ConfigError
from .fields import setting
from .listeners import ListenerConfig, SecurityProtocol, parse_listeners
from .mechanisms import ALL_LISTENERS, parse_mechanisms, parse_plain_users
from .oauth import OAuthSettings

CLIENT_AUTH = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessSettings(OAuthSettings):
    """The part of `NodeConfig` for listeners, TLS, SASL, authorization, delegation tokens and the audit log."""

    kafka_listen: str = setting(
        "Address on which the node listens for Kafka clients, `host:port`; or several listeners with names, separated by "
        "commas: `NAME://host:port`.",
        "127.0.0.1:19092",
    )
    kafka_advertised: str = setting(
        "Address that clients use for this node, in the form of kafka_listen. Default: the value of kafka_listen.", ""
    )
    kafka_protocols: str = setting(
        "Protocol of each listener, `NAME:PROTOCOL`, separated by commas: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. A "
        "listener that has the name of a protocol needs no entry.",
        "",
    )
    allow_anonymous_network_access: bool = setting(
        "Whether a listener that does not authenticate its clients may have an address other than loopback. Everybody who "
        "reaches it can then read and write everything, unless there are ACLs.",
        False,
    )
    allow_anonymous_registry_access: bool = setting(
        "Whether the schema registry serves clients without a login although the Kafka listeners would not. Everybody who "
        "reaches http_listen can then read and change all schemas, unless there are ACLs.",
        False,
    )

    tls_certificate_file: str = setting(
        "Certificate of this node for SSL and SASL_SSL listeners, followed by those of intermediate CAs (PEM, PKCS12 or JKS).",
        "",
    )
    tls_key_file: str = setting("Private key of tls_certificate_file (PEM, PKCS12 or JKS). It can be the same file.", "")
    tls_ca_file: str = setting("CAs that sign the certificates of clients (PEM, PKCS12 or JKS).", "")
    tls_key_store_password: str = setting("Password of tls_certificate_file and tls_key_file as PKCS12 or JKS.", "", secret=True)
    tls_key_password: str = setting(
        "Password of the key itself, in PEM or JKS. Default: the value of tls_key_store_password.", "", secret=True
    )
    tls_ca_password: str = setting("Password of tls_ca_file as PKCS12 or JKS.", "", secret=True)
    tls_client_auth: str = setting(
        "Whether clients of SSL listeners have certificates. `requested`: a client without one is anonymous.",
        "none",
        choices=tuple(CLIENT_AUTH),
    )
    tls_principal_mapping_rules: str = setting(
        "Rules that map a client certificate's subject to a principal, in the form of Kafka's ssl.principal.mapping.rules.",
        "DEFAULT",
    )

    sasl_mechanisms: str = setting(
        "SASL mechanisms that clients can use, separated by commas: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN and OAUTHBEARER.",
        "SCRAM-SHA-512,SCRAM-SHA-256",
    )
    sasl_plain_users: str = setting(
        "Users of PLAIN, `NAME:PASSWORD` or `LISTENER://NAME:PASSWORD`, one in each line. If it is set, only they can use PLAIN. "
        "Without it, PLAIN checks the passwords of the cluster's users (`quorumlog users`).",
        "",
        secret=True,
    )
    allow_passwords_without_tls: bool = setting(
        "Whether clients may use PLAIN and OAUTHBEARER on a SASL_PLAINTEXT listener with an address other than loopback. "
        "Anyone on the network path can then read their passwords and tokens.",
        False,
    )
    authentication_timeout_ms: int = setting(
        "A client that has not authenticated within this time after it has connected is disconnected.", 30_000, minimum=100
    )
    connection_failed_authentication_delay_ms: int = setting(
        "Time after which a client gets the response that its authentication failed, and is disconnected.", 100, minimum=0
    )
    connections_max_reauth_ms: int = setting(
        "Time after which a client must authenticate again (KIP-368). A client that does not is disconnected. 0: never.",
        0,
        minimum=0,
    )

    authorization: str = setting(
        "Whether clients need permission by ACLs. `auto`: if a listener authenticates its clients; if none does, Kafka clients "
        "cannot create ACLs, and a secured cluster refuses the node. `none`: every client may do everything, and ACLs can be "
        "prepared.",
        "auto",
        choices=("auto", "acl", "none"),
    )
    super_users: str = setting(
        "Principals that may do everything, `User:NAME`, separated by semicolons.", "", kafka="super.users"
    )
    allow_everyone_if_no_acl_found: bool = setting(
        "Whether everybody may use a resource for which there is no ACL at all.", False, kafka="allow.everyone.if.no.acl.found"
    )

    delegation_token_secret: str = setting(
        "Secret from which the passwords of delegation tokens are derived: at least 32 characters, the same on all nodes. "
        "Without it there are no delegation tokens.",
        "",
        secret=True,
    )
    delegation_token_max_lifetime_ms: int = setting(
        "Time after which a delegation token expires, however often it is renewed.", 604_800_000, minimum=1
    )
    delegation_token_expiry_time_ms: int = setting(
        "Time after which a delegation token expires if it is not renewed.", 86_400_000, minimum=1
    )

    audit_log_file: str = setting(
        "File for one line of JSON per denied request, administrative change and authentication. Without it and audit_topic "
        "there is no audit log.",
        "",
    )
    audit_log_bytes_max: int = setting("Size at which the audit log is rotated.", 100 << 20, minimum=1 << 16)
    audit_log_group_readable: bool = setting(
        "Whether the Unix group of audit_log_file may read it, for a log collector. Otherwise only its owner may.", False
    )
    audit_log_old_files: int = setting("Number of rotated audit logs that are kept.", 5, minimum=0)
    audit_topic: str = setting(
        "Topic that receives the lines of the audit log, also without audit_log_file. It is created if it does not exist.", ""
    )

    @property
    def listeners(self) -> tuple[ListenerConfig, ...]:
        """The parsed Kafka listeners, in the order of `kafka_listen`. Raises ConfigError."""
        return parse_listeners(listen=self.kafka_listen, advertised=self.kafka_advertised, protocols=self.kafka_protocols)

    def client_auth(self, listener: ListenerConfig) -> ssl.VerifyMode:
        """Return whether a listener requires, requests or ignores client certificates.

        Only SSL listeners use them. With SASL, clients prove their identity otherwise, as in Kafka.
        """
        return CLIENT_AUTH[self.tls_client_auth] if listener.protocol is SecurityProtocol.SSL else ssl.CERT_NONE

    def accepts_anonymous(self, listener: ListenerConfig) -> bool:
        return not listener.protocol.uses_sasl and self.client_auth(listener) is not ssl.CERT_REQUIRED

    @property
    def authenticates_clients(self) -> bool:
        """Whether at least one listener can authenticate its clients, by SASL or by certificates."""
        return any(listener.protocol.uses_sasl or self.client_auth(listener) is not ssl.CERT_NONE for listener in self.listeners)

    @property
    def principal_rules(self) -> tuple[MappingRule, ...]:
        """The parsed rules that map the subject of a client certificate to a principal. Raises ConfigError."""
        try:
            return parse_rules(self.tls_principal_mapping_rules)
        except ValueError as error:
            raise ConfigError(f"tls_principal_mapping_rules: {error}") from error

    def check_tls(self) -> None:
        """Check that the principal mapping rules are valid, and that each listener's TLS files are set. Raises ConfigError."""
        _ = self.principal_rules
        for listener in self.listeners:
            needed = ["tls_certificate_file", "tls_key_file"] if listener.protocol.uses_tls else []
            if self.client_auth(listener) is not ssl.CERT_NONE:
                needed.append("tls_ca_file")
            missing = [name for name in needed if not getattr(self, name)]
            if missing:
                raise ConfigError(f"the listener {listener.name} uses {listener.protocol}, and needs {', '.join(missing)}")

    @property
    def needs_passwords(self) -> bool:
        """Whether every client must log in as a user that the cluster stores: all listeners use SASL, without OAUTHBEARER."""
        has_other_users = OAUTHBEARER in self.sasl_mechanism_names or bool(self.sasl_plain_users)
        return all(listener.protocol.uses_sasl for listener in self.listeners) and not has_other_users

    def check_plain_users(self) -> None:
        """Check that `sasl_plain_users` is valid, and that its users can log in. Raises ConfigError."""
        users = parse_plain_users(self.sasl_plain_users)
        if users and PLAIN not in self.sasl_mechanism_names:
            raise ConfigError("sasl_plain_users is set, but sasl_mechanisms lacks PLAIN")
        sasl_listeners = {listener.name for listener in self.listeners if listener.protocol.uses_sasl}
        if users.keys() - sasl_listeners - {ALL_LISTENERS}:
            raise ConfigError("sasl_plain_users names a listener that does not exist, or does not use SASL")

    @property
    def sasl_mechanism_names(self) -> tuple[str, ...]:
        """The names of the enabled SASL mechanisms. Raises ConfigError."""
        return parse_mechanisms(self.sasl_mechanisms)

    @property
    def access_policy(self) -> AccessPolicy:
        """The authorizer's policy: whether ACLs are enforced, the super users, and the default without ACLs.

        Raises ConfigError.
        """
        if f",{USER}:" in self.super_users.replace(" ", ""):
            raise ConfigError("super_users: write semicolons between the principals, not commas: User:alice;User:bob")
        try:
            # Separated by semicolons, as in Kafka: a distinguished name contains commas.
            super_users = [Principal.parse(text) for text in self.super_users.split(";") if text.strip()]
        except ValueError as error:
            raise ConfigError(f"super_users: {error}") from error
        if non_user := next((principal for principal in super_users if principal.type != USER), None):
            raise ConfigError(f"super_users: no client is {str(non_user)!r}; did you mean {USER}:{non_user.name}?")
        return AccessPolicy(
            is_enforced=self.authorization == "acl" or (self.authorization == "auto" and self.authenticates_clients),
            super_users=frozenset(map(str, super_users)),
            allow_without_acl=self.allow_everyone_if_no_acl_found,
        )

    @property
    def is_open_by_default(self) -> bool:
        """Whether the node checks no permissions although `authorization=none` was not chosen."""
        return self.authorization == "auto" and not self.authenticates_clients

    @property
    def kafka_address(self) -> Address:
        """The advertised address of the first Kafka listener."""
        return self.listeners[0].advertised
