"""Tests of the console's view of mirrors."""

import pytest
from playwright.sync_api import expect

from quorumlog.testing import Cluster
from tests.mirror.operating import create, wait_for, write


@pytest.fixture(scope="module")
def mirrored():
    """A cluster whose mirror has copied two records, and has then stopped."""
    with Cluster(nodes=1) as old, Cluster(nodes=1) as new:
        write(old, old.create_topic("orders"), "a", "b")
        create(new, "standby", old, "--topic", "orders")
        wait_for(new, "standby", high_watermark=2)
        old.delete_topic("orders")
        old.create_topic("orders")
        wait_for(new, "standby", state="stopped", reason="the source has deleted the topic orders, and created it again")
        yield new


def test_a_mirror_is_listed_with_its_offsets_as_text_and_its_stop(serve, mirrored):
    api = serve(mirrored.bootstrap_servers)
    (mirror,) = api.get("mirrors")
    assert [(one["topic"], one["state"], one["high_watermark"]) for one in mirror["partitions"]] == [("orders", "stopped", "2")]
    assert api.get("cluster")["reasons"] == [f"mirror standby: {mirror['stops'][0]}"]


@pytest.mark.extended
@pytest.mark.slow
def test_the_page_shows_a_stopped_partition(serve, mirrored, browse):
    tab = browse(serve(mirrored.bootstrap_servers))
    page = tab.open("cluster?tab=mirrors")
    expect(page.get_by_role("row").filter(has_text="orders-0")).to_contain_text("stopped")
    tab.check()
