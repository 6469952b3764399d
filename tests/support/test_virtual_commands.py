"""Tests of the launcher that runs commands on virtual time."""

import time

import pytest

from quorumlog.admin import Servers
from quorumlog.admin.records.clients import settings_for
from tests.support.virtual_commands import virtual_nodes


def test_a_sleep_takes_virtual_time_and_real_time_returns_afterwards():
    began = time.monotonic()
    with virtual_nodes():
        imported_meanwhile = time.monotonic
        time.sleep(3600)
        assert time.monotonic() == pytest.approx(3600)
    assert began <= imported_meanwhile() <= time.monotonic() < began + 3600


def test_a_command_that_needs_librdkafka_fails_clearly():
    with virtual_nodes() as start, pytest.raises(AssertionError, match="needs real nodes"):
        settings_for(Servers(start({}).bootstrap_servers), "test")
