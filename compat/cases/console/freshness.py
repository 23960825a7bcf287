"""A screen that is not current says so, and becomes current again by itself."""

import re

from browser import NARROW, show
from playwright.sync_api import Route, expect
from session import Look

BROKERS_REQUEST = re.compile(r"/v1/brokers(\?|$)")
#: The page gives up a stream after 20 seconds of silence.
SILENCE_TIMEOUT_MS = 30_000


def a_node_that_hangs_is_not_healthy(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        it.page.set_viewport_size(NARROW | {"height": 300})
        it.sees("Healthy")
        (node,) = it.cluster.controllers.values()
        node.pause()
        it.sees(r"This node has not answered yet\. This page may be out of date.*Health unknown")
        expect(it.page.locator("body")).not_to_contain_text("Healthy")
        notice = it.page.locator(".notice")
        expect(notice).to_contain_text("Connection lost at", timeout=SILENCE_TIMEOUT_MS)
        assert it.page.evaluate("() => { scrollTo(0, 1e6); return scrollY; }") > 300
        expect(notice).to_be_in_viewport(ratio=1)
        node.resume()
        expect(notice).to_have_count(0)
        it.sees("Healthy")


def a_failed_request_is_named_and_repeated(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        it.go("brokers")
        it.sees(r"101\s+up")
        it.page.route(BROKERS_REQUEST, lambda route: route.abort("connectionreset"))
        it.cluster.set_status(101, "FENCED")
        it.sees(r"This node does not answer\. This page may be out of date or incomplete\. Its oldest part was read at \d")
        expect(it.page.locator(".dimmed")).to_contain_text("north")
        expect(it.page.get_by_role("status")).to_contain_text("not up to date")
        # Nothing is committed from here on.
        it.page.unroute(BROKERS_REQUEST)
        expect(it.page.get_by_role("table", name="Brokers")).to_contain_text("down (fenced)")
        expect(it.page.locator(".notice, .dimmed")).to_have_count(0)
        it.page.get_by_role("table", name="Brokers").get_by_role("link", name="101").click()
        it.sees(r"Broker 101.*Next steps.*Start broker 101")
        it.ignore("ERR_CONNECTION_RESET")


def a_screen_of_an_earlier_visit_is_marked(look: Look) -> None:
    page = look.open()
    page.clock.set_fixed_time("2099-01-01T10:00:00+01:00")
    show(page, f"{look.cluster.root()}#/brokers")
    show(page, f"{look.cluster.root()}#/access")
    page.clock.set_fixed_time("2099-01-01T11:00:00+01:00")
    delayed_routes: list[Route] = []
    page.route(BROKERS_REQUEST, lambda route: delayed_routes.append(route))
    with page.expect_request(BROKERS_REQUEST):
        page.go_back()
    expect(page.locator(".old[aria-busy=true]").first).to_contain_text("north")
    delayed_routes[0].abort()
    expect(page.locator(".notice")).to_contain_text("Its oldest part was read at 10:00:00")
    page.context.close()
    look.ignore("ERR_FAILED")


def a_plan_names_the_brokers_that_it_leaves_out_and_follows_new_ones(look: Look) -> None:
    with look.new_cluster() as it:
        for broker in (101, 102, 103):
            it.cluster.register(broker, None)
        it.cluster.create(["orders"], [[101, 102]])
        it.go("moves/plan")
        it.sees(r"Brokers that were registered over HTTP get no replicas.*: 101, 102, 103")
        it.go("moves/plan?decommission=101")
        it.sees(r"0 brokers can take replicas \(brokers that were registered over HTTP cannot: 102, 103\)")
        it.cluster.start_live_broker(1, {}, {})
        it.sees(r"1 partition to move, of unknown size.*orders\s+0\s+101, 102 → (1, 102|102, 1)")


def a_tab_that_returns_is_marked_until_it_is_current(look: Look) -> None:
    def set_hidden(is_hidden: bool) -> None:
        script = """(value) => {
            Object.defineProperty(document, "hidden", { configurable: true, value });
            document.dispatchEvent(new Event("visibilitychange"));
        }"""
        it.page.evaluate(script, is_hidden)

    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        it.sees("Healthy")
        set_hidden(True)
        it.cluster.set_status(101, "FENCED")
        (node,) = it.cluster.controllers.values()
        node.pause()
        set_hidden(False)
        text = it.page.locator("body").inner_text()
        node.resume()
        assert "Health unknown" in text and "Healthy" not in text, text
        it.sees(r"1 broker is down \(fenced\)")
        expect(it.page.locator(".dimmed")).to_have_count(0)
