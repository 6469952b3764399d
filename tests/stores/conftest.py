import functools
from contextlib import ExitStack

import pytest

from tests.stores.servers import SERVERS


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """A function that returns the object store server with a given name, and starts it on first use."""
    with ExitStack() as stack:
        yield functools.cache(lambda name: stack.enter_context(SERVERS[name](tmp_path_factory.mktemp(name))))
