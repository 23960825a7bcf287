"""An HTTP connection to a controller with the password of a user, from a chosen host."""

import base64
import json
from dataclasses import dataclass
from email.message import Message
from functools import cached_property
from http.client import HTTPConnection
from typing import Any

from harness.node import HTTP_SECONDS
from user_views.names import Caller


@dataclass
class Response:
    # The method, the path and the body.
    request: str
    status: int
    headers: Message
    text: str

    @cached_property
    def json(self) -> Any:
        return json.loads(self.text)


class HttpClient:
    def __init__(self, address: str, caller: Caller) -> None:
        self.address, self.caller = address, caller
        login = base64.b64encode(f"{caller.user}:{caller.password}".encode()).decode()
        self.headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}

    def send(self, path: str, body: object = None, method: str | None = None) -> Response:
        method = method or ("GET" if body is None else "POST")
        data = None if body is None else json.dumps(body)
        connection = HTTPConnection(self.address, timeout=HTTP_SECONDS, source_address=(self.caller.host, 0))
        try:
            connection.request(method, path, data, self.headers)
            response = connection.getresponse()
            request = f"{method} {path} {data or ''}".strip()
            return Response(request, response.status, response.headers, response.read().decode())
        finally:
            connection.close()

    def require(self, path: str, body: object = None, method: str | None = None) -> Response:
        """Ends the run if the request fails."""
        response = self.send(path, body, method)
        if response.status != 200:
            raise SystemExit(f"{response.request} failed for {self.caller} with {response.status}: {response.text}")
        return response
