"""Tests of the message that the console shows when its static files fail to load."""

import pytest
from playwright.sync_api import expect


@pytest.mark.extended
@pytest.mark.parametrize("lost_files", ["**/static/pages/index.js", "**/static/**"])
def test_an_interrupted_load_says_what_to_do(browser, api, lost_files):
    with browser.new_page() as page:
        page.route(lost_files, lambda route: route.abort())
        page.goto(api.url)
        advice = page.get_by_text("The console's files")
        expect(advice).to_be_visible()
        assert advice.bounding_box()["width"] > 100, "only a screen reader finds the advice"
        expect(advice).to_contain_text("Reload the page")

        page.unroute(lost_files)
        page.reload()
        expect(page.locator("main .card").first).to_be_visible()
        expect(advice).to_have_count(0)
