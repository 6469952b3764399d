"""The names with which clients describe and change the log levels of a broker (KIP-412)."""

ROOT = "root"
LEVELS = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}  # with the numbers of Python's `logging`
DURATION = "quorumlog.duration.ms"
"""An entry beside the loggers of a change, which says when they return to their usual levels. Kafka does not know it."""
DURATION_DEFAULT_MS = 15 * 60_000
DURATION_MAX_MS = 24 * 3_600_000


def level_name(text: str) -> str:
    """Return Kafka's spelling of a level: WARN for "warning". The result is not validated."""
    name = text.strip().upper()
    return "WARN" if name == "WARNING" else name
