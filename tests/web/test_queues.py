"""Tests of the console's page for job queues."""

import pytest
from playwright.sync_api import expect

from quorumlog.testing import Cluster
from tests.web.shop import write


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        running.create_topic("orders")
        write(running, running.create_queue("images"), 3, partition=0)
        yield running


def test_queues_are_listed_with_their_jobs(api):
    [queue] = api.get("queues")
    assert (queue["name"], queue["dead_letters"], queue["waiting"], queue["workers"]) == ("images", "dlq.images", "3", 0)


def test_the_group_of_a_queue_is_not_deleted_alone(api):
    for refusal in (api.get("group/removal", name="images", expect=400), api.send("DELETE", "group", name="images", expect=400)):
        assert "quorumlog queues delete images" in refusal["error"]["message"]


@pytest.mark.extended
@pytest.mark.slow
def test_the_page_marks_jobs_without_workers(api, browse):
    tab = browse(api)
    page = tab.open("queues")
    expect(page.get_by_role("row").filter(has_text="images")).to_contain_text("no workers")
    tab.check()
    page.get_by_role("link", name="dlq.images").click()
    expect(page.get_by_role("heading", name="dlq.images")).to_be_visible()
