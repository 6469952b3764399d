"""Translates SASL mechanisms, the users of PLAIN and SCRAM, and the authorizer."""

import re
from collections.abc import Mapping

from quorumlog.host.properties import LOGIN, QUOTED, parse_login_options, without_login_comments
from quorumlog.host.text import TextError, read_text
from quorumlog.security.sasl.mechanisms import MECHANISMS, PLAIN, SCRAM

from ..address import ConfigError
from ..listeners import ListenerConfig
from .given import Given, GivenSettings
from .images import BITNAMI, LOGIN_FILE, has_bitnamis_listeners
from .listeners import MECHANISM_PREFIXES, Listeners, prefix_of
from .result import Translation

AUTHORIZERS = ("StandardAuthorizer", "AclAuthorizer", "SimpleAclAuthorizer")
TOKEN_VALIDATOR = "OAuthBearerValidatorCallbackHandler"  # Kafka's own, which verifies tokens as a node does
SECTION = re.compile(rf"\s*([\w.-]+)\s*\{{((?:{QUOTED}|[^}}\"'])*)\}}\s*;?\s*")
MODULE = re.compile(rf"(?:{QUOTED}|[^;\"'])+")
SERVER_SECTION = "kafkaserver"
USER_OPTION = "user_"

Passwords = dict[str, str]  # by user name


def translate_authorizer(given: GivenSettings, result: Translation) -> None:
    authorizer = given.take("authorizer.class.name")
    if authorizer is not None and authorizer.value.rpartition(".")[2] not in AUTHORIZERS:
        raise authorizer.refused("a node runs no Java plug-ins; it has Kafka's StandardAuthorizer, which checks ACLs")
    result.set("authorization", "acl" if authorizer else "none", authorizer)


def translate_logins(given: GivenSettings, listeners: Listeners, result: Translation, *, is_bitnami: bool) -> None:
    """Set the mechanisms and the users of the SASL listeners. Raises ConfigError."""
    sasl_listeners = [listener for listener in listeners.of_clients if listener.protocol.uses_sasl]
    if not sasl_listeners:
        result.skip(given.take(LOGIN_FILE), "no listener for clients uses SASL")
        return
    handler = given.peek("sasl.server.callback.handler.class")
    if handler is not None and handler.value.startswith("org.apache.kafka.") and handler.value.endswith(TOKEN_VALIDATOR):
        given.take("sasl.server.callback.handler.class")
    if (keys := given.peek("sasl.oauthbearer.jwks.endpoint.url")) and keys.value.startswith("file:"):
        given.set("sasl.oauthbearer.jwks.endpoint.url", Given(re.sub(r"^file:(//)?", "", keys.value), keys.source))

    if (audience := given.peek("sasl.oauthbearer.expected.audience")) and len(audience.as_list()) > 1:
        raise audience.refused("a node accepts one audience; name that of the brokers")

    mechanisms = {listener.name: _mechanisms(given, listener) for listener in sasl_listeners}
    if len({frozenset(names) - {PLAIN} for names in mechanisms.values()}) > 1:
        raise ConfigError(
            "sasl.enabled.mechanisms: a node offers SCRAM and OAUTHBEARER on all SASL listeners; give them the same"
        )
    offered = list(dict.fromkeys(name for names in mechanisms.values() for name in names))
    result.set("sasl_mechanisms", ",".join(offered), given.peek("sasl.enabled.mechanisms"))

    login_file = given.take(LOGIN_FILE)
    in_file = _read_login_file(login_file) if login_file else {}
    of_bitnami = (
        _bitnami_users(given, result, needs_default=has_bitnamis_listeners(given) and not login_file) if is_bitnami else {}
    )
    of_brokers = _bitnami_broker_user(given) if is_bitnami and listeners.inter_broker.protocol.uses_sasl else {}
    plain_users = {}
    for listener in sasl_listeners:
        users = _configured_users(given, listener, in_file, result)
        if users is None:
            users = (of_brokers if listener is listeners.inter_broker else {}) | of_bitnami
        if PLAIN in mechanisms[listener.name]:
            plain_users[listener.name] = users
    _set_plain_users(plain_users, len(sasl_listeners), result)
    for name, password in (of_brokers | of_bitnami).items():
        _add_first_user(name, password, [mechanism for mechanism in offered if mechanism in SCRAM], result)


def _mechanisms(given: GivenSettings, listener: ListenerConfig) -> list[str]:
    setting = given.take(f"{prefix_of(listener)}sasl.enabled.mechanisms", "sasl.enabled.mechanisms")
    remedy = f"a node has no Kerberos; choose among {', '.join(MECHANISMS)}"
    if setting is None:
        raise ConfigError(f"sasl.enabled.mechanisms is not set, so the listener {listener.name} would use GSSAPI: {remedy}")
    names = [name.upper() for name in setting.as_list()]
    if not names or not set(names) <= set(MECHANISMS):
        raise setting.refused(remedy if "GSSAPI" in names else f"allowed are {', '.join(MECHANISMS)}")
    return names


def _configured_users(
    given: GivenSettings, listener: ListenerConfig, in_file: Mapping[str, Passwords], result: Translation
) -> Passwords | None:
    """Return the users of PLAIN that a listener's login modules have, or None if it has no such module."""
    for prefix in MECHANISM_PREFIXES[1:]:
        result.skip(given.take(f"{prefix_of(listener)}{prefix}{LOGIN}"), "only the login module of PLAIN has users")
    if setting := given.take(f"{prefix_of(listener)}plain.{LOGIN}"):
        return _plain_users(setting.value, setting)
    # Kafka reads the setting only with the prefixes of a listener and a mechanism.
    result.skip(given.take(f"{prefix_of(listener)}{LOGIN}"), "it lacks the name of a mechanism, as in listener.name.NAME.plain.")
    return in_file.get(f"{listener.name.lower()}.{SERVER_SECTION}", in_file.get(SERVER_SECTION))


def _read_login_file(setting: Given) -> dict[str, Passwords]:
    """Return the users of PLAIN in each of the broker's sections of a JAAS file, by the section's name in lower case."""
    try:
        rest = without_login_comments(read_text(setting.value)).strip()
    except TextError as error:
        raise setting.refused(str(error)) from error
    sections = {}
    while section := SECTION.match(rest):
        if section[1].lower().endswith(SERVER_SECTION):
            sections[section[1].lower()] = _plain_users(section[2], Given("", f"{section[1]} in {setting.value}"))
        rest = rest[section.end() :]
    if any("${" in password for users in sections.values() for password in users.values()):
        raise setting.refused(f"a password in {setting.value} refers to a property of Java; write the password itself")
    if rest:
        raise setting.refused(f"{setting.value} is not a JAAS file: expected NAME {{ MODULE required ...; }};")
    return sections


def _plain_users(modules: str, setting: Given) -> Passwords:
    users: Passwords = {}
    for module in filter(None, map(str.strip, MODULE.findall(modules))):
        try:
            options = parse_login_options(module)
        except ValueError:
            raise setting.refused('expected MODULE required user_NAME="PASSWORD" ...;') from None
        class_name = module.split()[0]
        if not class_name.startswith("org.apache.kafka.common.security."):
            raise setting.refused("a node runs no Java plug-ins; it knows Kafka's login modules for PLAIN, SCRAM and OAUTHBEARER")
        if class_name.endswith(".PlainLoginModule"):
            users |= {name.removeprefix(USER_OPTION): value for name, value in options.items() if name.startswith(USER_OPTION)}
    return users


def _bitnami_users(given: GivenSettings, result: Translation, *, needs_default: bool) -> Passwords:
    names, passwords = given.take("client.users"), given.take("client.passwords")
    if names is None and passwords is None:
        has_login_modules = any(name.endswith(LOGIN) for name, _ in given.remaining())
        if has_login_modules or not needs_default:
            return {}
    if passwords is None:
        result.notes.append(
            "KAFKA_CLIENT_PASSWORDS is not set, so clients log in with the well-known password of Bitnami's image"
        )
    names = names or Given("user", BITNAMI)
    user_names = re.findall(r"[^,;\s]+", names.value)
    user_passwords = re.findall(r"[^,;\s]+", passwords.value if passwords else "bitnami")
    if len(user_names) != len(user_passwords):
        raise names.refused(f"there are {len(user_names)} users, but {len(user_passwords)} passwords in KAFKA_CLIENT_PASSWORDS")
    return dict(zip(user_names, user_passwords, strict=True))


def _bitnami_broker_user(given: GivenSettings) -> Passwords:
    """Return the user of the brokers, whom operators also use for their commands. Without a given password there is none."""
    name, password = given.take("inter.broker.user"), given.take("inter.broker.password")
    return {name.value if name else "user": password.value} if password else {}


def _set_plain_users(by_listener: Mapping[str, Passwords], listener_count: int, result: Translation) -> None:
    if not by_listener:
        return
    if not any(by_listener.values()):
        raise ConfigError(
            f'the listener {next(iter(by_listener))} offers PLAIN, but has no users: name them as user_NAME="PASSWORD" in '
            "listener.name.NAME.plain.sasl.jaas.config, or in the JAAS file that KAFKA_OPTS names"
        )
    all_users = list(by_listener.values())
    are_same = all_users.count(all_users[0]) == listener_count
    by_prefix = {"": all_users[0]} if are_same else {f"{listener}://": users for listener, users in by_listener.items()}
    lines = []
    for prefix, users in by_prefix.items():
        for name, password in users.items():
            if ":" in name or "\n" in password or not password or (not prefix and password.startswith("//")):
                raise ConfigError(f"the user {name!r} of PLAIN needs a password of one line that does not begin with //")
            lines.append(f"{prefix}{name}:{password}")
    result.set("sasl_plain_users", "\n".join(lines))


def _add_first_user(name: str, password: str, mechanisms: list[str], result: Translation) -> None:
    if mechanisms and '"' in name + password:
        raise ConfigError(f"the name or the password of the user {name!r} has a double quote, which SCRAM users cannot have here")
    result.first_users += [f'{mechanism}=[name="{name}",password="{password}"]' for mechanism in mechanisms]
