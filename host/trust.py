"""Builds the TLS context with which a client verifies a broker, a registry, or any other server that a user names."""

import ssl
from pathlib import Path


def client_context(
    *, ca_file: str | Path | None = None, ca_folder: str | None = None, ca_text: str | None = None
) -> ssl.SSLContext:
    """Return a client's TLS context that trusts these CAs, or else those of the system. Raises OSError.

    As in Java, curl and librdkafka, a CA need not have keyUsage or key identifiers, which `openssl req -x509` and older
    Kubernetes clusters omit. Python's default refuses such a CA. As in Java, it need not be a root.
    """
    context = ssl.create_default_context(cafile=ca_file, capath=ca_folder, cadata=ca_text)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context
