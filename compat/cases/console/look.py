"""Looks at YAKt's page as people do. Prints a line for each thing that is as it should be."""

import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from cluster import CONTROLLERS, Cluster
from playwright.sync_api import Browser, Locator, Page, TimeoutError, expect, sync_playwright

PATIENCE_MS = 20_000
expect.set_options(timeout=PATIENCE_MS)

#: Clients whose name is like this must not be able to run anything in the page.
EVIL = "<img src=x onerror=alert(1)>"
#: The first screen with all its files and answers.
FIRST_SCREEN_BYTES_MAX = 150_000

#: A click on a link or button of this name, or a text for a field.
Step = str | tuple[str, str]
#: The question, the steps from the overview, what the page says then, and a request that says it, too.
QUESTIONS: list[tuple[str, list[Step], str, str, str]] = [
    ("who deleted this topic", ["Topics", ("Name", "gone"), "gone"], r"Deleted .* by User:ANONYMOUS, cleanup\.py", "/v1/audit?action=topic.delete&topic=gone", "cleanup.py"),
    ("what did the setting change from", ["Changes", "Settings"], r"orders: retention\.ms 1 day → 1 hour", "/v1/audit?topic=orders&action=config&before=true", '"before":{"retention.ms":"86400000"}'),
    ("who created the topic", ["Topics", "orders"], r"terraform.*created orders", "/v1/audit?topic=orders&order=asc&limit=1", "terraform"),
    ("which partitions does a broker host", ["Brokers", "103"], r"one-rack.*payments\.events", "/v1/partitions?broker=103", '"total":4'),
    ("are leaders spread evenly", ["Brokers"], r"−\d+%", "/v1/brokers", '"leader_count":0'),
    ("what is being reassigned", ["Partitions", "Reassigning"], r"orders.*103 \(being added", "/v1/partitions?state=reassigning", '"adding":[103]'),
    ("who may read the topic", ["Topics", "payments.events"], r"Deny.*User:media.*all users.*topics with prefix payments\.", "/v1/acls?topic=payments.events", '"PREFIXED"'),
    ("what may this user do", ["Access", ("What may this user do?", "media")], r"Deny.*all topics.*prefix payments\.", "/v1/acls?principal=User:media", '"DENY"'),
    ("which quotas are set", ["Access", "Quotas"], r"user alice.*producer_byte_rate 1 MiB/s", "/v1/quotas", "1048576"),
    ("which users have passwords", ["Access", "Users"], r"alice.*SCRAM-SHA-256", "/v1/users", "alice"),
    ("which settings are overridden", ["Topics", "orders"], r"retention\.ms.*1 hour.*7 days.*this topic", "/v1/topics/orders/configs", '"default":"604800000"'),
    ("which topics have own settings", ["Topics", ("With own setting", "retention.ms")], r"orders.*1 topic", "/v1/topics?config=retention.ms", '"total":1'),
    ("replicas and partitions of all topics", ["Topics", "Partitions ", "Partitions "], r"orders\s+1 reassigning\s+3\s+2.*payments\.events\s+healthy\s+2\s+2", "/v1/topics?sort=partitions&order=desc", '"replication_factor":2'),
    ("are replicas in several racks", ["Partitions", "All replicas in one rack"], r"one-rack", "/v1/partitions?state=one_rack", "one-rack"),
    ("which topics have no spare replica", ["Topics", "No spare replica"], r"payments\.events", "/v1/topics?state=at_min_isr", "payments.events"),
    ("the audit as a file", ["Changes"], r"Download as CSV", "/v1/audit?format=csv", "time,offset,principal"),
    ("how are the controllers", ["Controllers"], r"active controller.*follows.*follows", "/v1/quorum", '"is_complete":true'),
]
#: The same while broker 102 is down.
QUESTIONS_WHILE_DOWN: list[tuple[str, list[Step], str, str, str]] = [
    ("which partitions are offline", ["Partitions", "Offline"], r"single.*offline", "/v1/partitions?state=offline", "single"),
    ("which replica is out of sync", ["Topics", "orders"], r"102 \(out of sync\)", "/v1/partitions?topic=orders", '"isr":[101]'),
    ("which broker is down since when", ["Brokers"], r"102.*down \(fenced\) since \d", "/v1/brokers?q=fenced", '"changed_at"'),
]
SCREENS = ["", "topics", "topics/orders", "partitions", "brokers", "brokers/101", "moves", "controllers", "access", "changes", "difference"]


class Look:
    """A cluster, and a page of it that notes whatever goes wrong."""

    def __init__(self, browser: Browser, cluster: Cluster) -> None:
        self.browser, self.cluster = browser, cluster
        self.wrong: list[str] = []
        self.page = self.open()

    def open(self, **options: object) -> Page:
        page = self.browser.new_context(timezone_id="Europe/Berlin", **options).new_page()
        page.set_default_timeout(PATIENCE_MS)
        page.on("console", lambda said: said.type == "error" and self.wrong.append(said.text))
        page.on("pageerror", lambda error: self.wrong.append(str(error)))
        page.on("request", lambda it: it.url.startswith(self.root()) or self.wrong.append(it.url))
        page.on("dialog", lambda dialog: self.wrong.append(dialog.message))
        page.goto(self.root())
        expect(page.get_by_role("status")).to_contain_text("active controller")
        return page

    def root(self) -> str:
        return f"http://{self.cluster.http[CONTROLLERS[0]]}/"

    def go(self, screen: str, query: str = "") -> None:
        self.page.goto(f"{self.root()}{query}#/{screen}")

    def main(self) -> Locator:
        return self.page.get_by_role("main")

    def sees(self, text: str) -> None:
        # Over several lines, as people read it.
        expect(self.main()).to_have_text(re.compile(text, re.DOTALL), use_inner_text=True)

    def answer(self, question: tuple[str, list[Step], str, str, str]) -> None:
        what, steps, said, route, part = question
        self.go("")
        assert len(steps) <= 3, f"{what}: too many clicks"
        for step in steps:
            if isinstance(step, tuple):
                self.page.get_by_label(step[0], exact=True).fill(step[1])
            else:
                name = re.compile(f"^{re.escape(step.strip())}( [↑↓])?$")
                place = self.page.get_by_role("table") if step.endswith(" ") else self.page
                place.get_by_role("link", name=name).or_(place.get_by_role("button", name=name)).first.click()
        self.sees(said)
        answer = self.cluster.ask(quote(route, safe="/?&=:*"))
        assert part in answer, f"{what}: {route} says {answer}"

    def ignore(self, status: str) -> None:
        """Browsers complain of refused requests, which are answers here."""
        self.wrong[:] = [text for text in self.wrong if status not in text]


def questions(look: Look) -> None:
    for question in QUESTIONS:
        look.answer(question)
    look.ignore("404")


def first_screen_is_small(look: Look) -> None:
    page = look.browser.new_context().new_page()
    sizes: list[int] = []
    page.on("response", lambda it: "/v1/watch" in it.url or sizes.append(int(it.headers.get("content-length", 0))))
    page.goto(look.root())
    expect(page.get_by_role("heading", name="staging")).to_be_visible()
    expect(page).to_have_title("Overview – staging – YAKt")
    assert sum(sizes) < FIRST_SCREEN_BYTES_MAX, sum(sizes)
    page.close()


def back_and_reload_keep_every_screen(look: Look) -> None:
    for screen in SCREENS:
        look.go(screen)
        heading = look.page.get_by_role("heading", level=1)
        title = heading.inner_text()
        look.page.reload()
        expect(heading).to_have_text(title)
        other = "Access" if screen != "access" else "Topics"
        look.page.get_by_role("navigation").get_by_role("link", name=other).click()
        expect(heading).to_have_text(other)
        look.page.go_back()
        expect(heading).to_have_text(title)
    # Search, order and filters stand in the address.
    look.go("topics")
    look.page.get_by_label("Name", exact=True).fill("pay")
    look.page.get_by_role("link", name="payments.events").click()
    look.page.go_back()
    expect(look.page.get_by_label("Name", exact=True)).to_have_value("pay")
    look.sees("1 topic")
    look.page.reload()
    look.sees("1 topic")


def names_match_in_part(look: Look) -> None:
    look.go("changes")
    look.page.get_by_label("User", exact=True).fill("anonym")
    look.page.get_by_label("Topic", exact=True).fill("payments")
    look.sees(r"created payments\.events")
    look.page.get_by_label("Since", exact=True).fill("someday")
    look.sees("someday is no time")
    look.page.get_by_label("Since", exact=True).fill("-1h")
    look.sees(r"created payments\.events")


def older_changes_leave_none_out(look: Look) -> None:
    """More changes than a page has, and new ones while somebody reads."""
    seen: list[str] = []

    def read() -> None:
        links = look.main().locator(".changes a.time")
        seen.extend(href for href in links.evaluate_all("all => all.map(it => it.getAttribute('href'))"))

    for step in range(230):
        look.cluster.post("/create_topic", "TopicRecord", name=f"many-{step}")
    look.go("changes?action=topic")
    look.sees("Older changes")
    read()
    look.page.get_by_role("button", name="Older changes").click()
    look.sees("Newest changes")
    expect(look.main()).to_contain_text("many-0")
    for step in range(5):
        look.cluster.post("/create_topic", "TopicRecord", name=f"later-{step}")
    look.page.wait_for_timeout(1500)
    read()
    entries = look.cluster.get("/v1/audit?action=topic&limit=1000")["entries"]
    expected = [f"#/changes/{it['offset']}" for it in entries if not it["changes"][0]["key"].startswith("later")]
    assert seen == expected, (len(seen), len(expected))


def a_wrong_address_is_no_empty_page(look: Look) -> None:
    look.go("topics/100%")
    expect(look.page.get_by_role("heading", level=1)).to_have_text("100%")
    look.sees("There is no topic 100%")
    look.go("changes/x")
    look.sees("no change at this offset")
    look.go("nowhere")
    look.sees("no such page")
    look.ignore("40")


def time_travel(look: Look) -> None:
    look.go("topics")
    back = look.page.get_by_text("State at")
    look.page.keyboard.press("[")
    expect(back).to_be_visible()
    # A step in time is one in the browser's history.
    look.page.go_back()
    expect(back).not_to_be_visible()
    expect(look.page.get_by_role("heading", name="Topics")).to_be_visible()
    # A deleted topic, and the way to the moment before.
    look.go("topics/gone")
    look.sees(r"How to bring it back")
    look.page.get_by_text("Create it again").click()
    look.sees(r"--create --topic gone")
    look.page.get_by_role("button", name="Show it as it was before").click()
    look.sees(r"healthy")
    look.page.keyboard.press("n")
    expect(back).not_to_be_visible()
    # Before the first change nothing is known, and the bar shows that moment in its middle.
    look.go("", "?at=2020-01-01T00:00:00Z")
    look.sees("Nothing is known before")
    expect(look.main()).not_to_contain_text("no broker yet")
    place = "it => (it.value - it.min) / (it.max - it.min)"
    slider = look.page.get_by_role("slider")
    expect(slider).to_be_visible()
    look.page.wait_for_function("() => { const it = document.querySelector('input[type=range]'); return it.value > it.min; }")
    assert 0.3 < slider.evaluate(place) < 0.7
    look.page.get_by_role("button", name="Go there").click()
    expect(look.main()).not_to_contain_text("Nothing is known")
    look.go("")
    slider.hover()
    expect(look.page.get_by_role("tooltip")).to_be_visible()
    expect(look.page.get_by_text("GMT+1").first).to_be_visible()
    look.ignore("4")


def one_change_has_before_and_after(look: Look) -> None:
    look.go("changes?topic=%3Dorders&action=config")
    look.main().locator(".changes a.time").first.click()
    look.sees(r"Before and after.*retention\.ms 1 day → 1 hour")


def strangers_words_are_text(look: Look) -> None:
    look.cluster.create(["evil"], [[101]], EVIL)
    look.go("changes?topic=evil")
    look.sees(re.escape(EVIL))


def a_broker_that_dies_is_one_event(look: Look) -> None:
    look.cluster.start_live_broker(104)
    look.cluster.create(["alone-on-104"], [[104]])
    look.cluster.create([f"on-104-{topic}" for topic in range(24)], [[104, 101]])
    look.go("")
    look.sees("Healthy")
    look.cluster.kill(104)
    look.sees(r"1 partition is offline.*1 broker is down \(fenced\)")
    look.sees(r"broker 104 is down \(fenced\): 24 topics changed leader, 1 partition offline")
    look.page.get_by_role("link", name="1 broker is down (fenced)").click()
    look.sees(r"104.*down \(fenced\) since")
    look.cluster.delete("alone-on-104")


def questions_while_a_broker_is_down(look: Look) -> None:
    look.cluster.set_status(102, "FENCED")
    for question in QUESTIONS_WHILE_DOWN:
        look.answer(question)
    # Partition numbers are in order, and the bad ones are marked.
    look.go("partitions?state=under_replicated")
    look.sees(r"orders.*0.*under-replicated.*orders.*1.*under-replicated")
    look.cluster.set_status(102, "ALIVE")
    look.answer(("not led by the preferred replica", ["Partitions", "Not led by preferred replica"], "orders", "/v1/partitions?state=not_preferred", "orders"))


def nothing_is_cut_off_on_a_phone(look: Look) -> None:
    page = look.open(viewport={"width": 360, "height": 740}, color_scheme="dark")
    for screen in [*SCREENS, "topics/gone", "access?view=quotas", "changes/5"]:
        page.goto(f"{look.root()}#/{screen}")
        expect(page.get_by_role("heading", level=1)).to_be_visible()
        page.wait_for_timeout(200)
        width = page.evaluate("document.documentElement.scrollWidth")
        assert width <= 360, f"{screen} is {width} wide"
    page.context.close()
    look.ignore("404")


def keys_lead_to_all_screens(look: Look) -> None:
    look.go("")
    look.page.keyboard.press("?")
    expect(look.page.get_by_role("region", name="Keys")).to_be_visible()
    keys = {"t": "Topics", "p": "Partitions", "b": "Brokers", "q": "Controllers", "a": "Access", "d": "Difference", "c": "Changes"}
    for key, name in keys.items():
        look.page.keyboard.press("g")
        look.page.keyboard.press(key)
        expect(look.page.get_by_role("heading", name=name, exact=True)).to_be_visible()


def seven_tabs_live_beside_each_other(look: Look) -> None:
    tabs = [look.page]
    for _ in range(6):
        # A browser hides the tab that one leaves; without a screen it does not.
        tabs[-1].evaluate("""() => {
            Object.defineProperty(document, "hidden", { configurable: true, value: true });
            document.dispatchEvent(new Event("visibilitychange"));
        }""")
        tabs.append(look.page.context.new_page())
        tabs[-1].goto(look.root())
        expect(tabs[-1].get_by_role("heading", name="Recent changes")).to_be_visible()
    for tab in tabs[1:]:
        tab.close()
    look.page = look.open()


def a_controller_that_dies_is_a_problem(look: Look) -> None:
    leader = look.cluster.get("/v1/cluster")["controller"]
    dying = next(node for node in CONTROLLERS[1:] if node != leader)
    look.go("controllers")
    look.sees(r"active controller")
    look.cluster.kill(dying)
    look.sees(rf"{dying}\s+down")


def a_stopped_node_says_that_the_page_is_old(look: Look) -> None:
    look.cluster.kill(CONTROLLERS[0])
    expect(look.main()).to_contain_text("this page is out of date")
    for screen in ("Topics", "Controllers"):
        look.page.get_by_role("navigation").get_by_role("link", name=screen).click()
        expect(look.main()).to_contain_text(re.compile(r"Connection lost at \d\d:\d\d:\d\d"))
        expect(look.main()).not_to_contain_text("Failed to fetch")
    look.cluster.run(CONTROLLERS[0])
    expect(look.main()).not_to_contain_text("this page is out of date")
    look.ignore("Failed to load")
    look.ignore("ERR_")


LOOKS: list[Callable[[Look], None]] = [
    questions,
    first_screen_is_small,
    keys_lead_to_all_screens,
    back_and_reload_keep_every_screen,
    names_match_in_part,
    a_wrong_address_is_no_empty_page,
    time_travel,
    one_change_has_before_and_after,
    strangers_words_are_text,
    nothing_is_cut_off_on_a_phone,
    a_broker_that_dies_is_one_event,
    questions_while_a_broker_is_down,
    older_changes_leave_none_out,
    seven_tabs_live_beside_each_other,
    a_controller_that_dies_is_a_problem,
    a_stopped_node_says_that_the_page_is_old,
]


def main() -> None:
    with TemporaryDirectory() as folder, sync_playwright() as playwright:
        cluster = Cluster(Path(folder))
        try:
            cluster.start()
            cluster.fill()
            orders = cluster.get("/v1/topics/orders")["id"]
            fields = {"partitionId": 0, "topicUUID": orders, "addingReplicas": [103]}
            cluster.post("/add_replica", "PartitionRecord", **fields)
            chromium = next(path for path in ("/usr/bin/chromium", "/usr/bin/google-chrome") if Path(path).exists())
            browser = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox"])
            look = Look(browser, cluster)
            for part in LOOKS:
                began = time.monotonic()
                try:
                    part(look)
                except (AssertionError, TimeoutError) as error:
                    look.wrong.append(str(error).strip())
                print(f"{part.__name__.replace('_', ' ')}: {look.wrong or 'yes'}", flush=True)
                print(f"{part.__name__}: {time.monotonic() - began:.1f} s", file=sys.stderr, flush=True)
                look.wrong.clear()
            browser.close()
        finally:
            cluster.stop()


main()
