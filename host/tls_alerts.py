"""A TLS server that sends its alert when it refuses a handshake.

OpenSSL writes the alert into its output buffer, and the event loop closes the socket without sending that buffer. The client then
sees a network failure. So a failed handshake first reports that it needs more input: the event loop sends the buffer, and the
client reads the alert and closes the connection. A client that stays is disconnected by the timeout of the handshake.
"""

import ssl
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, cast

NOT_TLS = ("WRONG_VERSION_NUMBER", "HTTP_REQUEST")  # such a client would take an alert for the beginning of a response

on_alert: ContextVar[Callable[[ssl.SSLError], None]] = ContextVar("on_alert")
"""A callback for the cause of a failed handshake, set by the task that accepts a connection.

The event loop itself may report only a closed connection.
"""


class _Session(ssl.SSLObject):
    outgoing: ssl.MemoryBIO
    report: Callable[[ssl.SSLError], None] | None
    failure: ssl.SSLError | None = None

    def do_handshake(self) -> None:
        if self.failure is not None:
            raise self.failure
        try:
            super().do_handshake()
        except ssl.SSLWantReadError:
            raise
        except ssl.SSLError as error:
            if not self.outgoing.pending or error.reason in NOT_TLS:
                raise
            self.failure = error.with_traceback(None)
            if self.report is not None:
                self.report(error)
            raise ssl.SSLWantReadError from None


class AlertingContext(ssl.SSLContext):
    """A server's TLS context that lets the event loop send the TLS alert of a failed handshake to the client."""

    sslobject_class = _Session

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        session = cast(_Session, super().wrap_bio(incoming, outgoing, *args, **kwargs))
        session.outgoing = outgoing
        session.report = on_alert.get(None)
        return session
