"""Browser tests of the Schemas, Access and Transactions pages, with HTML markup in the names."""

import json

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Admin, ErrorCode, Refused, TopicPartition
from quorumlog.admin.acls import Operation, ResourceType
from quorumlog.admin.grants import acls_for
from tests.web.browsing import MARKUP, NARROW, WIDE
from tests.web.conftest import PASSWORD
from tests.web.forms import confirm, fill, press
from tests.web.producing import filled
from tests.web.transacting import LARGE, enlarge_producer_ids, hide_transactional_id, open_transaction

pytestmark = [pytest.mark.process, pytest.mark.slow]

ID = {"name": "id", "type": "long", "doc": MARKUP, "default": 9007199254740993}


def record(*fields):
    return json.dumps({"type": "record", "name": "Order", "fields": list(fields)}, indent=2)


def test_a_schema_is_checked_registered_compared_and_deleted(api, browse):
    api.post("schemas", {"subject": MARKUP, "text": record(ID)})
    tab = browse(api)
    page = tab.open("schemas")
    page.get_by_role("link", name=MARKUP).click()
    expect(page.get_by_label("Text of the schema")).to_contain_text("9007199254740993")
    tab.check()

    page.get_by_role("link", name="Check or register").click()
    fill(page, Schema=record(ID, {"name": "note", "type": "string"}))
    page.get_by_role("link", name="Differences").click()
    expect(page.get_by_text("Nothing to compare")).to_be_visible()
    page.get_by_role("link", name="Check or register").click()  # the draft is still there
    press(page, "Check")
    expect(page.get_by_text("the new field note has no default")).to_be_visible()
    expect(page.get_by_role("button", name="Register")).to_have_count(0)
    tab.check()
    fill(page, Schema=record(ID, {"name": "note", "type": "long", "default": LARGE}))
    press(page, "Check")
    press(page, "Register")
    confirm(page, "Register")
    expect(page.get_by_role("heading", name="Version 2")).to_be_visible()

    page.get_by_role("link", name="Differences").click()
    expect(page.locator(".source .good").filter(has_text=str(LARGE))).to_have_count(1)
    expect(page.get_by_text("Version 2 can read data of version 1")).to_be_visible()
    tab.check()

    page.get_by_role("link", name="Schema", exact=True).click()
    press(page, "Change level")
    page.get_by_label("Level", exact=True).select_option("FULL")
    confirm(page, "Change level")
    expect(page.get_by_text("This subject's own level")).to_be_visible()
    press(page, "Delete version")
    press(page, "Preview")
    confirm(page, "Delete version")
    expect(page.get_by_role("heading", name="Version 1")).to_be_visible()

    press(page, "Delete subject")
    press(page, "Preview")
    expect(page.get_by_role("dialog")).to_contain_text("This deletes 1 version: 1 (id")
    page.get_by_label("to confirm").fill(MARKUP)
    confirm(page, "Delete subject")
    expect(page.get_by_role("row").filter(has_text=MARKUP)).to_contain_text("deleted")
    tab.check()


def test_a_user_gets_permissions_and_a_quota(serve, secured, browse):
    tab = browse(serve(secured.servers))
    page, dialog = tab.open("access"), tab.page.get_by_role("dialog")
    tab.log_in("admin", PASSWORD)
    press(page, "Create user")
    fill(dialog, Name=MARKUP, Password="one", Repeat_the_password="two")
    press(dialog, "Create user")
    expect(dialog).to_contain_text("the two passwords differ")
    fill(dialog, Repeat_the_password="one")
    confirm(page, "Create user")
    tab.check()
    tab.show(NARROW, "light")
    expect(page.get_by_role("button", name="Delete").first).to_be_in_viewport(ratio=1)
    tab.show(WIDE, "light")

    page.get_by_role("row").filter(has_text=MARKUP).get_by_role("link", name="ACLs").click()
    press(page, "Add ACLs")
    dialog.get_by_label("Permissions of").select_option("consumer")
    fill(dialog, Topic="orders", Group=MARKUP)
    press(dialog, "Preview")
    expect(dialog.get_by_role("row")).to_have_count(3)
    tab.check()
    confirm(page, "Add ACLs")

    page.get_by_role("link", name="Explain").click()
    fill(page, User=MARKUP, Name="orders")
    press(page, "Explain")
    expect(page.locator(".notice.good")).to_contain_text(f"User:{MARKUP} may read topic:orders")
    tab.check()

    tab.open("access?tab=acls&q=read")
    press(page, "Remove these 2")
    confirm(page, "Remove")
    expect(page.get_by_text("No ACLs")).to_be_visible()

    page.get_by_role("link", name="Quotas").click()
    press(page, "Set quota")
    fill(dialog, Limit="10MB/s", Name_of_the_user=MARKUP)
    confirm(page, "Set quota")
    expect(page.get_by_role("row").filter(has_text=MARKUP)).to_contain_text("10,000,000 B/s")
    tab.check()
    press(page, "Delete")
    confirm(page, "Delete")
    expect(page.get_by_text("No quotas")).to_be_visible()

    row = tab.open("access").get_by_role("row").filter(has_text=MARKUP)
    press(row, "Change password")
    fill(dialog, Password=PASSWORD, Repeat_the_password=PASSWORD)
    press(dialog, "Preview")
    confirm(page, "Change password")
    serve(secured.servers).log_in(MARKUP)
    press(row, "Delete")
    page.get_by_label("to confirm").fill(MARKUP)
    confirm(page, "Delete")
    expect(row).to_have_count(0)


@pytest.mark.extended
def test_a_cluster_without_a_registry_and_an_authorizer_says_so(api, browse, monkeypatch):
    def describe(*_):
        raise Refused(ErrorCode.security_disabled)

    monkeypatch.setattr("quorumlog.admin.acls.Acls.describe", describe)
    monkeypatch.setattr("quorumlog.node.handlers.find_coordinator.REGISTRY", -1)  # as Kafka, which refuses that key type
    tab = browse(api)
    expect(tab.open("schemas").get_by_text("--registry URL")).to_be_visible()
    expect(tab.open("access?tab=acls").get_by_text("This cluster has no authorizer")).to_be_visible()


@pytest.mark.extended
def test_a_user_without_permissions_sees_not_permitted(serve, secured, browse):
    tab = browse(serve(secured.servers))
    page = tab.open()
    tab.log_in("ann", PASSWORD)
    expect(page.get_by_role("heading", name="Topics", exact=True)).to_be_visible()
    expect(tab.open("access").get_by_role("navigation", name="Views").get_by_role("link")).to_have_text(["Tenants"])
    expect(tab.open("cluster").get_by_role("heading", name="Traffic")).to_be_visible()
    expect(page.locator(".loading, [role=alert]")).to_have_count(0)
    for name, reason in (("users", "listing users"), ("acls", "listing ACLs"), ("quotas", "CLUSTER_AUTHORIZATION_FAILED")):
        tab.open(f"access?tab={name}")
        expect(page.get_by_role("alert").filter(has_text=reason)).to_contain_text("Not permitted")
    expect(tab.open("schemas").get_by_text("No subjects")).to_be_visible()
    expect(tab.open("transactions").get_by_text("No transactional ids")).to_be_visible()


@pytest.mark.extended
def test_a_restricted_user_is_offered_only_permitted_actions_and_no_lag_of_hidden_topics(serve, secured, browse):
    seen, hidden = (filled(secured, [{"value": "x"}]) for _ in range(2))
    actions = [(Operation.READ, (ResourceType.TOPIC, seen)), (Operation.DESCRIBE, (ResourceType.GROUP, "behind"))]
    with Admin(secured.bootstrap_servers) as admin:
        admin.users.create("rita", PASSWORD)
        admin.groups.commit("behind", {TopicPartition(hidden, 0): 0})
        admin.acls.create(acls := acls_for(["User:rita"], actions))
        tab = browse(serve(secured.servers))
        page = tab.open(f"records?topic={seen}")
        tab.log_in("rita", PASSWORD)
        expect(page.locator(".page-head button")).to_have_text(["Export", "Replay"])
        expect(tab.open("group?name=behind").locator(".stat").first).to_contain_text("–no topic that you may see")
        expect(page.locator(".page-head button")).to_have_count(0)
        admin.acls.delete(acls)


@pytest.mark.extended
def test_transactions_are_shown_and_aborted(api, cluster, browse, monkeypatch):
    topic = cluster.create_topic("orders", partitions=2)
    open_transaction(cluster.bootstrap_servers, "lost", topic, [1])
    open_transaction(cluster.bootstrap_servers, MARKUP, topic, [0])
    hide_transactional_id(monkeypatch, "lost")
    enlarge_producer_ids(monkeypatch)
    tab = browse(api)
    page = tab.open("transactions")
    expect(page.get_by_text("1 transaction seems to hang")).to_be_visible()
    expect(page.get_by_role("cell", name=str(LARGE))).to_be_visible()
    tab.check()
    press(page, "Abort")
    page.get_by_label("to confirm").fill("orders-1")
    confirm(page, "Abort")
    expect(page.get_by_text("1 transaction seems to hang")).to_have_count(0)

    page.get_by_role("link", name=MARKUP).first.click()
    press(page, "Abort transaction")
    expect(page.get_by_role("dialog")).to_contain_text("orders-0")
    confirm(page, "Abort transaction")
    expect(page.get_by_text("No partitions")).to_be_visible()
    tab.check()


@pytest.mark.extended
def test_a_read_only_console_has_no_buttons_that_change(serve, api, cluster, browse):
    api.post("schemas", {"subject": "kept", "text": '"int"'})
    api.post("acls", {"user": "bob", "role": "producer", "resources": [{"type": "topic", "name": "orders"}]})
    tab = browse(serve(cluster.bootstrap_servers, is_read_only=True))
    for link, text in (("schema?subject=kept", "Id in records"), ("access?tab=acls", "This cluster does not enforce ACLs")):
        expect(tab.open(link).get_by_text(text)).to_be_visible()
        expect(tab.page.locator("main button:not(th button)")).to_have_count(0)


@pytest.mark.extended
def test_a_pasted_response_of_a_registry_is_unwrapped(api, browse):
    page, text = browse(api).open("schemas"), '{"type": "object", "required": ["id"]}'
    page.get_by_role("link", name="Check or register").click()
    fill(page, Subject="pasted ", Schema=json.dumps({"id": 7, "schemaType": "JSON", "schema": text}))
    expect(page.get_by_label("Schema", exact=True)).to_have_value(text)
    expect(page.get_by_label("Format")).to_have_value("JSON")
    expect(page.locator("input:invalid")).to_have_value("pasted ")
    fill(page, Subject="pasted")
    press(page, "Check")
    expect(page.get_by_text("it would be the first version")).to_be_visible()
