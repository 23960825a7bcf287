"""Three controllers that require a login, one of Apache's brokers, and the console over HTTPS."""

from collections.abc import Mapping

from browser import show
from playwright.sync_api import Page, expect
from session import TIMEOUT_MS, Look, log_in, sees

from harness import clients, ports
from harness.progress import until
from harness.secured_cluster import SCRAM, SecuredCluster

#: The node whose console is open.
NODE = 3001
DEFAULT_RETENTION_BYTES = 2**30


class HttpsCluster(SecuredCluster):
    """`NODE` also has an HTTPS listener. The harness keeps its plain one."""

    def __init__(self) -> None:
        super().__init__("console", controllers=3, brokers=1)
        self.root = f"https://127.0.0.1:{ports.take()}/"

    def write(self, name: str, properties: Mapping[str, object]) -> str:
        if name == str(NODE):
            listeners = f"{properties['yakt.http.listeners']},{self.root.rstrip('/')}"
            properties = {**properties, "yakt.http.listeners": listeners, **self.show("https", self.node)}
        return super().write(name, properties)


def open_as(look: Look, cluster: HttpsCluster, user: str, password: str) -> Page:
    """The browser does not know the authority of the test."""
    context = look.browser.new_context(ignore_https_errors=True)
    page = context.new_page()
    page.set_default_timeout(TIMEOUT_MS)
    page.on("pageerror", lambda error: look.wrong.append(str(error)))
    page.goto(cluster.root)
    log_in(page, user, password)
    expect(page.locator(".user")).to_contain_text(f"User:{user}")
    return page


def a_secured_cluster_with_a_stock_broker_is_shown_with_and_without_a_leader(look: Look) -> None:
    with HttpsCluster() as cluster:
        cluster.start_controllers()
        login = {
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": f'{SCRAM} username="broker" password="broker-secret";',
            "listener.security.protocol.map": "CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
        }
        cluster.add_broker(1, **login, **cluster.trust("CONTROLLER"), log_retention_ms=-1, log_retention_bytes=DEFAULT_RETENTION_BYTES)
        acls = f"kafka-acls --bootstrap-controller {cluster.at_controllers} --command-config {cluster.admin('admin', 'admin-secret')} --add"
        cluster.tools(
            f"{acls} --allow-principal User:ANONYMOUS --operation All --topic * --cluster",
            f"{acls} --allow-principal User:alice --operation Describe --topic orders",
            f"kafka-configs --bootstrap-server {cluster.at_brokers} --alter --entity-type users --entity-name alice"
            " --add-config SCRAM-SHA-512=[password=alice-secret]",
        )
        admin, alice = open_as(look, cluster, "admin", "admin-secret"), open_as(look, cluster, "alice", "alice-secret")
        # The certificates of tests expire soon.
        sees(admin, r"about to lose a certificate.*Brokers\s+1\s+all up.*Controllers\s+3")
        show(admin, f"{cluster.root}#/partitions")
        show(alice, f"{cluster.root}#/topics")
        for name in ("hidden", "orders"):
            clients.create_topic(cluster.at_brokers, name, 1)
        sees(admin, r"hidden.*orders")
        show(admin, f"{cluster.root}#/topics")
        # The limits are in the broker's file, and the broker reports the size.
        sees(admin, r"hidden.*orders\s+healthy\s+1\s+1\s+0 B\s+1\s+1 GiB per partition")
        expect(alice.locator("td.topic a")).to_have_text(["orders"])

        others = [controller for node, controller in cluster.controllers.items() if node != NODE]
        for controller in others:
            controller.kill()
        for page in (admin, alice):
            sees(page, r"No active controller confirms this page.*orders")
        admin.reload()
        for screen, text in (("partitions", "orders"), ("brokers", r"1\s+up"), ("access", "User:alice"), ("changes", "created orders")):
            show(admin, f"{cluster.root}#/{screen}")
            sees(admin, rf"No active controller confirms this page.*{text}")
        with admin.expect_download() as started:
            admin.get_by_role("button", name="Download as CSV (not confirmed)").click()
        assert "created orders" in started.value.path().read_text()
        for controller in others:
            controller.start()
        until("a controller leads", cluster.leader)
        for page in (admin, alice):
            expect(page.locator(".notice")).to_have_count(0)
            page.context.close()
