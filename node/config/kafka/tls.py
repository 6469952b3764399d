"""Translates key stores, trust stores and the demand for client certificates."""

from ..address import ConfigError
from ..listeners import SecurityProtocol
from .given import GivenSettings
from .images import KEY_FILE
from .listeners import Listeners
from .result import Translation

OLDEST_VERSION = "TLSv1.2"


def translate_tls(given: GivenSettings, listeners: Listeners, result: Translation) -> None:
    """Set the files and passwords of the TLS listeners. Raises ConfigError."""
    secured = [listener for listener in listeners.of_clients if listener.protocol.uses_tls]
    if not secured:
        for name, _ in given.remaining():
            if name.startswith("ssl."):
                result.skip(given.take(name), "no listener for clients uses TLS")
        return
    versions = given.take("ssl.enabled.protocols")
    if versions is not None and OLDEST_VERSION not in versions.as_list():
        raise versions.refused(f"a node offers TLS 1.2 and 1.3; add {OLDEST_VERSION} to accept that")

    key_store = given.take("ssl.keystore.location")
    if key_store is not None:
        key_file = given.take(KEY_FILE) or key_store
        result.set("tls_certificate_file", key_store.value, key_store)
        result.set("tls_key_file", key_file.value, key_file)
    given.take("ssl.keystore.type", "ssl.truststore.type")  # the content shows the type
    _copy(given, "ssl.keystore.password", "tls_key_store_password", result)
    _copy(given, "ssl.key.password", "tls_key_password", result)

    client_auth = given.take("ssl.client.auth")
    has_ssl_listener = any(listener.protocol is SecurityProtocol.SSL for listener in secured)
    if client_auth is None or client_auth.value.lower() == "none" or not has_ssl_listener:
        for name in ("ssl.truststore.location", "ssl.truststore.password"):
            result.skip(given.take(name), "no listener asks for certificates; as in Kafka, ssl.client.auth is not for SASL_SSL")
        return
    result.set("tls_client_auth", client_auth.value, client_auth)
    if "ssl.truststore.location" not in given and "ssl.truststore.certificates" not in given:
        raise ConfigError(f"ssl.truststore.location is not set, but {client_auth.source} asks clients for certificates")
    _copy(given, "ssl.truststore.location", "tls_ca_file", result)
    _copy(given, "ssl.truststore.password", "tls_ca_password", result)


def _copy(given: GivenSettings, kafka_name: str, name: str, result: Translation) -> None:
    if setting := given.take(kafka_name):
        result.set(name, setting.value, setting)
