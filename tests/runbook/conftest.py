"""The `follow` fixture, with which a test performs the steps of a runbook entry."""

from contextlib import contextmanager, nullcontext

import pytest

from tests.cluster.raw import bugs_in
from tests.runbook.alerts import EXPRESSIONS, scraping
from tests.runbook.on_call import Operator
from tests.runbook.pages import read_entries
from tests.runbook.scenarios import scenarios_in


@pytest.fixture
def follow(request, tmp_path):
    """A context manager factory that yields an `Operator` for one runbook entry, once the entry's alert is quiet.

    The block fails unless the operator has seen the symptom come and go, and has run each command in the test's source.
    `range_s` replaces the ranges of the alert's rule. `scrape_s` is the interval of scrapes, and their timeout.
    """
    (scenario,) = (
        candidate for candidate in scenarios_in(request.path.read_text("utf-8")) if candidate.test == request.node.originalname
    )

    @contextmanager
    def following(name, cluster, *, range_s=8, scrape_s=1):
        with scraping(cluster, tmp_path / "prometheus", scrape_s) if name in EXPRESSIONS else nullcontext() as prometheus:
            operator = Operator(read_entries()[name], cluster, prometheus, range_s)
            operator.sees_no_alert(quiet_s=0)
            yield operator
        assert operator.has_seen_recovery, "the scenario must see the symptom, and then its end"
        assert operator.commands_run == scenario.commands
        assert not bugs_in(cluster)

    return following
