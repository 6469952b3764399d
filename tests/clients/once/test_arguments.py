"""Tests that the exactly-once consumers refuse invalid arguments before they store anything."""

import pytest

from quorumlog.clients import once


@pytest.mark.parametrize("kind", ["Consumer", "AsyncConsumer"])
def test_an_unknown_start_is_refused(kind):
    with pytest.raises(once.OnceError, match="start is 'beginning'; allowed are 'earliest' and 'latest'"):
        getattr(once, kind)("billing", ["orders"], None, {}, start="beginning")
