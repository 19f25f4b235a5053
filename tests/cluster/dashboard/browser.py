"""Chromium, with a record of the errors and warnings of its pages."""

from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, Playwright, expect

from tests.testbed.checks import check
from tests.testbed.cluster import TARGET

LIMIT_SECONDS = 180
PICTURES = TARGET / "dashboard"


class Browser:
    def __init__(self, playwright: Playwright, url: str) -> None:
        expect.set_options(timeout=LIMIT_SECONDS * 1000)
        self.url = url
        self.chromium = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        self.complaints: list[str] = []

    def page(self, **options: Any) -> Page:
        page = self.chromium.new_context(base_url=self.url, **options).new_page()
        page.set_default_timeout(LIMIT_SECONDS * 1000)
        note = self.complaints.append
        page.on("console", lambda it: note(f"{page.url}: {it.text}") if it.type in ("error", "warning") else None)
        page.on("pageerror", lambda error: note(f"{page.url}: {error}"))
        # Leaving a page aborts its open requests.
        page.on(
            "requestfailed", lambda it: None if "ERR_ABORTED" in str(it.failure) else note(f"{it.url}: {it.failure}")
        )
        return page

    def review(self, page: Page, name: str) -> None:
        """Checks a page's accessibility, and saves a screenshot of it in target/dashboard."""
        found = Axe().run(page).response["violations"]
        check(not found, f"{name}: {[(it['id'], it['nodes'][0]['target']) for it in found]}")
        page.screenshot(path=PICTURES / f"{name}.png", full_page=True)

    def assert_calm(self) -> None:
        check(not self.complaints, "\n".join(self.complaints))
