"""Translates all of Kafka's settings: it runs the steps in order, and gives the remaining settings to the table."""

import os
from collections.abc import Mapping

from quorumlog.host.network.listen import ANY_ADDRESS, ANY_IPV4
from quorumlog.host.ports import MESSAGE_BYTES_MAX
from quorumlog.metadata.configs.setting import KAFKA_RETENTION_MS

from ..address import ConfigError
from ..broker_settings import SEPARATOR, parse_broker_settings
from ..listeners import SecurityProtocol
from .given import Given, GivenSettings, read_file, read_variables
from .images import IMAGE_DEFAULTS, LOGIN_FILE, OWN_CERTIFICATES, Machine, expand_conventions, is_for_bitnami
from .listeners import Listeners, merge_listener_settings, translate_listeners
from .logins import translate_authorizer, translate_logins
from .quorum import translate_quorum
from .result import Translation
from .storage import translate_storage
from .table import NO_JAVA, RENAMED, Effect, row_for
from .tls import translate_tls

MILLISECONDS = {"hours": 3_600_000, "minutes": 60_000}
IN_OTHER_UNITS = ("log.retention.minutes", "log.retention.hours", "log.roll.hours", "log.roll.jitter.hours")  # the first wins
KAFKA_SESSION = {"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"}
REQUEST_BYTES_MAX = MESSAGE_BYTES_MAX - (2 << 20)  # beside the default replication_message_bytes and the margin
LOG_LEVELS = {"WARN": "warning", "WARNING": "warning", "ERROR": "error", "FATAL": "error", "OFF": "error"}
DEFAULT_MIN_ISR = 2
CENTURY_MS = 100 * 365 * 86_400_000


def without_image_defaults(own: Mapping[str, object], machine: Machine) -> dict[str, object]:
    """Return the node's own settings without those that only the Dockerfile has set."""
    defaults = dict(IMAGE_DEFAULTS) if machine.is_image else {}
    if os.path.exists(machine.path(OWN_CERTIFICATES) / "ca.pem"):
        defaults.pop("certs_dir", None)
    return {name: value for name, value in own.items() if name not in defaults or value != defaults[name]}


def translate(*, file: str | None, variables: Mapping[str, str], own: Mapping[str, object], machine: Machine) -> Translation:
    """Translate a `server.properties` file and Kafka's variables, which override it, into settings of a node.

    `own` has the node's own settings, which will override the result. Raises ConfigError.
    """
    given = GivenSettings()
    for name, setting in (*(read_file(file) if file else ()), *read_variables(variables)):
        given.set(name, setting)
    expand_conventions(given, variables, machine, has_file=file is not None)
    result = Translation()
    result.skip(given.take("opts") if LOGIN_FILE not in given else None, NO_JAVA)

    listeners = translate_listeners(given, machine, result)
    merge_listener_settings(given, listeners, result)
    translate_storage(given, machine, own, result)
    translate_quorum(given, listeners, machine, own, result)
    translate_logins(given, listeners, result, is_bitnami=is_for_bitnami(variables))
    translate_authorizer(given, result)
    translate_tls(given, listeners, result)
    if machine.is_image:
        result.set("http_listen", _http_address(listeners, result))
        given.take("create.topics")  # cli/container/ reads it
    _convert_values(given, own, result)
    _apply_table(given, result)
    return result


def _http_address(listeners: Listeners, result: Translation) -> str:
    """Return the address of the schema registry and the metrics in the image. It is open only if Kafka's listeners are."""
    is_open = result.settings["authorization"] == "none" and all(
        listener.protocol is SecurityProtocol.PLAINTEXT for listener in listeners.of_clients
    )
    is_on_network = any(listener.listen.host in (ANY_IPV4, ANY_ADDRESS) for listener in listeners.of_clients)
    address = IMAGE_DEFAULTS["http_listen"]
    return address if is_open and is_on_network else address.replace("0.0.0.0", "127.0.0.1")


def _convert_values(given: GivenSettings, own: Mapping[str, object], result: Translation) -> None:
    """Translate the settings whose units, ranges or defaults differ from the node's."""
    for name in IN_OTHER_UNITS:
        if setting := given.take(name):
            base, _, unit = name.rpartition(".")
            given.set_default(f"{base}.ms", Given(str(max(-1, setting.as_number() * MILLISECONDS[unit])), setting.source))
    given.set_default("log.retention.ms", Given(str(KAFKA_RETENTION_MS), "Kafka's default of log.retention.ms"))
    result.set("retention_spares_own_topics", "true")
    if any(name in given for name in KAFKA_SESSION):  # the node's default of the other one would not fit
        for name, default in KAFKA_SESSION.items():
            given.set_default(name, Given(default, f"Kafka's default of {name}"))
    if (limit := given.peek("socket.request.max.bytes")) and limit.as_number() > REQUEST_BYTES_MAX:
        given.set("socket.request.max.bytes", Given(str(REQUEST_BYTES_MAX), limit.source))
        result.notes.append(f"{limit.source} is lowered to {REQUEST_BYTES_MAX}, the largest request that nodes can replicate")
    if (idle := given.peek("connections.max.idle.ms")) and idle.as_number() < 0:  # never
        given.set("connections.max.idle.ms", Given(str(CENTURY_MS), idle.source))
    if (rebalancing := given.take("auto.leader.rebalance.enable")) and not rebalancing.as_boolean():
        given.set("leader.imbalance.check.interval.seconds", Given("0", rebalancing.source))
    if (level := given.take("log4j.root.loglevel")) and level.value.upper() in LOG_LEVELS:
        result.set("log_level", LOG_LEVELS[level.value.upper()], level)
    if (tiering := given.take("remote.log.storage.system.enable")) and tiering.as_boolean() and "remote_storage_url" not in own:
        raise tiering.refused("a node needs no plug-in for tiered storage, but remote_storage_url (QUORUMLOG_REMOTE_STORAGE_URL)")
    if transactions := given.take("transaction.state.log.min.isr"):
        general = given.peek("min.insync.replicas")
        if transactions.as_number() > (general.as_number() if general else DEFAULT_MIN_ISR):
            raise transactions.refused("min.insync.replicas also applies to transactions; raise it to the same value")


def _apply_table(given: GivenSettings, result: Translation) -> None:
    """Deal with each setting that no step has taken. Raises a ConfigError that names all refused ones."""
    defaults = []
    refusals = []
    for name, setting in given.remaining():
        if name in RENAMED:
            result.set(RENAMED[name], setting.value, setting)
            continue
        row = row_for(name)
        match row.effect:
            case Effect.DEFAULT:
                defaults.append(_checked_default(name, setting))
            case Effect.NO_MEANING:
                result.skip(setting, row.text)
            case Effect.REFUSED:
                refusals.append(str(setting.refused(row.text)))
            case Effect.TRANSLATED:
                result.skip(setting, "the other settings do not use them, as in Kafka")
    if refusals:
        raise ConfigError("\n".join(refusals))
    if defaults:
        result.set("broker_settings", SEPARATOR.join(defaults))


def _checked_default(name: str, setting: Given) -> str:
    """Return the entry of `broker_settings` for a setting. Raises ConfigError."""
    entry = f"{name}={setting.value}"
    if SEPARATOR in entry:
        raise setting.refused("the value has a semicolon")
    try:
        parse_broker_settings(entry)
    except ConfigError as error:
        raise setting.refused(str(error).removeprefix("broker_settings: ")) from error
    return entry
