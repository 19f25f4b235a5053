"""A Redfish BMC for benchmarks: sushy-tools with one fake system, behind a proxy that records and delays requests."""

import base64
import threading
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.testbed import tools, web
from tests.testbed.checks import check, wait_until
from tests.testbed.processes import Processes

# The default system of the fake driver. It starts powered off, in UEFI mode, with empty drives.
SYSTEM = "/redfish/v1/Systems/27946b59-9e44-4fa7-8e91-f3527a1ef094"
USER = "admin"
PASSWORD = "benchmark-password"
# The emulator checks this bcrypt hash at each request, so it has the lowest cost.
PASSWORD_HASH = "$2b$04$9W821/tXOSMlo2u1jLrA.uRmtGLQp3t3Lf.qvwjnC42S9CPI5fcPS"

# The emulator executes this file as Python.
EMULATOR_CONFIG = """\
import types
from sushy_tools.emulator.resources.systems import fakedriver

# The fake driver applies a power change after random.randint(1, 11) seconds, which would vary the number of polls.
fakedriver.random = types.SimpleNamespace(randint=lambda low, high: 0)

SUSHY_EMULATOR_FAKE_DRIVER = True
SUSHY_EMULATOR_LISTEN_IP = {host!r}
SUSHY_EMULATOR_LISTEN_PORT = {port}
SUSHY_EMULATOR_STATE_DIR = {state!r}
SUSHY_EMULATOR_AUTH_FILE = {users!r}
"""

# Headers that describe one connection or the framing of one message.
HOP_HEADERS = {"connection", "keep-alive", "transfer-encoding", "content-length"}


@dataclass
class Request:
    method: str
    path: str
    # None until the emulator has responded.
    status: int | None = None


@dataclass(frozen=True)
class MachineState:
    power: str
    # The URLs of the inserted media.
    media: tuple[str, ...]


class Emulator:
    """Starts sushy-tools. Its methods bypass the proxy, so their requests are not counted."""

    def __init__(self, processes: Processes) -> None:
        self.port = web.reserve_port(processes)
        home = processes.dir / "emulator"
        home.mkdir()
        users = home / "users"
        users.write_text(f"{USER}:{PASSWORD_HASH}\n")
        config = home / "emulator.conf"
        config.write_text(EMULATOR_CONFIG.format(host=web.LOOPBACK, port=self.port, state=str(home), users=str(users)))
        # It downloads inserted media into TMPDIR.
        processes.serve("emulator", [tools.sushy_emulator(), "--config", config], {"TMPDIR": str(home)})
        processes.wait_until(lambda: web.is_listening(self.port), "the emulator to listen")

    def get(self, path: str) -> web.Response:
        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        response = web.request(
            "GET", f"http://{web.LOOPBACK}:{self.port}{path}", None, {"Authorization": f"Basic {login}"}
        )
        check(response.status == HTTPStatus.OK, f"the emulator responded to GET {path} with {response.status}")
        return response

    def state(self) -> MachineState:
        members = self.get(f"{SYSTEM}/VirtualMedia").json()["Members"]
        drives = [self.get(member["@odata.id"]).json() for member in members]
        media = tuple(drive["Image"] for drive in drives if drive["Inserted"])
        return MachineState(self.get(SYSTEM).json()["PowerState"], media)

    def boot_target(self) -> str:
        return str(self.get(SYSTEM).json()["Boot"]["BootSourceOverrideTarget"])


class Proxy(ThreadingHTTPServer):
    """Forwards each request to `emulator_port` after `delay_seconds`. Concurrent requests wait concurrently."""

    def __init__(self, owner: ExitStack) -> None:
        super().__init__((web.LOOPBACK, 0), _Forwarder)
        self.emulator_port = 0
        self.delay_seconds = 0.0
        self._lock = threading.Lock()
        self._requests: list[Request] = []
        self._last_response = time.monotonic()
        self.url = f"http://{web.LOOPBACK}:{self.server_port}"
        owner.enter_context(self)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        owner.callback(self.shutdown)

    def begin(self, request: Request) -> None:
        with self._lock:
            self._requests.append(request)

    def finish(self, request: Request, status: int) -> None:
        with self._lock:
            request.status = status
            self._last_response = time.monotonic()

    def take_requests(self, quiet_seconds: float) -> list[Request]:
        """Waits for `quiet_seconds` without a request. Returns those since the last call, in order of arrival."""
        start = time.monotonic()
        taken: list[Request] = []

        def take_if_quiet() -> bool:
            with self._lock:
                is_busy = any(request.status is None for request in self._requests)
                if is_busy or time.monotonic() < max(start, self._last_response) + quiet_seconds:
                    return False
                taken.extend(self._requests)
                self._requests.clear()
                return True

        wait_until(take_if_quiet, "the end of the BMC requests")
        return taken


class _Forwarder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def forward(self) -> None:
        request = Request(self.command, self.path)
        self.server.begin(request)
        status: int = HTTPStatus.BAD_GATEWAY
        try:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers = {name: value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS}
            time.sleep(self.server.delay_seconds)
            with closing(HTTPConnection(web.LOOPBACK, self.server.emulator_port, timeout=60)) as emulator:
                emulator.request(self.command, self.path, body or None, headers)
                response = emulator.getresponse()
                content = response.read()
            status = response.status
        except (OSError, HTTPException) as error:
            self.send_error(status, explain=repr(error))
            return
        finally:
            self.server.finish(request, status)

        self.send_response_only(status)
        for name, value in response.getheaders():
            if name.lower() not in HOP_HEADERS:
                self.send_header(name, value)
        if status != HTTPStatus.NO_CONTENT:
            self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = forward

    def log_message(self, format: str, *args: object) -> None:
        pass
