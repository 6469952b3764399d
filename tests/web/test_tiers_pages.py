"""Browser tests of the size and upload status of a tiered topic."""

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from quorumlog.testing import Cluster, MemoryObjects
from tests.tiering.shop import QUICK, TIERED, wait_uploaded, write

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(settings=QUICK, object_store=MemoryObjects()) as running:
        yield running


@pytest.mark.extended
def test_the_remote_size_the_lag_and_a_failure_are_shown(browse, api, cluster):
    cluster.create_topic("orders", configs=TIERED)
    write(cluster, "orders", [(None, bytes(1000))] * 10)
    with Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        wait_uploaded(admin, "orders", is_deleted_locally=True)
    cluster.fail_store()
    write(cluster, "orders", [(None, bytes(1000))] * 5)
    tab = browse(api)
    page = tab.open("topic?name=orders")
    expect(page.get_by_text("The upload fails")).to_be_visible(timeout=30_000)
    expect(page.locator(".stats").last).to_contain_text("in the object store")
    tab.check()
    tab.open("cluster?tab=disks")
    expect(page.get_by_role("table", name="The largest topics")).to_contain_text("Upload lag")
