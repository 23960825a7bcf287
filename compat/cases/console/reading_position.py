"""The scroll position of a list in fixed orders of navigation, timers and responses. Needs the 230 topics `many-N`."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from browser import IS_COMPLETE, show
from playwright.sync_api import Page, Route, expect
from session import Look

LIST = "#/topics?q=many"
LIST_REQUEST = re.compile(r"/v1/topics\?.*q=many")
TOPIC = "#/topics/many-1"
#: Another screen that is longer than POSITION.
OTHER_LIST = "#/changes?action=topic"
POSITION = 1500
OTHER_POSITION = 700
#: Scroll events are dispatched before the next frame, and resize observers are called after it.
TWO_FRAMES = "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
#: Longer than the delay with which a page would collect scroll events.
PAUSE = "new Promise((done) => setTimeout(done, 200))"
#: From now on, timers fire only at the end of `popstate`: after the console has noticed Back, and before `hashchange`.
FIRE_TIMERS_DURING_BACK = """() => {
    const timers = new Map();
    let lastId = 1e6;
    window.setTimeout = (callback) => { timers.set(++lastId, callback); return lastId; };
    window.clearTimeout = (id) => timers.delete(id);
    addEventListener("popstate", () => {
        const callbacks = [...timers.values()];
        timers.clear();
        for (const callback of callbacks) callback();
    });
}"""


@contextmanager
def open_list(look: Look) -> Iterator[Page]:
    """A new tab at the top of the list."""
    page = look.open()
    try:
        show(page, look.cluster.root() + LIST)
        yield page
    finally:
        page.context.close()


@contextmanager
def delay_list_responses(page: Page) -> Iterator[None]:
    delayed_routes: list[Route] = []
    is_delaying = True
    page.route(LIST_REQUEST, lambda route: delayed_routes.append(route) if is_delaying else route.continue_())
    with page.expect_request(LIST_REQUEST):
        yield
    is_delaying = False
    for route in delayed_routes:
        route.continue_()


def scroll_and_rest(page: Page, position: int) -> None:
    page.evaluate("(position) => scrollTo(0, position)", position)
    page.evaluate(TWO_FRAMES)
    page.evaluate(PAUSE)


def expect_position(page: Page, heading: str, position: int) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text(heading)
    page.wait_for_function(f"() => {IS_COMPLETE}")
    page.evaluate(TWO_FRAMES)
    actual_position = page.evaluate("scrollY")
    assert actual_position == position, f"{heading} is at {actual_position}, not at {position}"


def position_survives_timers_that_fire_during_back(look: Look) -> None:
    """A timer that the scroll to the top of the topic has started must not save that position for the list."""
    with open_list(look) as page:
        scroll_and_rest(page, POSITION)
        page.evaluate(FIRE_TIMERS_DURING_BACK)
        page.evaluate("(hash) => { location.hash = hash; }", TOPIC)
        expect_position(page, "many-1", 0)
        page.go_back()
        expect_position(page, "Topics", POSITION)
        page.reload()
        expect_position(page, "Topics", POSITION)


def position_is_saved_without_a_pause_after_scrolling(look: Look) -> None:
    """Each way to leave an entry follows the scroll in the same task."""
    with open_list(look) as page:
        page.evaluate("([position, hash]) => { scrollTo(0, position); location.hash = hash; }", [POSITION, OTHER_LIST])
        expect_position(page, "Changes", 0)
        page.evaluate("(position) => { scrollTo(0, position); history.back(); }", OTHER_POSITION)
        expect_position(page, "Topics", POSITION)
        page.go_forward()
        expect_position(page, "Changes", OTHER_POSITION)
        with page.expect_event("load"):
            page.evaluate("(position) => { scrollTo(0, position); location.reload(); }", POSITION)
        expect_position(page, "Changes", POSITION)


def position_waits_for_a_slow_list(look: Look) -> None:
    """The screen before is long enough for the position, and the loading list is too short for it."""
    with open_list(look) as page:
        scroll_and_rest(page, POSITION)
        show(page, look.cluster.root() + OTHER_LIST)
        # A reload discards the responses that the page has kept.
        page.reload()
        expect_position(page, "Changes", 0)
        scroll_and_rest(page, OTHER_POSITION)
        with delay_list_responses(page):
            for come_back in (page.go_back, page.reload):
                come_back()
                expect(page.get_by_role("heading", level=1)).to_have_text("Topics")
                expect(page.get_by_text("Loading …")).to_be_visible()
                page.evaluate(PAUSE)
        expect_position(page, "Topics", POSITION)


def scrolling_ends_the_wait_for_a_slow_list(look: Look) -> None:
    """Also without a wheel or a key, as with the scroll bar or a screen reader."""
    with open_list(look) as page:
        scroll_and_rest(page, POSITION)
        # In a low window, the loading list can be scrolled, too.
        page.set_viewport_size({"width": 1280, "height": 150})
        with delay_list_responses(page):
            page.reload()
            expect(page.get_by_text("Loading …")).to_be_visible()
            # When a user scrolls, the event comes at once, and no response is rendered before it.
            page.evaluate("() => { scrollTo(0, 10); dispatchEvent(new Event('scroll')); }")
        expect_position(page, "Topics", 10)
