"""A search finds what the screen shows, and the screen says what applies."""

import re
from urllib.parse import urlencode

from confluent_kafka.admin import ResourceType
from long_lists import download, now
from playwright.sync_api import Locator, expect
from session import Look

DAY_MS = 86_400_000


def settings_and_authors_are_found_as_they_are_shown(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        it.cluster.create(["month", "year", "capped", "endless", "plain", "table", "kept"], [[101]])
        for topic, key, value in (
            ("month", "retention.ms", 30 * DAY_MS),
            ("year", "retention.ms", 300 * DAY_MS),
            ("capped", "retention.ms", -1),
            ("capped", "retention.bytes", 2**30),
            ("endless", "retention.ms", -1),
            ("endless", "retention.bytes", -1),
            ("table", "retention.ms", 40 * DAY_MS),
            ("table", "cleanup.policy", "compact"),
            ("kept", "retention.ms", DAY_MS),
            ("kept", "cleanup.policy", ""),
        ):
            it.cluster.configure(ResourceType.TOPIC, topic, key, str(value))
        names = it.main().locator("td.topic a")
        it.go("topics?config=retention&sort=retention")
        expect(names).to_have_text(["month", "year", "capped", "table", "endless", "kept"])
        retentions = ["30 days", "300 days", "1 GiB per partition", "compacted", "no limit", "no limit"]
        expect(it.main().locator("td[data-label=Retention]")).to_have_text(retentions)
        rows = download(it.page)
        assert [row["retention_limit"] for row in rows] == ["time", "time", "size", "compacted", "no limit", "no limit"]
        assert rows[2]["retention_bytes"] == str(2**30)
        it.page.get_by_label("With override").fill("compacted")
        expect(names).to_have_text(["table"])
        it.page.get_by_label("With override").fill("retention.ms = 30 days")
        expect(names).to_have_text(["month"])
        it.go("changes?q=30+days")
        expect(it.main().locator(".what")).to_have_text([re.compile(r"^month: retention\.ms broker default → 30 days")])
        for field in ("user", "q"):
            it.go(f"changes?{field}=controller")
            it.sees("became the active controller")
            expect(it.main()).not_to_contain_text("month")


def users_are_found_with_and_without_their_type(look: Look) -> None:
    role = "arn:aws:iam::123:role/app"
    with look.new_cluster() as it:
        began = now()
        for principal in (f"User:{role}", "Group:ops", "User:*"):
            it.cluster.allow(principal, "orders")
        principals = it.page.get_by_title("What may this principal do?")
        for query, found in (
            ({"principal": role}, ["all users", f"User:{role}"]),
            ({"principal": "Group:ops"}, ["Group:ops", "all users"]),
            ({"q": "all users"}, ["all users"]),
        ):
            it.go(f"access?{urlencode(query)}")
            expect(principals).to_have_text(found)
            expect(it.main()).not_to_contain_text("No ACL names")
        it.go("access?principal=alcie")
        it.sees(r"No ACL names User:alcie\. The listed ones apply to all users")
        it.cluster.set_quota("alice", "producer_byte_rate", 1024)
        it.cluster.set_quota(None, "producer_byte_rate", 2048)
        for text in ("User:alice", "user alice"):
            it.go(f"access?{urlencode({'view': 'quotas', 'q': text})}")
            expect(it.page.get_by_role("table", name="Quotas", exact=True)).to_contain_text("1 KiB/s")
        it.go("access?view=quotas&q=bob")
        it.sees(r"No quota names bob.*Default quotas.*every other user\s+producer_byte_rate = 2 KiB/s")
        it.cluster.set_quota("team: data", "producer_byte_rate", 1024)
        for screen, query in (("changes", ""), ("difference", f"?mark={began}")):
            it.go(screen, query)
            it.sees("user=team: data: producer_byte_rate")


def changes_name_the_command_that_undoes_them(look: Look) -> None:
    entry = look.cluster.get("/v1/audit?topic=orders&action=config&limit=1")["entries"][0]
    command = rf"yakt restore -c controller\.properties --request {entry['offset']}\s"
    look.go("changes?topic=%3Dorders&action=config")
    look.page.get_by_role("button", name="(how to undo)").first.click()
    look.sees(command)
    look.go(f"changes/{entry['offset']}")
    look.page.get_by_text("How to undo it").click()
    look.sees(command)
    moment = look.page.evaluate("(ms) => new Date(ms).toISOString()", entry["time"] - 1)
    offset = look.cluster.get(f"/v1/diff?from={moment}")["from"]["offset"]
    look.go("difference", f"?mark={moment}")
    look.page.get_by_text("How to undo these changes").click()
    look.sees(rf"yakt restore -c controller\.properties --at {offset}\s")
    look.go("changes?action=topic.create")
    expect(look.page.get_by_role("button", name="(how to undo)")).to_have_count(0)


def a_search_finds_a_part_or_says_why_not(look: Look) -> None:
    for screen, text in (
        ("topics?q=*ders", r"1 topic.*orders"),
        ("changes?topic=*ders", "created orders"),
        ("brokers?q=10", r"3 brokers.*101.*102.*103"),
        ("changes?q=orders+retention", "No changes match.* looks for orders retention as one piece of text"),
        ("changes?topic=o*s", r"No changes match.* looks for o\*s as one piece of text"),
        ("access?q=media+payments", "No ACLs match.* looks for media payments as one piece of text"),
        ("topics?config=delete", "No topics match.* only what a topic sets itself"),
    ):
        look.go(screen)
        look.sees(text)


def the_link_of_a_topic_is_its_name_in_the_text(look: Look) -> None:
    with look.new_cluster() as it:
        it.cluster.register(101, "north")
        for name in ("e", "created"):
            it.cluster.create([name], [[101]])
            it.go(f"changes?action=topic&topic=%3D{name}")
            assert it.main().locator(".what a").evaluate("it => it.previousSibling?.textContent") == "created ", name


def a_typed_time_stays_in_its_field_or_is_refused(look: Look) -> None:
    start, end, bar = (look.page.get_by_label(label, exact=True) for label in ("From", "To (empty: now)", "Go to date and time"))

    def type_time(field: Locator, text: str, refusal: str = "") -> None:
        field.fill(text)
        field.press("Enter")
        if refusal:
            look.page.wait_for_function("([it, text]) => it.validationMessage.includes(text)", arg=[field.element_handle(), refusal])

    look.go("difference")
    type_time(end, "-1s")
    look.sees("Type the earlier moment into From")
    expect(start).to_have_value("")
    end_text = end.input_value()
    assert re.fullmatch(r"[\d :-]{19}", end_text), end_text
    type_time(start, "-1ms", "From must not be later than To")
    type_time(start, "-5s")
    look.sees(rf"From .* to .* {end_text[-8:]} UTC")
    look.go("")
    type_time(bar, "2098-01-01 10:00", "1 Jan 2098 10:00:00 UTC+1 is in the future")
    bar.clear()
    bar.press("Enter")
