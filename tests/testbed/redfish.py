"""The Redfish simulator of the Python tests: power, boot override, virtual media and sessions.

Subclass `System` for the machine, and serve it with `Bmc`. A test with an HTTP server of its own,
or with several systems at one address, calls `Service.respond`.
"""

import base64
import json
import secrets
import ssl
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Generic, TypeVar

from .web import LOOPBACK

ROOT = "/redfish/v1"
SYSTEMS = f"{ROOT}/Systems"
# The system of a `Bmc`.
SYSTEM = f"{SYSTEMS}/1"
SESSIONS = f"{ROOT}/SessionService/Sessions"
OVERRIDE = "BootSourceOverride"

Json = dict[str, Any]


class System:
    """A machine that boots nothing. The service holds `lock` while it calls a method."""

    def __init__(self, boot_mode: str | None = None, *, is_on: bool = False) -> None:
        self.lock = threading.RLock()
        self._is_on = is_on
        # The properties of `Boot`, without the prefix `BootSourceOverride`.
        self.boot = {"Target": "None", "Enabled": "Disabled"} | ({"Mode": boot_mode} if boot_mode else {})
        # The URL in each virtual drive, by media type.
        self.media: dict[str, str | None] = {"CD": None}

    def is_on(self) -> bool:
        return self._is_on

    def power_on(self) -> None:
        self._is_on = True

    def power_off(self) -> None:
        self._is_on = False

    def cut_power(self) -> None:
        """Handles a request to power off or restart."""
        self.power_off()

    def reset(self, kind: str) -> None:
        """Handles a `ResetType`. A graceful one takes effect at once, whatever the machine runs."""
        if kind not in ("On", "ForceOn"):
            self.cut_power()
        if kind not in ("ForceOff", "GracefulShutdown"):
            self.power_on()

    def take_boot_target(self) -> str:
        """Returns the target of a boot that begins, and ends an override that is valid only once."""
        target = self.boot["Target"] if self.boot["Enabled"] != "Disabled" else "None"
        if self.boot["Enabled"] == "Once":
            self.boot |= {"Target": "None", "Enabled": "Disabled"}
        return target

    def properties(self) -> Json:
        """Returns properties to merge into the system's resource, such as `UUID`."""
        return {}


class CallbackSystem(System):
    """Calls `start` with the boot target and the URL of the ISO, or "" if there is none."""

    def __init__(self, start: Callable[[str, str], None], stop: Callable[[], None], boot_mode: str) -> None:
        super().__init__(boot_mode)
        self.boot["HttpBootUri"] = ""
        self._start, self._stop = start, stop

    def power_on(self) -> None:
        if not self.is_on():
            super().power_on()
            target = self.boot["Target"]
            self._start(target, self.boot["HttpBootUri"] if target == "UefiHttp" else self.media["CD"] or "")

    def power_off(self) -> None:
        self._stop()
        super().power_off()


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


@dataclass(frozen=True)
class Reply:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)

    def send(self, handler: BaseHTTPRequestHandler) -> None:
        handler.send_response(self.status)
        for name, value in {"Content-Length": str(len(self.body)), **self.headers}.items():
            handler.send_header(name, value)
        handler.end_headers()
        if handler.command != "HEAD":
            handler.wfile.write(self.body)


AnySystem = TypeVar("AnySystem", bound=System)


class Service(Generic[AnySystem]):
    """The resources of some systems, by id. A `defaultdict` has every system that is requested.

    With a `login` (user name and password), it offers sessions, and requires one or basic
    authentication. With `has_managers`, a system's virtual media belong to its manager, as on
    older BMCs. With `is_read_only`, it advertises its actions but refuses them.
    """

    def __init__(
        self,
        systems: dict[str, AnySystem],
        *,
        login: tuple[str, str] | None = None,
        has_managers: bool = False,
        is_read_only: bool = False,
    ) -> None:
        self.systems, self.login = systems, login
        self.requests: list[Request] = []
        # Further resources, and further properties of the standard ones, by path.
        self.extra: dict[str, Json] = {}
        self._has_managers, self._is_read_only = has_managers, is_read_only
        self._tokens: set[str] = set()

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        path = target.partition("?")[0].rstrip("/")
        reply = self._route(method, path, headers, body)
        self.requests.append(Request(method, path, reply.status))
        return reply

    def _route(self, method: str, path: str, headers: Message, body: bytes) -> Reply:
        if self.login:
            if (method, path) == ("POST", SESSIONS):
                return self._log_in(json.loads(body))
            basic = "Basic " + base64.b64encode(":".join(self.login).encode()).decode()
            if path != ROOT and headers["X-Auth-Token"] not in self._tokens and headers["Authorization"] != basic:
                return _json(401, {})
            if method == "DELETE" and path.startswith(f"{SESSIONS}/"):
                self._tokens.discard(path.rpartition("/")[2])
                return _json(200, {})
        if method in ("GET", "HEAD"):
            return self._read(path)
        if self._is_read_only:
            return _json(405, {})
        return Reply(204) if self._change(method, path, json.loads(body or "{}")) else _json(404, {})

    def _log_in(self, body: Json) -> Reply:
        if (body.get("UserName"), body.get("Password")) != self.login:
            return _json(401, {})
        token = secrets.token_hex(8)
        self._tokens.add(token)
        session = f"{SESSIONS}/{token}"
        return _json(201, link(session), {"X-Auth-Token": token, "Location": session})

    def _find(self, path: str) -> tuple[str, AnySystem] | None:
        """Returns the system that a path belongs to, with its id."""
        match path.split("/"):
            case ["", "redfish", "v1", "Systems" | "Managers", name, *_]:
                with suppress(KeyError):
                    return name, self.systems[name]
        return None

    def _read(self, path: str) -> Reply:
        resources = self._service_resources()
        if found := self._find(path):
            name, system = found
            with system.lock:
                resources = self._system_resources(name, system)
        if path not in resources and path not in self.extra:
            return _json(404, {})
        name = path.rpartition("/")[2]
        return _json(200, link(path) | {"Id": name, "Name": name} | resources.get(path, {}) | self.extra.get(path, {}))

    def _change(self, method: str, path: str, body: Json) -> bool:
        """Applies a PATCH or an action, and returns whether the path has one."""
        if not (found := self._find(path)):
            return False
        name, system = found
        with system.lock:
            if (method, path) == ("PATCH", f"{SYSTEMS}/{name}"):
                system.boot |= {key.removeprefix(OVERRIDE): value for key, value in body.get("Boot", {}).items()}
                return True
            if (method, path) == ("POST", f"{SYSTEMS}/{name}/Actions/ComputerSystem.Reset"):
                system.reset(body["ResetType"])
                return True
            for drive in system.media:
                action = f"{self._media_path(name)}/{drive}/Actions/VirtualMedia"
                if method == "POST" and path in (f"{action}.InsertMedia", f"{action}.EjectMedia"):
                    system.media[drive] = body.get("Image")
                    return True
        return False

    def _service_resources(self) -> dict[str, Json]:
        names = list(self.systems)
        resources = {
            ROOT: {"RedfishVersion": "1.6.0", "Systems": link(SYSTEMS)},
            SYSTEMS: collection(*(f"{SYSTEMS}/{name}" for name in names)),
        }
        if self._has_managers:
            resources[ROOT] |= {"Managers": link(f"{ROOT}/Managers")}
            resources[f"{ROOT}/Managers"] = collection(*(f"{ROOT}/Managers/{name}" for name in names))
        if self.login:
            resources[ROOT] |= {"SessionService": link(f"{ROOT}/SessionService"), "Links": {"Sessions": link(SESSIONS)}}
            resources[f"{ROOT}/SessionService"] = {"ServiceEnabled": True, "Sessions": link(SESSIONS)}
            resources[SESSIONS] = collection()
        return resources

    def _system_resources(self, name: str, system: System) -> dict[str, Json]:
        path, manager, media = f"{SYSTEMS}/{name}", f"{ROOT}/Managers/{name}", self._media_path(name)
        resources: dict[str, Json] = {
            path: {
                "PowerState": "On" if system.is_on() else "Off",
                "Boot": {key if key == "HttpBootUri" else OVERRIDE + key: value for key, value in system.boot.items()},
                "Actions": _actions(path, "ComputerSystem.Reset"),
            },
            media: collection(*(f"{media}/{drive}" for drive in system.media)),
        }
        if self._has_managers:
            resources[path]["Links"] = {"ManagedBy": [link(manager)]}
            resources[manager] = {"ManagerType": "BMC", "FirmwareVersion": "1.0", "VirtualMedia": link(media)}
        else:
            resources[path]["VirtualMedia"] = link(media)
        for drive, url in system.media.items():
            resources[f"{media}/{drive}"] = {
                "MediaTypes": [drive],
                "Image": url,
                "Inserted": url is not None,
                "Actions": _actions(f"{media}/{drive}", "VirtualMedia.InsertMedia", "VirtualMedia.EjectMedia"),
            }
        resources[path] = _merge(resources[path], system.properties())
        return resources

    def _media_path(self, name: str) -> str:
        return f"{ROOT}/{'Managers' if self._has_managers else 'Systems'}/{name}/VirtualMedia"


class Bmc(Service[AnySystem]):
    """Serves one system on loopback until `owner` closes. The other options are those of `Service`.

    With `tls`, it serves HTTPS on port 443, so it needs a `host` of its own.
    """

    def __init__(
        self,
        owner: ExitStack,
        system: AnySystem,
        *,
        host: str = LOOPBACK,
        tls: ssl.SSLContext | None = None,
        **options: Any,
    ) -> None:
        super().__init__({"1": system}, **options)
        respond = self.respond

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self) -> None:
                # Tests kill clients.
                with suppress(ConnectionError, ssl.SSLError):
                    super().handle()

            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"] or 0))
                respond(self.command, self.path, self.headers, body).send(self)

            do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

            def log_message(self, *_: object) -> None:
                pass

        server = owner.enter_context(ThreadingHTTPServer((host, 443 if tls else 0), Handler))
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.url = f"{'https' if tls else 'http'}://{host}:{server.server_port}"

    @property
    def system(self) -> AnySystem:
        return self.systems["1"]


def link(path: str) -> Json:
    return {"@odata.id": path}


def collection(*paths: str) -> Json:
    return {"Members": [link(path) for path in paths], "Members@odata.count": len(paths)}


def _actions(path: str, *names: str) -> Json:
    return {f"#{name}": {"target": f"{path}/Actions/{name}"} for name in names}


def _merge(base: Json, added: Json) -> Json:
    return base | {key: _merge(base.get(key, {}), it) if isinstance(it, dict) else it for key, it in added.items()}


def _json(status: int, body: Json, headers: dict[str, str] | None = None) -> Reply:
    return Reply(status, json.dumps(body).encode(), {"Content-Type": "application/json", **(headers or {})})
