"""Kafka's error codes, and the one exception that carries them to a client.

`ClusterError` is for expected failures (a stale epoch, an unknown topic, a bad request) and becomes a response. Any other
exception is a bug, and the dispatcher reports it as one.
"""

from .codes import ErrorCode

__all__ = ["NOT_REPEATED", "ClusterError", "ErrorCode"]

# Ends the message of a REQUEST_TIMED_OUT after which a retry could do harm. Kafka has no error code for that.
NOT_REPEATED = "it is not repeated, and may have taken effect before"


class ClusterError(Exception):
    """An expected failure for the client: Kafka's error code, and a message with what was seen and what is allowed."""

    def __init__(self, code: ErrorCode, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.code.name}: {self.message}"

    def bare(self) -> ClusterError:
        """Remove the traceback and the cause from this error, and return it, so that it can be stored.

        Their frames would keep a request and its records in memory.
        """
        self.__cause__ = self.__context__ = None
        return self.with_traceback(None)
