"""Whether this machine lets us give every node a network of its own."""

from tests.chaos.network import NamespaceNetwork, NetworkError


def offered() -> bool:
    try:
        NamespaceNetwork((1,)).close()
    except NetworkError, OSError:
        return False
    return True
