"""Drives the web console with Chromium, for the tests, the benchmark and the README's screenshot."""

from collections.abc import Iterator
from contextlib import contextmanager

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.support.machine import find_chromium

TIMEOUT_MS = 30_000
FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
WIDE, NARROW = {"width": 1280, "height": 860}, {"width": 390, "height": 844}
MARKUP = "<img src=x onerror=alert(1)></td><script>alert(2)</script>\"'&amp;"


@contextmanager
def chromium() -> Iterator[Browser]:
    """Run a Chromium browser during the `with` block. Playwright occupies this thread's event loop meanwhile."""
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=find_chromium(), args=FLAGS)
        try:
            yield browser
        finally:
            browser.close()


class Tab:
    """A browser tab on the console. `errors` collects exceptions, CSP violations and requests to other sites."""

    def __init__(self, browser: Browser, url: str, **options: object) -> None:
        self.url, self.errors = url, []
        self.page: Page = browser.new_context(**{"viewport": WIDE, "reduced_motion": "reduce"} | options).new_page()
        self.page.set_default_timeout(TIMEOUT_MS)
        self.page.on("pageerror", lambda error: self.errors.append(error.stack or str(error)))
        self.page.on("dialog", lambda dialog: (self.errors.append(f"a script has run: {dialog.message}"), dialog.dismiss()))
        self.page.on("console", self._on_message)
        self.page.on("request", lambda one: one.url.startswith((url, "blob:")) or self.errors.append(one.url))
        self.page.on("response", lambda one: one.status == 500 and self.errors.append(f"status 500: {one.url}"))

    def open(self, link: str = "") -> Page:
        """Navigate to a console route, such as "topic?name=orders", and return the page."""
        self.page.goto(f"{self.url}#/{link}")
        return self.page

    def log_in(self, user: str, password: str) -> None:
        self.page.get_by_label("User").fill(user)
        self.page.get_by_label("Password").fill(password)
        self.page.get_by_role("button", name="Log in").click()
        expect(self.page.get_by_role("button", name="Log out")).to_be_visible()

    def check(self) -> None:
        """Assert that the loaded page has no errors, injected markup, accessibility violations or horizontal scrolling."""
        expect(self.page.locator(".loading")).to_have_count(0)
        assert not self.errors
        assert not self.page.locator("main img:not(.brand img), main script").count()
        for size, scheme in ((NARROW, "dark"), (WIDE, "light")):
            self.show(size, scheme)
            audit = Axe().run(self.page, options={"resultTypes": ["violations"], "preload": False})
            assert not audit.violations_count, f"{scheme}, {size}: {audit.generate_report()}"
            assert self.page.evaluate("document.documentElement.scrollWidth") <= size["width"], "the page scrolls sideways"

    def show(self, size: dict[str, int], scheme: str) -> None:
        self.page.set_viewport_size(size)
        self.page.emulate_media(color_scheme=scheme)
        expect(self.page.locator("html")).to_have_attribute("data-theme", scheme)

    def close(self) -> None:
        self.page.context.close()

    def _on_message(self, message) -> None:
        if message.type == "error" and not ("Failed to load resource" in message.text and "/api/" in message.location["url"]):
            self.errors.append(f"{message.text} {message.location['url']}")
