"""Mutual TLS between nodes, for connections on the event loop."""

import os
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from quorumlog.host.peer_identity import PeerCredentials, PeerRefused
from quorumlog.host.tls_alerts import AlertingContext

HANDSHAKE_EXCHANGES = 4  # TLS 1.2 needs three
ADVICE = {  # by OpenSSL's X509_V_ERR codes
    **dict.fromkeys((2, 7, 18, 19, 20, 21), " (ca.pem lacks its CA, or its file lacks an intermediate CA)"),
    26: " (it needs the key usages serverAuth and clientAuth)",
}


class PeerTls:
    """The server's and the client's TLS contexts for a node's credentials. Raises PeerRefused if OpenSSL cannot use them."""

    def __init__(self, credentials: PeerCredentials) -> None:
        self.credentials = credentials
        try:
            self.of_server = _prepared(AlertingContext(ssl.PROTOCOL_TLS_SERVER), credentials)
            self.of_client = _prepared(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), credentials)
        except OSError as error:
            raise PeerRefused(f"the certificate, its key or the CA cannot be used: {error}") from error


def handshake_fault(credentials: PeerCredentials, name: str) -> str | None:
    """Try a TLS handshake in memory with these credentials on both sides, and return why it fails, or None.

    This shows whether a node with the same CAs would refuse the node `name`, as a server or as a client.
    """
    requests = ssl.MemoryBIO()
    responses = ssl.MemoryBIO()
    client = _prepared(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), credentials).wrap_bio(responses, requests, server_hostname=name)
    server = _prepared(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), credentials).wrap_bio(requests, responses, server_side=True)
    try:
        for side in (client, server) * HANDSHAKE_EXCHANGES:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError as error:
        return f"{error.verify_message}{ADVICE.get(error.verify_code, '')}"
    except ssl.SSLError as error:
        return f"the TLS handshake fails: {error.reason}"
    return None


def _prepared(context: ssl.SSLContext, credentials: PeerCredentials) -> ssl.SSLContext:
    """Configure a context for mutual TLS and HTTP/2 with these credentials, and return it."""
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in grpcio: the CA of a cluster need not be a root
    context.set_alpn_protocols(["h2"])
    context.load_verify_locations(cadata=credentials.ca_pem.decode("ascii", "ignore"))
    with as_file(credentials.certificate_pem) as certificate, as_file(credentials.key_pem) as key:
        context.load_cert_chain(certificate, key)
    return context


@contextmanager
def as_file(content: bytes) -> Iterator[str]:
    """Yield a path from which `content` can be read once: a pipe, or on Windows a temporary file.

    Python loads keys only from files, and the real files may have changed since they were checked.
    """
    if not os.path.isdir("/dev/fd"):  # Windows, where only nodes in memory run
        with tempfile.TemporaryDirectory() as directory:
            (path := Path(directory, "content")).write_bytes(content)
            yield str(path)
        return
    reading, writing = os.pipe()
    with open(reading, "rb"), open(writing, "wb", buffering=0) as writer:
        os.set_blocking(writing, False)
        written = writer.write(content)
        if written != len(content):
            raise OSError(f"the certificate or key has {len(content)} bytes; allowed are {written}")
        writer.close()
        yield f"/dev/fd/{reading}"
