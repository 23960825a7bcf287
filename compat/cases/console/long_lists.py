"""Pages and exports have every row once, whatever changes between two clicks."""

import csv
import re
from datetime import UTC, datetime
from pathlib import Path

from confluent_kafka.admin import ResourceType
from playwright.sync_api import expect
from session import Look

#: The most rows in one answer of the node.
ANSWER_ROWS_MAX = 10_000


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def names_on_page(look: Look) -> list[str]:
    return look.main().locator("td.topic a").all_inner_texts()


def download(look: Look) -> list[dict[str, str]]:
    with look.page.expect_download() as started:
        look.page.get_by_role("link", name="Download as CSV").click()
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
    below.press("Enter")
    look.sees("Page 2")
    expect(above).to_be_focused()
    expect(above).to_be_in_viewport()
    look.wait_until_complete()
    look.page.keyboard.press("Enter")
    look.sees("Page 3: 30 topics")
    expect(above).to_be_focused()


def exports_and_differences_are_complete(look: Look) -> None:
    with look.new_cluster() as it:
        for broker, rack in ((1, "north"), (2, "south"), (12, "south")):
            it.cluster.register(broker, rack)
        it.go("brokers?q=2")
        expect(it.page.get_by_role("table", name="Brokers").get_by_role("link")).to_have_text(["2"])
        it.go("brokers?q=south")
        assert [row["id"] for row in download(it)] == ["2", "12"]
        it.cluster.create(["orders"], [[1]])
        for value in ("1000", "2000"):
            it.cluster.configure(ResourceType.TOPIC, "orders", "retention.ms", value)
        moment = now()
        it.page.wait_for_timeout(50)
        it.cluster.configure(ResourceType.TOPIC, "orders", "retention.ms", "3000")
        it.go("changes?action=config&topic=orders", f"?at={moment}")
        texts = [row["text"] for row in download(it)]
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
        assert len(download(it)) == 250 * 41 + 1 > ANSWER_ROWS_MAX
        it.cluster.allow_many([f"User:u-{nth}" for nth in range(ANSWER_ROWS_MAX + 1)], "orders")
        it.go("access")
        it.sees(r"Page 1: 100 ACLs.*Only lists of up to 10,000 rows can be sorted")
        it.turn_page("Next")
        it.sees("Page 2: 100 ACLs")
        assert len(download(it)) == ANSWER_ROWS_MAX + 1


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
