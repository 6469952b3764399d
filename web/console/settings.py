"""How a console is set up."""

from dataclasses import dataclass

from quorumlog.web.settings import Listening

PORT = 19080


@dataclass(frozen=True, slots=True)
class Settings(Listening):
    """The settings of the console's server. Raises InvalidInput if other machines could use it without a login or without TLS."""

    port: int = PORT
    is_read_only: bool = False
