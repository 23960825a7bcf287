"""Pages and exports have every row once, whatever changes between two clicks."""

import csv
import re
from datetime import UTC, datetime
from pathlib import Path

from confluent_kafka.admin import ResourceType
from playwright.sync_api import Page, expect
from session import Look

#: The most rows in one answer of the node.
ANSWER_ROWS_MAX = 10_000


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def names_on_page(look: Look) -> list[str]:
    return look.main().locator("td.topic a").all_inner_texts()


def download(page: Page) -> list[dict[str, str]]:
    with page.expect_download() as started:
        page.get_by_role("button", name="Download as CSV").click()
    with Path(started.value.path()).open(newline="") as file:
        return list(csv.DictReader(file))


def pages_neither_skip_nor_repeat_rows(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        names = [f"t-{nth:03}" for nth in range(250)]
        it.cluster.create_many(names, 1, 1)
        # The page does not learn of the changes, as if they came just before the click.
        it.page.route(re.compile("/v1/watch"), lambda _: None)
        it.page.reload()
        for nth, screen in enumerate(("topics", "topics?sort=partitions", "partitions")):
            it.go(screen)
            assert names_on_page(it) == names[:100], screen
            later_names = names[100:]
            it.cluster.delete(*names[:3])
            it.cluster.create([f"a-{nth}"], [[101]])
            names = sorted([f"a-{nth}", *names[3:]])
            it.turn_page("Next")
            assert names_on_page(it) == later_names[:100], screen
            it.turn_page("Next")
            assert names_on_page(it) == later_names[100:], screen
        it.cluster.delete(*later_names[100:])
        it.page.reload()
        it.sees(r"Page 3.*This page has no rows")
        it.turn_page("Previous")
        assert names_on_page(it) == later_names[:100]
        it.go("partitions?start=nonsense")
        it.page.get_by_role("button", name="First page").click()
        it.sees("Page 1")
        it.ignore("status of 400")
        # The page has this list as a whole.
        users = [f"User:u-{nth:03}" for nth in range(110)]
        it.cluster.allow_many(users, "orders")
        it.go("access")
        it.cluster.allow("User:a", "orders")
        it.turn_page("Next")
        it.page.reload()
        expect(it.page.get_by_role("table").get_by_title("What may this principal do?")).to_have_text(users[100:])


def the_next_page_is_near_for_a_keyboard(look: Look) -> None:
    """Needs the 230 topics `many-N`."""
    look.go("topics?q=many")
    above, below = look.page.get_by_role("button", name="Next", exact=True).all()
    look.page.get_by_role("button", name="Without internal topics").focus()
    for _ in ("First", "Previous", "Next"):
        look.page.keyboard.press("Tab")
    expect(above).to_be_focused()
    look.page.keyboard.press("Tab")
    expect(look.page.get_by_role("button", name="Download as CSV")).to_be_focused()
    place = above.bounding_box()
    below.press("Enter")
    look.sees("Page 2")
    expect(above).to_be_focused()
    expect(above).to_be_in_viewport()
    look.wait_until_complete()
    look.page.keyboard.press("Enter")
    look.sees("Page 3: 30 topics")
    expect(above).to_be_focused()
    # The button stays under the pointer.
    for text in ("Page 2", "Page 1"):
        assert above.bounding_box()["x"] == place["x"]
        look.turn_page("Previous")
        look.sees(text)
    look.go("topics?q=nothing")
    look.page.get_by_role("link", name="Show all").press("Enter")
    look.sees("Page 1")
    look.page.keyboard.press("Tab")
    expect(look.page.get_by_role("button", name="First", exact=True).first).to_be_focused()


def rows_that_move_up_unread_are_on_the_next_page(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        names = [f"t-{nth:03}" for nth in range(110)]
        it.cluster.create_many(names, 1, 1)
        # The second deletion leaves rows for only one page.
        for screen, count in (("topics", 4), ("partitions", 8)):
            it.go(screen)
            unread_names = names[100:]
            it.cluster.delete(*names[:count])
            names = names[count:]
            expect(it.main().locator("td.topic a")).to_have_text(names[:100])
            it.turn_page("Next")
            assert names_on_page(it) == unread_names, screen


def exports_and_differences_are_complete(look: Look) -> None:
    with look.new_cluster() as it:
        for broker, rack in ((1, "north"), (2, "south"), (12, "south")):
            it.cluster.register(broker, rack)
        it.go("brokers?q=2")
        expect(it.page.get_by_role("table", name="Brokers").get_by_role("link")).to_have_text(["2"])
        it.go("brokers?q=south")
        rows = download(it.page)
        assert [(row["id"], row["endpoints"]) for row in rows] == [("2", it.cluster.proxy), ("12", it.cluster.proxy)]
        assert list(rows[0])[-3:] == ["bytes", "fullest_disk_percent", "disks"]
        it.page.route(re.compile("format=csv"), lambda route: route.fulfill(status=503, json={"error": "It is busy."}), times=1)
        it.page.get_by_role("button", name="Download as CSV").click()
        expect(it.page.get_by_role("alert")).to_have_text("No file was saved. It is busy.")
        it.ignore("status of 503")
        it.cluster.create(["orders"], [[1]])
        for value in ("1000", "2000"):
            it.cluster.configure(ResourceType.TOPIC, "orders", "retention.ms", value)
        moment = now()
        it.page.wait_for_timeout(50)
        it.cluster.configure(ResourceType.TOPIC, "orders", "retention.ms", "3000")
        it.go("changes?action=config&topic=orders", f"?at={moment}")
        texts = [row["text"] for row in download(it.page)]
        assert texts == ["orders: retention.ms = 2000 (was 1000)", "orders: retention.ms = 1000 (was not set)"], texts
        it.page.get_by_role("button", name="Compare with …").click()
        it.sees(r"to now.*retention\.ms 2 seconds → 3 seconds")
        names = [f"t-{nth:03}" for nth in range(250)]
        it.cluster.create_many(names, 41, 1)
        it.sees("Page 1: 200 of 251 differences")
        listed = it.main().locator(".differences a")
        found = listed.all_inner_texts()
        it.turn_page("Next")
        it.sees(r"This page compares with the state at.*Page 2: 51 of 251 differences")
        assert sorted(found + listed.all_inner_texts()) == ["orders", *names]
        it.go("partitions")
        assert len(download(it.page)) == 250 * 41 + 1 > ANSWER_ROWS_MAX
        it.cluster.allow_many([f"User:u-{nth}" for nth in range(ANSWER_ROWS_MAX + 1)], "orders")
        it.go("access")
        it.sees(r"Page 1: 100 ACLs.*Only lists of up to 10,000 rows can be sorted")
        it.turn_page("Next")
        it.sees("Page 2: 100 ACLs")
        assert len(download(it.page)) == ANSWER_ROWS_MAX + 1


def all_deletions_that_can_be_undone_are_named(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        names = [f"t-{nth:03}" for nth in range(125)]
        it.cluster.create_many(["a", "b", "c", *names], 1, 1)
        for name in "abc":
            it.cluster.delete(name)
        it.cluster.create(["b"], [[101]])
        it.sees(r"3 topics were deleted, the last at \S+ by User:ANONYMOUS: c, b, a\.")
        it.page.locator(".band").get_by_role("link", name="b", exact=True).click()
        it.sees(
            r"An earlier topic of this name was deleted .* by User:ANONYMOUS, cleanup\.py.*Stop a broker now to save the records"
        )
        it.cluster.delete(*names)
        it.go("")
        it.sees(r"128 topics were deleted.*and 118 more")
        # One request has deleted them all.
        it.go("changes?q=t-077")
        expect(it.main().locator(".what")).to_have_text(
            [re.compile(r"^deleted t-077 and 124 more \(how to undo\)$"), re.compile("^created t-077")]
        )
        it.main().locator(".changes a.time").first.click()
        expect(it.main().locator(".sentence")).to_have_text("deleted t-077")
        expect(it.main().locator(".differences li")).to_have_text([re.compile("^deleted t-077")])
        it.page.get_by_role("link", name="Show the whole request").click()
        expect(it.main().locator(".differences li")).to_have_count(125)
        it.go("topics/t-0*")
        it.sees(r"Topic t-0\* does not exist")
        expect(it.main()).not_to_contain_text("eleted")
        it.ignore("status of 404")


def the_time_that_is_left_is_that_of_the_first_of_many_deletions(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        names = [f"t-{nth:03}" for nth in range(102)]
        it.cluster.create_many(names, 1, 1)
        it.page.goto("about:blank")
        it.cluster.delete(names[0])
        first = it.cluster.get("/v1/audit?action=topic.delete")["entries"][0]["time"]
        it.page.wait_for_timeout(1100)
        for name in names[1:]:
            it.cluster.delete(name)
        it.page.clock.set_fixed_time(datetime.fromtimestamp((first + 31_900) / 1000, UTC))
        it.go("")
        it.sees(r"At least 100 topics were deleted.*The first of them are lost in 28 seconds")


def the_newest_changes_get_their_old_values_first(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        it.cluster.create(["orders"], [[101]])
        it.page.goto("about:blank")
        for count in range(1, 61):
            it.cluster.configure(ResourceType.TOPIC, "orders", "max.compaction.lag.ms", str(count))
        offsets = [entry["offset"] for entry in it.cluster.get("/v1/audit?action=config&topic=orders")["entries"]]
        starts: list[int] = []
        it.page.on("request", lambda request: starts.extend(map(int, re.findall(r"from=(\d+).*before=true", request.url))))
        it.go("changes?action=config&topic=orders")
        texts = [re.compile(rf"lag\.ms {f'{count - 1} ms' if count > 1 else 'broker default'} → {count} ms") for count in range(61, 0, -1)]
        expect(it.main().locator(".what")).to_have_text(texts[1:])
        it.cluster.configure(ResourceType.TOPIC, "orders", "max.compaction.lag.ms", "61")
        expect(it.main().locator(".what")).to_have_text(texts)
        assert starts[:2] == [offsets[24], offsets[-1]] and len(starts) == 3 and starts[2] > offsets[0], (starts, offsets)
