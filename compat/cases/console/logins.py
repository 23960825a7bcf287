"""The login page, without credentials that the test has given to the browser, and the screens of a user with few rights."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from browser import NARROW, show
from cluster import CONTROLLERS, SCREENS, ConsoleCluster
from confluent_kafka.admin import AclOperation, ResourceType
from long_lists import download, now
from playwright.sync_api import Page, Request, Response, expect
from session import TIMEOUT_MS, Look, log_in, sees
from usability import FITS_WINDOW, find_faults

from harness.certificates import Authority
from harness.cluster import free_address
from harness.node import HTTP_SECONDS, open_http, operator_login
from harness.secured_cluster import PLAIN

NODE = CONTROLLERS[0]
PASSWORD = "sécret:1"
#: What a screen must not say to a user from whom things are hidden.
CLAIMS_OF_ABSENCE = re.compile(r"There (is|are) no|has no|\bNo (?!spare)\w|(?<!Min ISR )unknown|may not do this")


class LoginCluster(ConsoleCluster):
    """One controller that requires a login. It has an HTTP listener, and one for HTTPS that asks for a certificate."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, (NODE,))
        self.authority = Authority(f"{folder}/certificates")
        self.http[NODE], self.https = free_address(), free_address()
        self.client_login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "a"}

    def shared_properties(self) -> dict[str, object]:
        users = f'username="admin" password="a" user_admin="a" user_shop="{PASSWORD}"'.replace("é", r"\u00e9")
        return super().shared_properties() | {
            "super.users": "User:admin",
            "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f"{PLAIN} {users};",
            "yakt.http.listeners": f"http://{self.http[NODE]},https://{self.https}",
            "listener.name.https.ssl.client.auth": "requested",
            "listener.name.https.ssl.keystore.type": "PEM",
            "listener.name.https.ssl.keystore.location": self.authority.sign("node", "/CN=controller"),
            "listener.name.https.ssl.truststore.type": "PEM",
            "listener.name.https.ssl.truststore.location": self.authority.file,
        }

    def http_text(self, id: int, path: str, body: object = None, method: str | None = None, seconds: float = HTTP_SECONDS) -> str:
        with open_http(self.http[id], path, body, method, seconds, headers=operator_login(self.disk(id))) as response:
            return response.read().decode()

    def token(self) -> str:
        return Path(self.disk(NODE), "http-token").read_text().strip()


@contextmanager
def secured_page(look: Look, *, certificate: str | None = None) -> Iterator[tuple[LoginCluster, Page]]:
    """A cluster with the topics `shop.orders` and `other`, and an empty page. `certificate`: the subject of the browser's."""

    def check_response(response: Response) -> None:
        # A browser with a window answers this challenge with its dialog.
        if "Basic" in response.headers.get("www-authenticate", ""):
            look.wrong.append(f"{response.url} opens the dialog")

    def check_request(request: Request) -> None:
        if re.search("yakt_token|cret", request.url):
            look.wrong.append(f"{request.url} has a secret")

    with TemporaryDirectory() as folder, LoginCluster(Path(folder)) as cluster:
        cluster.register(101, "north")
        cluster.create(["shop.orders", "other"], [[101]])
        cluster.allow("User:shop", "shop.", is_prefix=True, operation=AclOperation.DESCRIBE)
        certificates = []
        if certificate is not None:
            cluster.authority.sign("client", certificate)
            files = {"certPath": f"{folder}/certificates/client.crt", "keyPath": f"{folder}/certificates/client.key"}
            certificates = [{"origin": f"https://{cluster.https}", **files}]
        with look.browser.new_context(ignore_https_errors=True, client_certificates=certificates) as context:
            context.set_default_timeout(TIMEOUT_MS)
            context.on("response", check_response)
            context.on("request", check_request)
            context.on("weberror", lambda it: look.wrong.append(str(it.error)))
            yield cluster, context.new_page()


def log_in_with_token(page: Page, token: str) -> None:
    page.get_by_label("Token", exact=True).fill(token)
    page.keyboard.press("Enter")


def the_operator_logs_in_with_the_token_also_after_a_restart(look: Look) -> None:
    with secured_page(look) as (cluster, page):
        page.clock.install()
        page.goto(f"{cluster.root()}#/topics?q=shop")
        sees(page, r"^\s*Log in to YAKt.*sudo -u yakt yakt token /etc/yakt/controller\.properties")
        expect(page.get_by_role("alert")).to_have_count(0)
        # The page waits, and asks the node nothing meanwhile.
        requests: list[str] = []
        page.on("request", lambda it: "/v1/" in it.url and requests.append(it.url))
        page.get_by_label("User", exact=True).fill("half a na")
        page.clock.run_for("10:00")
        expect(page.get_by_label("User", exact=True)).to_have_value("half a na")
        assert requests == []
        wrong_token = "The token is wrong. Each node has its own, and a new one after each start."
        log_in_with_token(page, cluster.token()[:-1])
        expect(page.get_by_role("alert")).to_have_text(wrong_token)
        log_in_with_token(page, f" {cluster.token()} ")
        for _ in ("first", "after a reload"):
            expect(page.locator("td.topic a")).to_have_text(["shop.orders"])
            expect(page.locator(".user")).to_have_text("Token:operator Log out")
            page.reload()
        assert [row["name"] for row in download(page)] == ["shop.orders"]
        cluster.create(["shop.new"], [[101]])
        expect(page.locator("td.topic a")).to_have_text(["shop.new", "shop.orders"])
        expect(page.locator(".hidden-note")).to_have_count(0)
        assert page.context.storage_state() == {"cookies": [], "origins": []}
        other_tab = page.context.new_page()
        other_tab.goto(cluster.root())
        sees(other_tab, "Log in to YAKt")
        other_tab.close()

        cluster.kill(NODE)
        cluster.restart(NODE)
        expect(page.get_by_role("alert")).to_have_text(f"The login is not valid. {wrong_token}")
        assert "yakt_token" not in page.evaluate("JSON.stringify(sessionStorage)")
        log_in_with_token(page, cluster.token())
        expect(page.locator("td.topic a")).to_have_text(["shop.new", "shop.orders"])
        expect(page).to_have_url(f"{cluster.root()}#/topics?q=shop")


def a_user_logs_in_and_out_and_sees_nothing_of_the_one_before(look: Look) -> None:
    with secured_page(look) as (cluster, page):
        page.goto(f"https://{cluster.https}/#/topics")
        log_in(page, "admin", "guessed")
        expect(page.get_by_role("alert")).to_have_text("The user or the password is wrong.")
        expect(page.get_by_label("User", exact=True)).to_have_value("admin")
        look.wrong.extend(find_faults(page))
        log_in(page, "admin", "a")
        expect(page.locator("td.topic a")).to_have_text(["other", "shop.orders"])
        page.get_by_role("button", name="Log out").click()
        assert "Basic" not in page.evaluate("JSON.stringify(sessionStorage)")
        page.evaluate("""() => {
            const note = () => { window.hasSeenOther ||= document.querySelector("td.topic a")?.textContent === "other"; };
            new MutationObserver(note).observe(document.body, { subtree: true, childList: true });
        }""")
        log_in(page, "shop", PASSWORD)
        expect(page.locator(".user")).to_have_text("User:shop Log out")
        expect(page.locator("td.topic a")).to_have_text(["shop.orders"])
        assert page.evaluate("window.hasSeenOther") is False
        page.get_by_role("button", name="Log out").click()
        page.reload()
        sees(page, "Log in to YAKt")


def a_client_certificate_needs_no_login_page(look: Look) -> None:
    with secured_page(look, certificate="/CN=app") as (cluster, page):
        cluster.allow("User:CN=app", "other", operation=AclOperation.DESCRIBE)
        page.goto(f"https://{cluster.https}/#/topics")
        expect(page.locator("td.topic a")).to_have_text(["other"])
        expect(page.locator(".user")).to_have_text("User:CN=app Change user")
        assert [row["name"] for row in download(page)] == ["other"]
        page.get_by_role("button", name="Change user").click()
        sees(page, r"The browser sends this user's certificate by itself\. Close the browser")
        log_in(page, "shop", PASSWORD)
        expect(page.locator("td.topic a")).to_have_text(["shop.orders"])
        page.get_by_role("button", name="Log out").click()
        page.get_by_role("button", name="Continue as User:CN=app").click()
        expect(page.locator("td.topic a")).to_have_text(["other"])


def no_password_is_asked_for_on_an_unprotected_connection(look: Look) -> None:
    """The response is that of a listener for plain HTTP on another address than loopback."""
    page = look.page.context.new_page()
    refusal = {"status": 401, "json": {"error": "This cluster requires a login."}, "headers": {"www-authenticate": 'Bearer realm="yakt"'}}
    page.route("**/v1/login", lambda route: route.fulfill(**refusal))
    page.goto(look.cluster.root())
    sees(page, "Users can log in with a password only at an https:// listener")
    expect(page.locator("input")).to_have_count(1)
    for text, is_valid in (("a-password", False), ("yakt_token_abc", True)):
        page.get_by_label("Token", exact=True).fill(text)
        assert page.evaluate("document.forms[0].checkValidity()") == is_valid, text
    page.close()


def an_anonymous_user_is_asked_to_log_in_only_if_it_sees_nothing(look: Look) -> None:
    for topic, text in (("orders", r"You need Describe on the cluster to see: [^.]*brokers"), (None, "The ACLs allow nothing without a login")):
        with TemporaryDirectory() as folder, ConsoleCluster(Path(folder), (NODE,)) as cluster, look.browser.new_context() as context:
            if topic is not None:
                cluster.allow("User:ANONYMOUS", topic)
            cluster.kill(NODE)
            cluster.declare_controller(NODE, cluster.shared_properties() | {"super.users": "User:admin"}).start()
            page = context.new_page()
            page.goto(f"{cluster.root()}#/brokers")
            sees(page, text)
            expect(page.locator(".user")).to_have_text(["User:ANONYMOUS Log in"] if topic else [])


def hidden_things_are_named_with_their_acl_and_never_called_absent(look: Look) -> None:
    with secured_page(look) as (cluster, page):
        began = now()
        cluster.register(102, "south")
        cluster.reassign("other", 0, 102)
        cluster.create(["shop.gone"], [[101]])
        for topic in ("shop.orders", "shop.gone"):
            cluster.configure(ResourceType.TOPIC, topic, "retention.ms", "86400000")
        offset = cluster.get("/v1/audit?action=config&limit=1")["entries"][0]["offset"]
        cluster.delete("shop.gone")
        page.goto(cluster.root())
        log_in(page, "shop", PASSWORD)
        cluster_acl, settings_acl = "Describe on the cluster to see: [^.]*", "DescribeConfigs on topic shop.orders to see: settings of topics"
        notes = {
            "": f"{cluster_acl}problems",
            "topics": "Describe on all topics to see: other topics",
            "topics?q=other": "Describe on all topics to see: other topics",
            "topics/other": "Describe on topic other to see: this topic",
            "topics/shop.orders?tab=history": settings_acl,
            "topics/shop.orders?tab=settings": settings_acl,
            "topics/shop.gone": "DescribeConfigs on topic shop.gone to see: settings of topics",
            "brokers": f"{cluster_acl}brokers",
            "controllers": f"{cluster_acl}controllers",
            "moves": "Describe on all topics to see: other topics",
            "moves/plan?decommission=": f"{cluster_acl}brokers",
            "access?view=quotas": "DescribeConfigs on the cluster to see: quotas",
            "changes?action=config,feature": "DescribeConfigs on all topics to see: settings of topics",
            "changes?action=acl,credential,token,quota": f"{cluster_acl}ACLs",
            f"changes/{offset}": "DescribeConfigs on all topics",
            "difference?action=config,feature": "DescribeConfigs on all topics",
        }
        for screen, note in ({it: "" for it in SCREENS.values()} | notes).items():
            show(page, f"{cluster.root()}?mark={began}#/{screen}")
            expect(page.locator(".hidden-note"), screen).to_contain_text(re.compile(f"You need {note}"))
            expect(page.locator(".hidden-note"), screen).to_be_in_viewport()
            expect(page.get_by_role("main"), screen).not_to_contain_text(CLAIMS_OF_ABSENCE, use_inner_text=True)
        show(page, f"{cluster.root()}#/changes?action=broker")
        expect(page.locator(".hidden-note li")).to_have_text(["You need Describe on the cluster to see: authors of changes, brokers."])
        show(page, f"{cluster.root()}#/topics/shop.gone")
        sees(page, r"Deleted \S+ by a hidden author")
        expect(page.get_by_text("Create it again with the same")).to_have_count(0)
        show(page, f"{cluster.root()}#/topics")
        sees(page, r"shop\.orders\s+healthy\s+1\s+1(\s+hidden){5}")
        expect(page.get_by_role("slider")).to_be_visible()
        page.get_by_label("Go to date and time").fill("-1s")
        page.keyboard.press("Enter")
        expect(page.get_by_text("State at")).to_be_visible()
        sees(page, r"shop\.orders")
        look.wrong.extend(find_faults(page))
        page.set_viewport_size(NARROW)
        assert page.evaluate(FITS_WINDOW)

        # The note ends with the lack.
        show(page, f"{cluster.root()}#/topics/shop.orders")
        expect(page.locator(".hidden-note")).to_contain_text("settings of topics")
        cluster.allow("User:shop", "shop.", is_prefix=True, operation=AclOperation.DESCRIBE_CONFIGS)
        sees(page, r"Retention\s+1 day")
        expect(page.locator(".hidden-note")).not_to_contain_text("topics")
