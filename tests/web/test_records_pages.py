"""Browser tests of the console's pages for records and dead-letter records."""

import threading
import time
from pathlib import Path
from unittest.mock import patch
from urllib.parse import quote

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.records.reading import Reader
from tests.web.browsing import MARKUP
from tests.web.conftest import PASSWORD
from tests.web.producing import BIG, filled, letter, produce, register

pytestmark = pytest.mark.slow
EXACT = f'{{"id":{BIG},"price":1.10,"id":[],"note":"a,\\"b:"}}'


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def rows(page):
    return page.get_by_role("table", name="records", exact=True).locator("tbody tr")


def test_browse_inspect_and_produce(browse, api, cluster):
    last = [{"key": MARKUP, "value": MARKUP, "headers": [(MARKUP, MARKUP)]}, {"key": b"\xff", "value": None}, {"value": EXACT}]
    topic, tab = filled(cluster, [*({"value": f"n{n}"} for n in range(60)), *last]), browse(api)
    page = tab.open("records")
    page.get_by_role("link", name=topic).click()
    expect(rows(page).nth(1)).to_contain_text("tombstone")
    expect(rows(page).nth(2)).to_contain_text(MARKUP)
    tab.check()

    page.get_by_role("link", name="0:62").click()
    laid_out = f'{{\n  "id": {BIG},\n  "price": 1.10,\n  "id": [],\n  "note": "a,\\"b:"\n}}'
    assert page.get_by_role("group", name="Value").text_content() == laid_out
    page.keyboard.press("Escape")
    page.get_by_role("link", name="0:60").click()
    expect(page.get_by_role("dialog").get_by_text(MARKUP)).to_have_count(4)
    tab.check()
    press(page, "Close")

    page.get_by_role("link", name="Older").click()
    expect(rows(page)).to_have_count(13)
    page.get_by_role("link", name="Newer").click()
    expect(rows(page).first).to_contain_text("0:62")

    press(page, "Produce")
    page.get_by_label("Value", exact=True).fill("by hand")
    page.get_by_label("Headers").fill("Content-Type: text/plain\nns:id=a: b")
    press(page, "Send")
    expect(rows(page).first).to_contain_text("by hand")
    assert list(cluster.records(topic)[-1].headers) == [("Content-Type", b"text/plain"), ("ns:id", b"a: b")]


@pytest.mark.extended
def test_search_export_and_replay(browse, api, cluster):
    topic, target = filled(cluster, [{"value": f'{{"n": {n}}}'} for n in range(300)]), cluster.create_topic()
    tab = browse(api)
    page = tab.open(f"records?topic={topic}&tab=search")
    page.get_by_label("JSONPath").fill("$.n < 120")
    page.keyboard.press("Enter")
    expect(page.get_by_text("Paused: 100 matches")).to_be_visible()
    press(page, "Continue")
    expect(page.get_by_text("Complete: 120 matches")).to_be_visible()

    tab.open(f"records?topic={topic}&tab=search&path=$.n<120&from=49&order=newest")
    expect(page.get_by_text("Complete: 50 matches")).to_be_visible()
    press(page, "Export")
    press(page, "Preview")
    with patch("quorumlog.web.console.api.common.STREAMS_MAX", 0):
        press(page, "Download")
        expect(page.get_by_role("dialog")).to_contain_text("too many searches")
    with page.expect_download() as download:
        press(page, "Download")
    assert len(Path(download.value.path()).read_bytes().splitlines()) == 50

    press(page, "Replay")
    page.get_by_label("To the topic").fill(target)
    press(page, "Preview")
    expect(page.get_by_role("dialog")).to_contain_text("50 records")
    assert not cluster.records(target)
    press(page.get_by_role("dialog"), "Replay")
    expect(page.get_by_text("Complete.")).to_be_visible()
    assert len(cluster.records(target)) == 50
    tab.check()


@pytest.mark.extended
def test_a_search_is_stopped_and_continued(browse, api, cluster):
    topic = filled(cluster, [{"value": "hay " * 500 + "a needle"}])
    is_closed = threading.Event()

    def silence(*_):
        try:
            while True:
                yield time.sleep(0.05) or []
        finally:
            is_closed.set()

    with patch.object(Reader, "batches", silence):
        page = browse(api).open(f"records?topic={topic}&tab=search&text=NEEDLE")
        expect(page.get_by_text("0 of 1 offset")).to_be_visible()
        press(page, "Stop")
        expect(page.get_by_text("Stopped before the end")).to_be_visible()
        assert is_closed.wait(30)
    press(page, "Continue")
    expect(page.locator("mark")).to_have_text("needle")


@pytest.mark.extended
def test_a_tail_goes_on_after_its_leader_is_killed(browse, api, cluster):
    topic = cluster.create_topic()
    page = browse(api).open(f"records?topic={topic}&tab=tail&text={quote(MARKUP)}")
    expect(page.get_by_text("Waiting for records")).to_be_visible()
    produce(cluster, topic, [{"value": "other"}, {"value": f"before {MARKUP}"}])
    expect(rows(page)).to_contain_text(["before"])
    cluster.kill(cluster.leader(topic))
    try:
        produce(cluster, topic, [{"value": f"after {MARKUP}"}])
        expect(rows(page)).to_contain_text([f"after {MARKUP}", "before"])
    finally:
        cluster.heal()
    press(page, "Stop")
    expect(page.get_by_text("stopped")).to_be_visible()


def test_dead_letters_can_be_inspected_replayed_and_discarded(browse, api, cluster):
    source, topic, tab = cluster.create_topic(), cluster.create_topic("shop.dlq"), browse(api)
    produce(cluster, topic, [*[letter(source, MARKUP, MARKUP, BIG, MARKUP, group=MARKUP)] * 2, letter(source, "KeyError")])
    page = tab.open("letters")
    expect(page.get_by_role("row", name=topic)).to_contain_text(MARKUP)
    page.get_by_role("link", name=topic).click()
    page.get_by_role("link", name=MARKUP).click()
    expect(page.get_by_role("heading", name="2 dead-letter records")).to_be_visible()
    tab.check()
    page.get_by_role("link", name="0:1", exact=True).click()
    expect(page.get_by_role("dialog")).to_contain_text(f"0:{BIG}")
    press(page, "Close")

    press(page, "Replay these")
    page.get_by_label("Send to").select_option("source")
    press(page, "Preview")
    expect(page.get_by_role("dialog")).to_contain_text(f"2 dead-letter records to {source}")
    press(page, "Replay")
    expect(page.get_by_role("heading", name="0 dead-letter records")).to_be_visible()
    assert len(cluster.records(source)) == 2

    page.get_by_role("link", name="Show all errors").click()
    page.get_by_role("link", name="0:2", exact=True).click()
    for button in ("Replay this record", "Preview"):
        press(page, button)
    expect(page.get_by_role("alert")).to_contain_text("not from a group with retries")
    page.get_by_label("Send to").select_option("source")
    for button in ("Preview", "Replay"):
        press(page, button)
    expect(page.get_by_text("No dead-letter records")).to_be_visible()

    produce(cluster, topic, [letter(source, "KeyError")])
    press(page, "Discard all")
    expect(page.get_by_role("dialog")).to_contain_text("1 dead-letter record will be discarded")
    press(page, "Discard")
    expect(page.get_by_text("No dead-letter records")).to_be_visible()


@pytest.mark.extended
@pytest.mark.process
def test_records_need_a_permission_and_read_only_mode_offers_only_export(browse, serve, secured):
    topic, tab = filled(secured, [{"value": "secret"}]), browse(serve(secured.servers, is_read_only=True))
    page = tab.open(f"records?topic={topic}")
    tab.log_in("ann", PASSWORD)
    expect(page.get_by_text("Not permitted")).to_be_visible()
    page.get_by_role("button", name="Log out").click()
    tab.log_in("admin", PASSWORD)
    expect(rows(page)).to_contain_text(["secret"])
    expect(page.locator(".page-head button")).to_have_text(["Export"])


@pytest.mark.extended
def test_times_are_shown_and_read_in_the_zone_of_the_browser(browse, api, cluster):
    hours = [{"value": "x", "timestamp": 1_700_000_000_000 + n * 3_600_000} for n in range(12)]
    topic, tab = filled(cluster, hours, configs={"retention.ms": -1}), browse(api, timezone_id="Asia/Tokyo")
    for offset, text in enumerate(["2023-11-15 7:13", "2023-11-15t08", "20231115T091320", "2023-11-15 10:13:19,5"]):
        page = tab.open(f"records?topic={topic}&from={quote(text)}")
        expect(rows(page).first).to_contain_text(f"0:{offset}2023-11-15 {7 + offset:02}:13:20.000")
    expect(page.get_by_role("columnheader", name="Time (Asia/Tokyo)")).to_be_visible()
    expect(tab.open(f"records?topic={topic}&from=2023-02-31").get_by_role("alert")).to_contain_text("'2023-02-31' is neither")


@pytest.mark.extended
def test_json_escapes_are_decoded_and_strings_are_not_compared_as_numbers(browse, api, cluster):
    stored = r'{"a": "\u6771\ud83d\ude00 \\u6771 \u0022\u202e\ud83d", "n": "12"}'
    topic, tab = filled(cluster, [{"value": stored}]), browse(api)
    page = tab.open(f"records?topic={topic}&tab=search&text={quote('東')}")
    expect(rows(page)).to_contain_text([r'"東😀 \\u6771 \u0022\u202e\ud83d"'])
    page.get_by_role("link", name="0:0").click()
    expect(page.get_by_role("group", name="Value")).to_contain_text("東😀")
    page.get_by_label("As stored").check()
    expect(page.get_by_role("group", name="Value")).to_have_text(stored)
    expect(tab.open(f"records?topic={topic}&tab=search&path=$.n>10").get_by_text("write number($.price)")).to_be_visible()


@pytest.mark.extended
def test_an_emptied_topic_says_so(browse, api, cluster):
    topic = filled(cluster, [{"value": "x"}])
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.delete_records({TopicPartition(topic, 0): 1})
    expect(browse(api).open(f"records?topic={topic}").get_by_text("The earlier offsets were deleted")).to_be_visible()


@pytest.mark.extended
def test_keyboard_focus_survives_paging_and_dialogs(browse, api, cluster):
    page = browse(api).open(f"records?topic={filled(cluster, [{'value': 'x'}] * 120)}")
    older, newer = (page.get_by_role("link", name=name) for name in ("Older", "Newer"))
    older.focus()
    for first, focused in (("0:69", older), ("0:19", newer)):
        page.keyboard.press("Enter")
        expect(rows(page).first).to_contain_text(first)
        expect(focused).to_be_focused()
    page.keyboard.press("/")
    expect(page.get_by_role("combobox", name="Search")).to_be_focused()
    page.keyboard.press("Escape")
    expect(newer).to_be_focused()
    page.get_by_role("button", name="Produce").press("Enter")
    page.get_by_label("Key", exact=True).press("Enter")
    expect(rows(page).first).to_contain_text("0:120")
    expect(page.get_by_role("button", name="Produce")).to_be_focused()


@pytest.mark.extended
def test_a_dialog_takes_the_keyboard_as_soon_as_it_is_rendered(browse, api, cluster):
    page = browse(api).open(f"records?topic={filled(cluster, [{'value': 'x'}])}")
    has_focus_when_rendered = """button => new Promise(resolve => {
        new MutationObserver(() => {
            const dialog = document.querySelector("dialog");
            if (dialog) resolve(dialog.contains(document.activeElement));
        }).observe(document.body, { childList: true, subtree: true });
        button.click();
    })"""
    assert page.get_by_role("button", name="Produce").evaluate(has_focus_when_rendered)


@pytest.mark.extended
def test_a_page_whose_files_do_not_load_says_why(browse, api):
    tab = browse(api)
    tab.page.route("**/static/**", lambda route: route.fulfill(status=404))
    expect(tab.open().get_by_text("the path must end with a slash")).to_be_visible()
    tab.close()  # otherwise the failure of the icon may arrive later
    tab.errors.clear()


@pytest.mark.extended
@pytest.mark.process
def test_the_next_person_in_a_tab_does_not_see_a_replay(browse, serve, secured):
    topic, tab = filled(secured, [{"value": "x"}]), browse(serve(secured.servers))
    page = tab.open(f"records?topic={topic}")
    tab.log_in("admin", PASSWORD)
    press(page, "Replay")
    page.get_by_label("To the topic").fill(topic)
    press(page, "Preview")
    press(page.get_by_role("dialog"), "Replay")
    expect(page.get_by_text("Complete.")).to_be_visible()
    page.get_by_role("button", name="Log out").click()
    tab.log_in("ann", PASSWORD)
    expect(page.get_by_text("Not permitted")).to_be_visible()
    expect(page.get_by_role("heading", name="Replay into")).to_have_count(0)


@pytest.mark.extended
def test_binary_keys_can_be_told_apart_and_an_internal_topic_takes_no_records(browse, api, cluster):
    topic, tab = cluster.create_topic(partitions=3), browse(api)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for number in (7, *range(200)):
        producer.produce(topic, b"x", number.to_bytes(8), partition=0)
    assert producer.flush(30) == 0
    page = tab.open(f"topic?name={topic}")
    page.get_by_role("link", name="Hot partitions").click()
    expect(page.get_by_text("the producer selects the partition")).not_to_contain_text("few")
    expect(key := page.locator(".heavy-keys .name").first).to_have_text("0x0000000000000007")
    assert key.evaluate(is_whole := "one => one.scrollWidth <= one.clientWidth")
    expect(key := tab.open(f"records?topic={topic}").locator(".brief.key").first).to_contain_text("00000000000000c7")
    assert key.evaluate(is_whole)
    with Admin(cluster.bootstrap_servers) as admin:
        admin.groups.commit("readers", {TopicPartition(topic, 0): 1})
    expect(rows(tab.open("records?topic=__consumer_offsets")).filter(has_text="readers").first).to_be_visible()
    expect(page.get_by_role("button", name="Produce")).to_have_count(0)
    register(cluster, topic)
    for link, buttons in (("records?topic=_schemas", ["Export", "Replay", "Produce"]), ("topic?name=_schemas", [])):
        expect(tab.open(link).locator(".page-head a.button")).to_be_visible()
        expect(page.locator(".page-head button")).to_have_text(buttons)


@pytest.mark.parametrize(("locale", "separator"), [("en-US", ","), ("de-DE", ";"), ("de-CH", ";")])
def test_a_csv_export_has_the_separator_of_the_browsers_region(browse, api, cluster, locale, separator):
    page = browse(api, locale=locale).open(f"records?topic={filled(cluster, [{'value': 'a;=1+1'}])}")
    press(page, "Export")
    page.get_by_label("Format").select_option("csv")
    press(page, "Preview")
    with page.expect_download() as download:
        press(page, "Download")
    assert f'{separator}"a;=1+1"{separator}' in Path(download.value.path()).read_text(encoding="utf-8")


def test_a_dialog_offers_a_new_preview_when_its_own_is_outdated(browse, api, cluster):
    topic = filled(cluster, [{"value": "old"}])
    page = browse(api).open(f"records?topic={topic}")
    press(page, "Export")
    press(page, "Preview")
    expect(page.get_by_role("dialog")).to_contain_text("1 record")
    cluster.delete_topic(topic)
    produce(cluster, cluster.create_topic(topic, partitions=1), [{"value": "new"}] * 2)
    press(page, "Download")
    expect(page.get_by_role("dialog")).to_contain_text("Changed since the preview")
    press(page, "Preview")
    with page.expect_download() as download:
        press(page, "Download")
    assert len(Path(download.value.path()).read_bytes().splitlines()) == 2
