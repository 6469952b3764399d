"""Tests of the console's view of share groups."""

import pytest
from playwright.sync_api import expect

from tests.cli.share_group import fill, receive, worker

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.mark.extended
def test_a_share_group_shows_its_deliveries_and_can_be_reset(browse, api, cluster):
    fill(cluster)
    with worker(cluster) as consumer:
        receive(consumer)
        (partition,) = api.get("group/deliveries", name="workers")
        assert (partition["in_flight"], partition["waiting_for_key"]) == (3, 1)
        tab = browse(api)
        page = tab.open("group?name=workers")
        expect(page.get_by_role("table", name="deliveries")).to_contain_text("jobs-0")
        expect(page.get_by_role("table", name="members")).to_contain_text("jobs-0")
        expect(page.get_by_role("heading", name="A key blocks")).to_be_visible()
        tab.check()
    (offset,) = api.post("group/reset/preview", {"to": "latest"}, name="workers")["offsets"]
    api.post(
        "group/reset", {"offsets": [{name: offset[name] for name in ("topic", "partition", "committed", "new")}]}, name="workers"
    )
    assert api.post("group/reset/preview", {"to": "latest"}, name="workers")["offsets"][0]["committed"] == "4"
