"""Tests which queues have delays."""

import pytest

from quorumlog.admin import Admin
from tests.cli.share_group import run

pytestmark = pytest.mark.slow


def test_a_new_queue_has_delays_and_an_existing_one_gets_them_only_on_request(quorumlog):
    with Admin(quorumlog.bootstrap_servers) as admin:
        new, old = quorumlog.create_queue(), quorumlog.create_queue(has_delays=False)
        admin.queues.create(new, has_delays=False)
        admin.queues.create(old)
        assert (admin.delays.are_enabled(new), admin.delays.are_enabled(old)) == (True, False)
        run(quorumlog, "queues", "create", old, "--delays")
        assert admin.delays.are_enabled(old)
