"""Browser tests of the console's pages for topics and groups."""

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin
from tests.web.browsing import MARKUP
from tests.web.conftest import PASSWORD
from tests.web.forms import press
from tests.web.shop import HUGE, let_ann_describe, member, write, write_orders

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


def test_a_topic_is_created_changed_and_deleted(browse, api, admin):
    tab = browse(api)
    page = tab.open("topics")
    dialog = page.get_by_role("dialog")
    press(page, "Create topic")
    dialog.get_by_label("Name").fill("invoices")
    dialog.get_by_label("More settings").fill(f"retention.bytes = {HUGE}\n")
    press(dialog, "Preview", "Create")
    press(page, "Add partitions")
    dialog.get_by_label("Partitions afterwards").fill("130")
    press(dialog, "Preview")
    expect(dialog).to_contain_text("a key may belong to another partition")
    press(dialog, "Add partitions")
    expect(page.get_by_role("table", name="partitions")).to_have_attribute("aria-rowcount", "131")

    tab.open("topic?name=invoices&tab=settings&q=retention")
    row = page.get_by_role("row").filter(has_text=str(HUGE))
    expect(row).to_contain_text("this topic")
    press(row, "Change")
    dialog.get_by_label("Value", exact=True).fill(str(HUGE - 2))
    press(dialog, "Preview")
    expect(dialog).to_contain_text("The oldest records of a partition are deleted")
    tab.check()
    press(dialog, "Change")
    expect(dialog).to_have_count(0)
    assert admin.configs.of_topic("invoices")["retention.bytes"] == str(HUGE - 2)

    press(page, "Delete")
    expect(dialog).to_contain_text("0 records in 130 partitions")
    expect(dialog.get_by_role("button", name="Delete topic")).to_be_disabled()
    dialog.get_by_label("to confirm").fill("invoices")
    press(dialog, "Delete topic")
    expect(page.get_by_role("heading", name="Topics", exact=True)).to_be_visible()
    assert admin.topics.find("invoices") is None


def test_markup_in_group_names_keys_and_client_ids_is_shown_as_text(browse, api, cluster, admin):
    topic = admin.topics.create("orders", partitions=4)
    write_orders(cluster, "orders", heavy=MARKUP, field=f"{MARKUP}_id")
    admin.groups.commit(MARKUP, dict.fromkeys(topic.places(), 0))
    tab = browse(api)
    page = tab.open("topics")
    expect(page.get_by_role("row").filter(has_text="orders")).to_contain_text(f"1,000{MARKUP}")
    expect(page.get_by_text("__consumer_offsets")).to_have_count(0)
    page.get_by_label("Show internal topics").check()
    expect(page.get_by_text("__consumer_offsets")).to_be_visible()
    tab.check()
    page.get_by_role("link", name="orders", exact=True).click()
    page.get_by_role("link", name="Partitions and settings").click()
    expect(page.get_by_role("link", name="3", exact=True)).to_have_attribute("href", "#/partition?topic=orders&partition=3")
    tab.check()
    page.get_by_role("link", name="Hot partitions").click()
    expect(page.get_by_role("listitem").filter(has_text=MARKUP)).to_contain_text("80.0%")
    expect(page.get_by_role("row").filter(has_text="better key")).to_contain_text(f"{MARKUP}_id")
    tab.check()
    with member(cluster, MARKUP, "orders", client=MARKUP):
        tab.open("groups").get_by_role("link", name=MARKUP).click()
        expect(page.get_by_role("heading", name="Where the lag is")).to_be_visible()
        expect(page.locator(".owner").filter(has_text=MARKUP).locator(".tile")).to_have_count(4)
        tab.check()


@pytest.mark.extended
def test_a_topic_opens_at_its_records_and_is_emptied(browse, api, cluster, admin):
    admin.topics.create("drafts", partitions=1)
    write(cluster, "drafts", 300, partition=0)
    tab = browse(api)
    page = tab.open("topics")
    page.get_by_role("link", name="drafts", exact=True).click()
    newest = page.get_by_role("row").filter(has_text="299")
    expect(newest.first).to_be_visible()
    press(page, "Empty")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("300 records in 1 partition")
    expect(dialog.get_by_role("button", name="Delete records")).to_be_disabled()
    dialog.get_by_label("to confirm").fill("drafts")
    press(dialog, "Delete records")
    expect(dialog).to_have_count(0)
    expect(newest).to_have_count(0)
    assert admin.topics.record_count(admin.topics.describe("drafts")) == 0


@pytest.mark.extended
def test_one_partition_is_reset_and_the_group_deleted(browse, api, cluster, admin):
    first, second = admin.topics.create("payments", partitions=2).places()
    write(cluster, "payments", 9, partition=1)
    admin.groups.commit("billing", {first: 0, second: HUGE})
    tab = browse(api)
    page = tab.open("group?name=billing&tab=partitions")
    dialog = page.get_by_role("dialog")
    press(page.get_by_role("row").filter(has_text=f"{HUGE:,}"), "Reset")
    dialog.get_by_label("Continue at").select_option("An offset")
    dialog.get_by_label("Offset", exact=True).fill("4")
    press(dialog, "Preview")
    expect(dialog).to_contain_text("The group reads 5 records again")
    tab.check()
    press(dialog, "Commit these offsets")
    expect(dialog).to_have_count(0)
    assert admin.groups.offsets("billing") == {first: 0, second: 4}
    press(page, "Delete")
    expect(dialog).to_contain_text("2 committed offsets in 1 topic")
    press(dialog, "Delete group")
    expect(page.get_by_role("heading", name="Groups", exact=True)).to_be_visible()
    assert admin.groups.find("billing") is None


@pytest.mark.extended
def test_the_pages_follow_a_killed_node(browse, serve, quorumlog):
    with Admin(quorumlog.bootstrap_servers) as admin:
        admin.topics.create("copies", partitions=3, replication_factor=3)
        single = admin.topics.create("single", partitions=3, replication_factor=1)
        admin.groups.commit("waiting", dict.fromkeys(single.places(), 0))
    tab = browse(serve(quorumlog.bootstrap_servers))
    page = tab.open("topic?name=copies")
    expect(page.get_by_text("3 of 3")).to_have_count(3)
    quorumlog.kill(2)
    expect(page.get_by_role("img", name="Node 2: out of sync")).to_have_count(3)
    expect(page.locator(".page-title")).to_contain_text("3 under-replicated")
    tab.open("groups").get_by_role("row").filter(has_text="≥ 0").get_by_role("link", name="waiting").click()
    expect(page.get_by_role("heading", name="No leader")).to_be_visible()
    expect(page.locator(".stat").filter(has_text="unknown in 1 partition")).to_contain_text("≥ 0")


@pytest.mark.extended
def test_a_read_only_console_shows_a_restricted_user_only_the_permitted_parts(browse, serve, secured):
    let_ann_describe(secured, "open", "readers")
    tab = browse(serve(secured.servers, is_read_only=True))
    page = tab.open("topic?name=open")
    tab.log_in("ann", PASSWORD)
    expect(page.get_by_text("Sizes are not shown")).to_be_visible()
    expect(page.get_by_role("row").filter(has_text="readers")).to_contain_text("2")
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)
    page.get_by_role("link", name="Settings").click()
    expect(page.get_by_role("alert").filter(has_text="Not permitted")).to_be_visible()
    tab.open("group?name=readers")
    expect(page.get_by_role("heading", name="No members")).to_be_visible()
    expect(page.get_by_role("button", name="Reset offsets")).to_have_count(0)


@pytest.mark.extended
def test_a_group_that_is_ahead_of_the_log_is_not_called_fine(browse, api, cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit("copied", dict.fromkeys(admin.topics.create("mirrored", partitions=1).places(), 99))
    page = browse(api).open("group?name=copied")
    expect(page.get_by_text("99 ahead")).to_be_visible()
    expect(page.locator(".findings h3")).to_have_text(["Ahead of the log"])
