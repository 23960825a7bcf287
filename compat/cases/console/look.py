"""Looks at YAKt's page as people do. Prints a line for each thing that is as it should be."""

import re
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import freshness
import logins
import long_lists
import reading_position
import searches
import secured
import usability
from browser import chromium
from cluster import CONTROLLERS, ConsoleCluster
from playwright.sync_api import TimeoutError, expect
from session import Look, Step

from harness.node import YAKT

#: Clients whose name is like this must not be able to run anything in the page.
EVIL = "<img src=x onerror=alert(1)>"

#: The question, the steps from the overview, what the page says then, and a request that says it, too.
QUESTIONS: list[tuple[str, list[Step], str, str, str]] = [
    ("who deleted this topic", ["Topics", ("Name", "gone"), "gone"], r"Deleted .* by User:ANONYMOUS, cleanup\.py", "/v1/audit?action=topic.delete&topic=gone", "cleanup.py"),
    ("what did the setting change from", ["Changes", "Settings"], r"orders: retention\.ms 1 day → 1 hour", "/v1/audit?topic=orders&action=config&before=true", '"before":{"retention.ms":"86400000"}'),
    ("who created the topic", ["Topics", "orders", "History"], r"created orders[^\n]*\s+User:ANONYMOUS\s+terraform", "/v1/audit?topic=orders&order=asc&limit=1", "terraform"),
    ("which partitions does a broker host", ["Brokers", "103"], r"one-rack.*payments\.events", "/v1/partitions?broker=103", '"total":4'),
    ("can a broker be stopped", ["Brokers", "103"], r"Maintenance\s+Can(not)? be stopped", "/v1/brokers/103/can-stop", '"brokers":[103]'),
    ("are leaders spread evenly", ["Brokers"], r"−\d+%", "/v1/brokers", '"leader_count":0'),
    ("what is being reassigned", ["Partitions", "Reassigning"], r"orders.*103 \(being added", "/v1/partitions?state=reassigning", '"adding":[103]'),
    ("who may read the topic", ["Topics", "payments.events", "ACLs"], r"Deny.*User:media.*all users.*topics with prefix payments\.", "/v1/acls?topic=payments.events", '"PREFIXED"'),
    ("what may this user do", ["Access", ("What may this user do?", "media")], r"Deny.*all topics.*prefix payments\.", "/v1/acls?principal=User:media", '"DENY"'),
    ("which quotas are set", ["Access", "Quotas"], r"user alice.*producer_byte_rate = 1 MiB/s", "/v1/quotas", "1048576"),
    ("which users have passwords", ["Access", "Users"], r"alice.*SCRAM-SHA-256", "/v1/users", "alice"),
    ("which settings are overridden", ["Topics", "orders", "Settings"], r"retention\.ms.*1 hour.*7 days.*this topic", "/v1/topics/orders/configs", '"default":"604800000"'),
    ("which topics have own settings", ["Topics", ("With override", "retention.ms")], r"1 topic.*orders", "/v1/topics?config=retention.ms", '"total":1'),
    ("replicas and partitions of all topics", ["Topics", "Partitions ", "Partitions "], r"orders\s+1 reassigning\s+3\s+2.*payments\.events protected\s+healthy\s+2\s+2", "/v1/topics?sort=partitions&order=desc", '"replication_factor":2'),
    ("are replicas in several racks", ["Partitions", "All replicas in one rack"], r"one-rack", "/v1/partitions?state=one_rack", "one-rack"),
    ("which topics have no spare replica", ["Topics", "No spare replica"], r"2 topics.*payments\.events.*single", "/v1/topics?state=no_spare_replica", "payments.events"),
    ("which topics violate a rule", ["Policy"], r"old\s+enforce.*replication\.factor=2\.\..*replication\.factor of single is 1.*payments\.events\s+by rule pay", "/v1/policy", '"violation_count":1'),
    ("is this topic protected", ["Topics", "payments.events"], r"Protected by rule pay", "/v1/topics?q=payments", '"protected":true'),
    ("the audit as a file", ["Changes"], r"Download as CSV", "/v1/audit?format=csv", "time,offset,principal"),
    ("how are the controllers", ["Controllers"], r"active controller.*follower.*follower", "/v1/quorum", '"is_complete":true'),
]
#: The same while broker 102 is down.
QUESTIONS_WHILE_DOWN: list[tuple[str, list[Step], str, str, str]] = [
    ("which topics have no spare replica", ["Topics", "No spare replica"], r"3 topics.*evil.*payments\.events.*single", "/v1/topics?state=no_spare_replica", '"total":3'),
    ("which partitions are offline", ["Partitions", "Offline"], r"single.*offline", "/v1/partitions?state=offline", "single"),
    ("which replica is out of sync", ["Topics", "orders"], r"102 \(down\)", "/v1/partitions?topic=orders", '"isr":[101]'),
    ("which broker is down since when", ["Brokers"], r"102.*down \(fenced\) since \d.*south\s+0\s+–\s+5\s+–\s+5", "/v1/brokers?q=fenced", '"changed_at"'),
]


def questions(look: Look) -> None:
    for question in QUESTIONS:
        look.answer(question)
    look.ignore("404")


def names_match_in_part(look: Look) -> None:
    look.go("changes")
    look.page.get_by_label("User", exact=True).fill("anonym")
    look.page.get_by_label("Topic", exact=True).fill("payments")
    look.sees(r"created payments\.events")
    look.page.get_by_label("Since", exact=True).fill("someday")
    look.sees("someday is not a valid time")
    expect(look.main().locator(".changes")).to_have_count(0)
    look.page.get_by_label("Since", exact=True).fill("05/12/2026 06:15")
    look.sees("05/12/2026 is ambiguous")
    look.page.get_by_label("Since", exact=True).clear()
    look.page.get_by_label("Since", exact=True).press_sequentially("2020-01-01 10:00")
    expect(look.page.get_by_label("Since", exact=True)).to_have_value("2020-01-01 10:00")
    look.page.get_by_label("Since", exact=True).fill("1 hour ago")
    expect(look.page.get_by_role("alert")).to_have_count(0)
    look.sees(r"created payments\.events")
    look.go("changes")
    look.page.get_by_role("button", name="By people").click()
    expect(look.main()).not_to_contain_text("became the active controller")
    look.sees(r"reassigning, replicas [\d,]+ \(was [\d,]+\)")
    look.ignore("status of 400")


def older_changes_leave_none_out(look: Look) -> None:
    """More changes than a page has, and new ones while somebody reads."""
    seen: list[str] = []

    def read() -> None:
        links = look.main().locator(".changes a.time")
        seen.extend(href for href in links.evaluate_all("all => all.map(it => it.getAttribute('href'))"))

    for step in range(230):
        look.cluster.post("/create_topic", "TopicRecord", name=f"many-{step}")
    look.go("changes?action=topic")
    look.sees("Page 1: 200 changes")
    read()
    look.turn_page("Next")
    look.sees("Page 2")
    expect(look.main()).to_contain_text("many-0")
    for step in range(5):
        look.cluster.post("/create_topic", "TopicRecord", name=f"later-{step}")
    look.page.wait_for_timeout(1500)
    read()
    entries = look.cluster.get("/v1/audit?action=topic&limit=1000")["entries"]
    expected = [f"#/changes/{it['offset']}" for it in entries if not it["changes"][0]["key"].startswith("later")]
    assert seen == expected, (len(seen), len(expected))
    # Another filter begins with the newest changes again.
    look.page.get_by_label("Topic", exact=True).fill("later")
    look.sees("created later-4")


def a_wrong_address_is_no_empty_page(look: Look) -> None:
    look.go("topics/100%")
    expect(look.page.get_by_role("heading", level=1)).to_have_text("100%")
    look.sees("Topic 100% does not exist")
    look.go("changes/x")
    look.sees("no change at this offset")
    (creation,) = look.cluster.get("/v1/audit?topic=orders&action=topic.create&limit=1")["entries"]
    look.go(f"changes/{creation['offset'] + creation['records'] - 1}")
    look.sees("created orders")
    look.go("nowhere")
    look.sees("no such page")
    look.ignore("status of 40")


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
    # The page follows the clock of the browser, without a change in the cluster.
    deleted = look.page.evaluate("fetch('/v1/audit?action=topic.delete&topic=gone').then((it) => it.json())")
    look.go("topics")
    look.page.evaluate("() => { window.realNow = Date.now; }")
    look.page.evaluate(f"() => {{ Date.now = () => {deleted['entries'][0]['time'] + 20_000}; }}")
    look.page.evaluate("() => { location.hash = '#/'; }")
    look.sees(r"Topic gone was deleted at .* Its records can be saved for 40 seconds")
    look.page.get_by_role("link", name="Its records can be saved").click()
    look.sees(r"Stop a broker now to save the records\. Brokers still have them, and delete them in 40 seconds")
    look.sees(r"101\s+1 of 1 partition\s+It cannot be stopped safely\. 2 partitions would be below min")
    look.page.evaluate(f"() => {{ Date.now = () => {deleted['entries'][0]['time'] + 60_000}; }}")
    look.sees(r"Running brokers deleted its records at")
    look.page.evaluate("() => { Date.now = window.realNow; }")
    look.page.get_by_text("Create it again").click()
    look.sees(r"--create --topic gone")
    look.page.get_by_role("button", name="Show it as it was before").click()
    look.sees(r"healthy")
    look.page.keyboard.press("n")
    expect(back).not_to_be_visible()
    # Before the first change nothing is known, and the bar shows that moment in its middle.
    look.go("")
    look.page.get_by_label("Go to date and time").fill("2020-01-01 01:00")
    look.page.keyboard.press("Enter")
    expect(look.page).to_have_url(re.compile("at=2020-01-01T00%3A00"))
    look.sees("Nothing is known before")
    expect(look.main()).not_to_contain_text("no broker yet")
    place = "it => (it.value - it.min) / (it.max - it.min)"
    slider = look.page.get_by_role("slider")
    expect(slider).to_be_visible()
    look.page.wait_for_function("() => document.querySelector('input[type=range]').max < Date.parse('2021')")
    assert 0.3 < slider.evaluate(place) < 0.7
    look.page.get_by_role("button", name="Go there").click()
    expect(look.main()).not_to_contain_text("Nothing is known")
    look.go("")
    slider.hover()
    expect(look.page.get_by_role("tooltip")).to_be_visible()
    expect(look.page.get_by_text("UTC+").first).to_be_visible()
    look.ignore("status of 4")


def one_change_has_before_and_after(look: Look) -> None:
    look.go("changes?topic=%3Dorders&action=config")
    look.main().locator(".changes a.time").first.click()
    look.sees(r"Before and after.*retention\.ms 1 day → 1 hour")


def all_settings_can_be_searched(look: Look) -> None:
    look.go("topics/orders?tab=settings")
    button = look.page.get_by_role("button", name=re.compile(r"Show all \d+ settings|Show only overrides"))
    place = button.bounding_box()
    button.click()
    expect(button).to_have_text("Show only overrides")
    expect(button).to_be_focused()
    assert button.bounding_box()["y"] == place["y"]
    look.page.get_by_label("Name of the setting").fill("segment.by")
    expect(look.page.get_by_role("table", name="Settings").get_by_role("cell")).to_have_text(
        ["segment.bytes", "broker default", "1 GiB", "–"]
    )


def values_of_brokers_are_reported_or_called_their_default(look: Look) -> None:
    look.go("topics?q=single")
    look.sees(r"single\s+healthy\s+1\s+1\s+\S+\s+\S+( default)?\s+broker default\s+broker default")
    look.page.get_by_text("The configuration file of 3 brokers is unknown").click()
    look.sees("Each of the brokers 101, 102, 103 has an unknown file: it was registered over HTTP")
    assert "cleanup_policy=broker default retention_ms=broker default" in look.cluster.request("/v1/topics?q=single&format=csv")
    look.go("topics/single")
    look.sees(r"Retention\s+broker default")
    look.go("changes?topic=%3Dorders&action=config")
    look.sees(r"retention\.ms broker default → 1 day")
    with look.new_cluster() as other:
        cluster = other.cluster
        other.sees(r"No brokers.*Controllers\s+1\s+node 3001 is active")
        expect(other.page.get_by_role("status")).not_to_contain_text("Healthy")
        cluster.start_live_broker(1, {"log.retention.hours": "72"})
        for screen in ("topics", ""):
            other.go(screen)
            other.sees(r"There are no topics yet.*--create --topic NAME --partitions 12 --replication-factor 1\b")
        cluster.create(["orders"], [[1]])
        other.go("topics")
        other.sees(r"3 days\s+delete")
        other.go("brokers/1?tab=settings")
        other.sees(r"log\.retention\.hours\s+72\s+168\s+broker's file")
        cluster.start_live_broker(2, {"log.retention.hours": "24"})
        other.go("topics/orders?tab=settings")
        other.sees(r"Retention\s+differs by broker.*3 days on broker 1\s+1 day on broker 2")
        other.go("brokers/1")
        other.page.get_by_role("link", name="Show the plan for removing it").click()
        other.sees(r"1 partition to move.*orders\s+0\s+1 → 2.*yakt decommission 1 HOST:PORT --yes")
        assert cluster.get("/v1/moves")["state"] == "idle"


def sizes_are_reported_or_called_unknown(look: Look) -> None:
    look.go("topics")
    look.sees(r"single\s+healthy\s+1\s+1\s+unknown.*Each of the brokers 101, 102, 103 has unknown sizes: it was registered over HTTP")
    with look.new_cluster() as other:
        cluster = other.cluster
        cluster.start_live_broker(1, {}, {"a": 2_000, "b": 3_000_000, "__own": 0})
        cluster.create(["a", "b", "__own", "unreported"], [[1]])
        other.go("topics")
        other.sees(r"__own.*0 B.*2\.0 kB.*3\.0 MB.*unreported.*unknown.*Brokers were asked for sizes at")
        other.go("topics?sort=size&order=desc")
        other.page.get_by_role("button", name="Without internal topics").click()
        other.sees(r"3 topics.*3\.0 MB.*2\.0 kB.*unknown")
        other.go("topics/b")
        other.sees(r"Size\s+3\.0 MB\s+Size of all replicas\s+3\.0 MB.*ISR\s+Size\s+0\s+healthy.*3\.0 MB")
        other.go("brokers")
        other.sees(r"3\.0 MB\s+40%")
        other.go("brokers/1")
        other.sees(r"/data\s+3\.0 MB\s+10\.0 GB\s+6\.0 GB\s+40%.*A stop would affect 4 partitions")
        other.page.get_by_role("button", name="Previous change").click()
        other.sees(r"Sizes are unknown\. Brokers report only their present sizes")


def the_time_bar_is_one_line_that_begins_with_the_first_change(look: Look) -> None:
    look.go("")
    first = look.cluster.get("/v1/audit?order=asc&limit=1&routine=true")["entries"][0]["time"]
    expect(look.page.get_by_role("slider")).to_have_attribute("min", str(first))
    height = look.page.get_by_role("region", name="Time").evaluate("it => it.offsetHeight")
    assert height < 60, height
    expect(look.page.get_by_role("list", name="Colours of the changes").get_by_role("listitem")).to_have_count(3)
    expect(look.page.get_by_role("combobox", name="Time range").locator("option:checked")).to_have_text("all")


def strangers_words_are_text(look: Look) -> None:
    look.cluster.create(["evil"], [[101]], EVIL)
    look.go("changes?topic=evil")
    look.sees(re.escape(EVIL))


def only_the_command_of_a_remedy_is_code(look: Look) -> None:
    principal = "User:a`yakt recover`(b`"
    command = f"kafka-acls.sh --add --allow-principal '{principal}' --cluster"
    hint = f"Its user {principal} is not in super.users. Run `{command}`, and start the broker."
    problem = {"name": "refused_brokers", "severity": "warning", "count": 1, "summary": "refused", "hint": hint, "object_type": "broker", "objects": ["101"]}
    health = {"status": "warning", "problems": [problem], "remedies": [{"problem": "refused_brokers", "command": command}], "notes": [principal]}
    health |= {"steps": [{"problems": ["refused_brokers"], "text": hint, "command": command}], "causes": {}}
    page = look.page.context.new_page()
    page.route("**/v1/health", lambda route: route.fulfill(json=health))
    for screen in ("", "brokers/101"):
        page.goto(f"{look.cluster.root()}#/{screen}")
        expect(page.get_by_role("heading", level=1)).to_have_text("Broker 101" if screen else "Overview")
        expect(page.locator(".hint")).to_have_text(f"Its user {principal} is not in super.users. Run {command}, and start the broker.")
        expect(page.locator(".hint code, .note code")).to_have_text([command])
        expect(page.locator(".advice li code")).to_have_text([command])
    page.close()


def a_broker_that_dies_is_one_event(look: Look) -> None:
    # Before the broker starts: it reads no metadata, which becomes a problem.
    look.go("")
    look.sees("Healthy")
    look.cluster.start_live_broker(104)
    look.cluster.create(["alone-on-104"], [[104]])
    look.cluster.create([f"on-104-{topic}" for topic in range(24)], [[104, 101]])
    look.cluster.kill(104)
    look.sees(r"1 broker is down \(fenced\).*1 partition is offline.*Next steps.*fallbacks: replace broker")
    expect(look.main().locator(".advice li").filter(has_text="Start broker 104")).to_have_count(1)
    expect(look.main().locator(".hint").first).to_be_hidden()
    look.main().locator(".advice summary").click()
    look.sees("decommission it")
    look.sees(r"broker 104 is down \(fenced\): 24 topics changed leader, 1 partition offline")
    look.page.get_by_role("link", name="1 broker is down (fenced)").click()
    look.sees(r"104.*down \(fenced\) since")


def a_broker_that_comes_back_leaves_no_false_problem(look: Look) -> None:
    look.go("")
    look.page.evaluate("""() => {
        window.shown = new Set();
        const note = () => document.querySelectorAll(".problems li").forEach((it) => shown.add(it.textContent));
        note();
        new MutationObserver(note).observe(document.body, { subtree: true, childList: true, characterData: true });
    }""")
    look.cluster.start_live_broker(104)
    expect(look.main().locator(".problems")).not_to_contain_text("1 broker is down")
    # The number of brokers and their ids come from one answer.
    shown = [text for text in look.page.evaluate("[...shown]") if "down (fenced)" in text]
    assert shown and all(re.match(r"1 broker is down \(fenced\)\s*broker 104", text) for text in shown), shown
    # A single replica never reports the end of its recovery.
    look.go("topics/alone-on-104")
    look.sees(r"alone-on-104\s+healthy.*unclean leader election")
    look.cluster.delete("alone-on-104")


def questions_while_a_broker_is_down(look: Look) -> None:
    before = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    look.cluster.set_status(102, "FENCED")
    for question in QUESTIONS_WHILE_DOWN:
        look.answer(question)
    # Every screen names the problems, and no screen hides an offline partition or a reassignment behind another state.
    expect(look.page.get_by_role("status")).to_contain_text(re.compile(r"\d problems"))
    look.go("partitions")
    look.sees(r"Offline 1\s+Under min ISR 0\s")
    look.go("topics/orders")
    look.sees(r"3 under-replicated\s+· 1 reassigning")
    look.go("difference", f"?mark={before}")
    expect(look.main().get_by_role("listitem").first).to_contain_text("single-0 offline: no leader")
    # Partition numbers are in order, and the bad ones are marked.
    look.go("partitions?state=under_replicated")
    look.sees(r"orders.*0.*under-replicated.*orders.*1.*under-replicated")
    look.cluster.set_status(102, "ALIVE")
    look.answer(("not led by the preferred replica", ["Partitions", "Not led by preferred replica"], "orders", "/v1/partitions?state=not_preferred", "orders"))


def a_demotion_is_no_cause_and_no_skew(look: Look) -> None:
    look.cluster.request("/v1/brokers/103/demote", b"", "POST")
    look.cluster.set_status(102, "FENCED")
    try:
        look.go("")
        look.sees(r"down \(fenced\).*offline \(no leader\).*1 broker is demoted")
        look.go("brokers")
        look.sees(r"103\s+up, demoted\s+south\s+\d+\s+–.*A demotion moves leaders")
        expect(look.main()).not_to_contain_text("A rebalance")
        look.go("brokers/101")
        look.sees(r"What prevents the stop: \d+ partitions would be offline.*Waiting does not help")
        expect(look.main()).not_to_contain_text("--if-can-stop")
    finally:
        look.cluster.set_status(102, "ALIVE")
        look.cluster.request("/v1/brokers/103/demote", method="DELETE")


def a_decommission_shows_its_moves(look: Look) -> None:
    look.go("moves")
    look.sees(r"No decommission or rebalance is in progress.*orders.*103 \(being added\)")
    # This broker knows only the leader of its start, and a loaded machine may have caused an election since.
    look.cluster.kill(104)
    look.cluster.wait(lambda: look.cluster.get("/v1/brokers?q=fenced")["brokers"] != [])
    look.cluster.start_live_broker(104)
    look.page.get_by_role("link", name="Show the plan for removing a broker").click()
    look.page.get_by_role("combobox", name="Broker").select_option("103")
    look.sees(r"nothing was changed.*3 replicas of broker 103 cannot move")
    look.go("moves")
    look.cluster.decommission(103)
    try:
        look.sees(r"planned moves left.*Planned moves.*payments\.events\s+0\s+101, 103 → (101, 104|104, 101)")
    finally:
        look.cluster.cancel_decommission(103)
    look.sees("No decommission or rebalance is in progress")


def the_controller_accepts_the_command_of_a_plan_with_obstacles(look: Look) -> None:
    with look.new_cluster() as it:
        for broker in (1, 2):
            it.cluster.start_live_broker(broker, {}, {})
        it.cluster.create(["movable"], [[1]])
        it.cluster.create(["everywhere"], [[1, 2]])
        it.go("moves/plan?decommission=1")
        it.sees(r"1 replica of broker 1 cannot move.*How to start it.* --force --yes")
        words = it.main().locator("pre").inner_text().replace("HOST:PORT", it.cluster.controller_addresses[CONTROLLERS[0]]).split()
        result = subprocess.run([YAKT, *words[1:]], capture_output=True, text=True, check=False)
        assert result.returncode == 0, result
        assert it.cluster.get("/v1/moves")["operations"] == ["decommission of broker 1"]


def seven_tabs_live_beside_each_other(look: Look) -> None:
    tabs = [look.page]
    for _ in range(6):
        # A browser hides the tab that one leaves; without a screen it does not.
        tabs[-1].evaluate("""() => {
            Object.defineProperty(document, "hidden", { configurable: true, value: true });
            document.dispatchEvent(new Event("visibilitychange"));
        }""")
        tabs.append(look.page.context.new_page())
        tabs[-1].goto(look.cluster.root())
        expect(tabs[-1].get_by_role("heading", name="Recent changes")).to_be_visible()
    for tab in tabs[1:]:
        tab.close()
    look.page = look.open()


def a_failed_request_ends_the_last_health(look: Look) -> None:
    page = look.page.context.new_page()
    page.goto(look.cluster.root())
    verdict = page.get_by_role("status").get_by_role("link")
    expect(verdict).to_have_count(1)
    page.route("**/v1/health", lambda route: route.abort())
    expect(verdict).to_have_count(0)
    page.close()


def a_controller_that_dies_is_a_problem(look: Look) -> None:
    leader = look.cluster.get("/v1/cluster")["controller"]
    dying = next(node for node in CONTROLLERS[1:] if node != leader)
    look.go("controllers")
    look.sees(r"Version.*active controller.*\d\.\d+\.\d+ \(commit")
    look.cluster.kill(dying)
    look.sees(rf"{dying}\s+down")
    look.go("")
    look.sees(rf"1 controller is down[^\n]*\s+controller {dying}")
    # Without a majority there is no active controller, and the page goes on.
    other = next(node for node in CONTROLLERS[1:] if node != dying)
    look.cluster.kill(other)
    expect(look.page.get_by_role("status")).to_contain_text("active controller: none")
    look.sees(r"No active controller confirms this page.*Brokers\s+4.*Recent changes.*created")
    look.go("controllers")
    look.sees(rf"{dying}\s+may be down: its state is unknown without an active controller")
    look.cluster.restart(other)
    expect(look.page.get_by_role("status")).to_contain_text(re.compile(r"active controller: \d"))
    expect(look.page.locator(".notice")).to_have_count(0)
    look.ignore("status of 503")


def a_stopped_node_says_that_the_page_is_old(look: Look) -> None:
    # The page has been open for hours, and names the time of the loss.
    look.page.clock.set_system_time(datetime(2099, 1, 1, 11, tzinfo=UTC))
    look.cluster.kill(CONTROLLERS[0])
    expect(look.main()).to_contain_text(re.compile(r"Connection lost at 12:00:\d\d: this page is out of date"))
    for screen in ("Topics", "Controllers"):
        look.page.get_by_role("navigation").get_by_role("link", name=screen).click()
        expect(look.main()).to_contain_text(re.compile(r"Connection lost at \d\d:\d\d:\d\d"))
        expect(look.main()).not_to_contain_text("Failed to fetch")
    look.cluster.restart(CONTROLLERS[0])
    expect(look.main()).not_to_contain_text("this page is out of date")
    # The quorum may still elect a leader, and the refusals until then would count against the next check.
    look.page.goto("about:blank")
    look.ignore("Failed to load")
    look.ignore("ERR_")


LOOKS: list[Callable[[Look], None]] = [
    questions,
    usability.first_screen_is_small,
    usability.keys_lead_to_all_screens,
    usability.back_and_reload_keep_every_screen,
    names_match_in_part,
    a_wrong_address_is_no_empty_page,
    time_travel,
    one_change_has_before_and_after,
    searches.changes_name_the_command_that_undoes_them,
    searches.settings_and_authors_are_found_as_they_are_shown,
    searches.users_are_found_with_and_without_their_type,
    searches.a_search_finds_a_part_or_says_why_not,
    searches.the_link_of_a_topic_is_its_name_in_the_text,
    searches.a_typed_time_stays_in_its_field_or_is_refused,
    all_settings_can_be_searched,
    values_of_brokers_are_reported_or_called_their_default,
    sizes_are_reported_or_called_unknown,
    the_time_bar_is_one_line_that_begins_with_the_first_change,
    strangers_words_are_text,
    only_the_command_of_a_remedy_is_code,
    usability.the_policy_allows_only_files_of_the_node,
    usability.nothing_is_cut_off_on_a_phone,
    usability.all_screens_work_under_a_path_prefix,
    usability.tables_are_sorted_on_a_phone,
    usability.screen_readers_find_no_fault,
    a_broker_that_dies_is_one_event,
    a_broker_that_comes_back_leaves_no_false_problem,
    questions_while_a_broker_is_down,
    a_decommission_shows_its_moves,
    the_controller_accepts_the_command_of_a_plan_with_obstacles,
    a_demotion_is_no_cause_and_no_skew,
    usability.names_of_topics_wrap_last,
    usability.long_names_break_no_short_words,
    older_changes_leave_none_out,
    long_lists.pages_neither_skip_nor_repeat_rows,
    long_lists.the_next_page_is_near_for_a_keyboard,
    long_lists.rows_that_move_up_unread_are_on_the_next_page,
    long_lists.exports_and_differences_are_complete,
    long_lists.all_deletions_that_can_be_undone_are_named,
    long_lists.the_time_that_is_left_is_that_of_the_first_of_many_deletions,
    long_lists.the_newest_changes_get_their_old_values_first,
    usability.long_lists_keep_page_order_and_position,
    reading_position.position_survives_timers_that_fire_during_back,
    reading_position.position_is_saved_without_a_pause_after_scrolling,
    reading_position.position_waits_for_a_slow_list,
    reading_position.scrolling_ends_the_wait_for_a_slow_list,
    seven_tabs_live_beside_each_other,
    a_failed_request_ends_the_last_health,
    freshness.a_failed_request_is_named_and_repeated,
    freshness.a_screen_of_an_earlier_visit_is_marked,
    freshness.a_node_that_hangs_is_not_healthy,
    freshness.a_tab_that_returns_is_marked_until_it_is_current,
    freshness.a_plan_names_the_brokers_that_it_leaves_out_and_follows_new_ones,
    logins.the_operator_logs_in_with_the_token_also_after_a_restart,
    logins.a_user_logs_in_and_out_and_sees_nothing_of_the_one_before,
    logins.a_client_certificate_needs_no_login_page,
    logins.no_password_is_asked_for_on_an_unprotected_connection,
    logins.an_anonymous_user_is_asked_to_log_in_only_if_it_sees_nothing,
    logins.hidden_things_are_named_with_their_acl_and_never_called_absent,
    a_controller_that_dies_is_a_problem,
    a_stopped_node_says_that_the_page_is_old,
    secured.a_secured_cluster_with_a_stock_broker_is_shown_with_and_without_a_leader,
]


def main() -> None:
    with TemporaryDirectory() as folder, ConsoleCluster(Path(folder)) as cluster, chromium() as browser:
        cluster.fill()
        cluster.reassign("orders", 0, 103)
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


if __name__ == "__main__":
    main()
