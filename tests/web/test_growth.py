"""Tests of adding partitions in the console while keeping the order of each key."""

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from tests.cli.keyed_records import KEYS, send
from tests.web.forms import press


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_person_grows_a_topic_in_two_steps(browse, api, cluster):
    topic = cluster.create_topic(partitions=1)
    send(cluster, topic, b"old")
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit("billing", {(topic, 0): 1})
    tab = browse(api)
    page = tab.open(f"topic?name={topic}")
    dialog = page.get_by_role("dialog")
    press(page, "Add partitions")
    dialog.get_by_label("Keep the order of each key").check()
    press(dialog, "Preview")
    expect(dialog).to_contain_text(f"Group billing has {len(KEYS) - 1} records to read")
    press(dialog, "Add partitions")
    press(page, "Finish growth")
    press(dialog, "Finish growth")
    expect(page.get_by_role("button", name="Finish growth")).to_have_count(0)
    expect(page.get_by_role("main")).to_contain_text(f"billing: 1 partition, after {len(KEYS) - 1} records")
    tab.check()
