"""What holds on every screen: size, history, keyboard, screen readers, phones, and the content security policy."""

import re

from browser import NARROW, WIDE, show
from cluster import SCREENS, compat
from confluent_kafka.admin import ResourceType
from playwright.sync_api import Page, Route, expect
from session import Look

#: The first screen with all its files and answers.
FIRST_SCREEN_BYTES_MAX = 150_000
#: The page, its style, its script and its icon.
FIRST_SCREEN_FILES_MAX = 4
AXE = compat.parent / "target/compat/node/node_modules/axe-core/axe.min.js"
#: JavaScript: neither the page nor a table scrolls sideways.
FITS_WINDOW = "[...document.querySelectorAll('html, .table')].every((it) => it.scrollWidth <= it.clientWidth)"
#: JavaScript: the short words in tables that take several lines.
BROKEN_WORDS = """() => {
    const words = [];
    const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const text = texts.currentNode;
        if (!text.parentElement.closest("td") || text.parentElement.closest(".settings")) continue;
        for (const word of text.data.matchAll(/[\\w.]+/g)) {
            const range = new Range();
            range.setStart(text, word.index);
            range.setEnd(text, word.index + word[0].length);
            if (word[0].length < 12 && range.getClientRects().length > 1) words.push(word[0]);
        }
    }
    return words;
}"""


def first_screen_is_small(look: Look) -> None:
    page = look.browser.new_context().new_page()
    show(page, look.cluster.root())
    expect(page).to_have_title("Overview – staging – YAKt")
    loaded = page.evaluate("performance.getEntries().filter((it) => it.transferSize).map((it) => it.toJSON())")
    # The page repeats its reads each second, so the number of their responses depends on the speed of the host.
    sizes = {it["name"]: it["transferSize"] for it in reversed(loaded)}
    assert 10_000 < sum(sizes.values()) < FIRST_SCREEN_BYTES_MAX, sizes
    files = [it["name"] for it in loaded if "/v1/" not in it["name"]]
    assert len(files) <= FIRST_SCREEN_FILES_MAX, files
    page.context.close()


def back_and_reload_keep_every_screen(look: Look) -> None:
    heading = look.page.get_by_role("heading", level=1)
    for screen in SCREENS.values():
        look.go(screen)
        title, chosen = heading.inner_text(), look.main().locator("[aria-pressed=true]").all_inner_texts()
        look.page.reload()
        expect(heading).to_have_text(title)
        expect(look.main().locator("[aria-pressed=true]")).to_have_text(chosen)
        other = "Access" if title != "Access" else "Topics"
        look.page.get_by_role("navigation").get_by_role("link", name=other).click()
        expect(heading).to_have_text(other)
        look.page.go_back()
        expect(heading).to_have_text(title)
        expect(look.main().locator("[aria-pressed=true]")).to_have_text(chosen)
    look.ignore("status of 404")
    look.go("topics")
    look.page.get_by_label("Name", exact=True).fill("pay")
    look.page.get_by_role("link", name="payments.events").click()
    look.page.go_back()
    expect(look.page.get_by_label("Name", exact=True)).to_have_value("pay")
    look.sees("1 topic")
    look.page.reload()
    look.sees("1 topic")


def long_lists_keep_page_order_and_position(look: Look) -> None:
    """Needs the 230 topics `many-N`."""
    look.go("topics?q=many&sort=name&order=desc")
    look.sees("Page 1: 100 of 230 topics")
    look.turn_page("Next")
    look.turn_page("Next")
    look.sees(r"many-0\b.*Page 3: 30 topics")
    expect(look.page.get_by_role("button", name="Next", exact=True).first).to_be_disabled()
    look.turn_page("Previous")
    look.sees("Page 2: 100 topics, and 30 on later pages")
    link = look.main().get_by_role("table").get_by_role("link").nth(70)
    name = link.inner_text()
    link.scroll_into_view_if_needed()
    assert look.page.evaluate("scrollY") > 0
    link.click()
    expect(look.page.get_by_role("heading", level=1)).to_have_text(name)
    for come_back in (look.page.go_back, look.page.reload):
        come_back()
        look.sees("Page 2: 100 topics")
        expect(link).to_have_text(name)
        expect(link).to_be_in_viewport()


def keys_lead_to_all_screens(look: Look) -> None:
    look.go("")
    look.page.keyboard.press("?")
    expect(look.page.get_by_role("region", name="Keys")).to_be_visible()
    keys = {"t": "Topics", "p": "Partitions", "b": "Brokers", "q": "Controllers", "a": "Access", "d": "Difference", "c": "Changes"}
    for key, name in keys.items():
        look.page.keyboard.press("g")
        look.page.keyboard.press(key)
        expect(look.page.get_by_role("heading", name=name, exact=True)).to_be_visible()
    look.page.keyboard.press("?")
    # Without a pointer: search, sort, and open a topic.
    look.go("topics")
    look.page.keyboard.press("/")
    look.page.keyboard.type("r")
    tab_to(look.page, "Name")
    look.page.keyboard.press("Enter")
    look.page.keyboard.press("Enter")
    look.sees(r"2 topics.*orders.*one-rack")
    expect(look.page.get_by_role("columnheader", name="Name")).to_have_attribute("aria-sort", "descending")
    tab_to(look.page, "orders")
    look.page.keyboard.press("Enter")
    expect(look.page.get_by_role("heading", level=1)).to_have_text("orders")
    # A screen reader continues at the new screen.
    expect(look.main()).to_be_focused()


def tab_to(page: Page, text: str) -> None:
    for _ in range(40):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.textContent") == text:
            return
    raise AssertionError(f"Tab does not reach {text}")


def nothing_is_cut_off_on_a_phone(look: Look) -> None:
    page = look.open(viewport=NARROW)
    for screen in SCREENS.values():
        show(page, f"{look.cluster.root()}#/{screen}")
        assert page.evaluate(FITS_WINDOW), f"{screen} is too wide"
    page.context.close()
    look.ignore("status of 404")


def names_of_topics_wrap_last(look: Look) -> None:
    name, longest_name = "shipping.commands.v1", "x" * 249
    look.cluster.create([name], [[101, 102]] * 2)
    look.cluster.configure(ResourceType.TOPIC, name, "max.compaction.lag.ms", "2592000000")
    look.cluster.configure(ResourceType.TOPIC, name, "cleanup.policy", "compact")
    page = look.open()
    for width in (1024, 1280, 1536):
        page.set_viewport_size({"width": width, "height": 800})
        for screen in ("topics", "partitions"):
            show(page, f"{look.cluster.root()}#/{screen}")
            lines = page.get_by_role("cell").get_by_role("link", name=name).first.evaluate("it => it.getClientRects().length")
            assert lines == 1, f"{screen} has the name in {lines} lines at {width} pixels"
    look.cluster.create([longest_name], [[101]])
    show(page, f"{look.cluster.root()}#/topics")
    expect(page.get_by_role("link", name=longest_name)).to_be_visible()
    assert page.evaluate(FITS_WINDOW), "the longest name widens the page"
    page.context.close()
    look.cluster.delete(name)
    look.cluster.delete(longest_name)


def long_names_break_no_short_words(look: Look) -> None:
    name = "x" * 200
    with look.new_cluster() as it:
        it.cluster.start_live_broker(1, {}, {})
        it.cluster.start_live_broker(2)
        it.cluster.create([name, "orders.v1"], [[1]])
        it.cluster.allow(f"User:{name}", name)
        it.cluster.request("/v1/policy", f"old.topics={name}\nold.replication.factor=2..\n".encode(), "PUT")
        it.cluster.decommission(1)
        for screen in ("moves/plan?decommission=1", "moves", "policy", "access", "topics", "partitions", ""):
            it.go(screen)
            it.sees(name)
            for width in (WIDE, NARROW):
                it.page.set_viewport_size(width)
                assert it.page.evaluate(FITS_WINDOW), f"{screen} is wider than {width}"
                broken_words = it.page.evaluate(BROKEN_WORDS)
                assert not broken_words, f"{screen} breaks {broken_words} at {width}"


def all_screens_work_under_a_path_prefix(look: Look) -> None:
    """The browser's requests are changed as a proxy would change them."""
    root = look.cluster.root()
    prefix = f"{root}tools/yakt/"
    page = look.open()
    page.goto("about:blank")
    paths: set[str] = set()

    def remove_prefix(route: Route) -> None:
        if not route.request.url.startswith(prefix):
            look.wrong.append(f"{route.request.url} lacks the prefix")
        paths.add(route.request.url.removeprefix(prefix).partition("?")[0])
        route.continue_(url=route.request.url.replace(prefix, root))

    page.route("**/*", remove_prefix)
    for screen in SCREENS.values():
        show(page, f"{prefix}#/{screen}")
        links = page.evaluate("[...document.links].map(it => it.href)")
        look.wrong.extend(f"the link {it} lacks the prefix" for it in links if not it.startswith(prefix))
    assert {"console/main.js", "v1/topics", "v1/watch"} <= paths, paths
    page.context.close()
    look.ignore("status of 404")


def tables_are_sorted_on_a_phone(look: Look) -> None:
    page = look.open(viewport=NARROW)
    # The node sorts topics, the page sorts brokers.
    for screen, column, first in (("topics", "Partitions", "orders"), ("brokers", "Id", "103")):
        show(page, f"{look.cluster.root()}#/{screen}")
        page.get_by_role("combobox", name="Sort by").select_option(label=column)
        page.get_by_role("button", name="Descending").click()
        page.reload()
        expect(page.get_by_role("cell").first.get_by_role("link")).to_have_text(first)
        expect(page.get_by_role("button", name="Descending")).to_have_attribute("aria-pressed", "true")
    page.context.close()


def screen_readers_find_no_fault(look: Look) -> None:
    """By the rules of axe-core, which include the contrast. A topic's page has most elements that others have."""
    phone = {"viewport": NARROW, "color_scheme": "dark"}
    for options, screens in (({}, SCREENS.values()), (phone, ["", "topics", "topics/orders"])):
        page = look.open(**options)
        for screen in screens:
            show(page, f"{look.cluster.root()}#/{screen}")
            look.wrong.extend(find_faults(page))
        page.context.close()
    look.ignore("status of 404")


def find_faults(page: Page) -> list[str]:
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    found = page.evaluate("axe.run({ resultTypes: ['violations'], preload: false }).then((it) => it.violations)")
    return [f"{page.url}: {it['id']}: {it['nodes'][0]['html']}" for it in found]


def the_policy_allows_only_files_of_the_node(look: Look) -> None:
    policy = look.page.request.get(look.cluster.root()).headers["content-security-policy"]
    assert policy.startswith("default-src 'none'") and "frame-ancestors 'none'" in policy, policy
    assert set(re.findall(r"[^ ;]+(?=;|$)|'[^']*'", policy)) == {"'none'", "'self'"}, policy
    has_run = look.page.evaluate("""() => {
        document.head.append(Object.assign(document.createElement("script"), { text: "window.hasRun = true" }));
        return window.hasRun === true;
    }""")
    assert not has_run, "an inline script has run"
    look.page.reload()
    look.ignore("inline script")
