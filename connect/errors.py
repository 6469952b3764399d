"""Problems after which a program of connect/ tries again."""


class PassingError(Exception):
    """A transient error, after which the program retries."""


class DatabaseError(PassingError):
    """A transient failure of the database."""


class ClusterError(PassingError):
    """A transient failure of the cluster."""


def first_line(error: BaseException) -> str:
    """Return the first line of an error's message, or the name of its class if the message is empty."""
    lines = str(error).strip().splitlines()
    return lines[0] if lines else type(error).__name__
