"""Tests that the console's delete and revoke dialogs list the dependent resources."""

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Servers
from tests.cli.used_cluster import run, used  # noqa: F401 (a fixture)
from tests.web.forms import fill, press

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.mark.extended
def test_each_dialog_names_the_dependents(used, serve, browse):  # noqa: F811
    run(used, "tenants create team --user bob")
    run(used, "queues create team.jobs")
    tab = browse(serve(Servers(used.bootstrap_servers)))
    dialog = tab.page.get_by_role("dialog")
    for route, row, button, form, named in (
        ("topic?name=orders", None, "Delete", None, "subscription 'hook' pushes"),
        ("group?name=jobs", None, "Delete", None, "belongs to a queue"),
        ("schema?subject=orders-value", None, "Delete subject", {}, "topic 'orders' validates"),
        ("access?tab=users", "ann", "Delete", None, "belongs to User:ann"),
        ("access?tab=users", "ann", "Change password", {"Password": "new", "Repeat_the_password": "new"}, "User:ann"),
        ("access?tab=acls", "group", "Remove", None, "subscription 'hook' stops"),
        ("access?tab=tenants", None, "Create tenant", {"Name": "shop", "Users, separated by semicolons": "ann"}, "becomes void"),
        ("access?tab=tenants", "team", "Change", {"Users, separated by semicolons": ""}, "those of User:bob"),
        ("access?tab=tenants", "team", "Delete", None, "those of User:bob"),
    ):
        page = tab.open(route)
        press(page.get_by_role("row").filter(has_text=row) if row else page, button)
        if form is not None:
            fill(dialog, **form)
            press(dialog, "Preview")
        expect(dialog).to_contain_text(named)
        press(dialog, "Cancel")
