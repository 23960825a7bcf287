"""The copies that a user keeps by cursors, as docs/reference/changes.md describes them."""

from user_views.http_client import HttpClient, Response
from user_views.kafka_client import Json

PAGES_MAX = 1000


class DeltasMirror:
    def __init__(self) -> None:
        self.cursor = "0"
        self.objects: dict[tuple[str, str], Json] = {}

    def update(self, http: HttpClient, limit: int) -> list[Response]:
        """Returns the responses. Only the last one can have an error."""
        pages = []
        for _ in range(PAGES_MAX):
            pages.append(page := http.send(f"/v1/deltas?after={self.cursor}&limit={limit}"))
            if page.status != 200:
                return pages
            if page.json["full"]:
                self.objects.clear()
            for change in page.json["changes"]:
                self.objects.pop((change["kind"], change["key"]), None)
                if change["op"] == "set":
                    self.objects[change["kind"], change["key"]] = change
            self.cursor = page.json["cursor"]
            if not page.json["more"]:
                return pages
        raise SystemExit(f"/v1/deltas has given {http.caller} {PAGES_MAX} pages without an end.")


class RecordsMirror:
    def __init__(self) -> None:
        self.cursor: int | str = 0
        self.records: dict[str, Json] = {}

    def update(self, http: HttpClient) -> Response:
        response = http.send("/client_mgmt", {"offset": self.cursor})
        if response.status == 200:
            kept = {} if response.headers["YAKt-Full"] == "true" else self.records
            self.records = {key: record for key, record in (kept | response.json).items() if not record.get("deleted")}
            self.cursor = response.headers["YAKt-Cursor"]
        return response
