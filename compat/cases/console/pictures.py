"""Pictures of each screen of the web console: light and dark, wide and narrow, empty, healthy, moving and broken."""

import argparse
import re
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from browser import NARROW, WIDE, chromium, show
from cluster import CONTROLLERS, SCREENS, ConsoleCluster, compat
from confluent_kafka.admin import ResourceType
from playwright.sync_api import Page

FOLDER = compat.parent / "target" / "console"
#: The picture of the README and the manual.
MANUAL_PICTURE = compat.parent / "docs" / "console-overview.png"
#: Longer screens are cut off.
HEIGHT_MAX = 1600


class Camera:
    """Takes the pictures whose names match the regular expression `only`."""

    def __init__(self, page: Page, cluster: ConsoleCluster, only: str) -> None:
        self.page, self.cluster, self.only = page, cluster, only

    def take(self, state: str, screens: dict[str, str]) -> None:
        """`screens`: the address of each name, behind that of the node."""
        # The page updates itself once a second.
        self.page.wait_for_timeout(1500)
        for screen, address in screens.items():
            for width, size in (("wide", WIDE), ("narrow", NARROW)):
                for scheme in ("light", "dark"):
                    name = f"{state}-{screen}-{width}-{scheme}.png"
                    if not re.search(self.only, name):
                        continue
                    self.page.set_viewport_size(size)
                    self.page.emulate_media(color_scheme=scheme)
                    show(self.page, self.cluster.root() + address)
                    height = min(self.page.evaluate("document.documentElement.scrollHeight"), HEIGHT_MAX)
                    clip = {"x": 0, "y": 0, "width": size["width"], "height": height}
                    self.page.screenshot(path=FOLDER / name, full_page=True, clip=clip, animations="disabled")


def now() -> str:
    time.sleep(1)
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def photograph(camera: Camera, cluster: ConsoleCluster) -> None:
    screens = {name: f"#/{address}" for name, address in SCREENS.items()}
    camera.take("empty", screens)

    began = now()
    cluster.fill()
    cluster.create_many([f"clickstream.eu-central.page-views.v{nth}" for nth in range(3)], 48, 3)
    cluster.configure(ResourceType.TOPIC, "one-rack", "cleanup.policy", "compact")
    change = cluster.get("/v1/audit?action=config&topic=orders")["entries"][0]["offset"]
    screens |= {"change": f"#/changes/{change}", "difference": f"?mark={began}#/difference"}
    camera.take("healthy", screens)

    before = now()
    cluster.reassign("orders", 0, 103)
    cluster.set_status(102, "FENCED")
    leader = cluster.get("/v1/cluster")["controller"]
    cluster.kill(next(node for node in CONTROLLERS[1:] if node != leader))
    cluster.wait(lambda: "offline_controllers" in cluster.request("/v1/health"))
    change = cluster.get("/v1/audit?action=broker")["entries"][0]["offset"]
    screens |= {"change": f"#/changes/{change}", "difference": f"?mark={before}#/difference", "broker": "#/brokers/102"}
    camera.take("broken", screens)
    camera.take("past", {"overview": f"?at={before}#/", "unknown": "?at=2020-01-01T00:00:00Z#/"})

    cluster.kill(next(node for node in CONTROLLERS[1:] if node in cluster.running(cluster.controllers)))
    cluster.wait(lambda: "no_leader" in cluster.request("/v1/health"))
    camera.take("leaderless", {"overview": "#/", "controllers": "#/controllers"})
    show(camera.page, cluster.root() + "#/")
    cluster.kill_all()
    camera.page.get_by_text("this page is out of date").wait_for()
    camera.take("stopped", {"overview": "#/", "topics": "#/topics"})


def photograph_moves(camera: Camera, cluster: ConsoleCluster) -> None:
    cluster.fill()
    cluster.start_live_broker(104)
    cluster.create(["invoices"], [[104, 103]] * 3)
    cluster.decommission(103)
    camera.take("blocked", {"moves": "#/moves"})
    cluster.start_live_broker(105)
    cluster.wait(lambda: cluster.get("/v1/moves")["partitions_moving"] > 0)
    camera.take("moving", {"moves": "#/moves", "plan": "#/moves/plan?decommission=104"})


def photograph_for_the_manual(camera: Camera, cluster: ConsoleCluster) -> None:
    """A day's work in a cluster of six brokers, one of which has just failed."""
    for broker in range(101, 107):
        cluster.register(broker, f"eu-central-1{'abc'[broker % 3]}")
    teams = ("orders", "payments", "inventory", "shipping", "search", "billing", "clickstream")
    kinds = ("events", "commands", "snapshots", "audit", "retries", "metrics")
    for team in teams:
        cluster.create_many([f"{team}.{kind}" for kind in kinds], 12, 3)
        time.sleep(1)
    for step in (
        lambda: cluster.set_password("fraud-detection"),
        lambda: cluster.allow("User:fraud-detection", "payments.", is_prefix=True),
        lambda: cluster.configure(ResourceType.TOPIC, "clickstream.events", "retention.ms", "2592000000"),
        lambda: cluster.create(["payments.refunds"], [[101, 102, 103], [104, 105, 106]] * 3),
        lambda: cluster.delete("search.retries"),
        lambda: cluster.configure(ResourceType.TOPIC, "clickstream.events", "retention.ms", "259200000", "kafka-configs"),
        lambda: cluster.set_status(105, "FENCED"),
    ):
        step()
        time.sleep(1)
    camera.page.set_viewport_size({**WIDE, "height": 716})
    camera.page.emulate_media(color_scheme="light")
    show(camera.page, cluster.root())
    camera.page.get_by_role("slider").wait_for()
    camera.page.screenshot(path=MANUAL_PICTURE, animations="disabled")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/suites/console pictures")
    parser.add_argument("--only", default="")
    parser.add_argument("--write", action="store_true")
    arguments = parser.parse_args()
    all_series = {photograph: "staging", photograph_moves: "staging"}
    if arguments.write:
        all_series = {photograph_for_the_manual: "production"}
    FOLDER.mkdir(parents=True, exist_ok=True)
    with chromium() as browser:
        page = browser.new_context(timezone_id="Europe/Berlin").new_page()
        for series, name in all_series.items():
            with TemporaryDirectory() as folder, ConsoleCluster(Path(folder), name=name) as cluster:
                series(Camera(page, cluster, arguments.only), cluster)
    print(f"Wrote {MANUAL_PICTURE}" if arguments.write else f"{len(list(FOLDER.glob('*.png')))} pictures are in {FOLDER}")


if __name__ == "__main__":
    main()
