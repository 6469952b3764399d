"""Translates Kafka's listeners, and the settings that have a listener's name as their prefix."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorumlog.host.network.listen import ANY_ADDRESS, ANY_IPV4
from quorumlog.host.peer_identity import is_loopback

from ..address import Address, ConfigError, parse_address
from ..listeners import SEPARATOR, ListenerConfig, SecurityProtocol
from .given import Given, GivenSettings, canonical
from .images import Machine
from .result import Translation
from .table import RENAMED, Effect, row_for

PREFIX = "listener.name."
MECHANISM_PREFIXES = ("plain.", "scram.sha.256.", "scram.sha.512.", "oauthbearer.", "gssapi.")
OF_ONE_LISTENER = ("sasl.jaas.config", "sasl.enabled.mechanisms")  # logins.py reads them


@dataclass(frozen=True, slots=True)
class Listeners:
    of_clients: tuple[ListenerConfig, ...]
    inter_broker: ListenerConfig  # one of them
    controller: ListenerConfig | None  # None on a broker that is no controller
    controller_protocol: SecurityProtocol
    controller_names: tuple[str, ...]


def translate_listeners(given: GivenSettings, machine: Machine, result: Translation) -> Listeners:
    """Set the node's Kafka listeners, and return them with that of the controller. Raises ConfigError."""
    listening = given.take("listeners") or _old_style(given.take("host.name"), given.take("port"), default_port="9092")
    addresses = _addresses(listening, default_host=ANY_IPV4)
    advertising = given.take("advertised.listeners")
    if advertising is None and ("advertised.host.name" in given or "advertised.port" in given):
        own_port = str(next(iter(addresses.values())).port)
        advertising = _old_style(given.take("advertised.host.name"), given.take("advertised.port"), default_port=own_port)
    advertised = _addresses(advertising, default_host=machine.hostname) if advertising else {}
    named = given.take("controller.listener.names")
    controller_names = [name.upper() for name in named.as_list()] if named else ["CONTROLLER"] * ("process.roles" in given)
    protocols = _protocols(given.take("listener.security.protocol.map"), controller_names)
    if advertising is not None and (unknown := advertised.keys() - addresses.keys()):
        raise advertising.refused(f"{', '.join(sorted(unknown))} is not among the listeners, which are {', '.join(addresses)}")

    listeners = {}
    for name, address in addresses.items():
        if name not in protocols:
            raise listening.refused(f"the listener {name} has no protocol; add it to listener.security.protocol.map")
        by_name = Address(machine.hostname, address.port) if address.host in (ANY_IPV4, ANY_ADDRESS) else address
        listeners[name] = ListenerConfig(name, protocols[name], address, advertised.get(name, by_name))
    of_clients = tuple(listener for name, listener in listeners.items() if name not in controller_names)
    if not of_clients:
        raise listening.refused(
            "there is no listener for clients, but each node is also a broker. Remove the containers of the controllers, and "
            "give three brokers process.roles=broker,controller"
        )
    _set_listeners(of_clients, result, listening=listening, advertising=advertising or listening)
    inter_broker = _inter_broker(given, of_clients)
    result.own_listener = inter_broker.name
    return Listeners(
        of_clients,
        inter_broker,
        next((listeners[name] for name in controller_names if name in listeners), None),
        protocols[controller_names[0]] if controller_names else inter_broker.protocol,
        tuple(controller_names),
    )


def _old_style(host: Given | None, port: Given | None, *, default_port: str) -> Given:
    """Return the listener that a host name and a port describe, as before Kafka 3."""
    source = " and ".join(setting.source for setting in (host, port) if setting) or "the default of listeners"
    return Given(f"PLAINTEXT://{host.value if host else ''}:{port.value if port else default_port}", source)


def _addresses(setting: Given, *, default_host: str) -> dict[str, Address]:
    addresses = {}
    for entry in setting.as_list():
        name, separator, address = entry.partition(SEPARATOR)
        if not separator or name.upper() in addresses:
            raise setting.refused(f"{entry!r} is not NAME://HOST:PORT with a name of its own")
        addresses[name.upper()] = parse_address(setting.source, default_host + address if address.startswith(":") else address)
    if not addresses:
        raise setting.refused("expected NAME://HOST:PORT")
    return addresses


def _protocols(setting: Given | None, controller_names: Sequence[str]) -> dict[str, SecurityProtocol]:
    """Return the protocol of each listener's name. As in Kafka, a controller's listener is PLAINTEXT unless it is mapped."""
    protocols = dict.fromkeys(controller_names, SecurityProtocol.PLAINTEXT) | dict(SecurityProtocol.__members__)
    if setting is None:
        return protocols
    for entry in setting.as_list():
        name, _, protocol = map(str.strip, entry.upper().partition(":"))
        if protocol not in SecurityProtocol.__members__:
            raise setting.refused(f"{entry!r} is not NAME:PROTOCOL with one of {', '.join(SecurityProtocol)}")
        protocols[name] = SecurityProtocol[protocol]
    return protocols


def _set_listeners(listeners: Sequence[ListenerConfig], result: Translation, *, listening: Given, advertising: Given) -> None:
    result.set("kafka_listen", ",".join(f"{listener.name}://{listener.listen}" for listener in listeners), listening)
    result.set("kafka_advertised", ",".join(f"{listener.name}://{listener.advertised}" for listener in listeners), advertising)
    result.set("kafka_protocols", ",".join(f"{listener.name}:{listener.protocol}" for listener in listeners))
    on_network = {listener.protocol for listener in listeners if not is_loopback(listener.listen.host)}
    if on_network & {SecurityProtocol.PLAINTEXT, SecurityProtocol.SSL}:
        result.set("allow_anonymous_network_access", "true")
    if SecurityProtocol.SASL_PLAINTEXT in on_network:
        result.set("allow_passwords_without_tls", "true")


def _inter_broker(given: GivenSettings, listeners: Sequence[ListenerConfig]) -> ListenerConfig:
    by_name = {listener.name: listener for listener in listeners}
    named = given.take("inter.broker.listener.name", "security.inter.broker.protocol")
    if named is None:
        return by_name.get("PLAINTEXT") or by_name.get("INTERNAL") or listeners[0]
    if named.value.upper() not in by_name:
        raise named.refused(f"{named.value!r} is not among the listeners for clients, which are {', '.join(by_name)}")
    return by_name[named.value.upper()]


def prefix_of(listener: ListenerConfig) -> str:
    return f"{PREFIX}{canonical(listener.name)}."


def merge_listener_settings(given: GivenSettings, listeners: Listeners, result: Translation) -> None:
    """Replace the settings of single listeners by settings for all of them. Raises ConfigError if the listeners differ."""
    longest_first = sorted(listeners.of_clients, key=lambda listener: -len(listener.name))
    of_controllers = tuple(f"{PREFIX}{canonical(name)}." for name in listeners.controller_names)
    own_values: dict[str, dict[str, Given]] = {}  # by setting and listener
    for name, setting in given.remaining():
        if not name.startswith(PREFIX):
            continue
        listener = next((listener for listener in longest_first if name.startswith(prefix_of(listener))), None)
        if listener is None and name.startswith(of_controllers):
            result.skip(given.take(name), "nodes do not use Kafka's protocol with each other")
            continue
        if listener is None:
            raise setting.refused(f"no listener has this name; they are {', '.join(known.name for known in longest_first)}")
        base = name.removeprefix(prefix_of(listener))
        base = next((base.removeprefix(prefix) for prefix in MECHANISM_PREFIXES if base.startswith(prefix)), base)
        if base == "ssl.client.auth" and listener.protocol is SecurityProtocol.SASL_SSL and setting.value.lower() == "required":
            raise setting.refused("a listener checks either passwords or certificates; use SSL, or remove the setting")
        if not _applies(base, listener):
            result.skip(given.take(name), f"the listener {listener.name} uses {listener.protocol}")
        elif base in RENAMED or row_for(base).effect is not Effect.NO_MEANING:
            if base not in OF_ONE_LISTENER:
                given.take(name)
                own_values.setdefault(base, {})[listener.name] = setting
        else:
            result.skip(given.take(name), row_for(base).text)
    for base, by_listener in own_values.items():
        given.set(base, _common_value(base, by_listener, given.peek(base), listeners.of_clients))


def _applies(setting: str, listener: ListenerConfig) -> bool:
    if setting.startswith(("ssl.client.auth", "ssl.principal.mapping.rules", "ssl.truststore.")):
        return listener.protocol is SecurityProtocol.SSL
    if setting.startswith("ssl."):
        return listener.protocol.uses_tls
    return listener.protocol.uses_sasl or not setting.startswith(("sasl.", "connections.max.reauth."))


def _common_value(name: str, by_listener: dict[str, Given], general: Given | None, listeners: Sequence[ListenerConfig]) -> Given:
    first = next(iter(by_listener.values()))
    for listener in listeners:
        other = by_listener.get(listener.name, general)
        other_value = other.value if other else "none" if name == "ssl.client.auth" else None
        if _applies(name, listener) and other_value != first.value:
            raise ConfigError(
                f"{first.source}: a node has one value of {name} for all listeners, but {listener.name} has another; "
                "give them the same"
            )
    return first
