"""The part of Ironic's REST API that an import uses. Tests edit its records directly."""

import json
import threading
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

from tests.testbed.redfish import Json, Reply
from tests.testbed.web import LOOPBACK, REST_VERSION


class Ironic:
    """Serves one request at a time on loopback, until `owner` closes."""

    def __init__(self, owner: ExitStack) -> None:
        self.records: dict[str, list[Json]] = defaultdict(list)
        # As in `GET /v1/nodes/detail`, without the query.
        self.requests: list[str] = []
        self._intercept: Callable[[str, bytes], Reply] | None = None
        respond = self._respond

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"] or 0))
                respond(f"{self.command} {self.path.partition('?')[0]}", body).send(self)

            do_PUT = do_PATCH = do_GET

            def log_message(self, *_: object) -> None:
                pass

        server = owner.enter_context(HTTPServer((LOOPBACK, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.url = f"http://{LOOPBACK}:{server.server_port}"

    def add(self, collection: str, **fields: object) -> Json:
        self.records[collection].append({"uuid": str(uuid.uuid4()), **fields})
        return self.records[collection][-1]

    @contextmanager
    def before(self, request: str, action: Callable[[], object], occurrence: int = 1) -> Iterator[None]:
        """Runs `action` while the client waits for the response to that request."""

        def respond(body: bytes) -> Reply:
            action()
            return self._route(request, body)

        with self._replacing(request, occurrence, respond):
            yield

    @contextmanager
    def failing(self, request: str, occurrence: int = 1, *, takes_effect: bool = False) -> Iterator[None]:
        """Responds to that request as a proxy does after a timeout."""

        def respond(body: bytes) -> Reply:
            if takes_effect:
                self._route(request, body)
            return Reply(504)

        with self._replacing(request, occurrence, respond):
            yield

    @contextmanager
    def _replacing(self, wanted: str, occurrence: int, respond: Callable[[bytes], Reply]) -> Iterator[None]:
        count = self.requests.count(wanted) + occurrence
        replies = []

        def intercept(request: str, body: bytes) -> Reply:
            if request != wanted or self.requests.count(wanted) != count:
                return self._route(request, body)
            replies.append(respond(body))
            return replies[0]

        self._intercept = intercept
        try:
            yield
        finally:
            self._intercept = None
        assert replies, f"occurrence {occurrence} of `{wanted}` did not arrive, or its hook failed"

    def _respond(self, request: str, body: bytes) -> Reply:
        self.requests.append(request)
        return (self._intercept or self._route)(request, body)

    def _route(self, request: str, body: bytes) -> Reply:
        nodes = {node["uuid"]: node for node in self.records["nodes"]}
        match request.removesuffix("/detail").replace("/", " ").split():
            case ["GET"]:
                return _ok({"default_version": {"version": REST_VERSION}})
            case ["GET", "v1", collection] | ["GET", "v1", "volume", collection]:
                return _ok({collection: self.records[collection]})
            case ["GET", "v1", "nodes", node] if node in nodes:
                return _ok(nodes[node])
            case ["PUT", "v1", "nodes", node, "maintenance"] if node in nodes:
                nodes[node].update(maintenance=True, maintenance_reason=json.loads(body)["reason"])
                return Reply(202)
            case ["PATCH", "v1", "nodes", node] if node in nodes:
                for change in json.loads(body):
                    assert change["op"] == "add" and change["path"].startswith("/extra/"), change
                    nodes[node]["extra"][change["path"].removeprefix("/extra/")] = change["value"]
                return _ok(nodes[node])
        return Reply(404)


def _ok(body: Json) -> Reply:
    return Reply(200, json.dumps(body).encode(), {"Content-Type": "application/json"})
