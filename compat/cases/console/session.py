"""A page of the console under test. Script errors, policy violations, writes and requests to other sites are noted."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from browser import show, wait_until_complete
from cluster import CONTROLLERS, ConsoleCluster
from playwright.sync_api import Browser, Locator, Page, expect

TIMEOUT_MS = 20_000
expect.set_options(timeout=TIMEOUT_MS)

#: A click on a link or button of this name, or a text for a field.
Step = str | tuple[str, str]


def sees(page: Page, text: str) -> None:
    # Over several lines, as people read it.
    expect(page.get_by_role("main")).to_have_text(re.compile(text, re.DOTALL), use_inner_text=True)


def log_in(page: Page, user: str, password: str) -> None:
    page.get_by_label("User", exact=True).fill(user)
    page.get_by_label("Password", exact=True).fill(password)
    page.get_by_role("button", name="Log in", exact=True).click()


class Look:
    """A cluster, and a page of it that notes whatever goes wrong."""

    def __init__(self, browser: Browser, cluster: ConsoleCluster) -> None:
        self.browser, self.cluster = browser, cluster
        self.wrong: list[str] = []
        self.page = self.open()

    def open(self, **options: object) -> Page:
        page = self.browser.new_context(timezone_id="Europe/Berlin", **options).new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.on("console", lambda said: said.type == "error" and self.wrong.append(said.text))
        page.on("pageerror", lambda error: self.wrong.append(str(error)))
        page.on("request", lambda it: it.url.startswith(self.cluster.root()) or self.wrong.append(it.url))
        page.on("request", lambda it: it.method == "GET" or self.wrong.append(f"{it.method} {it.url}"))
        page.on("dialog", lambda dialog: self.wrong.append(dialog.message))
        page.goto(self.cluster.root())
        expect(page.get_by_role("status")).to_contain_text("active controller")
        return page

    @contextmanager
    def new_cluster(self) -> Iterator[Look]:
        """A page of an empty cluster with one controller."""
        with TemporaryDirectory() as folder, ConsoleCluster(Path(folder), CONTROLLERS[:1]) as cluster:
            other = Look(self.browser, cluster)
            try:
                yield other
            finally:
                self.wrong.extend(other.wrong)
                other.page.context.close()

    def wait_until_complete(self) -> None:
        wait_until_complete(self.page)

    def turn_page(self, button: str) -> None:
        self.page.get_by_role("button", name=button, exact=True).last.click()
        self.wait_until_complete()

    def go(self, screen: str, query: str = "") -> None:
        show(self.page, f"{self.cluster.root()}{query}#/{screen}")

    def main(self) -> Locator:
        return self.page.get_by_role("main")

    def sees(self, text: str) -> None:
        sees(self.page, text)

    def answer(self, question: tuple[str, list[Step], str, str, str]) -> None:
        what, steps, said, route, part = question
        self.go("")
        assert len(steps) <= 3, f"{what}: too many clicks"
        for step in steps:
            if isinstance(step, tuple):
                self.page.get_by_label(step[0], exact=True).fill(step[1])
            else:
                # A filter is followed by the number of its partitions.
                name = re.compile(rf"^{re.escape(step.strip())}( \d+)?$")
                place = self.page.get_by_role("table") if step.endswith(" ") else self.page
                place.get_by_role("link", name=name).or_(place.get_by_role("button", name=name)).first.click()
        self.sees(said)
        answer = self.cluster.request(quote(route, safe="/?&=:*"))
        assert part in answer, f"{what}: {route} says {answer}"

    def ignore(self, status: str) -> None:
        """Browsers complain of refused requests, which are answers here."""
        self.wrong[:] = [text for text in self.wrong if status not in text]
