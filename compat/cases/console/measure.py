"""Measures the web console in Chromium: the first screen, and each screen of a large cluster. Prints Markdown."""

import argparse
import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from browser import IS_COMPLETE, WIDE, chromium
from cluster import CONTROLLERS, ConsoleCluster
from playwright.sync_api import Browser, Page

FIRST_SCREEN_RUNS = 7
IDLE_LOOKS_MAX = 20
SCREEN_RUNS = 3
PARTITIONS = 100
BROKERS = range(101, 107)
TIMEOUT_MS = 120_000

#: `complete` gives the time of the first frame after `since` in which the screen is complete.
WATCH = f"""
window.complete = (since) => new Promise((done) => {{
  const look = () => {{
    if (!({IS_COMPLETE})) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => done(performance.now() - since)));
  }};
  const observer = new MutationObserver(look);
  observer.observe(document, {{ subtree: true, childList: true, attributes: true }});
}});
window.loaded = window.complete(0);
"""
#: `shown` gives the time of the first frame after the document has loaded.
FIRST_FRAME = """window.shown = new Promise((done) =>
  addEventListener("DOMContentLoaded", () => requestAnimationFrame(() => setTimeout(() => done(performance.now())))));
"""
#: Requests and bytes with headers, until the first screen is complete.
TRANSFERRED = """(end) => {
  const all = performance.getEntries().filter((it) => it.transferSize > 0 && it.startTime < end);
  return [all.length, all.reduce((sum, it) => sum + it.transferSize, 0)];
}"""
#: Follows a link.
CLICK = "(hash) => { const done = complete(performance.now()); location.hash = hash; return done; }"


def open_page(browser: Browser) -> Page:
    page = browser.new_context(viewport=WIDE).new_page()
    page.set_default_timeout(TIMEOUT_MS)
    page.add_init_script(WATCH)
    return page


def wait_until_idle(browser: Browser) -> None:
    """A new window keeps Chromium busy for about a second, which is not the time of the page."""
    session = browser.new_browser_cdp_session()
    used = 0.0
    for _ in range(IDLE_LOOKS_MAX):
        before, used = used, sum(it["cpuTime"] for it in session.send("SystemInfo.getProcessInfo")["processInfo"])
        if abs(used - before) < 0.015:
            break
        time.sleep(0.15)
    session.detach()


def load(page: Page, address: str) -> tuple[float, int, int]:
    """Milliseconds from the start of the navigation, requests and bytes."""
    page.goto("about:blank")
    wait_until_idle(page.context.browser)
    page.goto(address, wait_until="commit")
    ms = page.evaluate("loaded")
    return ms, *page.evaluate(TRANSFERRED, ms)


def first_screen(browser: Browser, cluster: ConsoleCluster, name: str, runs: int) -> None:
    first, later = [], []
    for _ in range(runs):
        page = open_page(browser)
        first.append(load(page, cluster.root()))
        later.append(load(page, cluster.root()))
        page.context.close()
    for visit, found in (("first visit", first), ("later visit", later)):
        ms, requests, size = (median(column) for column in zip(*found, strict=True))
        print(f"| {name}, {visit} | {ms:.0f} ms | {requests:.0f} | {size / 1000:.0f} kB |", flush=True)


def browser_alone(browser: Browser, cluster: ConsoleCluster) -> None:
    """The floor: the browser loads and shows one line of text from the same node."""
    times = []
    for _ in range(FIRST_SCREEN_RUNS):
        page = browser.new_context(viewport=WIDE).new_page()
        page.add_init_script(FIRST_FRAME)
        wait_until_idle(browser)
        page.goto(f"{cluster.root()}healthz")
        times.append(page.evaluate("shown"))
        page.context.close()
    print(f"| the browser alone: one line of text | {median(times):.0f} ms | 1 | 0 kB |", flush=True)


def screens(page: Page, cluster: ConsoleCluster, addresses: dict[str, str]) -> None:
    for name, address in addresses.items():
        moment, _, screen = address.partition("#")
        times = []
        for _ in range(SCREEN_RUNS):
            # Another query loads a new page, which has no answers of its own to show meanwhile.
            page.goto(f"{cluster.root()}{moment or '?'}&run={time.monotonic_ns()}#/none", wait_until="commit")
            ms = page.evaluate("loaded")
            times.append(page.evaluate(CLICK, screen) + (ms if moment else 0))
        print(f"| {name} | {times[0]:.0f} ms | {median(times):.0f} ms |", flush=True)


def large_cluster(browser: Browser, cluster: ConsoleCluster, topics: int) -> None:
    for broker in BROKERS:
        cluster.register(broker, f"rack-{broker % 3}")
    cluster.create_many([f"topic-{nth:05}" for nth in range(topics)], PARTITIONS, 3)
    size = f"{topics:,} topics, {topics * PARTITIONS:,} partitions"
    first_screen(browser, cluster, size, SCREEN_RUNS)
    print(f"\n| {size} | first time | median of {SCREEN_RUNS} |\n| --- | --- | --- |")
    page = open_page(browser)
    last_page = cluster.get(f"/v1/partitions?topic=topic-{topics - 1:05}&limit=1")["next"]
    healthy = {
        "Topics": "#/topics",
        "Topics, search": "#/topics?q=99",
        "Topics, sorted by state": "#/topics?sort=state&order=desc",
        "the oldest topic with its history": "#/topics/topic-00000",
        "Partitions, last page": f"#/partitions?start={last_page}",
        "Partitions, all replicas in one rack": "#/partitions?state=one_rack",
        "Brokers": "#/brokers",
        "a broker": "#/brokers/101",
        "Controllers": "#/controllers",
        "Changes": "#/changes",
        "Changes, search for a word": "#/changes?q=nothing",
    }
    screens(page, cluster, healthy)
    before = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    cluster.set_status(BROKERS[0], "FENCED")
    event = cluster.get("/v1/audit?action=broker&limit=1")["entries"][0]["offset"]
    broken = {
        "a broker is down: Overview": "#/",
        "under-replicated topics": "#/topics?state=under_replicated",
        "under-replicated partitions": "#/partitions?state=under_replicated",
        "Topics before the failure, with the page load": f"?at={before}#/topics",
        "the failure, before and after": f"#/changes/{event}",
        "Difference to the time before, with the page load": f"?mark={before}#/difference",
    }
    screens(page, cluster, broken)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/suites/console measure")
    parser.add_argument("--topics", type=int, default=10_000)
    topics = parser.parse_args().topics
    print("| first screen, median | time | requests | transferred |\n| --- | --- | --- | --- |")
    with chromium() as browser:
        with TemporaryDirectory() as folder, ConsoleCluster(Path(folder)) as cluster:
            cluster.fill()
            browser_alone(browser, cluster)
            first_screen(browser, cluster, "3 controllers, 4 topics", FIRST_SCREEN_RUNS)
        with TemporaryDirectory() as folder, ConsoleCluster(Path(folder), CONTROLLERS[:1]) as cluster:
            large_cluster(browser, cluster, topics)


if __name__ == "__main__":
    main()
