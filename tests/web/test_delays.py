"""Tests of the console's view of delayed records."""

import pytest
from playwright.sync_api import expect

from tests.cli.delayed_records import ENABLED, HOUR, send
from tests.web.browsing import MARKUP


@pytest.fixture(scope="module")
def topic(cluster):
    name = cluster.create_topic(partitions=2, configs=ENABLED)
    send(
        cluster, name, (b"second", {"deliver-after-ms": "7200000"}), (b"first", {"deliver-after-ms": HOUR, "deliver-id": MARKUP})
    )
    return name


def test_the_next_records_are_listed(api, topic):
    found = api.get("topic/delays", name=topic)
    assert (found["waiting"], found["problem"]) == ("2", None)
    assert [one["key"] for one in found["records"]] == ["first", "second"]
    api.get("topic/delays", name="missing", expect=404)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_topic_with_delays_has_a_tab_for_delayed_records(browse, api, topic):
    tab = browse(api)
    page = tab.open(f"topic?name={topic}")
    page.get_by_role("link", name="Delayed records").click()
    expect(page.get_by_role("table", name="delayed records")).to_contain_text(MARKUP)
    tab.check()
