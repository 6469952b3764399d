"""Tests of the console's diagnostic findings, their suggested actions, and the node page."""

from importlib.metadata import version
from unittest.mock import ANY

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from tests.admin.situations.stage import SituationBuilder
from tests.web.shop import let_ann_describe

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
ASSIGNOR = {"setting": "share.assignor", "value": "all"}


@pytest.mark.extended
def test_a_guess_is_marked_and_its_action_is_absent_in_read_only_mode(browse, serve, cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        builder = SituationBuilder(cluster, admin)
        builder.topic()
        builder.commit(5_000)
    for is_read_only in (False, True):
        page = browse(serve(cluster.bootstrap_servers, is_read_only=is_read_only)).open(f"group?name={builder.name}")
        expect(page.locator(".guess")).to_contain_text("Guess The offsets come from another cluster")
        expect(page.get_by_role("button", name=f"Reset {builder.name}-0")).to_have_count(int(not is_read_only))


def test_a_finding_elects_the_preferred_leader_whose_page_lists_the_partition(browse, api, cluster):
    topic = cluster.create_topic(partitions=1)
    cluster.move(topic, to=[1, 2, 3])
    api.post("moves", {"topic": topic, "to": [2, 1, 3]})
    tab = browse(api)
    page = tab.open(f"partition?topic={topic}&partition=0")
    page.get_by_role("button", name="Elect the preferred leader").click()
    expect(page.get_by_role("dialog")).to_contain_text("Leader nowNode 1AfterwardsNode 2")
    page.get_by_role("button", name="Elect", exact=True).click()
    page.get_by_role("link", name="Node 2", exact=True).click()
    expect(page.locator(".facts")).to_contain_text(version("quorumlog"))
    tab.check()
    page.get_by_role("link", name="Partitions").click()
    expect(page.get_by_role("row", name=f"{topic}-0")).to_contain_text("leader")
    page.get_by_role("link", name="Settings").click()
    expect(page.get_by_role("table", name="settings")).to_contain_text("min.insync.replicas")
    api.get("node", node=9, expect=404)


@pytest.mark.extended
def test_the_actions_need_their_permissions(serve, secured):
    let_ann_describe(secured, "orders", "billing")
    ann, admin = serve(secured.servers).log_in("ann"), serve(secured.servers).log_in("admin")
    ann.post("partition/election", {"topic": "orders", "partition": 0}, expect=403)
    ann.post("group/setting/preview", ASSIGNOR, name="billing", expect=403)
    ann.get("node/settings", node=1, expect=403)
    assert admin.post("group/setting/preview", ASSIGNOR, name="billing") == {"old": "simple", "new": "all", "pin": ANY}
    admin.send("PUT", "group/setting", ASSIGNOR, name="billing")
    assert admin.post("group/setting/preview", ASSIGNOR, name="billing")["old"] == "all"
