"""A fake admin client and cluster states, for the tests of what the chart's programs accept and refuse."""

from contextlib import nullcontext
from unittest.mock import MagicMock

import pytest

from quorumlog.admin.diagnosis.state import State, Summary
from quorumlog.local.kubernetes.release import ChartError


def refused(reason):
    return pytest.raises(ChartError, match=reason) if reason else nullcontext()


def fake_admin():
    admin = MagicMock()
    admin.__enter__.return_value = admin
    return admin


def state_of(*nodes, not_whole=(), uncounted_voters=()):
    return State(Summary("prod", 1, 0, 0, 0, 0, nodes, not_whole, uncounted_voters))
