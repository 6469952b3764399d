"""The mechanisms by their SASL names."""

from quorumlog.metadata.access.entries import ScramMechanism

from .accounts import Accounts
from .exchange import Exchange
from .plain import PlainExchange
from .scram import ScramExchange

PLAIN, OAUTHBEARER = "PLAIN", "OAUTHBEARER"
SCRAM = {mechanism.sasl_name: mechanism for mechanism in ScramMechanism}
MECHANISMS = (*SCRAM, PLAIN, OAUTHBEARER)


def password_exchange(name: str, accounts: Accounts, *, nonce: str) -> Exchange:
    """Create an exchange for the PLAIN or SCRAM mechanism `name`. `nonce` must be random and never reused."""
    return PlainExchange(accounts) if name == PLAIN else ScramExchange(SCRAM[name], accounts, nonce)
