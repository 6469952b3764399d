"""Presses buttons, fills in forms and confirms dialogs of the console."""

from playwright.sync_api import expect


def press(scope, *labels):
    for label in labels:
        scope.get_by_role("button", name=label, exact=True).click()


def fill(where, **values):
    for label, value in values.items():
        where.get_by_label(label.replace("_", " "), exact=True).fill(value)


def confirm(page, name):
    press(page.get_by_role("dialog"), name)
    expect(page.get_by_role("dialog")).to_have_count(0)
