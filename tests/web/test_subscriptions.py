"""Tests of the console's page for push subscriptions. No gateway runs, so no endpoint is called."""

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from quorumlog.admin.subscriptions import control, stored
from quorumlog.testing import Cluster


@pytest.fixture(scope="module")
def subscribed():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders")
        for name in ("billing", "shipping"):
            control.create(admin, control.SubscriptionSpec(name, "orders", control.PushEndpoint(f"https://{name}.test/<b>")))
        stored.report_failure(admin, stored.read_subscription(admin, "billing"), "status 410 <i>", disables=True)
        yield cluster


def test_subscriptions_are_listed_without_their_secrets(serve, subscribed):
    found = serve(subscribed.bootstrap_servers).get("subscriptions")
    expected = [("billing", "disabled", "0", "status 410 <i>"), ("shipping", "running", "0", None)]
    assert [(one["name"], one["state"], one["backlog"], one["last_failure"]) for one in found] == expected
    assert "whsec" not in str(found)


@pytest.mark.extended
@pytest.mark.slow
def test_the_page_shows_states_and_the_last_failure(serve, subscribed, browse):
    tab = browse(serve(subscribed.bootstrap_servers))
    page = tab.open("subscriptions")
    expect(page.get_by_role("row").filter(has_text="https://shipping.test/<b>")).to_contain_text("no gateway")
    expect(page.get_by_text("billing: status 410 <i>")).to_be_visible()
    tab.check()
