"""A Redfish BMC on loopback that records every request. It can be read and logged in to, and refuses all else."""

import base64
import contextlib
import http.server
import json
import secrets
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

ROOT = "/redfish/v1"
SYSTEM = f"{ROOT}/Systems/1"
MANAGER = f"{ROOT}/Managers/1"
SESSIONS = f"{ROOT}/SessionService/Sessions"
USERNAME = "operator"


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    status: int

    @property
    def is_harmless(self) -> bool:
        """Whether it is a read, a login or a logout."""
        login = self.method == "POST" and self.path == SESSIONS
        logout = self.method == "DELETE" and self.path.startswith(f"{SESSIONS}/")
        return self.method == "GET" or login or logout


def link(path: str) -> dict[str, str]:
    return {"@odata.id": path}


def collection(*members: str) -> dict[str, Any]:
    return {"Members": [link(member) for member in members], "Members@odata.count": len(members)}


def resources(power_state: str) -> dict[str, dict[str, Any]]:
    """Returns the resources by path. The actions are advertised so that a client that wants one sends it."""
    cd = f"{MANAGER}/VirtualMedia/Cd"
    return {
        ROOT: {
            "RedfishVersion": "1.6.0",
            "Systems": link(f"{ROOT}/Systems"),
            "Managers": link(f"{ROOT}/Managers"),
            "SessionService": link(f"{ROOT}/SessionService"),
            "Links": {"Sessions": link(SESSIONS)},
        },
        f"{ROOT}/SessionService": {"ServiceEnabled": True, "Sessions": link(SESSIONS)},
        SESSIONS: collection(),
        f"{ROOT}/Systems": collection(SYSTEM),
        SYSTEM: {
            "Manufacturer": "Example",
            "Model": "Server",
            "BiosVersion": "1.0",
            "PowerState": power_state,
            "Status": {"State": "Enabled", "Health": "OK"},
            "Boot": {
                "BootSourceOverrideEnabled": "Disabled",
                "BootSourceOverrideMode": "UEFI",
                "BootSourceOverrideTarget": "None",
                "BootSourceOverrideTarget@Redfish.AllowableValues": ["None", "Pxe", "Cd", "Hdd"],
            },
            "Links": {"ManagedBy": [link(MANAGER)]},
            "Actions": {
                "#ComputerSystem.Reset": {
                    "target": f"{SYSTEM}/Actions/ComputerSystem.Reset",
                    "ResetType@Redfish.AllowableValues": ["On", "ForceOff", "GracefulShutdown", "ForceRestart"],
                }
            },
        },
        f"{ROOT}/Managers": collection(MANAGER),
        MANAGER: {"ManagerType": "BMC", "FirmwareVersion": "1.0", "VirtualMedia": link(f"{MANAGER}/VirtualMedia")},
        f"{MANAGER}/VirtualMedia": collection(cd),
        cd: {
            "MediaTypes": ["CD", "DVD"],
            "Inserted": True,
            "Image": "http://127.0.0.1:1/tenant.iso",
            "Actions": {
                "#VirtualMedia.InsertMedia": {"target": f"{cd}/Actions/VirtualMedia.InsertMedia"},
                "#VirtualMedia.EjectMedia": {"target": f"{cd}/Actions/VirtualMedia.EjectMedia"},
            },
        },
    }


class Bmc(http.server.ThreadingHTTPServer):
    """The BMC of one machine, with a password of its own."""

    def __init__(self, power_state: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.password = secrets.token_hex(8)
        self.resources = resources(power_state)
        self.tokens: set[str] = set()
        self.requests: list[Request] = []

    @contextlib.contextmanager
    def running(self) -> Iterator["Bmc"]:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        try:
            yield self
        finally:
            self.shutdown()
            self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    server: Bmc

    def handle_any(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.path.partition("?")[0].rstrip("/")
        if self.command == "POST" and path == SESSIONS:
            self.log_in(json.loads(body))
        elif path != ROOT and not self.is_authenticated():
            self.respond(path, 401)
        elif self.command == "DELETE" and path.startswith(f"{SESSIONS}/"):
            self.server.tokens.discard(path.rpartition("/")[2])
            self.respond(path, 200)
        elif self.command != "GET":
            self.respond(path, 405)
        elif path in self.server.resources:
            name = path.rpartition("/")[2]
            self.respond(path, 200, {**link(path), "Id": name, "Name": name, **self.server.resources[path]})
        else:
            self.respond(path, 404)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = handle_any

    def is_authenticated(self) -> bool:
        basic = base64.b64encode(f"{USERNAME}:{self.server.password}".encode()).decode()
        return self.headers["X-Auth-Token"] in self.server.tokens or self.headers["Authorization"] == f"Basic {basic}"

    def log_in(self, login: dict[str, str]) -> None:
        if (login.get("UserName"), login.get("Password")) != (USERNAME, self.server.password):
            self.respond(SESSIONS, 401)
            return
        token = secrets.token_hex(8)
        self.server.tokens.add(token)
        session = f"{SESSIONS}/{token}"
        self.respond(SESSIONS, 201, link(session), {"X-Auth-Token": token, "Location": session})

    def respond(self, path: str, status: int, body: object = None, headers: dict[str, str] | None = None) -> None:
        self.server.requests.append(Request(self.command, path, status))
        content = json.dumps(body or {}).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *args: Any) -> None:
        """Prints nothing: the requests are recorded instead."""
