"""The table of all attacks on the test node, by name."""

from collections.abc import Mapping

from . import handshakes, logins, users
from .attack import Attack

ATTACKS: Mapping[str, Attack] = {**handshakes.ATTACKS, **logins.ATTACKS, **users.ATTACKS}
