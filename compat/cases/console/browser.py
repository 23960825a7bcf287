"""Chromium, and the moment at which a screen is complete."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser, Page, sync_playwright

#: JavaScript: the screen is there, and none of its parts waits for an answer.
IS_COMPLETE = "!!document.querySelector('main h1, main .band') && !document.querySelector('.wait, .old')"
WIDE = {"width": 1280, "height": 800}
NARROW = {"width": 360, "height": 740}


@contextmanager
def chromium() -> Iterator[Browser]:
    path = next(path for path in ("/usr/bin/chromium", "/usr/bin/google-chrome") if Path(path).exists())
    with sync_playwright() as playwright:
        # Text without coloured edges makes smaller pictures.
        browser = playwright.chromium.launch(executable_path=path, args=["--no-sandbox", "--disable-lcd-text"])
        try:
            yield browser
        finally:
            browser.close()


def show(page: Page, address: str) -> None:
    """Goes to an address, and waits until the screen is complete."""
    page.goto(address)
    wait_until_complete(page)


def wait_until_complete(page: Page) -> None:
    page.evaluate("new Promise(requestAnimationFrame)")
    page.wait_for_function(f"() => {IS_COMPLETE}")
