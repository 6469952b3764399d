"""Browser tests of the console's navigation and cluster pages."""

import re

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from tests.web.browsing import MARKUP
from tests.web.conftest import PASSWORD

pytestmark = [pytest.mark.slow, pytest.mark.process]
SECTIONS = ("Topics", "Records", "Groups", "Dead letters", "Transactions", "Schemas", "Access", "Cluster")


def visit_each_section(page):
    for name in SECTIONS:
        page.get_by_role("navigation", name="Pages").get_by_role("link", name=name).click()
        expect(page.get_by_role("heading", level=1)).to_have_text(name)
        yield name


@pytest.mark.timeout(240)
def test_a_kill_is_seen_without_a_reload_and_so_is_the_loss_of_the_quorum(serve, browse):
    with LocalCluster(nodes=3) as cluster:
        cluster.create_topic("orders", partitions=3)
        tab = browse(serve(cluster.bootstrap_servers))
        page, victim = tab.open("cluster"), cluster.leader("orders")
        expect(page.locator(f"[data-node='{victim}'] .leader")).to_have_count(1)
        cluster.kill(victim)
        expect(page.locator(".map .leader.new")).to_have_count(1)
        expect(page.locator(f"[data-node='{victim}'] .behind")).to_have_count(3)
        expect(page.get_by_text(re.compile(f"node {victim} .* is down"))).to_be_visible()
        tab.check()
        page.locator(f"[data-node='{victim}'] .behind").first.click()
        expect(page.get_by_role("heading", level=1)).to_have_text("orders-0")
        expect(page.get_by_text("2 of 3 are in sync")).to_be_visible()
        tab.check()
        for _ in visit_each_section(page):
            expect(page.locator(".loading")).to_have_count(0)
            expect(page.locator(".problem")).to_have_count(0)
        cluster.kill(victim % 3 + 1)
        expect(page.get_by_text("No quorum: this is the last known state")).to_be_visible(timeout=60_000)
        expect(page.locator(".map .node")).to_have_count(3)
        page.get_by_role("link", name="Topics").first.click()
        expect(page.locator(".alarm")).to_contain_text("The cluster has no quorum")  # the page Cluster has these words, too
        expect(page.get_by_role("link", name="orders")).to_be_visible(timeout=60_000)


@pytest.mark.extended
def test_a_node_is_drained_and_a_partition_moved_after_a_preview(api, cluster, browse):
    cluster.create_topic("moved", partitions=1, replicas=1)
    target = cluster.leader("moved") % 3 + 1
    tab = browse(api)
    page, dialog = tab.open("cluster?tab=operations"), tab.page.get_by_role("dialog")
    page.get_by_role("button", name="Move partitions").click()
    dialog.get_by_label("Topic").fill("moved")
    dialog.get_by_label("To nodes").fill(MARKUP)
    dialog.get_by_role("button", name="Preview").click()
    expect(dialog.get_by_role("alert")).to_contain_text(MARKUP)
    dialog.get_by_label("To nodes").fill(str(target))
    dialog.get_by_label("To nodes").press("Enter")
    expect(dialog).to_contain_text("1 partition will move")
    tab.check()
    assert cluster.leader("moved") != target
    dialog.get_by_role("button", name="Move", exact=True).click()
    row = page.get_by_role("table", name="Nodes").get_by_role("row").nth(target)
    expect(row.get_by_role("cell").nth(3)).to_have_text("1")
    row.get_by_role("button", name="Drain").click()
    expect(dialog).to_contain_text("It keeps 1 leadership")
    dialog.get_by_role("button", name="Drain").click()
    row.get_by_role("button", name="Return to service").click()
    dialog.get_by_role("button", name="Return to service").click()
    expect(row.get_by_role("button", name="Drain")).to_be_visible()
    tab.check()
    for name in ("Disks", "Decisions"):
        page.get_by_role("link", name=name, exact=True).click()
        expect(page.get_by_role("link", name="moved").first).to_be_visible()
        tab.check()


@pytest.mark.extended
def test_the_keyboard_finds_a_topic_and_read_only_mode_has_no_buttons(serve, cluster, browse):
    cluster.create_topic("invoices")
    page = browse(serve(cluster.bootstrap_servers, is_read_only=True)).open("cluster?tab=operations")
    expect(page.get_by_role("table", name="Nodes")).to_be_visible()
    expect(page.get_by_role("button", name=re.compile("Drain|Move|Balance|Lift"))).to_have_count(0)
    page.keyboard.press("/")
    page.keyboard.type("voic")
    expect(page.get_by_role("option")).to_have_count(1)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_have_text("invoices")


@pytest.mark.extended
def test_a_person_without_permissions_logs_in_and_each_page_says_what_is_missing(serve, secured, browse):
    with Admin(secured.bootstrap_servers) as admin:
        admin.users.create(MARKUP, PASSWORD)
    tab = browse(serve(secured.servers))
    page = tab.open("cluster?tab=decisions")
    expect(page.get_by_label("Password")).to_be_visible()
    tab.check()
    tab.log_in(MARKUP, PASSWORD)
    expect(page.get_by_role("button", name="Log out")).to_contain_text(MARKUP)
    expect(page.get_by_text("Not permitted").first).to_be_visible()
    tab.check()
    for _ in visit_each_section(page):
        expect(page.locator(".loading")).to_have_count(0)
        expect(page.locator(".problem.bad")).to_have_count(0)
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_label("Password")).to_be_visible()
